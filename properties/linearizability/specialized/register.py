"""Check a register with unique written values in O(n log n), at any concurrency (Gibbons & Korach 1997).

Group each write with the reads of its value.  Let f be the first return in the group and s the last call.  If f < s, the register must hold
the value throughout [f, s], a **forward zone**.  Otherwise the whole group can take effect at any one moment in [s, f], a **backward
zone**.  The history is linearizable if and only if:

- every read's value is written, and the read does not return before that write is called,
- no two forward zones overlap, and
- no backward zone lies inside a forward one.

The initial value counts as written before all events.  Pending reads are ignored.  A pending write matters only if its value was read, and
is treated as never returning.  So crashed clients add no cost.

A violation involves at most six operations, which bound two zones.  They have the same zones by themselves, so they form a small
non-linearizable history.  For context, the conflict also includes the last write that returned before each of its reads began.

A differential test compares this checker with the search.
"""

from array import array
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from operator import lt

from ...history import Operation, Outcome, Value, render
from ...models.independent import Independent
from ...models.registers import CasRegister, Register
from ...specification import Specification
from .result import NEVER, NONE, Conflict, Note, note_unwritten, returned

__all__ = [
    "Conflict",
    "Zone",
    "Zones",
    "add_context_writes",
    "conflict",
    "overlap",
]

BEGINNING = -1
"""The event index at which the initial value counts as written."""

type Zone = tuple[int, int, Value]
"""A value's zone: (first return, last call, value).  It is a forward zone if the first return is the earlier event."""


@dataclass(slots=True)
class Zones:
    """A list of zones, stored as parallel arrays for memory locality.

    A zone is the interval between the first return and the last call among a value's write and reads.
    """

    first: array[int] = field(default_factory=lambda: array("q"))
    last: array[int] = field(default_factory=lambda: array("q"))
    values: list[Value] = field(default_factory=list)

    def __getitem__(self, place: int) -> Zone:
        return self.first[place], self.last[place], self.values[place]


def conflict(specification: Specification, operations: Sequence[Operation]) -> Conflict | None:
    """Return the first conflict, `NONE` if the history is linearizable, or None if this checker does not apply.

    It applies to a `Register`, or a `CasRegister` without cas operations, if the written values differ from each other and from the initial
    value.
    """
    if isinstance(specification, Independent):
        found = conflict(specification.each, [specification.inner(operation) for operation in operations])
        outer = {operation.id: operation for operation in operations}
        return found and found._replace(operations=tuple(outer[operation.id] for operation in found.operations))
    if not isinstance(specification, Register | CasRegister):
        return None
    # Use parallel lists with one index per value.  Separate dictionaries would need three times as many lookups.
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
    if any(map(lt, first, written, strict=False)):
        return _explain_early_read(operations, [*places], first, written)
    # An unread write forms a backward zone.  If it is also pending, it conflicts with nothing.
    clash = overlap(Zones(array("q", first), array("q", last), [*places]))
    if clash is None:
        return NONE
    left, right, why = clash
    writes, reads = _index_writes_by_value(operations), _index_reads_by_value(operations, left[2], right[2])
    spans = [_zone_bounding_operations(writes.get(value), members) for value, members in reads.items()]
    return add_context_writes(Conflict((*spans[0], *spans[1]), why), writes)


def _explain_early_read(operations: Sequence[Operation], values: Sequence[Value], first: Sequence[int], written: Sequence[int]) -> Conflict:
    """Build the conflict for a read of an unwritten value, or else for a read that returned before its write was called."""
    writes = _index_writes_by_value(operations)
    if NEVER in written:
        value = values[written.index(NEVER)]
        seen = _index_reads_by_value(operations, value)[value][0]
        return add_context_writes(Conflict((seen,), note_unwritten(value)), writes)
    value = next(value for value, end, called in zip(values, first, written, strict=True) if end < called)
    early = min(_index_reads_by_value(operations, value)[value], key=returned)
    return add_context_writes(Conflict((writes[value], early), Note(f"{render(value)} was read before its write was invoked")), writes)


def overlap(zones: Zones) -> tuple[Zone, Zone, str] | None:
    """Return two zones that exclude each other and the reason, or None.

    The zones are scanned in order of their start.  A zone conflicts with an earlier forward zone if its first return precedes that zone's
    end.  A forward zone then overlaps the earlier one, and a backward zone lies inside it.
    """
    first, last = zones.first, zones.last
    # Calling `min` would take three times as long.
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


def add_context_writes(found: Conflict, writes: Mapping[Value, Operation]) -> Conflict:
    """Add to a conflict the last write that returned before each of its reads began."""
    writes_by_end = {}
    for write in writes.values():
        if write.outcome is Outcome.OK and write.completed is not None:
            writes_by_end[write.completed] = write
    operations = {operation.id: operation for operation in found.operations}
    for read in found.operations:
        if read.function != "read":
            continue
        earlier = [end for end in writes_by_end if end < read.invoked]
        if earlier:
            write = writes_by_end[max(earlier)]
            operations.setdefault(write.id, write)
    return found._replace(operations=tuple(operations.values()))


def _index_writes_by_value(operations: Sequence[Operation]) -> dict[Value, Operation]:
    """Map each written value to its write."""
    return {operation.argument: operation for operation in operations if operation.function == "write"}


def _index_reads_by_value(operations: Sequence[Operation], *values: Value) -> dict[Value, list[Operation]]:
    """Map each of these values to the completed reads that returned it."""
    found: dict[Value, list[Operation]] = {value: [] for value in values}
    for one in operations:
        if one.function == "read" and one.completed is not None and one.result in found:
            found[one.result].append(one)
    return found


def _zone_bounding_operations(write: Operation | None, reads: Sequence[Operation]) -> tuple[Operation, ...]:
    """Return the operations that bound a value's zone: its write, if any, the last to be called, and the first to return."""
    members = [*reads] if write is None else [write, *reads]
    ends = {} if write is None else {write.id: write}
    latest = max(members, key=lambda member: member.invoked)
    ends[latest.id] = latest
    if write is not None:
        earliest = min(members, key=returned)
        ends[earliest.id] = earliest
    return tuple(ends.values())
