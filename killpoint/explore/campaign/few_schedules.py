"""Doubt a search whose time has ended at its very beginning.  For a longer one, the counts of its lists say how far it got."""

from ...report.formatting import format_count
from ...sim.base.doubts import Doubt, Severity
from ..nemeses.shares import UNMEASURED

__all__ = ["doubt_few_schedules"]


def doubt_few_schedules(schedules: int, limit: str, severity: Severity, remedy: str, untried: str = "nemeses") -> list[Doubt]:
    """Return a doubt if the limit has ended a search within its reserved schedules.  None at all is a graver doubt."""
    if not 0 < schedules < UNMEASURED:
        return []
    ran = f"Only {format_count(schedules, 'schedule')} ran within the time limit of {limit}"
    return [Doubt("few-schedules", severity, f"{ran}, so most {untried} had no turn.", remedy)]
