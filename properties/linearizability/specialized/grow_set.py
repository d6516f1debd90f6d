"""Check a grow-only set in time proportional to the total size of its reads.

If each element is added at most once, a linearization orders the reads by size, and each read contains the previous one.  This fixes a
sequence of segments: the adds of the smallest read's elements, the reads of exactly those, the adds that the next larger read needs, and so
on.  The adds of unread elements come last.  The history is linearizable if and only if:

- every element that was read was added,
- the reads form a chain under inclusion, and
- no operation returned before an operation of an earlier segment was called.

A pending add took effect if its element was read, and can be left out otherwise.

A violation involves at most two elements and four operations.  Suppose x was called after y returned, but y is in a later segment.  If both
are adds, some read contains x's element and not y's.  If one is a read, a single element distinguishes them.  The conflict is checked
against a `GrowSet` that is restricted to those elements by `within`.

Cost: O(n log n + m), where m is the total number of elements in all reads.  For the chain of reads, see Bouajjani, Emmi, Enea & Hamza 2015,
and Jepsen's `set-full` checker.
"""

from collections.abc import Iterator, Sequence

from ...history import Operation, Value, render
from ...models.sets import GrowSet, elements_of, first_repeated_element
from ...specification import SpecificationError
from .result import NONE, Conflict, Note, note_unwritten, returned

__all__ = ["conflict"]


def conflict(specification: GrowSet, operations: Sequence[Operation]) -> Conflict | None:
    """Return the first conflict, or `NONE`.  Return None if the checker does not apply, as when an element is added twice."""
    if specification.within is not None:
        return None
    adds: dict[Value, Operation] = {}
    reads: list[Operation] = []
    for operation in operations:
        function = operation.function
        if function == "add":
            if operation.argument in adds:
                return None
            adds[operation.argument] = operation
        elif function != "read":
            return None
        elif operation.completed is not None:
            reads.append(operation)
    try:
        reads.sort(key=lambda read: len(elements_of(read.result)))
    except SpecificationError:
        return None
    return _GrowSetChecker(specification, adds, reads).find_conflict()


class _GrowSetChecker:
    """The checker for one history: its adds by element, and its reads sorted by size."""

    def __init__(self, specification: GrowSet, adds: dict[Value, Operation], reads: Sequence[Operation]) -> None:
        self.specification = specification
        self.adds = adds
        self.reads = reads

    def find_conflict(self) -> Conflict:
        """Return the first conflict, or `NONE`."""
        segments: list[list[Operation]] = []
        before: frozenset[Value] = frozenset()
        unread = dict(self.adds)
        smaller: Operation | None = None
        for read in self.reads:
            elements = elements_of(read.result)
            seen = frozenset(elements)
            if len(seen) != len(elements):
                return Conflict((read,), f"no set has {render(first_repeated_element(elements))} in it twice")
            if not before <= seen:
                assert smaller is not None
                return self._incomparable_reads_conflict(smaller, read)
            fresh = [element for element in elements if element not in before]
            if not fresh and smaller is not None:
                segments[-1].append(read)
                continue
            for element in fresh:
                if element not in self.adds:
                    return self._build_conflict((read,), note_unwritten(element, "nobody added {}"), element)
            segments.append([self.adds[element] for element in fresh])
            segments.append([read])
            for element in fresh:
                del unread[element]
            before, smaller = seen, read
        segments.append([add for add in unread.values() if add.completed is not None])
        return self._check_segments(segments)

    def _check_segments(self, segments: Sequence[Sequence[Operation]]) -> Conflict:
        late: Operation | None = None
        latest, where = -1, 0
        for place, segment in enumerate(segments):
            last, called = late, latest
            for one in segment:
                end = one.completed
                if end is not None and end < latest:
                    assert late is not None
                    return self._inversion_conflict(late, one, segments, where)
                if one.invoked > called:
                    last, called = one, one.invoked
            if called > latest:
                late, latest, where = last, called, place
        return NONE

    def _inversion_conflict(self, late: Operation, early: Operation, segments: Sequence[Sequence[Operation]], where: int) -> Conflict:
        """Build the conflict for `early`, which returned before `late` was called but must be linearized after it."""
        if late.function == "add" and early.function == "add":
            read = segments[where + 1][0]
            if returned(early) < read.invoked:
                return self._lost_element_conflict(early.argument)
            why = f"a read shows {render(late.argument)} and not {render(early.argument)}, which was there first"
            return self._build_conflict((early, late, read), why, late.argument, early.argument)
        if late.function == "add":
            return self._build_conflict((late, early), Note(f"{render(late.argument)} was read before its add was invoked"), late.argument)
        return self._lost_element_conflict(early.argument if early.function == "add" else _extra_element(early, late))

    def _incomparable_reads_conflict(self, one: Operation, other: Operation) -> Conflict:
        for shows, misses in ((one, other), (other, one)):
            known = (element for element in _extra_elements(shows, misses) if self._is_present_before(element, shows, misses.invoked))
            if (lost := next(known, None)) is not None:
                return self._lost_element_conflict(lost)
        mine, theirs = _extra_element(one, other), _extra_element(other, one)
        members = [self.adds[element] for element in (mine, theirs) if element in self.adds]
        why = f"one read shows {render(mine)} and not {render(theirs)}, the other the other way round"
        return self._build_conflict((*members, one, other), why, mine, theirs)

    def _is_present_before(self, element: Value, read: Operation, by: int) -> bool:
        """Return True if the element's add, or this read that contains it, returned before the event `by`."""
        add = self.adds.get(element)
        return add is not None and min(returned(add), returned(read)) < by

    def _lost_element_conflict(self, element: Value) -> Conflict:
        """Build the conflict for a lost element: its add, the last earlier read that has it, and the first read that wrongly lacks it."""
        add = self.adds[element]
        shown = [(read, element in elements_of(read.result)) for read in self.reads]
        known = min([returned(add), *(returned(read) for read, there in shown if there)])
        missing = min((read for read, there in shown if not there and read.invoked > known), key=lambda read: read.invoked)
        before = [read for read, there in shown if there and returned(read) < missing.invoked]
        last = [max(before, key=returned)] if before else []
        if returned(add) < missing.invoked:
            why = f"{render(element)} was added before, and a read of {missing.who} does not show it"
        else:
            why = f"{render(element)} was read before, and is not in the set any more"
        return self._build_conflict((add, *last, missing), why, element)

    def _build_conflict(self, operations: Sequence[Operation], why: str, *elements: Value) -> Conflict:
        return Conflict(tuple(operations), why, GrowSet(frozenset(elements)))


def _extra_element(read: Operation, other: Operation) -> Value:
    """Return an element that is in `read` but not in `other`."""
    return next(_extra_elements(read, other))


def _extra_elements(read: Operation, other: Operation) -> Iterator[Value]:
    known = frozenset(elements_of(other.result))
    return (element for element in elements_of(read.result) if element not in known)
