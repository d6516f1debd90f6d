"""Check the final value of an eventually consistent counter, like Maelstrom's `g-counter` and `pn-counter`.

Such a counter may return stale values while it changes, which `CounterBounds` would reject.  After the last change, every process must
eventually read the sum.  Each add of unknown outcome may or may not count, so the possible sums are kept as a bit set.

Maelstrom marks its final reads.  Without marks, a final read is a process's last operation, if it began after all changes returned.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import ClassVar

from ..history import FAIL, OK, Operation, Value, render
from ..models.counter import CHANGES, SIGNS
from ..verdict import Verdict
from .counter_bounds import parse_amount, parse_read
from .findings import Findings, count_noun, describe_completion
from .shapes import as_integer
from .workload import NO_FINAL_READ, Workload

__all__ = ["CounterFinal"]

WIDEST = 1 << 26
"""The widest range of sums that is kept as a bit set."""

_MOST_SUMS = 1 << 16
"""The most sums that are listed for a wider range.  With more, a read of an unlisted value within the range is `unknown`."""


@dataclass(frozen=True)
class CounterFinal(Workload):
    """Every final read returns the sum of all changes: `add(n)`, `inc()`, `dec()`, `read() -> n`.

    A final read is a process's last operation, if it began after all changes returned.  If a recorded history marks reads with `:final? true`,
    as Maelstrom does, only those are final.  A final read must equal `initial` plus the acknowledged changes plus any subset of those
    with unknown outcome.  A read that began before a run's faults ended may be stale.  It may
    lack any of the changes, and then does not count as final.
    The verdict is `unknown` without a final read, or if there are too many possible sums to decide.

    Evidence kind: `wrong-sum`.  Cost: O(n), plus one pass over a bit set of the possible sums for each change of unknown outcome.
    With a stale read, each change needs such a pass.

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
        acknowledged = [parse_amount(self.name, one) for one in changes if one.outcome is OK]
        uncertain = [parse_amount(self.name, one) for one in changes if one.pending]
        sums = _Sums(self.initial + sum(acknowledged), uncertain)
        stale_sums = _Sums(self.initial, acknowledged + uncertain)
        reads = _final_reads(operations if self._kp_recovery_began < 0 else happened, changes, self._kp_marked_final)
        early = [read for read in reads if read.invoked < self._kp_recovery_began]
        final = [read for read in reads if read.invoked > self._kp_recovery_began]
        findings = Findings(self.name, "wrong-sum")
        undecided = None
        for read in final:
            is_possible = sums.includes(parse_read(self.name, read, self.initial))
            if is_possible is None:
                undecided = read
            elif not is_possible:
                findings.record_violation("wrong-sum", partial(_describe_wrong_sum, read, sums.low, sums.high), read)
        stale = [read for read in early if not sums.includes(as_integer(read.result))]
        for read in stale:
            if stale_sums.includes(as_integer(read.result)) is False:
                findings.record_violation("wrong-sum", partial(_describe_wrong_sum, read, sums.low, sums.high), read)
        if findings:
            return findings.verdict()
        if undecided is not None:
            return self._kp_unknown_verdict(f"the changes of unknown outcome have too many sums to check {describe_completion(undecided)}")
        if not final and not stale and not self._kp_lacks_final_read(operations):
            final = [read for read in early if read.invoked > self._kp_last_fault]  # a later fault could have lost the sum
        if final:
            return self._kp_valid_verdict(f"{count_noun(len(final), 'read')} of the correct sum")
        if self._kp_recovery_began >= 0:
            return self._kp_unknown_verdict(f"{NO_FINAL_READ}; a read with `final=True` must follow the last change")
        if self._kp_marked_final:
            return self._kp_unknown_verdict("no read with :final? true succeeded after the last change")
        return self._kp_unknown_verdict("no process ended with a read that began after the last change")


class _Sums:
    """The values of `base` plus any subset of `amounts`."""

    def __init__(self, base: int, amounts: Sequence[int]) -> None:
        self.low = base + sum(min(amount, 0) for amount in amounts)
        self.high = base + sum(max(amount, 0) for amount in amounts)
        self._amounts = amounts

    @cached_property
    def _is_sum(self) -> Callable[[int], bool | None]:
        return _build_sum_test([abs(amount) for amount in self._amounts])

    def includes(self, value: int | None) -> bool | None:
        """Return whether the value is one of the sums.  Return None without a value, or if there are too many sums to decide."""
        if value is None:
            return None
        return self.low <= value <= self.high and self._is_sum(value - self.low)


def _build_sum_test(amounts: Sequence[int]) -> Callable[[int], bool | None]:
    """Return a test of whether a subset of `amounts` has a given sum.  The test returns None if it cannot decide."""
    total = sum(amounts)
    if total <= WIDEST:
        bits = 1
        for amount in amounts:
            bits |= bits << amount
        return lambda value: bool(bits >> value & 1)
    sums = {0}
    for amount in amounts:
        if len(sums) > _MOST_SUMS:
            return lambda value: True if value in sums or total - value in sums else None
        sums |= {each + amount for each in sums}
    return lambda value: value in sums


def _final_reads(operations: Sequence[Operation], changes: Sequence[Operation], marked: Collection[Value]) -> list[Operation]:
    """Return the marked reads, or else each process's last one, if they succeeded and began after all certain changes."""
    settled = -1
    for change in changes:
        if change.completed is not None and not change.pending:
            settled = max(settled, change.completed)
    # A failed read counts as the last operation, because the read before it may be stale.
    last = {one.process: one for one in operations if one.function == "read" or one.outcome is not FAIL}
    candidates = [one for one in operations if one.id in marked] if marked else last.values()
    reads = [one for one in candidates if one.function == "read"]
    return [read for read in reads if read.outcome is OK and read.invoked > settled]


def _describe_wrong_sum(read: Operation, low: int, high: int) -> str:
    sums = f"{low}" if low == high else f"some sum from {low} to {high}, because some changes have unknown outcomes"
    return f"{describe_completion(read)} returned {render(read.result)} after the last change, but the additions sum to {sums}"
