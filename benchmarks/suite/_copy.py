"""Run tests in a copy of a checkout, with or without a mutation."""

import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from hashlib import blake2b
from pathlib import Path
from typing import NamedTuple

import pytest

from ._operators import Mutation
from ._sample import Step

_MOST_BYTES = 4 * 2**30
"""The memory of a test process.  A mutated loop may allocate without end."""


class RefusalError(Exception):
    """The results would not be those of the mutations."""


class Run(NamedTuple):
    """A run of pytest.  `exit_code` is None if it reached its time limit."""

    exit_code: int | None
    seconds: float
    output: str

    @property
    def has_passed(self) -> bool:
        """True if the run ended and no test failed."""
        return self.exit_code in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED)


class Copy:
    """The files of a checkout that git does not ignore, copied into the empty folder `scratch`.

    Attributes:
        root: The root of the copy.
        digest: A hash of the names and contents of its files.
    """

    def __init__(self, checkout: Path, scratch: Path) -> None:
        self._scratch = scratch.resolve()
        self.root = self._scratch / "checkout"
        self._writes = 0
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        listing = subprocess.run(command, cwd=checkout, capture_output=True, text=True, check=False)
        if listing.returncode:
            raise RefusalError(f"git cannot list the files of {checkout}: {listing.stderr.strip()}")
        digest = blake2b(digest_size=8)
        for name in sorted(set(listing.stdout.split("\0")[:-1])):
            source, target = checkout / name, self.root / name
            if not os.path.lexists(source):  # deleted, but not committed yet
                continue
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source, target, follow_symlinks=False)
            content = target.readlink() if target.is_symlink() else target.read_bytes()
            digest.update(repr((name, content)).encode())
        self.digest = digest.hexdigest()
        self._environment = {**os.environ, "PYTHONPATH": str(self.root), "NIGHTLY": "", "PYTEST_ADDOPTS": ""}
        self._environment.pop("PYTHONDONTWRITEBYTECODE", None)

    def check_import(self, area: str) -> None:
        """Raise RefusalError unless the tests import an area from the copy.  A link or an installation could lead elsewhere."""
        package = "killpoint." + area.removeprefix("killpoint/").replace("/", ".")
        command = [sys.executable, "-P", "-c", f"import {package} as package; print(package.__path__[0])"]
        process = subprocess.run(command, cwd=self.root, env=self._environment, capture_output=True, text=True, check=False)
        if process.returncode:
            raise RefusalError(f"{package} cannot be imported from the copy:\n{process.stderr}")
        found = Path(process.stdout.strip()).resolve()
        if found != self.root / area:
            raise RefusalError(f"{package} is imported from {found}, not from the copy; the links in killpoint/ must be relative")

    @contextmanager
    def mutate(self, mutation: Mutation) -> Iterator[None]:
        """Apply a mutation inside the block."""
        path = self.root / mutation.path
        source = path.read_text(encoding="utf-8")
        self._write(path, mutation.apply(source))
        try:
            yield
        finally:
            self._write(path, source)

    def _write(self, path: Path, source: str) -> None:
        path.write_text(source, encoding="utf-8")
        # Python reuses bytecode if the size and the second of the last change are the same.
        self._writes += 1
        os.utime(path, (self._writes, self._writes))

    def run_tests(self, step: Step, seconds: float | None) -> Run:
        """Run pytest until the first failure or the time limit, and end the processes that it leaves."""
        for name in (".hypothesis", ".killpoint"):  # an earlier mutation's saved failures would be replayed
            shutil.rmtree(self.root / name, ignore_errors=True)
        command = [sys.executable, "-P", "-m", "pytest", "-xq", "--tb=short", "-p", "no:cacheprovider", step.path, "-m", step.markers]
        command.append(f"--basetemp={self._scratch / 'tmp'}")
        began = time.monotonic()
        with tempfile.TemporaryFile("w+", errors="replace") as log:
            process = subprocess.Popen(
                command,
                cwd=self.root,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            try:
                if sys.platform == "linux":
                    resource.prlimit(process.pid, resource.RLIMIT_DATA, (_MOST_BYTES, _MOST_BYTES))
                exit_code = process.wait(seconds)
            except subprocess.TimeoutExpired:
                exit_code = None
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
            log.seek(0)
            return Run(exit_code, time.monotonic() - began, log.read())
