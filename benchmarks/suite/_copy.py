"""Run tests in a copy of a checkout, with or without mutations."""

import json
import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from hashlib import blake2b
from pathlib import Path
from typing import NamedTuple

from ._operators import Mutation
from ._sample import Step

_MOST_BYTES = 4 * 2**30
"""The memory of a test process.  A mutated loop may allocate without end."""
_MOST_FAILURES = 5
"""A run of pytest stops after this many, because one mutation may break all tests."""


class RefusalError(Exception):
    """The results would not be those of the mutations."""


class Run(NamedTuple):
    """A run of pytest.

    Attributes:
        passed: The ids of the tests that passed or were skipped.
        failed: The ids of the tests and modules that failed, hung or killed pytest.  It has the step's path if collecting did so.
        is_complete: Whether all selected tests have ended.
    """

    passed: list[str]
    failed: list[str]
    is_complete: bool
    has_timed_out: bool
    seconds: float
    output: str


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
        self._recorder = self._scratch / "recorder"
        self._recorder.mkdir()
        shutil.copy(Path(__file__).with_name("_recorder.py"), self._recorder / "mutation_recorder.py")
        search_path = f"{self.root}{os.pathsep}{self._recorder}"
        self._environment = {**os.environ, "PYTHONPATH": search_path, "NIGHTLY": "", "PYTEST_ADDOPTS": ""}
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
    def mutate(self, mutations: Sequence[Mutation]) -> Iterator[None]:
        """Apply mutations of different lines inside the block."""
        sources = {mutation.path: (self.root / mutation.path).read_text(encoding="utf-8") for mutation in mutations}
        try:
            for mutation in mutations:
                path = self.root / mutation.path
                self._write(path, mutation.apply(path.read_text(encoding="utf-8")))
            yield
        finally:
            for name, source in sources.items():
                self._write(self.root / name, source)

    def _write(self, path: Path, source: str) -> None:
        path.write_text(source, encoding="utf-8")
        # Python reuses bytecode if the size and the second of the last change are the same.
        self._writes += 1
        os.utime(path, (self._writes, self._writes))

    def run_tests(self, step: Step, seconds: float, *, only: Collection[str] = (), skipped: Collection[str] = ()) -> Run:
        """Run a step's tests, or `only` some, until one takes `seconds`.  End the processes that pytest leaves."""
        for name in (".hypothesis", ".killpoint"):  # an earlier mutation's saved failures would be replayed
            shutil.rmtree(self.root / name, ignore_errors=True)
        (self._recorder / "selection.json").write_text(json.dumps({"only": list(only), "skipped": list(skipped)}), encoding="utf-8")
        events = self._recorder / "events.jsonl"
        events.write_bytes(b"")
        paths = sorted({test.partition("::")[0] for test in only}) or [step.path]
        command = [sys.executable, "-P", "-m", "pytest", "-q", "--tb=line", "-p", "no:cacheprovider", *paths, "-m", step.markers]
        command += ["-p", "mutation_recorder", f"--recorder={self._recorder}", f"--basetemp={self._scratch / 'tmp'}"]
        command += [f"--rootdir={self.root}", f"--maxfail={_MOST_FAILURES}", "--continue-on-collection-errors"]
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
                has_timed_out = not _wait_while_growing(process, events, seconds)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
            log.seek(0)
            passed, failed, is_complete = _read_events(events, step)
            return Run(passed, failed, is_complete, has_timed_out, time.monotonic() - began, log.read())


def _wait_while_growing(process: subprocess.Popen[bytes], events: Path, seconds: float) -> bool:
    """Return True when a process ends, or False when it has logged no event for `seconds`."""
    size, grown_at = 0, time.monotonic()
    while time.monotonic() < grown_at + seconds:
        with suppress(subprocess.TimeoutExpired):
            process.wait(0.2)
            return True
        if (latest := events.stat().st_size) != size:
            size, grown_at = latest, time.monotonic()
    return False


def _read_events(events: Path, step: Step) -> tuple[list[str], list[str], bool]:
    """Return the fields `passed`, `failed` and `is_complete` of a run."""
    subjects: dict[str, list[str]] = {"collected": [], "started": [], "passed": [], "failed": []}
    for line in events.read_text(encoding="utf-8").splitlines():
        event, subject = json.loads(line)
        subjects[event].append(subject)
    collected, started, passed, failed = subjects.values()
    if not collected:
        return [], failed or [step.path], False
    ended = {*passed, *failed}
    unfinished = [test for test in started if test not in ended]
    return passed, failed + unfinished, not unfinished and len(started) == int(collected[0])
