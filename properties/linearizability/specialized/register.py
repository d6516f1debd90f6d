"""Registers with unique written values: linearizable or not in O(n log n), however concurrent (Gibbons & Korach 1997).

Group the operations by value: its write, and the reads that returned it.  Let f be the first return in the group and s the last
call.  If f < s the value must have been in the register during all of [f, s], a **forward zone**; otherwise the whole group
fits at one moment, which may be any in [s, f], a **backward zone**.  The history is linearizable if and only if

- no read returns a value before that value's write is called (or one that is never written),
- no two forward zones overlap, and
- no backward zone lies inside a forward one.

The initial value counts as written before everything.  Pending reads say nothing; a pending write happened only if somebody
read its value, and then it never returns.  So crashed clients cost nothing here.

A violation involves the operations that span two zones, six at most.  They alone are an unlinearizable history, since their zones
are the same; so a history of any length is explained by six operations or fewer.  To these comes, for each read among them, the write
that had returned last when it began: it excludes nothing more, but what a register holds then is what people expect to be told.

Guarded by a differential test against the search.
"""

from __future__ import annotations

from array import array
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from operator import lt
from typing import TypeAlias

from ...history import Operation, Outcome, Value, render
from ...models.independent import Independent
from ...models.registers import CasRegister, Register
from ...specification import Specification
from .result import NEVER, NONE, Conflict, returned

__all__ = ["INVOKED_LATER", "NEVER_WRITTEN", "Conflict", "Zone", "Zones", "conflict", "in_its_time", "overlap"]

NEVER_WRITTEN = "nobody wrote"
"""How the reason begins for a value that was read and never written."""

INVOKED_LATER = "was invoked"
"""How the reason ends for a value that was read before somebody began to write it."""

BEGINNING = -1
"""When the initial value was written."""

Zone: TypeAlias = tuple[int, int, Value]
"""When the first of a value's operations returned, and when the last was called, and the value.  Forward if in this order."""


@dataclass(slots=True)
class Zones:
    """Zones side by side.  Numbers are in arrays, since what is looked at again and again should not lie all over the memory."""

    first: array[int] = field(default_factory=lambda: array("q"))
    last: array[int] = field(default_factory=lambda: array("q"))
    values: list[Value] = field(default_factory=list)

    def __getitem__(self, place: int) -> Zone:
        return self.first[place], self.last[place], self.values[place]

    @classmethod
    def of(cls, zones: Sequence[Zone]) -> Zones:
        """These, one after another."""
        first, last, values = zip(*zones, strict=True) if zones else ((), (), ())
        return cls(array("q", first), array("q", last), [*values])


def conflict(specification: Specification, operations: Sequence[Operation]) -> Conflict | None:
    """The first conflict found; one without operations if there is none; None if this monitor does not apply.

    It applies to a `Register` (or a `CasRegister` without compare-and-sets) whose written values are all different, and
    different from the initial one.
    """
    if isinstance(specification, Independent):
        found = conflict(specification.each, [specification.inner(operation) for operation in operations])
        outer = {operation.id: operation for operation in operations}
        return found and found._replace(operations=tuple(outer[operation.id] for operation in found.operations))
    if not isinstance(specification, Register | CasRegister):
        return None
    # Columns side by side, a place for each value: dictionaries of their own would be looked up three times as often.
    places: dict[Value, int] = {}
    written: list[int] = []
    first: list[int] = []
    last: list[int] = []
    for operation in operations:
        function, end = operation.function, operation.completed
        if function == "write":
            value, called = operation.argument, operation.invoked
            if end is None:
                end = NEVER
            if value not in places:
                places[value] = len(written)
                written.append(called)
                first.append(end)
                last.append(called)
                continue
            place = places[value]
            if written[place] != NEVER:
                return None
            written[place] = called
        elif function != "read":
            return None
        elif end is None:
            continue
        else:
            value, called = operation.result, operation.invoked
            if value not in places:
                places[value] = len(written)
                written.append(NEVER)
                first.append(end)
                last.append(called)
                continue
            place = places[value]
        if end < first[place]:
            first[place] = end
        if called > last[place]:
            last[place] = called
    initial = specification.initial_value
    if initial in places:
        place = places[initial]
        if written[place] != NEVER:
            return None
        first[place] = written[place] = BEGINNING
    if any(map(lt, first, written)):
        return _too_early(operations, [*places], first, written)
    # A write that nobody read makes a backward zone; one that is pending as well excludes nothing.
    clash = overlap(Zones(array("q", first), array("q", last), [*places]))
    if clash is None:
        return NONE
    left, right, why = clash
    writes, reads = _writes(operations), _reads(operations, left[2], right[2])
    spans = [_span(writes.get(value), members) for value, members in reads.items()]
    return in_its_time(Conflict((*spans[0], *spans[1]), why), writes)


def _too_early(operations: Sequence[Operation], values: Sequence[Value], first: Sequence[int], written: Sequence[int]) -> Conflict:
    """A read of a value that nobody wrote, or else one that returned before its value's write was called."""
    writes = _writes(operations)
    if NEVER in written:
        value = values[written.index(NEVER)]
        seen = _reads(operations, value)[value][0]
        return in_its_time(Conflict((seen,), f"{NEVER_WRITTEN} {render(value)}"), writes)
    value = next(value for value, end, called in zip(values, first, written, strict=True) if end < called)
    early = min(_reads(operations, value)[value], key=returned)
    return in_its_time(Conflict((writes[value], early), f"{render(value)} was read before its write {INVOKED_LATER}"), writes)


def overlap(zones: Zones) -> tuple[Zone, Zone, str] | None:
    """Two zones that exclude each other, if there are any, and why.

    Zones are looked at in the order in which they begin, whether with a return (forward) or a call (backward).  One clashes with a
    forward zone that began before it if the first of its operations had returned before that zone's end: a forward zone then
    overlaps it, a backward one lies inside.
    """
    first, last = zones.first, zones.last
    # A call of min would take three times as long.
    begins = [returned if returned < called else called for returned, called in zip(first, last, strict=True)]
    latest, holder = BEGINNING, -1
    for place in sorted(range(len(begins)), key=begins.__getitem__):
        returned, called = first[place], last[place]
        if returned < latest:
            if returned < called:
                return zones[holder], zones[place], "the register would have to hold two values at the same time"
            if first[holder] < called:
                return zones[holder], zones[place], "one value would have to be there before, during and after the other"
        if called > latest:
            latest, holder = called, place
    return None


def in_its_time(found: Conflict, writes: Mapping[Value, Operation]) -> Conflict:
    """With the write that had returned last before each read began."""
    done = {write.completed: write for write in writes.values() if write.outcome is Outcome.OK}
    reads = [operation for operation in found.operations if operation.function == "read"]
    latest = (max((end for end in done if end is not None and end < read.invoked), default=None) for read in reads)
    together = {operation.id: operation for operation in found.operations}
    for write in (done[end] for end in latest if end is not None):
        together.setdefault(write.id, write)
    return found._replace(operations=tuple(together.values()))


def _writes(operations: Sequence[Operation]) -> dict[Value, Operation]:
    """The writes by their values."""
    return {operation.argument: operation for operation in operations if operation.function == "write"}


def _reads(operations: Sequence[Operation], *values: Value) -> dict[Value, list[Operation]]:
    """The reads that returned each of these values."""
    found: dict[Value, list[Operation]] = {value: [] for value in values}
    for one in operations:
        if one.function == "read" and one.completed is not None and one.result in found:
            found[one.result].append(one)
    return found


def _span(write: Operation | None, reads: Sequence[Operation]) -> tuple[Operation, ...]:
    """The operations that span a value's zone: its write, if it has one, the last to be called and the first to return."""
    members = [*reads] if write is None else [write, *reads]
    ends = {} if write is None else {write.id: write}
    latest = max(members, key=lambda member: member.invoked)
    ends[latest.id] = latest
    if write is not None:
        earliest = min(members, key=returned)
        ends[earliest.id] = earliest
    return tuple(ends.values())
