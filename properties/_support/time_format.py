"""Format times for messages, by default as seconds with three decimals: `0.250 s`.

Times that are shown together get six or nine decimals if that is needed to distinguish them.  A recorded history may have no times, or
counters instead of times.  Its operations are then shown with event indices: `#3 .. #4`.
"""

from collections.abc import Callable, Iterable, Sequence

from ..history import Operation

__all__ = [
    "Places",
    "format_intervals",
    "format_time_pairs",
    "format_timestamp",
    "has_timestamps",
    "in_history",
]

type Places = Callable[[Sequence[Operation]], Sequence[str]]
"""A function that returns each operation's location in its file, such as `line 12`."""

DENSEST = 1e-6
"""The smallest plausible average gap between events, in seconds.  Timestamps that are denser than this are taken to be counters."""

FINE = (3, 6, 9)
"""The allowed numbers of decimal places."""


def has_timestamps(operations: Iterable[Operation]) -> bool:
    """Return True if the operations have real timestamps, rather than counters or none."""
    return any(max(one.invoked_at, one.completed_at or 0.0) > (one.completed or one.invoked) * DENSEST for one in operations)


def format_time_pairs(*pairs: tuple[float, float]) -> list[tuple[str, str]]:
    """Format pairs of times with enough decimals to distinguish all of them."""
    different = {round(time, FINE[-1]) for pair in pairs for time in pair}
    digits = next((digits for digits in FINE if len({f"{time:.{digits}f}" for time in different}) == len(different)), FINE[-1])
    return [(f"{one:.{digits}f} s", f"{other:.{digits}f} s") for one, other in pairs]


def format_timestamp(time: float) -> str:
    """Format one time, as in `0.250 s`."""
    return format_time_pairs((0.0, time))[0][1]


def format_intervals(operations: Sequence[Operation]) -> list[str]:
    """Format each operation's interval as `0.100 s .. 0.141 s`, or as `#3 .. #4` if there are no timestamps."""
    if not has_timestamps(operations):
        return [f"#{one.invoked} .. {'?' if one.completed is None else f'#{one.completed}'}" for one in operations]
    ends = [one.invoked_at if one.completed is None or one.completed_at is None else one.completed_at for one in operations]
    formatted = format_time_pairs(*zip((one.invoked_at for one in operations), ends, strict=True))
    return [f"{begin} .. {'?' if one.completed is None else end}" for one, (begin, end) in zip(operations, formatted, strict=True)]


def in_history(operations: Sequence[Operation]) -> list[str]:
    """Return the position of each operation as `event N`, where N is the index of its invocation.

    This is the default for histories that were not read from a file.
    """
    return [f"event {operation.invoked}" for operation in operations]
