"""What a counter comes to in the end (Maelstrom's `g-counter` and `pn-counter`).

A counter that only promises to converge may return anything while it is changed, which `bounds` would call wrong.  But once nobody changes
it any more, and some time has passed, everybody must read the sum of what was added.  An add of unknown outcome counts or does not, so
there may be many sums; which, is a set of bits, one for each number from the least to the greatest.

Maelstrom marks the reads that it asks for in the end.  Here it is the last operation of each process, if it is a read that began after
all changes had returned.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..history import FAIL, OK, Operation, render
from ..models.counter import CHANGES, SIGNS, Counter
from ..verdict import Verdict
from .findings import Findings, counted, ended
from .shapes import malformed, whole
from .workload import Workload

__all__ = ["CounterFinal"]

WIDEST = 1 << 26
"""Between the least and the greatest sum: where there is more, all between them are taken to be possible."""


@dataclass(frozen=True)
class CounterFinal(Workload):
    """In the end everybody reads the sum of what was added: `add(n)`, `inc()`, `dec()`, `read() -> n`, from `initial` on.

    Formula: each process whose last operation is a read that began after all changes had returned read `initial` + what was acknowledged
    + some of what ended with an unknown outcome.  If there is no such read, the verdict is `unknown`.  Cost: O(n), and for each change of
    unknown outcome the difference between the greatest and the least sum, in words of 64.

    The evidence's kind is `wrong-sum`.
    """

    initial: int = 0

    functions: ClassVar[frozenset[str]] = frozenset({*SIGNS, "read"})
    unfit: ClassVar[frozenset[str]] = CHANGES

    def _judged(self, operations: Sequence[Operation]) -> Verdict:
        happened = [one for one in operations if one.outcome is not FAIL]
        changes = [one for one in happened if one.function != "read"]
        settled = max((one.completed for one in changes if one.completed is not None and not one.pending), default=-1)
        last = {one.process: one for one in happened}
        reads = [one for one in last.values() if one.function == "read" and one.outcome is OK and one.invoked > settled]
        if not reads:
            return self._unknown("no process ended with a read that began after the last change")
        total = self.initial + sum(self._amount(one) for one in changes if one.outcome is OK)
        doubtful = [self._amount(one) for one in changes if one.pending]
        low, high = total + sum(one for one in doubtful if one < 0), total + sum(one for one in doubtful if one > 0)
        possible = 1
        for amount in doubtful if high - low <= WIDEST else ():
            possible |= possible << abs(amount)
        findings = Findings(self.name, "wrong-sum")
        for read in reads:
            value = whole(read.result)
            if value is None:
                raise malformed(self.name, read, f"a read returns a whole number, not {render(read.result)}")
            if not low <= value <= high or (high - low <= WIDEST and not possible >> (value - low) & 1):
                findings.note("wrong-sum", partial(_wrong, read, low, high), read)
        return findings.verdict() if findings else self._valid(f"{counted(len(reads), 'read')} of what was added")

    def _amount(self, operation: Operation) -> int:
        amount = whole(Counter().amount(operation.function, operation.argument))
        if amount is None:
            raise malformed(self.name, operation, f"the argument of {operation.function} is a whole number")
        return amount


def _wrong(read: Operation, low: int, high: int) -> str:
    sums = f"{low}" if low == high else f"some sum from {low} to {high}, as nobody knows of some changes whether they happened"
    return f"{ended(read)} returned {render(read.result)} after the last change, and what was added makes {sums}"
