"""Run the costly schedules of a search last, so that they neither hide a cheap failure nor go unjudged.

A schedule that spends its allowance (`sim/recovery/allowance.py`) is **deferred**: it is not counted, and the search continues.  If the
search ends without a failure, its deferred schedules get a second period of the same length, and no limit on work.  Each period does only a
part of the work of a search that defers nothing, so the two together reach every schedule that such a search would reach.

A search with a count defers only suspected schedules (`suspicions.py`), and later runs all of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from ...report.formatting import format_count
from ..support.time_limits import TimeLimit

__all__ = ["describe_deferred", "run_deferred"]


def run_deferred[Task, Failure](tasks: Iterable[Task], limit: TimeLimit, run: Callable[[Task], Failure | None]) -> Failure | None:
    """Call `run` for the first task, and for further ones until the limit is reached.  Return the first failure."""
    for task in tuple(tasks):  # `run` may remove its task
        failure = run(task)
        if failure is not None or limit.is_reached():
            return failure
    return None


def describe_deferred(count: int) -> str:
    """Return the words for the deferred schedules that got no turn, or "" if there are none."""
    if not count:
        return ""
    return f"{format_count(count, 'costly schedule')} deferred and not run"
