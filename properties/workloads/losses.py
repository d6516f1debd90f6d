"""Explain a lost element: its add, the last read that saw it, and the first read that missed it.

The first miss is the best place to look for the cause.  The final read, which confirms the loss, may come minutes later.  Reads are
numbered in invocation order.

Cost: one scan of the reads for each of the few losses that are described.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass

from ..history import Operation, Value, render
from ..linearizability.specialized.result import NEVER
from .findings import Findings, count_noun, describe_completion, describe_invocation

__all__ = ["ElementLoss", "first_without", "note_lost"]


@dataclass(frozen=True)
class ElementLoss:
    """The history of a missing element.  `seen` indexes the reads that contain it, and `gone` is the first read that misses it."""

    element: Value
    add: Operation | None
    reads: Sequence[Operation]
    seen: Sequence[int]
    gone: int

    def describe_lost(self) -> str:
        """Describe an element that never reappeared."""
        later = len(self.reads) - self.gone - 1
        return self._describe_until_lost() + (f" and from the {count_noun(later, 'read')} after it" if later else "")

    def describe_stale(self) -> str:
        """Describe an element that was missing from one read but present in a later one."""
        if not bisect_left(self.seen, self.gone):
            gone, later = describe_invocation(self.reads[self.gone]), describe_invocation(self.reads[self._find_reappearance()])
            return f"element {render(self.element)} {self._describe_add()}, but is missing from {gone}, and first seen by {later}"
        return f"{self._describe_until_lost()}, and seen again by {describe_invocation(self.reads[self._find_reappearance()])}"

    def evidence_operations(self) -> list[Operation]:
        """Return the operations that show the loss: the add, the reads that saw the element around the gap, and the first miss."""
        add, gone = self.add, self.reads[self.gone]
        before = self.seen[: bisect_left(self.seen, self.gone)]
        shown = [self.reads[before[-1]]] if before else []
        if add is None or (add.completed or NEVER) > gone.invoked:
            shown.append(min((self.reads[number] for number in before), key=lambda one: one.completed or NEVER))
        again = self._find_reappearance()
        after = [self.reads[again]] if again >= 0 else []
        return [*([add] if add is not None else []), *shown, *after, gone]

    def _describe_add(self) -> str:
        return f"was added by {describe_completion(self.add)}" if self.add is not None else "has an add of unknown outcome"

    def _describe_until_lost(self) -> str:
        times = bisect_left(self.seen, self.gone)
        shown = (
            f"seen by {count_noun(times, 'read')}, last {describe_invocation(self.reads[self.seen[times - 1]])}"
            if times
            else "seen by no read"
        )
        missing = describe_invocation(self.reads[self.gone])
        return f"element {render(self.element)} {self._describe_add()}, {shown}, and missing from {missing}"

    def _find_reappearance(self) -> int:
        """Return the index of the first read after `gone` that contains the element, or -1."""
        place = bisect_left(self.seen, self.gone)
        return self.seen[place] if place < len(self.seen) else -1


def first_without(seen: Sequence[int], first: int) -> int:
    """Return the first read index at or after `first` that is not in `seen`."""
    for number in seen[bisect_left(seen, first) :]:
        if number != first:
            break
        first += 1
    return first


def note_lost(
    element: Value,
    add: Operation,
    reads: Sequence[Operation],
    final: Operation,
    shown: Callable[[Operation], Container[Value]],
    findings: Findings,
) -> None:
    """Record an acknowledged element that the `final` read misses.  `shown(read)` returns a read's elements."""
    if not findings.wants_example("lost"):
        findings.record_violation("lost", str)  # only counted
        return
    reads = reads[: reads.index(final) + 1]
    seen = [number for number, read in enumerate(reads) if element in shown(read)]
    known = bisect_right([read.invoked for read in reads], add.completed or 0)
    loss = ElementLoss(element, add, reads, seen, max(known, seen[-1] + 1 if seen else 0))
    findings.record_violation("lost", loss.describe_lost, *loss.evidence_operations(), items=[element])
