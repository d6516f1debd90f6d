"""Run shrinking candidates, and keep those that fail in the same way as the original.

`budget` limits the number of runs.  `SLOW_RUNS` limits the runs in which a host hangs or floods the network, because each takes many
seconds.  Whether a candidate is kept never depends on the speed of the machine.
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

__all__ = ["BudgetSpent", "CandidateRunner"]

SLOW, SLOW_RUNS = ("crash:NeverYields", "crash:Flood"), 2
"""The kinds of evidence whose runs take ten seconds or more, and the number of such runs that ends shrinking."""

_Item = TypeVar("_Item")


class BudgetSpent(Exception):  # noqa: N818
    """Shrinking must end, because the run budget is used up or a stop was requested."""


class CandidateRunner:
    """The candidate runner of the shrinker.  `_kept` is the latest run that failed in the same way, initially the original."""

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
        """Run a candidate that has not been tried yet.  Keep it and return True if it fails in the same way."""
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
        """Run a candidate, and return its record if it fails in the same way.

        If the run `like` failed before its recovery phase, the candidate must too.  Passing candidates can then skip that phase.
        """
        self._spend()
        early = like is not None and not any(isinstance(event, Incident) and event.kind == "calm" for event in like.history)
        record = (_run_until_recovery if early else run)(candidate, self._scenario)
        self._each()
        if record is None or record.failure is None:
            return None
        self._slow_left -= record.failure.signature[1] in SLOW
        wanted = same_reason(self._failure, record.failure, self._scenario) and self.accepts(record)
        return record if wanted and self._has_same_failure(record) else None

    def _has_same_failure(self, record: Record) -> bool:
        """Return True if the run violates the original property with the original kind of evidence.

        Another property may have ended the run first.  In that case, repeat the run to its end and check the original property.  A
        linearizability violation in the partial history needs no second run, because later events cannot repair it.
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
        """Count one run against the budget.  Raise `BudgetSpent` if the budget is used up or a stop was requested."""
        if self._stop():
            raise BudgetSpent
        if self.runs >= self._budget or self._slow_left <= 0:
            raise BudgetSpent
        self.runs += 1

    def _delete(self, items: Sequence[_Item], apply: Callable[[tuple[_Item, ...]], Schedule], *, least: int = 1) -> None:
        """Apply delta debugging: delete chunks of `items` while the failure remains, halving the chunk size down to `least`."""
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


def _run_until_recovery(schedule: Schedule, scenario: type[Scenario]) -> Record | None:
    """Return the record of a schedule if a violation ends its run before the recovery phase, and otherwise None."""
    session = Session.under(schedule, scenario)
    try:
        with session.world.drive:
            for action in schedule.actions:
                session.apply(action)
            session.linger()
        return session.finish() if session.stopped else None
    finally:
        session.close()
