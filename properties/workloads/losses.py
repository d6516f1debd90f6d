"""What is told of an element that was there and is gone: who added it, who saw it last, and the first read that misses it.

That read is where to look for the cause.  The last one, which decides that the element never came back, may be minutes later.  All
are in the order in which they began, as whoever begins later must see what was known before.

Cost: that of looking for one element in the reads, for the few losses that are put into words.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass

from ..history import Operation, Value, render
from ..linearizability.specialized.result import NEVER
from .findings import Findings, began, counted, ended

__all__ = ["Loss", "first_without", "note_lost"]


@dataclass(frozen=True)
class Loss:
    """What became of an element: `seen` are the numbers of the reads that show it, `gone` is that of the first that misses it."""

    element: Value
    add: Operation | None
    reads: Sequence[Operation]
    seen: Sequence[int]
    gone: int

    def lost(self) -> str:
        """It never came back."""
        later = len(self.reads) - self.gone - 1
        return self._until_gone() + (f" and from the {counted(later, 'read')} after it" if later else "")

    def stale(self) -> str:
        """It was seen again."""
        if not bisect_left(self.seen, self.gone):
            gone, later = began(self.reads[self.gone]), began(self.reads[self._again()])
            return f"element {render(self.element)} {self._known()}, but is missing from {gone}, and first seen by {later}"
        return f"{self._until_gone()}, and seen again by {began(self.reads[self._again()])}"

    def operations(self) -> list[Operation]:
        """Those that show it: the add, what made the element known, the last read before it was gone and the first one after."""
        add, gone = self.add, self.reads[self.gone]
        before = self.seen[: bisect_left(self.seen, self.gone)]
        shown = [self.reads[before[-1]]] if before else []
        if add is None or (add.completed or NEVER) > gone.invoked:
            shown.append(min((self.reads[number] for number in before), key=lambda one: one.completed or NEVER))
        again = self._again()
        after = [self.reads[again]] if again >= 0 else []
        return [*([add] if add is not None else []), *shown, *after, gone]

    def _known(self) -> str:
        return f"was added by {ended(self.add)}" if self.add is not None else "has an add of unknown outcome"

    def _until_gone(self) -> str:
        times = bisect_left(self.seen, self.gone)
        shown = f"seen by {counted(times, 'read')}, last {began(self.reads[self.seen[times - 1]])}" if times else "seen by no read"
        return f"element {render(self.element)} {self._known()}, {shown}, and missing from {began(self.reads[self.gone])}"

    def _again(self) -> int:
        """The first read after it was gone that shows it, -1 if none does."""
        place = bisect_left(self.seen, self.gone)
        return self.seen[place] if place < len(self.seen) else -1


def first_without(seen: Sequence[int], first: int) -> int:
    """The first read from this one on that is not among those seen."""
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
    """Note an element that the final read misses, though it was added before; `shown` gives the elements of a read."""
    if not findings.wants("lost"):
        findings.note("lost", str)  # only counted
        return
    reads = reads[: reads.index(final) + 1]
    seen = [number for number, read in enumerate(reads) if element in shown(read)]
    known = bisect_right([read.invoked for read in reads], add.completed or 0)
    loss = Loss(element, add, reads, seen, max(known, seen[-1] + 1 if seen else 0))
    findings.note("lost", loss.lost, *loss.operations())
