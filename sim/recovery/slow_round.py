"""Test the excuses of a control run with a slow round, which is the same with and without faults.

Rounds are bursts, so they can trip a rate limit or a circuit breaker in the control run.  Such an excuse says nothing about the faults.  It
ends after a rest, whereas a missing key or a used idempotency key stays as it is.
"""

from __future__ import annotations

from collections.abc import Sequence

from ...properties.history import FAIL, OK, Value
from .caller import Caller, Probe, Result
from .control import CONFIRMATIONS, list_changes, list_unknown
from .probes import Probes
from .read_back import read_key
from .rounds import Round, Rounds

__all__ = ["SlowRound"]

_RESTS = 10
"""The rests that fit into the deadline.  By default, one outlasts a limit per minute."""

_BRIEF_WORK = 2_000
"""The events and wake-ups after which a rest ends if a healthy run may need it too."""


class SlowRound:
    """Makes single calls with rests between them, after the `faulty` rounds.  `work` limits the cost of a full rest.

    Attributes:
        has_success: Whether a call of the latest `find_stalled` succeeded.
    """

    def __init__(self, probes: Probes, rounds: Rounds, faulty: Sequence[Round], deadline: float, work: int | None) -> None:
        self._probes = probes
        self._rounds = rounds
        self._faulty = faulty
        self._rest = deadline / _RESTS
        self._work = work
        self.has_success = False

    def list_revived(self, control: Caller, probes: Sequence[Probe]) -> list[Probe]:
        """Return the excused calls that succeed in the control run after a rest.  If there are none, this costs one rest."""
        control.wait(self._rest, _BRIEF_WORK)
        revived = [probe for probe in probes if control.call_after_silence(probe).outcome is OK]
        if not revived:
            return []
        # The first successes may have tripped the limit again, so each other call gets its own rest.
        return [probe for probe in probes if probe in revived or self.call_rested(control, probe).outcome is OK]

    def find_stalled(self, caller: Caller, probes: Sequence[Probe]) -> tuple[Probe, Round] | None:
        """Return the first call that never succeeds in a replay of the faulty run, and its attempts."""
        self._repeat_rounds(caller)
        self.has_success = False
        for probe in probes:
            if self.call_rested(caller, probe).outcome is not OK:
                attempts = self._call_slowly(caller, probe, ends_at_success=True)
                if not attempts.succeeded:
                    return probe, attempts
            self.has_success = True
        return None

    def call_control(self, control: Caller, earlier: Sequence[Probe], stalled: Probe) -> Round:
        """Repeat the calls of `find_stalled` in a new control run.  Return the attempts of the stalled call."""
        self._repeat_rounds(control)
        for probe in (*earlier, stalled):
            self.call_rested(control, probe)
        return self._call_slowly(control, stalled, ends_at_success=False)

    def find_other_cause(self, control: Caller, stalled: Probe) -> Result | None:
        """Return a lasting error of the call in a new control run, after a call that may have taken effect only in the faulty run."""
        for probe in list_unknown(self._probes, without={stalled.identity}):
            self.call_rested(control, probe)
        # Probes change the state too, unless they were refused.
        probed = [result.probe for each in self._faulty for result in each.results if result.outcome is not FAIL]
        for change in (stalled, *list_changes(self._probes, list(stalled.arguments.values()), probed)):
            self.call_rested(control, change)
            result = self.call_rested(control, stalled)
            if result.outcome is not OK:
                return result
        return None

    def revives_key(self, control: Caller, keys: Sequence[Value]) -> bool:
        """Return True if an excused key is readable in the control run after a rest."""
        control.wait(self._rest, _BRIEF_WORK)
        return any(read_key(control, key, attempts=2) is None for key in keys)

    def is_readable(self, control: Caller, key: Value) -> bool:
        """Return True if a key is readable now, or after a rest."""
        return read_key(control, key) is None or self.revives_key(control, [key])

    def _repeat_rounds(self, caller: Caller) -> None:
        """Use up what the faulty rounds have used up, such as the tokens of a limiter."""
        list(self._rounds.call_all(caller, [each.start for each in self._faulty], work=self._work))

    def call_rested(self, caller: Caller, probe: Probe) -> Result:
        """Make a call, and repeat it after a rest unless it succeeds."""
        [result] = caller.call(probe)
        if result.outcome is not OK:
            caller.wait(self._rest, _BRIEF_WORK)
            result = caller.call_after_silence(probe)
        return result

    def _call_slowly(self, caller: Caller, probe: Probe, *, ends_at_success: bool) -> Round:
        attempts = Round(0.0)
        for _ in range(CONFIRMATIONS):
            attempts.is_complete = caller.wait(self._rest, self._work)
            attempts.results.append(caller.call_after_silence(probe))
            # One success disproves a stall, but the control run must show that the call always works.
            if not attempts.is_complete or (ends_at_success and attempts.succeeded):
                break
        return attempts
