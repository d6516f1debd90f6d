"""Replay a failure under other hash seeds than this process has.

Python reads its hash seed only at startup, and pytest or a notebook cannot be restarted.  So a fresh process runs and explains the
schedule, and sends the report back.  Cost: one interpreter start and one run for each seed.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from subprocess import DEVNULL
from typing import NamedTuple

from msgspec.structs import replace

from ...properties._secrets.masking import list_labels, note_labels
from ...report.run_secrets import note_run_secrets
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.session import run
from ..determinism.confirm import fresh_environment
from ..explain.failure import FailureReport
from ..references import read
from ..support.workers import Worker, WorkerError, messages

__all__ = ["SeededReplays"]

_SEEDS = 32
"""The most seeds to try.  They find a failure that needs a certain one of nine names to come first in 98% of the cases."""

_ALIKE = 7
"""After this many seeds with one digest, the run counts as independent of the seed.  A set of two names is missed in 2% of the cases."""

_Explain = Callable[[Record, type[Scenario]], FailureReport]


class _Outcome(NamedTuple):
    """The digest of a run, the name of the property that failed or "", and any report with the secrets to mask in it."""

    digest: str
    failed: str
    report: FailureReport | None = None
    labels: tuple[tuple[str, str], ...] = ()


class SeededReplays(NamedTuple):
    """Replays of schedule files in fresh processes.  `explain` runs there, so it must be a function of a module."""

    explain: _Explain
    stop: Callable[[], bool]

    def replay(self, path: Path, seed: int, *, explained: bool = False) -> _Outcome | None:
        """Replay a file under `seed`.  Return None after a stop, or if a fresh process cannot run the scenario."""
        job = partial(_replay, path, self.explain if explained else None)
        with (
            suppress(OSError, WorkerError, ImportError, AttributeError, TypeError),  # the last three: a user's value cannot be rebuilt here
            Worker.spawn(job, env=fresh_environment(seed), stdout=DEVNULL, stderr=DEVNULL) as worker,
        ):
            return next((outcome for _, outcome in messages([worker], self.stop)), None)
        return None

    def find_seed(self, path: Path, name: str) -> tuple[int, str] | None:
        """Return the first seed under which a file violates the property `name`, with the digest of that run."""
        digests = set()
        for seed in range(_SEEDS):
            outcome = self.replay(path, seed)
            if outcome is None:
                break
            if outcome.failed == name:
                return seed, outcome.digest
            digests.add(outcome.digest)
            if seed + 1 == _ALIKE and len(digests) == 1:
                break
        return None

    def fails_by_seed(self, path: Path, seed: int) -> bool:
        """Return True if a file fails under `seed`, and another seed changes its run.

        Without the second condition, a test would fail whose fixture prevents the failure, because a fresh process lacks the fixture.
        """
        saved = self.replay(path, seed)
        if saved is None or not saved.failed:
            return False
        for change in range(1, _ALIKE):
            other = self.replay(path, seed ^ change)
            if other is None:
                return False
            if other.digest != saved.digest:
                return True
        return False

    def report(self, path: Path, seed: int) -> FailureReport | None:
        """Return the report of a file's failure under `seed`, or None if there is none."""
        outcome = self.replay(path, seed, explained=True)
        if outcome is None or outcome.report is None:
            return None
        note_labels(outcome.labels)
        note_run_secrets(outcome.report.record)
        advice = f"This run is from a fresh process with the hash seed {seed}.  To repeat it in Python, start with PYTHONHASHSEED={seed}."
        return replace(outcome.report, warnings=(*outcome.report.warnings, advice))


def _replay(path: Path, explain: _Explain | None, parent: Connection) -> None:
    filed, scenario = read(path)
    with ignoring_breakpoints():
        record = run(filed.schedule, scenario)
        if record.failure is None:
            parent.send(_Outcome(record.digest, ""))
        else:
            report = explain(record, scenario) if explain else None
            parent.send(_Outcome(record.digest, record.failure.signature[0], report, list_labels()))
