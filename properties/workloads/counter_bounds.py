"""Jepsen's `counter` checker: each read must lie between a lower and an upper bound.

The lower bound counts the increments acknowledged before the read began and the decrements invoked before it ended.  The upper bound swaps
the roles.  An operation of unknown outcome may count at any time after its invocation.  A failed one never counts.

A counter within its bounds need not be linearizable, because consecutive reads may still contradict each other.  Check the `Counter`
specification for that.  This checker needs no search, whatever the amounts.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..history import OK, Operation, render
from ..models.counter import CHANGES, SIGNS, Counter
from ..verdict import Verdict
from .findings import Findings, count_noun, describe_completion
from .shapes import as_integer, malformed_error
from .workload import Workload, events

__all__ = ["CounterBounds", "parse_amount", "parse_read"]

_COUNTER = Counter()


@dataclass(frozen=True)
class CounterBounds(Workload):
    """Every counter read lies between the sum that was certainly added and the sum that may have been added.

    The operations are `add(n)`, `inc()`, `dec()` and `read() -> n`.  Spellings such as `incr` and `increment` also work, and the default
    amount is 1.

    The lower bound is `initial`, plus increments acknowledged before the read began, minus decrements invoked before it ended.  The upper
    bound is `initial`, plus increments invoked before the read ended, minus decrements acknowledged before it began.

    Evidence kinds: `below-bounds`, `above-bounds`.  Cost: O(n log n).

    Args:
        initial: The counter's initial value.  A read of None counts as this value.
    """

    initial: int = 0

    functions: ClassVar[frozenset[str]] = frozenset({*SIGNS, "read"})
    revealing: ClassVar[tuple[str, ...]] = ("read",)
    unfit: ClassVar[frozenset[str]] = CHANGES
    lasting: ClassVar[frozenset[str]] = frozenset({"below-bounds", "above-bounds"})

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        if not any(one.function == "read" and one.outcome is OK for one in operations):
            return self._kp_unknown_verdict("the counter was never read")
        findings = Findings(self.name, "below-bounds", "above-bounds")
        reads = 0
        # The acknowledged increments and decrements, and the highest and lowest possible values.
        up, down, most, least = 0, 0, self.initial, self.initial
        sure: dict[int, tuple[int, int]] = {}
        for beginning, one in events(operations):
            if one.function != "read":
                amount = parse_amount(self.name, one)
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
                self._kp_check_read_bounds(one, least + before[0], most + before[1], findings, taken=least != self.initial)
        if findings:
            return findings.verdict()
        return self._kp_valid_verdict(f"{count_noun(reads, 'read')} within the bounds")

    def _kp_check_read_bounds(self, read: Operation, low: int, high: int, findings: Findings, *, taken: bool) -> None:
        """Record a violation if the read is outside the bounds.  `taken` is True if a decrement may have happened by then."""
        value = parse_read(self.name, read, self.initial)
        if value < low:
            findings.record_violation("below-bounds", partial(_describe_too_low, read, low, taken=taken), read)
        elif value > high:
            findings.record_violation("above-bounds", partial(_describe_too_high, read, high), read)


def parse_amount(name: str, change: Operation) -> int:
    """Return the signed amount that `change` adds.  `name` is the checker's, for the error."""
    amount = as_integer(_COUNTER.amount(change.function, change.argument))
    if amount is None:
        raise malformed_error(name, change, f"the argument of {change.function} is a whole number")
    return amount


def parse_read(name: str, read: Operation, initial: int = 0) -> int:
    """Return the value that `read` saw.  `name` is the checker's, for the error."""
    if read.result is None:  # many stores create a counter at its first change
        return initial
    value = as_integer(read.result)
    if value is None:
        raise malformed_error(name, read, f"a read returns a whole number, not {render(read.result)}")
    return value


def _describe_too_low(read: Operation, low: int, *, taken: bool) -> str:
    less = ", minus all possible decrements," if taken else ""
    return f"{describe_completion(read)} returned {render(read.result)}, and acknowledged operations{less} make it at least {low}"


def _describe_too_high(read: Operation, high: int) -> str:
    return f"{describe_completion(read)} returned {render(read.result)}, and the operations invoked by then make it at most {high}"
