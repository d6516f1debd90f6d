"""Read and check `wall_clock_start` and `release_jobs`, which schedules store in another form."""

from collections.abc import Iterator
from datetime import UTC, date, datetime, time
from math import floor
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .declaration import Scenario

__all__ = ["check_jobs", "check_start", "read_jobs", "read_start", "to_unix_time"]


_FIRST_YEAR, _LAST_YEAR = 1980, 2099
"""ZIP files cannot hold earlier dates.  From 2106 on, a float of Unix time is too coarse for the clock's `TICK`."""


def to_unix_time(moment: date) -> int:
    """Return whole seconds, as certificates have them.  A time without a zone is in UTC, so that all machines agree."""
    exact = moment if isinstance(moment, datetime) else datetime.combine(moment, time())
    if exact.utcoffset() is None:
        exact = exact.replace(tzinfo=UTC)
    return floor(exact.timestamp())


def read_start(scenario: type[Scenario]) -> int | None:
    """Return the Unix time at which the wall clocks start, if it is declared."""
    value = scenario.wall_clock_start
    return None if value is None else to_unix_time(value)


def check_start(start: object) -> Iterator[str]:
    """Yield a message if the clocks cannot start at a Unix time."""
    if start is None:
        return
    if not isinstance(start, int):
        yield f"the `wall_clock_start` of a schedule is a Unix time in whole seconds, and not a {type(start).__name__}"
    elif not to_unix_time(date(_FIRST_YEAR, 1, 1)) <= start < to_unix_time(date(_LAST_YEAR + 1, 1, 1)):
        yield f"`wall_clock_start` must be in the years {_FIRST_YEAR} to {_LAST_YEAR}"


def read_jobs(scenario: type[Scenario]) -> tuple[str, ...] | None:
    """Return the sorted jobs, if they are declared."""
    jobs = scenario.release_jobs
    return None if jobs is None else tuple(sorted(set(jobs)))


def check_jobs(scenario: type[Scenario]) -> Iterator[str]:
    """Yield a message if `release_jobs` is not a list of hosts that `versions` names."""
    jobs: object = scenario.release_jobs
    if jobs is None:
        return
    named = [host for programs in scenario.versions.values() for host in programs]
    if not isinstance(jobs, list | tuple | set | frozenset) or any(host not in named for host in jobs):
        yield f"`release_jobs` is a list of hosts that `versions` names, and not {jobs!r}"
