"""Trials: runs of candidates, each kept if it fails as the original did.

`budget` bounds the number of runs, and `SLOW_RUNS` those that hang until the watchdog ends them or flood until their events are used
up, since the answer is wanted soon.  What is kept never depends on how fast the machine is.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import blake2b
from typing import TypeVar

from ...properties.history import Incident
from ...properties.linearizability.checker import Linearizable
from ...properties.verdict import Status, verdict_of
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ...sim.session import Session, run
from ..crashes.reasons import same_reason

__all__ = ["Spent", "Trials"]

SLOW, SLOW_RUNS = ("crash:NeverYields", "crash:Flood"), 2
"""Kinds of evidence that take ten seconds and more to come by, and how many runs may end with one."""

_Item = TypeVar("_Item")


class Spent(Exception):  # noqa: N818
    """The budget of runs is used up."""


class Trials:
    """Runs candidates.  `_kept` is the last one that failed as the original did, at first the original itself."""

    def __init__(
        self,
        scenario: type[Scenario],
        record: Record,
        *,
        budget: int,
        each: Callable[[], None],
        stop: Callable[[], bool],
    ) -> None:
        assert record.failure is not None, "only a failing run can be shrunk"
        self._each = each
        self._stop = stop
        self._scenario = scenario
        self._failure = record.failure
        self._signature = record.failure.signature
        self._properties = scenario.mutant(record.schedule.mutant).properties
        self._budget = budget
        self._seen: set[bytes] = set()
        self._slow_left = SLOW_RUNS
        self._kept = record
        self.runs = 0
        self.better: Callable[[], None] = lambda: None
        """Called after a candidate was kept."""
        self.accepts: Callable[[Record], bool] = lambda _record: True
        """A further condition on the failing run of a candidate."""

    @property
    def _now(self) -> Schedule:
        return self._kept.schedule

    def _try(self, candidate: Schedule) -> bool:
        """Run a candidate; keep it if it fails in the same way."""
        if candidate == self._now:
            return False
        name = blake2b(repr(candidate).encode("utf-8", "surrogatepass"), digest_size=16).digest()
        if name in self._seen:
            return False
        self._seen.add(name)
        record = self._failing(candidate)
        if record is not None:
            self._keep(record)
        return record is not None

    def _keep(self, record: Record) -> None:
        self._kept = record
        self.better()

    def _failing(self, candidate: Schedule, *, like: Record | None = None) -> Record | None:
        """Run a candidate; its record if it fails in the same way.

        If the run `like` failed before its calm phase, the candidate must too.  That saves the calm phase of all that pass.
        """
        self._spend()
        early = like is not None and not any(isinstance(event, Incident) and event.kind == "calm" for event in like.history)
        record = (_stopped_before_calm if early else run)(candidate, self._scenario)
        self._each()
        if record is None or record.failure is None:
            return None
        self._slow_left -= record.failure.signature[1] in SLOW
        wanted = same_reason(self._failure, record.failure, self._scenario) and self.accepts(record)
        return record if wanted and self._is_the_same(record) else None

    def _is_the_same(self, record: Record) -> bool:
        """It fails as the original does, whichever property saw it first: that depends on how long the run is.

        So the property that saw the original is asked about a run that goes on after the violation, unless what there is will do:
        linearizability is closed under prefixes.
        """
        if any(verdict.signature == self._signature for verdict in record.verdicts if verdict.status is Status.INVALID):
            return True
        alike = [prop for prop in self._properties if prop.name == self._signature[0]]
        if not alike or record.failure is None or record.failure.signature[1] in SLOW:
            return False
        if any(isinstance(prop, Linearizable) and verdict_of(prop, record.history).signature == self._signature for prop in alike):
            return True
        self._spend()
        history = run(record.schedule, self._scenario, judge=False).history
        self._each()
        return any(verdict_of(prop, history).signature == self._signature for prop in alike)

    def _spend(self) -> None:
        """Account for one run, unless somebody wants no more."""
        if self._stop():
            raise Spent
        if self.runs >= self._budget or self._slow_left <= 0:
            raise Spent
        self.runs += 1

    def _delete(self, items: Sequence[_Item], apply: Callable[[tuple[_Item, ...]], Schedule], *, least: int = 1) -> None:
        """Delta debugging: remove ever smaller runs of items while the failure stays, down to this many at a time."""
        kept = tuple(items)
        size = len(kept)
        while size >= least:
            start = 0
            while start < len(kept):
                rest = kept[:start] + kept[start + size :]
                if self._try(apply(rest)):
                    kept = rest
                else:
                    start += size
            size = size // 2 if size > 1 or not kept else 0


def _stopped_before_calm(schedule: Schedule, scenario: type[Scenario]) -> Record | None:
    """The record that `run` gives, if a violation ends the run before its calm phase; else None."""
    session = Session.under(schedule, scenario)
    try:
        with session.world.drive:
            for action in schedule.actions:
                session.apply(action)
            session.linger()
        return session.finish() if session.stopped else None
    finally:
        session.close()
