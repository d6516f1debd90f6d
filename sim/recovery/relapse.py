"""Tell a repair from a mask, after the probes themselves have ended a stall.

Calls can repair a system, as when each one lets a lagging proposer raise its ballot.  They can also mask a stall, as when their errors
make a balancer eject a broken host.  Both look the same at first, but a mask expires.  So the system is called again after ever longer
silences.  Those do not depend on `recovery_time`, or a strict deadline would accept the masks that outlast it.

A silence can do harm of its own, as when it closes an idle connection or lets a certificate expire.  A control run shows that harm.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import groupby
from typing import NamedTuple

from ...properties.verdict import Status
from .caller import Caller
from .rounds import Round, Rounds

__all__ = ["RelapseWatch"]

_SILENCES = tuple(10.0 * 2**number for number in range(22))
"""The virtual seconds before each visit.  They double, like a back-off, up to eight months.  An idle system waits at no cost."""

_IN_A_ROW = 3
"""The failed visits that prove a relapse.  A mask fails after every long silence, but a correct system may fail once by chance."""

_MOST_WORK = 50_000
"""The events and wake-ups of all silences.  That is about a real second, and covers an hour of one heartbeat a second."""


class _Visit(NamedTuple):
    """The two rounds after a silence.  The first has replaced the connections that the silence closed.

    Attributes:
        failed: The earlier of the rounds that show no recovery, or None.
        errors: The unanswered calls of the first round.
        ends_well: Whether the second round shows the recovery.
    """

    failed: Round | None
    errors: int
    ends_well: bool


class RelapseWatch:
    """The visits that follow a recovery.  `shows_recovery` judges one round.

    Attributes:
        is_lasting: Whether the system has worked after every silence.
        relapse: The first round of the latest relapse that is proved, or None.
        is_final: Whether that relapse has lasted to the last visit.
    """

    def __init__(self, rounds: Rounds, shows_recovery: Callable[[Round], bool]) -> None:
        self._rounds = rounds
        self._shows_recovery = shows_recovery
        self._visits: list[_Visit] = []
        self.is_lasting = self.is_final = False
        self.relapse: Round | None = None

    @property
    def needs_control(self) -> bool:
        """True if a visit has failed."""
        return any(visit.failed for visit in self._visits)

    def call(self, caller: Caller) -> None:
        """Visit the system after each silence, as far as the limit on work allows."""
        spent = streak = 0
        for silence in _SILENCES:
            # A relapse is worth its confirmation, in which each further silence doubles the cost.
            left = _MOST_WORK * (2**_IN_A_ROW if 0 < streak < _IN_A_ROW else 1) - spent
            before = caller.work
            if left <= 0 or not caller.wait(silence, left):
                return
            spent += caller.work - before
            visit = self._visit(caller, silence)
            if caller.world.stopped:
                return
            self._visits.append(visit)
            streak = streak + 1 if visit.failed else 0
        self.is_lasting = not self.needs_control

    def compare(self, control: Caller) -> None:
        """Repeat the visits in a control run, and judge the failed ones.  Nothing is proved if the control run stalls too."""
        judged: list[tuple[Status, _Visit]] = []
        for silence, visit in zip(_SILENCES, self._visits, strict=False):
            if not control.wait(silence):
                return
            normal = self._visit(control, silence)
            if not normal.ends_well:
                return
            judged.append((_judge_visit(visit, normal), visit))
        self.is_lasting = len(judged) == len(_SILENCES) and all(status is Status.VALID for status, _ in judged)
        for status, group in groupby(judged, key=lambda pair: pair[0]):
            visits = [visit for _, visit in group]
            self.is_final = status is Status.INVALID and len(visits) >= _IN_A_ROW
            if self.is_final:
                self.relapse = visits[0].failed

    def _visit(self, caller: Caller, silence: float) -> _Visit:
        first = self._rounds.call_long(caller, Round(silence))
        second = self._rounds.call_long(caller, Round(silence))
        failed = next((each for each in (first, second) if not self._shows_recovery(each)), None)
        return _Visit(failed, sum(not result.is_answered for result in first.results), self._shows_recovery(second))


def _judge_visit(visit: _Visit, normal: _Visit) -> Status:
    """Return `invalid` if a visit has failed because of the faults.  `normal` is the same visit of the control run, and ends well."""
    if visit.failed is None:
        return Status.VALID
    if normal.failed is None or not visit.ends_well:
        return Status.INVALID
    # Both runs have met closed connections.  Further errors may have set up the mask again.
    return Status.VALID if visit.errors <= normal.errors else Status.UNKNOWN
