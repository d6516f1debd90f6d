"""A counter between its bounds (Jepsen's `counter`).

What a read may return is bounded by what must have been added when it began and what may have been added when it ended.  The lower
bound counts increments that were acknowledged before the read began, and decrements that had begun before it ended; the upper bound
the other way round.  An operation with an unknown outcome may count from its beginning on, for ever; a failed one never does.

A counter within its bounds need not be linearizable: two reads one after the other may still contradict each other.  The
specification `Counter` is the sharper question; this one is answered in linear time for any amounts, and suits counters that only
promise to converge.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..history import OK, Operation, render
from ..models.counter import CHANGES, SIGNS, Counter
from ..verdict import Verdict
from .findings import Findings, counted, ended
from .shapes import malformed, whole
from .workload import Workload, events

__all__ = ["CounterBounds"]


@dataclass(frozen=True)
class CounterBounds(Workload):
    """Reads of a counter are neither below what must have been added nor above what may have been.

    `add(n)`, `inc()` and `dec()` (or `incr`, `increment` and so on) by one unless told, `read() -> n`, from `initial` on.

    Formula: `initial` + acknowledged increments that ended before the read began + decrements that began before it ended <= read
    <= `initial` + increments that began before it ended + acknowledged decrements that ended before it began.  Cost: O(n log n).

    The evidence's kind is `below-bounds` or `above-bounds`.
    """

    initial: int = 0

    functions: ClassVar[frozenset[str]] = frozenset({*SIGNS, "read"})
    unfit: ClassVar[frozenset[str]] = CHANGES
    lasting: ClassVar[frozenset[str]] = frozenset({"below-bounds", "above-bounds"})

    def _judged(self, operations: Sequence[Operation]) -> Verdict:
        if not any(one.function == "read" and one.outcome is OK for one in operations):
            return self._unknown("the counter was never read")
        findings = Findings(self.name, "below-bounds", "above-bounds")
        counter = Counter()
        reads = 0
        # What was surely added, and taken away, and what may have been.
        up, down, most, least = 0, 0, self.initial, self.initial
        sure: dict[int, tuple[int, int]] = {}
        for beginning, one in events(operations):
            if one.function != "read":
                amount = self._amount(counter, one)
                if beginning:
                    most, least = (most + amount, least) if amount > 0 else (most, least + amount)
                else:
                    up, down = (up + amount, down) if amount > 0 else (up, down + amount)
            elif beginning:
                if one.outcome is OK:
                    sure[one.id] = up, down
            else:
                reads += 1
                before = sure.pop(one.id)
                self._compare(one, least + before[0], most + before[1], findings, taken=least != self.initial)
        if findings:
            return findings.verdict()
        return self._valid(f"{counted(reads, 'read')} within the bounds")

    def _compare(self, read: Operation, low: int, high: int, findings: Findings, *, taken: bool) -> None:
        """`taken`: whether something may have been taken away by then."""
        value = whole(read.result)
        if value is None:
            raise malformed(self.name, read, f"a read returns a whole number, not {render(read.result)}")
        if value < low:
            findings.note("below-bounds", partial(_below, read, low, taken=taken), read)
        elif value > high:
            findings.note("above-bounds", partial(_above, read, high), read)

    def _amount(self, counter: Counter, operation: Operation) -> int:
        amount = whole(counter.amount(operation.function, operation.argument))
        if amount is None:
            raise malformed(self.name, operation, f"the argument of {operation.function} is a whole number")
        return amount


def _below(read: Operation, low: int, *, taken: bool) -> str:
    less = ", less all that may have been taken away," if taken else ""
    return f"{ended(read)} returned {render(read.result)}, and acknowledged operations{less} make it at least {low}"


def _above(read: Operation, high: int) -> str:
    return f"{ended(read)} returned {render(read.result)}, and all that had begun by then make it at most {high}"
