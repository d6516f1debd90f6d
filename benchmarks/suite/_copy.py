"""Run tests in a copy of a checkout, with or without a mistake."""

import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib.util import cache_from_source
from pathlib import Path
from typing import NamedTuple

from ._entries import Mistake, RefusalError

_MOST_BYTES = 4 * 2**30
"""The memory of a test process.  A loop with a mistake may allocate without end."""


class Run(NamedTuple):
    """A run of pytest.  `passed` and `failed` have the node ids of tests, so a module that cannot be imported is in neither."""

    passed: list[str]
    failed: list[str]
    has_ended: bool
    output: str


class Copy:
    """The files of a checkout that git does not ignore, copied into the new folder `scratch`.  Setting `stop` ends its tests."""

    def __init__(self, checkout: Path, scratch: Path, stop: threading.Event) -> None:
        self._scratch = scratch.resolve()
        self._root = self._scratch / "checkout"
        self._stop = stop
        self._writes = 0
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        listing = subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=False)
        if listing.returncode:
            raise RefusalError(f"git cannot list the files of {checkout}: {listing.stderr.strip()}")
        for name in sorted(set(listing.stdout.split("\0")[:-1])):
            _copy_file(checkout / name, self._root / name)
        self._environment = {**os.environ, "PYTHONPATH": str(self._root), "MORE_CASES": "", "PYTEST_ADDOPTS": ""}
        self._environment.pop("PYTHONDONTWRITEBYTECODE", None)
        self._check_links()

    def _check_links(self) -> None:
        """Raise RefusalError if a link in the package leads out of the copy, where the tests would import code without the mistake."""
        for path in sorted((self._root / "killpoint").iterdir()):
            if not path.resolve().is_relative_to(self._root):
                raise RefusalError(f"killpoint/{path.name} leads out of the copy; the links in killpoint/ must be relative")

    @contextmanager
    def apply(self, mistake: Mistake) -> Iterator[None]:
        """Make a mistake inside the block."""
        path = self._root / mistake.path
        source = path.read_text(encoding="utf-8")
        self._write(path, mistake.apply(self._root))
        try:
            yield
        finally:
            self._write(path, source)

    def _write(self, path: Path, source: str) -> None:
        path.write_text(source, encoding="utf-8")
        # Python reuses bytecode if the size and the second of the last change are the same.
        self._writes += 1
        os.utime(path, (self._writes, self._writes))

    def run_tests(self, tests: Sequence[str], seconds: float, *options: str) -> Run:
        """Run those of `tests` that every run of CI includes, for at most `seconds`.  End the processes that pytest leaves."""
        for name in (".hypothesis", ".killpoint"):  # an earlier mistake's saved failures would be replayed
            shutil.rmtree(self._root / name, ignore_errors=True)
        command = [sys.executable, "-P", "-m", "pytest", "-q", "-rfEp", "--tb=no", "--color=no", "-p", "no:cacheprovider", *options]
        command += ["-m", "not nightly and not real_time", f"--rootdir={self._root}", f"--basetemp={self._scratch / 'tmp'}", *tests]
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            process = subprocess.Popen(
                command,
                cwd=self._root,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            try:
                if sys.platform == "linux":
                    resource.prlimit(process.pid, resource.RLIMIT_DATA, (_MOST_BYTES, _MOST_BYTES))
                has_ended = self._wait(process, seconds)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
            log.seek(0)
            output = log.read()
        return Run(_list_tests(output, "PASSED"), _list_tests(output, "FAILED", "ERROR"), has_ended, output)

    def _wait(self, process: subprocess.Popen[bytes], seconds: float) -> bool:
        """Return True when a process ends, or False after `seconds` or a stop."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline and not self._stop.is_set():
            with suppress(subprocess.TimeoutExpired):
                process.wait(0.2)
                return True
        return False


def _copy_file(source: Path, target: Path) -> None:
    """Copy a file or a link.  A module's bytecode stays valid, because the copy keeps the time of the last change."""
    if not os.path.lexists(source):  # deleted, but not committed yet
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy2(source, target, follow_symlinks=False)
    if source.suffix == ".py":
        _copy_file(Path(cache_from_source(str(source))), Path(cache_from_source(str(target))))


def _list_tests(output: str, *outcomes: str) -> list[str]:
    """Return the node ids of the tests that have one of `outcomes` in pytest's summary."""
    tests = []
    for line in output.rpartition(" short test summary info ")[2].splitlines():
        outcome, _, rest = line.partition(" ")
        if outcome not in outcomes:
            continue
        test = rest if outcome == "PASSED" else rest.partition(" - ")[0]
        if "::" in test:
            tests.append(test)
    return tests
