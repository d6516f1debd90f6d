"""Tell a repair from a mask, after the probes themselves have ended a stall.

Calls can repair a system, as when each one lets a lagging proposer raise its ballot.  They can also mask a stall, as when their errors
make a balancer eject a broken host.  Both look the same at first, but a mask expires.  So the system is called again after ever longer
silences.  Those do not depend on `recovery_time`, or a strict deadline would accept the masks that outlast it.
"""

from __future__ import annotations

from collections.abc import Callable

from .caller import Caller
from .rounds import Round, Rounds

__all__ = ["RelapseWatch"]

_SILENCES = tuple(10.0 * 2**number for number in range(22))
"""The virtual seconds before each round.  They double, like a back-off, up to eight months.  An idle system waits at no cost."""

_IN_A_ROW = 3
"""The last rounds, which must agree.  A mask fails after every long silence, but a correct system may fail one round by chance."""

_MOST_WORK = 50_000
"""The events and wake-ups of all silences.  That is about a real second, and covers an hour of one heartbeat a second."""


class RelapseWatch:
    """The rounds that follow a recovery.  `shows_recovery` judges one of them.

    Attributes:
        relapses: The failed rounds since the last good one.
        is_lasting: Whether the system has worked after the longest silences.
    """

    def __init__(self, rounds: Rounds, shows_recovery: Callable[[Round], bool]) -> None:
        self._rounds = rounds
        self._shows_recovery = shows_recovery
        self._passed: list[bool] = []
        self.relapses: list[Round] = []
        self.is_lasting = False

    @property
    def has_relapsed(self) -> bool:
        """True if the stall has returned after each of the longest silences that could be simulated."""
        return len(self.relapses) >= _IN_A_ROW

    def call(self, caller: Caller) -> None:
        """Call a round after each silence, as far as the limit on work allows."""
        spent = 0
        for silence in _SILENCES:
            # A relapse is worth its confirmation, in which each further silence doubles the cost.
            is_open = bool(self.relapses) and not self.has_relapsed
            left = _MOST_WORK * (2**_IN_A_ROW if is_open else 1) - spent
            before = caller.work
            if left <= 0 or not caller.wait(silence, left):
                return
            spent += caller.work - before
            latest = self._rounds.call_long(caller, Round(silence))
            if not latest.is_complete:
                return
            self._passed.append(self._shows_recovery(latest))
            self.relapses = [] if self._passed[-1] else [*self.relapses, latest]
        self.is_lasting = all(self._passed[-_IN_A_ROW:])

    def needs_faults(self, control: Caller) -> bool:
        """Return True if a control run works after the same silences.  A session or a certificate would expire in it too."""
        for silence in _SILENCES[: len(self._passed)]:
            if not control.wait(silence):
                return False
            if not self._shows_recovery(self._rounds.call_long(control, Round(silence))):
                return False
        return True
