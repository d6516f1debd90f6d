"""The interface of a system under measurement, and the control of its processes."""

import os
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar

from benchmarks import ROOT


class Store(ABC):
    """A system that keeps values under numbered keys in `folder`."""

    writes: ClassVar[int]
    """The number of writes at size 1."""
    description: ClassVar[str]
    """The meaning of a write and the system's settings, for the output."""
    can_delete: ClassVar[bool] = True

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._processes: list[subprocess.Popen[str]] = []

    @abstractmethod
    def start(self) -> None:
        """Start the processes, and wait until they serve."""

    @abstractmethod
    def change(self, written: Sequence[int], deleted: Sequence[int]) -> None:
        """Write some keys and delete others, durably."""

    @abstractmethod
    def has_key(self, key: int) -> bool:
        """Read a key, and return whether it exists."""

    def run_module(self, *arguments: str, environment: Mapping[str, str] | None = None, errors: int | None = None) -> subprocess.Popen[str]:
        """Start `python -m` with these arguments as a process of the system.  `errors` is its standard error."""
        process = subprocess.Popen(
            [sys.executable, "-m", *arguments],
            cwd=ROOT,
            env={**os.environ, **(environment or {})},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
        )
        self._processes.append(process)
        return process

    def require_running(self) -> None:
        """Exit if a process has ended."""
        for process in self._processes:
            if process.poll() is not None:
                raise SystemExit(f"{process.args!r} has exited with code {process.returncode}")

    def kill(self) -> None:
        """Send SIGKILL to all processes, and wait for them."""
        while self._processes:
            process = self._processes.pop()
            process.kill()
            process.communicate()

    def read_peak_bytes(self) -> int:
        """Return the sum of the largest resident sets that the processes have had."""
        kilobytes = [text.partition("VmHWM:")[2].split()[0] for text in self._read_process_files("status")]
        return 1024 * sum(map(int, kilobytes))

    def read_cpu_seconds(self) -> float:
        """Return the CPU time that the processes have used."""
        ticks = 0
        for text in self._read_process_files("stat"):
            user, system = text.rpartition(")")[2].split()[11:13]
            ticks += int(user) + int(system)
        return ticks / os.sysconf("SC_CLK_TCK")

    def _read_process_files(self, name: str) -> list[str]:
        self.require_running()
        return [Path(f"/proc/{process.pid}/{name}").read_text(encoding="utf-8") for process in self._processes]
