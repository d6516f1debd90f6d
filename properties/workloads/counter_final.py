"""Check the final value of an eventually consistent counter, like Maelstrom's `g-counter` and `pn-counter`.

Such a counter may return stale values while it changes, which `CounterBounds` would reject.  After the last change, every process must
eventually read the sum.  Each add of unknown outcome may or may not count, so the possible sums are kept as a bit set.

Maelstrom marks its final reads.  Here a final read is a process's last operation, if it is a read that began after all changes returned.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..history import FAIL, OK, Operation, render
from ..models.counter import CHANGES, SIGNS
from ..verdict import Verdict
from .counter_bounds import parse_amount, parse_read
from .findings import Findings, count_noun, describe_completion
from .workload import Workload

__all__ = ["CounterFinal"]

WIDEST = 1 << 26
"""The widest range of sums tracked exactly.  In a wider range, every value is accepted."""


@dataclass(frozen=True)
class CounterFinal(Workload):
    """Every final read returns the sum of all changes: `add(n)`, `inc()`, `dec()`, `read() -> n`.

    A final read is a process's last operation, if it began after all changes returned.  It must equal `initial` plus the acknowledged
    changes plus any subset of those with unknown outcome.  Without a final read the verdict is `unknown`.

    Evidence kind: `wrong-sum`.  Cost: O(n), plus one pass over a bit set of the possible sums for each change of unknown outcome.

    Args:
        initial: The counter's initial value.
    """

    initial: int = 0
    judges_final_state: ClassVar[frozenset[str]] = frozenset({"wrong-sum"})

    functions: ClassVar[frozenset[str]] = frozenset({*SIGNS, "read"})
    revealing: ClassVar[tuple[str, ...]] = ("read",)
    unfit: ClassVar[frozenset[str]] = CHANGES

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        happened = [one for one in operations if one.outcome is not FAIL]
        changes = [one for one in happened if one.function != "read"]
        reads = _final_reads(happened, changes)
        if not reads:
            return self._unknown_verdict("no process ended with a read that began after the last change")
        total = self.initial + sum(parse_amount(self.name, one) for one in changes if one.outcome is OK)
        uncertain = [parse_amount(self.name, one) for one in changes if one.pending]
        low = total + sum(min(amount, 0) for amount in uncertain)
        high = total + sum(max(amount, 0) for amount in uncertain)
        possible = -1  # bit n is set if `low + n` is a possible sum; in a range that is too wide, all bits are
        if high - low <= WIDEST:
            possible = 1
            for amount in uncertain:
                possible |= possible << abs(amount)
        findings = Findings(self.name, "wrong-sum")
        for read in reads:
            value = parse_read(self.name, read)
            if not low <= value <= high or not possible >> (value - low) & 1:
                findings.record_violation("wrong-sum", partial(_describe_wrong_sum, read, low, high), read)
        if findings:
            return findings.verdict()
        return self._valid_verdict(f"{count_noun(len(reads), 'read')} of the correct sum")


def _final_reads(operations: Sequence[Operation], changes: Sequence[Operation]) -> list[Operation]:
    """Return each process's last operation if it is a successful read that began after all certain changes."""
    settled = -1
    for change in changes:
        if change.completed is not None and not change.pending:
            settled = max(settled, change.completed)
    last = {one.process: one for one in operations}
    reads = [one for one in last.values() if one.function == "read"]
    return [read for read in reads if read.outcome is OK and read.invoked > settled]


def _describe_wrong_sum(read: Operation, low: int, high: int) -> str:
    sums = f"{low}" if low == high else f"some sum from {low} to {high}, because some changes have unknown outcomes"
    return f"{describe_completion(read)} returned {render(read.result)} after the last change, but the additions sum to {sums}"
