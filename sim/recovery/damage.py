"""Probe a system that has more damaged disks than it tolerates, such as a single server after a failed `fsync`.

Such a system owes no recovery: it may have lost its only copy, and stopping is a correct answer to that.  So a stall is never a violation.
But no other run can show that it survives this kind of fault, and an `fsync` that fails leaves all data readable.

| after the faults | all data is readable | data may be lost |
| --- | --- | --- |
| calls are answered | held | held |
| a host stops, or fails the calls | excused, a warning if no run recovers | excused |
| running hosts stay silent | `unknown` | excused, a warning if no run recovers |
"""

from collections.abc import Callable

from ...properties.verdict import Verdict
from ..base.marks import BY_CHANCE, HELD, Finding, Mark, excuse
from ..fault import Fault
from ..faults import DiskLoss, DiskRollback, DiskSwap, LostFsync, MisdirectedWrite, PowerLoss, Twin
from ..faults.disk import Scar
from ..record import Doubt, Record, Severity
from . import paces
from .caller import Caller
from .horizon import UNJUDGED
from .probes import Probes
from .rounds import Rounds
from .table import probe

__all__ = ["excuse_storm", "probe_damaged"]

_LOSSES = (Scar, DiskLoss, DiskRollback, DiskSwap, LostFsync, MisdirectedWrite, PowerLoss, Twin)
"""The faults after which a damaged disk may lack data.  A power loss drops what a failed `fsync` has left in the cache."""

_STALL = "the system did not work again with its damaged disk"
_REMEDY = "If it should, repair its handling of the error, or let the host exit and restart."


def probe_damaged(caller: Caller, record: Record, began: float, confirm: Callable[[], Finding | None]) -> Finding | None:
    """Return the finding of the table above.

    Args:
        caller: The caller of the run.
        record: Its record.
        began: The virtual time at which its recovery phase began.
        confirm: Repeats the run with the whole check `NoHang`, as if recovery were owed.
    """
    world = caller.world
    rounds = Rounds(Probes(caller.operations, record.history.operations), world.clients, began, caller.clients.failed_by_host)
    with caller.detach():
        first = probe(caller, rounds, paces.ordinary([0.0])).last
    unanswered = [result for result in first.results if not result.is_answered]
    is_whole = first.is_complete and not first.is_dead and not unanswered
    if is_whole and first.succeeded.issuperset(rounds.expected):
        return HELD
    is_running = all(world.machines[name].alive for name in world.membership.services)
    is_silent = is_running and any(not result.has_reply for result in unanswered)
    may_lack_data = _may_lack_data(record)
    if may_lack_data and not is_silent:  # the usual end of a correct run, which is not worth a long wait
        return excuse(_STALL, _REMEDY, warn_after=None)
    if caller.options.horizon is not None:  # a question does not see further runs
        return UNJUDGED
    finding = confirm()  # the system may only be slow, or the call may fail without faults too
    if finding is None or isinstance(finding, Mark):
        return finding
    if isinstance(finding, Verdict) and is_silent and not may_lack_data:
        message = f"After fsync-error, {finding.reason}, although the hosts were running and had all their data."
        return Doubt("no-recovery", Severity.UNKNOWN, message, "Let the host recover, exit, or answer such calls with an error.")
    return excuse(_STALL, _REMEDY)


def excuse_storm(record: Record) -> Mark:
    """Return the mark of a run whose probes a storm of reconnects has ended.  It counts like a host that stops."""
    warn_after = None if _may_lack_data(record) else BY_CHANCE
    return excuse("a storm of reconnects followed the damage to a disk", "Pause before each reconnect.", warn_after=warn_after)


def _may_lack_data(record: Record) -> bool:
    return any(issubclass(Fault.registry.get(each.fault, Fault), _LOSSES) for each in record.strikes if each.struck)
