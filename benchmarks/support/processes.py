"""Measure other processes, and run a measurement in a process of its own."""

import json
import os
import resource
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks import ROOT

_CALL = """
import importlib, json, sys
root, module, function, arguments = sys.argv[1:]
import killpoint  # before the checkout is on the path, where it would hide another installation
sys.path.insert(0, root)
print(json.dumps(getattr(importlib.import_module(module), function)(*json.loads(arguments))))
"""


def call_in_new_process(function: Callable[..., object], *arguments: object, python: str | None = None) -> Any:
    """Call a module's function in a new interpreter, whose memory and caches are fresh.  Arguments and result travel as JSON.

    The function uses the Killpoint that is installed for `python`, or by default the one in this checkout.
    """
    module = sys.modules[function.__module__].__spec__.name  # `__module__` itself may be "__main__"
    program = ["-c", _CALL, str(ROOT), module, function.__name__, json.dumps(arguments)]
    if python is None:
        return json.loads(subprocess.check_output([sys.executable, *program], cwd=ROOT))
    return json.loads(subprocess.check_output([python, "-P", *program]))


class Timing(NamedTuple):
    """A finished command with its wall and CPU seconds."""

    process: subprocess.CompletedProcess[str]
    wall: float
    cpu: float


def time_module(*arguments: str, folder: str | Path, checkout: Path = ROOT) -> Timing:
    """Run `python -m` with these arguments in `folder`, with the Killpoint of `checkout`."""
    environment = {**os.environ, "PYTHONPATH": str(checkout)}
    wall, cpu = time.monotonic(), read_children_cpu()
    process = subprocess.run([sys.executable, "-m", *arguments], cwd=folder, env=environment, capture_output=True, text=True, check=False)
    return Timing(process, time.monotonic() - wall, read_children_cpu() - cpu)


def read_children_cpu() -> float:
    """Return the CPU seconds of the child processes that have been waited for, and of theirs."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def read_total_cpu() -> float:
    """Return the CPU seconds of this process and its descendants.  Those that still run, such as a zygote, count only on Linux."""
    parents, ticks = {}, {}
    for folder in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            fields = (folder / "stat").read_bytes().rpartition(b")")[2].split()
            parents[int(folder.name)] = int(fields[1])
            ticks[int(folder.name)] = sum(map(int, fields[11:15]))  # utime, stime, cutime and cstime

    def count_ticks_below(pid: int) -> int:
        return sum(ticks[child] + count_ticks_below(child) for child in parents if parents[child] == pid)

    return time.process_time() + read_children_cpu() + count_ticks_below(os.getpid()) / os.sysconf("SC_CLK_TCK")


def read_peak_megabytes() -> float:
    """Return the largest resident set that this process has had."""
    if sys.platform == "darwin":
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024**2
    # On Linux a process inherits `ru_maxrss` from the one that started it.
    kilobytes = Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]
    return int(kilobytes) / 1024
