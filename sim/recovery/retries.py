"""Check that an interrupted request can be retried.  Probes take new `unique` values, so they miss a stale claim on an old one.

A scenario never promises that a `unique` value may be used twice.  So the result is at most a doubt, and each retry is compared with the
duplicate of a request that no fault has touched.  That needs no further run, because the faults have ended.
"""

from collections.abc import Sequence

from ...properties.history import Operation
from ..base.marks import HELD, Finding
from ..record import Doubt, Severity, Strike
from ..scenario.unique_values import has_unique
from .caller import Caller, Probe, Result
from .comparison import compare
from .paces import CONFIRMATIONS
from .probes import Probes
from .rounds import Round
from .table import NO_ANSWERS, Table

__all__ = ["check_retries"]

_MOST_CALLS = 12
"""The calls that are retried.  Healthy runs pay for them too."""

_SHARES = [(number / CONFIRMATIONS) ** 3 for number in range(CONFIRMATIONS + 1)]
"""The time of each attempt, as a share of the deadline.  Most are early, so that a short lease costs a short wait."""


def check_retries(caller: Caller, probes: Probes, strikes: Sequence[Strike], deadline: float) -> Finding:
    """Return a doubt if a call of the run is never answered with its own `unique` values, although new ones are."""
    names = [name for name in probes.names if has_unique(probes.operations[name])]
    unanswered = [call for call in probes.calls if not call.ok and call.id not in caller.clients.failed_by_host]
    calls = [call for call in unanswered if call.function in names]
    # Only a few calls are retried, so those that most likely left work half done come first.
    calls.sort(key=lambda call: (not _is_interrupted(call, strikes), not call.pending))
    for call in calls[:_MOST_CALLS]:
        began, overdue = caller.world.now, caller.clients.overdue
        stuck = _retry(caller, probes.copy_exactly(call), deadline)
        caller.clients.overdue = overdue  # `must_end` says nothing about duplicates
        if stuck is not None:
            problem = f"{caller.describe(stuck.probe)} was retried in vain for {caller.world.now - began:,.0f} virtual seconds"
            message = f"After faults, {problem} ({stuck.error}), although new requests work."
            remedy = "Let a retry take over the interrupted work.  If a host rejects it as a duplicate, raise `Failed`."
            return Doubt("stuck-operation", Severity.UNKNOWN, message, remedy)
    return HELD


def _is_interrupted(call: Operation, strikes: Sequence[Strike]) -> bool:
    """Return True if a fault began during the call.  A call that begins during an outage rarely leaves anything behind."""
    later = [strike.time for strike in strikes if strike.struck and strike.time >= call.invoked_at]
    return any(call.completed_at is None or time <= call.completed_at for time in later)


def _retry(caller: Caller, request: Probe, deadline: float) -> Result | None:
    """Return the last result of a request that stays unanswered, unless a new request or its duplicate ends in the same way."""
    began, duplicate = caller.world.now, caller.renew(request)
    others: list[Result] = []
    stuck = None
    for share in _SHARES:
        if not caller.wait(began + share * deadline - caller.world.now):
            break
        stuck = caller.call_after_silence(request)
        if stuck.is_answered:
            return None
        # A new request comes between the duplicates, because a host may remember only the latest reply to each client.
        for probe in (duplicate, caller.renew(request), duplicate):
            others += caller.call(probe)
        if compare(NO_ANSWERS, Table((Round(others),))).has_error(stuck):
            return None
    # Without a success of a new request, the stall is not specific to this one.
    return stuck if Round(others).has_success and not caller.world.stopped else None
