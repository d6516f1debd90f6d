"""Times as people are told them, in one format wherever they are: seconds to the millisecond, `0.250 s`.

Where less than that lies between two of them, all times that stand together are given to the microsecond or nanosecond, so that what
began earlier looks earlier.  Recorded histories may come without times, or with counters in their place, which say nothing in seconds; then
the places of events in the history do, `#3 .. #4`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TypeAlias

from ..history import Operation

__all__ = ["Places", "moment", "moments", "spans", "tells", "timed"]

Places: TypeAlias = Callable[[Sequence[Operation]], Sequence[str]]
"""Where operations stand in a file, for people: `line 12`."""

DENSEST = 1e-6
"""Seconds from event to event, on average, below which times are no times: nothing records a million operations a second for long."""

FINE = (3, 6, 9)
"""How many digits a time may have behind the point."""


def timed(operations: Iterable[Operation]) -> bool:
    """True if the times of these operations are times."""
    return any(max(one.invoked_at, one.completed_at or 0.0) > (one.completed or one.invoked) * DENSEST for one in operations)


def moments(*pairs: tuple[float, float]) -> list[tuple[str, str]]:
    """Pairs of times, as finely as it takes to tell all of them apart."""
    different = {round(time, FINE[-1]) for pair in pairs for time in pair}
    digits = next((digits for digits in FINE if len({f"{time:.{digits}f}" for time in different}) == len(different)), FINE[-1])
    return [(f"{one:.{digits}f} s", f"{other:.{digits}f} s") for one, other in pairs]


def tells(text: str, time: float) -> bool:
    """True if a text gives this time."""
    return any(f"{time:.{digits}f} s" in text for digits in FINE)


def moment(time: float) -> str:
    """One time: `0.250 s`."""
    return moments((0.0, time))[0][1]


def spans(operations: Sequence[Operation]) -> list[str]:
    """When each operation was called and returned: `0.100 s .. 0.141 s`, or `#3 .. #4` where there are no times."""
    if not timed(operations):
        return [f"#{one.invoked} .. {'?' if one.completed is None else f'#{one.completed}'}" for one in operations]
    ends = [one.invoked_at if one.completed is None or one.completed_at is None else one.completed_at for one in operations]
    told = moments(*zip((one.invoked_at for one in operations), ends, strict=True))
    return [f"{begin} .. {'?' if one.completed is None else end}" for one, (begin, end) in zip(operations, told, strict=True)]
