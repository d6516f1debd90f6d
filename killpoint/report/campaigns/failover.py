"""Describe the failover time by which a search has scaled its faults."""

from ...sim.base.doubts import Doubt, Severity
from ...sim.record import FailoverTime
from ..formatting import clean

__all__ = ["describe_failover", "find_failover_doubts"]


def describe_failover(failover: FailoverTime | None, *, has_kills: bool = True) -> str:
    """Return one line for a summary, or "" if nothing was measured.  A search without kills is not expected to have a failover."""
    if failover is None:
        return ""
    if failover.seconds is not None and failover.host:
        gap = f"Failover takes {failover.seconds:.3g} s after {clean(failover.host, 40)} is cut off, until a write is answered."
        return f"{gap}  Each fault is scaled to the reaction to its target."
    if failover.seconds is not None:
        killed = clean(failover.role, 40) or "leader"
        return f"Failover takes {failover.seconds:.3g} s after the {killed} is killed.  Faults are scaled to that time."
    if not has_kills:
        return ""
    if failover.role:
        return f"No failover was measured: there was no single {clean(failover.role, 40)}, or no host replaced it."
    return "No failover was measured: without any one host, writes were answered at once or not at all."


def find_failover_doubts(failover: FailoverTime | None) -> list[Doubt]:
    """Return a warning if the recovery phase is too short for a leader's failover.  The gap that clients see includes their own timeouts."""
    if failover is None or failover.host or failover.seconds is None or failover.seconds < failover.calm:
        return []
    message = f"The final operations begin after {failover.calm:g} s of recovery, before a failover ends."
    return [Doubt("short-calm", Severity.WARNING, message, f"Set `calm = {3 * failover.seconds:.3g}`.")]
