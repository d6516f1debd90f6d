"""A brute-force oracle for consistent view, parallel snapshot isolation and cursor stability.

A level holds if some version order of each key leaves no forbidden cycle (Adya 1999).  The oracle tries every version order.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations, permutations, product
from typing import Any, NamedTuple

from killpoint.properties.history import Operation, Outcome

LEVELS = ("parallel-snapshot-isolation", "consistent-view", "cursor-stability")

Edges = set[tuple[int, int]]


class Read(NamedTuple):
    """An external read.  `changed` is True if the reader's first write of the key follows the read."""

    reader: int
    key: str
    value: Any
    changed: bool


def holds(level: str, operations: Sequence[Operation]) -> bool:
    """Return True if some version order, over the committed and any pending transactions, has no cycle that `level` forbids."""
    certain = [one for one in operations if one.outcome is Outcome.OK]
    doubtful = [one for one in operations if one.outcome is Outcome.INFO]
    reads: list[Read] = []
    for one in certain:
        found = [*external_reads(one)]
        if None in found and (level != "cursor-stability" or sees_the_future(one)):
            return False
        reads += filter(None, found)
    chosen = ([*certain, *some] for size in range(len(doubtful) + 1) for some in combinations(doubtful, size))
    return any(explained(level, some, reads) for some in chosen)


def external_reads(one: Operation) -> Iterator[Read | None]:
    """Yield a transaction's external reads, and None for each read that contradicts its own earlier reads or writes."""
    told: Any = one.result
    known: dict[str, Any] = {}
    mine: dict[str, list[Any]] = {}
    for place, (function, key, value) in enumerate(told):
        if function == "r":
            own = (*mine.get(key, ()),)
            if key in known and known[key] != value:
                yield None
            if isinstance(value, tuple) and key not in known and own:
                if value[-len(own) :] != own:
                    yield None
                else:
                    yield Read(one.id, key, value[: -len(own)], changed=False)
            elif known.get(key, ...) != value and value not in own:
                changed = not own and any(part[0] != "r" and part[1] == key for part in told[place:])
                yield Read(one.id, key, value, changed)
            known[key] = value
            continue
        mine.setdefault(key, []).append(value)
        if function == "w":
            known[key] = value
        elif key in known:
            known[key] = (*known[key], value)


def sees_the_future(one: Operation) -> bool:
    """Return True if a transaction read a value that it wrote only later."""
    told: Any = one.result
    later = {(key, value): place for place, (function, key, value) in enumerate(told) if function != "r"}
    read = (
        (place, key, item)
        for place, (function, key, value) in enumerate(told)
        if function == "r"
        for item in (value if isinstance(value, tuple) else (value,))
    )
    return any(later.get((key, item), -1) > place for place, key, item in read)


def explained(level: str, some: Sequence[Operation], reads: Sequence[Read]) -> bool:
    """Return True if the transactions `some` have a version order that satisfies `level`."""
    written: dict[str, dict[int, list[Any]]] = {}
    for one in some:
        for function, key, value in one.argument:  # type: ignore[union-attr]  # a transaction's argument is a tuple
            if function != "r":
                written.setdefault(key, {}).setdefault(one.id, []).append(value)
    sessions = {(one.id, other.id) for one, other in product(some, some) if one.process == other.process and one.invoked < other.invoked}
    return any(
        allowed(level, dict(zip(written, orders, strict=True)), written, reads, sessions)
        for orders in product(*(permutations(row) for row in written.values()))
    )


def allowed(level: str, orders: Mapping[str, tuple[int, ...]], written: Mapping[str, Any], reads: Sequence[Read], sessions: Edges) -> bool:
    """Return True if these version orders explain the reads and create no cycle that `level` forbids."""
    edges = {pair for order in orders.values() for pair in combinations(order, 2)}
    edges |= sessions if level == "parallel-snapshot-isolation" else set()
    overwritten: list[tuple[Read, tuple[int, ...]]] = []
    for read in reads:
        order = orders.get(read.key, ())
        place = version(read.value, [written[read.key][number] for number in order])
        if place is None:
            return False
        edges |= {(order[place - 1], read.reader)} if place else set()
        overwritten.append((read, order[place:]))
    paths = closure(edges)
    if any(one == other for one, other in paths):
        return False
    if level == "cursor-stability":
        return all(read.reader in later[:1] for read, later in overwritten if read.changed)
    return not any((other, read.reader) in paths for read, later in overwritten for other in later)


def version(value: Any, written: Sequence[Sequence[Any]]) -> int | None:
    """Return the number of writers after which the key holds `value`, or None if it never does."""
    if value is None or value == ():
        return 0
    held: tuple[Any, ...] = ()
    for place, values in enumerate(written, 1):
        held += (*values,)
        if value in (held, values[-1]):
            return place
    return None


def closure(edges: Edges) -> Edges:
    """Return the transitive closure."""
    found = set(edges)
    while more := {(a, d) for a, b in found for c, d in found if b == c} - found:
        found |= more
    return found
