"""Assign the processes of a history to the lanes of its diagram.

A process is retired after an operation ends `info`, and its client continues under a new name.  A simulation uses `c1.2` after `c1`, and a
reader uses `4/2` after `4` when a file reuses a number.  Jepsen adds the number of clients to the process number.  All names of one client
share a lane.  For Jepsen, the number of clients is inferred as the smallest offset that maps every higher number to a retired one.

Beyond `MANY` lanes, a new process reuses the lane of one that has finished.  Processes that the verdict mentions keep their own lanes.

Cost: one pass over the operations, then O(n log n) for n processes.
"""

import re
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from heapq import heappop, heappush

from ...properties.history import Operation

__all__ = ["MANY", "lanes_of"]

MANY = 24
"""The number of lanes above which they are too thin for labels."""

_SUFFIXED = re.compile(r"(.+?)[./]\d+")


def lanes_of(operations: Sequence[Operation], told: AbstractSet[str] = frozenset()) -> list[list[str]]:
    """Return the process names on each lane.  Lanes are sorted by name, and the names on a lane by their first operation.

    `operations` must be in invocation order.  A process in `told` shares its lane only with other names of the same client.
    """
    first: dict[str, Operation] = {}
    last: dict[str, Operation] = {}
    for operation in operations:
        first.setdefault(operation.process, operation)
        last[operation.process] = operation
    renamed = _earlier_names(first, last)
    lanes: list[list[str]] = []
    home: dict[str, int] = {}
    ending: list[tuple[int, int]] = []  # a heap of (index at which a lane becomes free, lane)
    free: list[int] = []
    for process, operation in first.items():
        while ending and ending[0][0] <= operation.invoked:
            heappush(free, heappop(ending)[1])
        lane = home.get(renamed[process]) if process in renamed else None
        if lane is None and len(lanes) >= MANY and free and process not in told:
            lane = heappop(free)
        if lane is None:
            lane = len(lanes)
            lanes.append([])
        lanes[lane].append(process)
        home[process] = lane
        final = last[process]
        if final.completed is not None and told.isdisjoint(lanes[lane]):
            heappush(ending, (final.completed, lane))
    return sorted(lanes, key=_by_name)


def _earlier_names(first: Mapping[str, Operation], last: Mapping[str, Operation]) -> dict[str, str]:
    """Map each renamed process to its earlier name: the name without the suffix, or the number minus the number of clients."""
    earlier = {}
    numbers = []
    for name in first:
        suffixed = _SUFFIXED.fullmatch(name)
        if suffixed and suffixed[1] in first:
            earlier[name] = suffixed[1]
        if name.isdecimal() and name == str(int(name)):
            numbers.append(int(name))
    if not any(last[str(number)].pending for number in numbers):
        return earlier
    numbers.sort()
    after_gap = (number for place, number in enumerate(numbers) if number != place)
    most_clients = next(after_gap, len(numbers))
    for clients in range(1, most_clients + 1):
        later = numbers[bisect_left(numbers, clients) :]
        if all(_succeeds(first[str(number)], last.get(str(number - clients))) for number in later):
            return earlier | {str(number): str(number - clients) for number in later}
    return earlier


def _succeeds(operation: Operation, before: Operation | None) -> bool:
    """Return True if `operation` began after a client had given up on `before`.  A process that is still waiting is another client."""
    if before is None or before.completed_at is None:
        return False
    return before.pending and before.invoked < operation.invoked and before.completed_at <= operation.invoked_at


def _by_name(lane: Sequence[str]) -> tuple[bool, int, str]:
    """Return a sort key that puts numeric names first, and orders all names by the first number in them."""
    name = lane[0]
    digits = re.search(r"\d{1,18}", name)
    return (not name.isdecimal(), int(digits[0]) if digits else 0, name)
