"""Jepsen's `causal-reverse` workload: writes must become visible in real-time order.

Each write inserts a unique value, and a read returns all values.  If one write was acknowledged before another began, no read may show the
later write without the earlier one.  Such a read violates strict serializability, but not serializability.

For each read, only the last-invoked write that it shows matters: every write acknowledged before that one must be present.  The checker
compares counts first, and looks for the missing value only if the count is too low.
"""

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

import msgspec

from ..history import FAIL, Operation, Value, render
from ..verdict import Verdict
from .findings import Findings, count_noun, describe_completion
from .shapes import malformed_error, result_elements
from .workload import Workload

__all__ = ["CausalReverse"]


@dataclass(frozen=True)
class CausalReverse(Workload):
    """No read shows a write but misses one that was acknowledged before it began: `write(x)`, `read() -> (x, ...)`.

    A read must also not show a value that was not written yet, or whose writes all failed.  Keys are checked separately if reads name a
    key, as in `read((key, None)) -> (key, (x, ...))`, or if all write arguments and read results are (key, value) pairs.

    Evidence kinds: `causal-reverse`, `unexpected`, `aborted-read`.  Cost: O(n log n) plus the size of the reads.
    """

    functions: ClassVar[frozenset[str]] = frozenset({"write", "read"})
    revealing: ClassVar[tuple[str, ...]] = ("read",)
    lasting: ClassVar[frozenset[str]] = frozenset({"causal-reverse", "unexpected", "aborted-read"})

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "causal-reverse", "unexpected", "aborted-read")
        reads = [one for one in operations if one.function == "read" and one.ok]
        if not reads:
            return self._kp_unknown_verdict("nothing was ever read")
        keyed = _is_keyed(operations)
        parts = _group_by_key(operations) if keyed else {None: operations}
        for part in parts.values():
            _KeyHistory(part, keyed=keyed).judge(findings)
        return findings.verdict() if findings else self._kp_valid_verdict(f"{count_noun(len(reads), 'read')} consistent with real time")


def _is_keyed(operations: Sequence[Operation]) -> bool:
    """Return True if the operations use (key, value) pairs, like Jepsen's independent keys.

    Raises:
        SpecificationError: One read names a key but another operation does not.
    """
    if any(one.function == "read" and _read_has_key(one) for one in operations):
        for one in operations:
            _check_key(one)
        return True
    for one in operations:
        if one.function == "write":
            if not isinstance(one.argument, tuple) or len(one.argument) != 2:
                return False
        elif one.ok:
            pair = one.result
            if not isinstance(pair, tuple) or len(pair) != 2 or not isinstance(pair[1], tuple | None):
                return False
            if isinstance(pair[0], tuple) and len(pair[0]) == 2:  # two pair-valued elements, not a key and its elements
                return False
    return True


def _read_has_key(read: Operation) -> bool:
    """Return True if the read's argument is `(key, None)`."""
    return isinstance(read.argument, tuple) and len(read.argument) == 2 and read.argument[1] is None


def _check_key(one: Operation) -> None:
    """Raise `SpecificationError` if an operation in a keyed history lacks its key."""
    asked, told = one.argument, one.result
    if not isinstance(asked, tuple) or len(asked) != 2:
        raise malformed_error(CausalReverse.__name__, one, "its argument must be (key, value), because this history's reads name keys")
    if one.function == "write" or not one.ok or told is None:
        return
    if not isinstance(told, tuple) or len(told) != 2 or told[0] != asked[0]:
        raise malformed_error(CausalReverse.__name__, one, f"read returns its key and a collection of elements, not {render(told)}")


def _group_by_key(operations: Sequence[Operation]) -> Mapping[Value, list[Operation]]:
    parts: dict[Value, list[Operation]] = {}
    for one in operations:
        pair = one.argument if one.function == "write" or _read_has_key(one) else one.result
        if isinstance(pair, tuple):
            parts.setdefault(pair[0], []).append(one)
    return parts


class _KeyHistory:
    """The writes and reads of one key.  `keyed` is True if their values are (key, value) pairs."""

    def __init__(self, operations: Sequence[Operation], *, keyed: bool) -> None:
        self._is_keyed = keyed
        self._reads = [one for one in operations if one.function == "read" and one.ok]
        self._first: dict[Value, Operation] = {}
        self._failed: dict[Value, Operation] = {}
        acknowledged: dict[Value, Operation] = {}
        for one in operations:
            if one.function != "write":
                continue
            value = self._strip_key(one.argument)
            if one.outcome is FAIL:
                self._failed.setdefault(value, one)
                continue
            self._first.setdefault(value, one)
            if one.completed is not None and (value not in acknowledged or one.completed < (acknowledged[value].completed or 0)):
                acknowledged[value] = one
        self._acknowledged = sorted(acknowledged.values(), key=lambda one: one.completed or 0)
        self._ends = [one.completed or 0 for one in self._acknowledged]
        self._rank = {self._strip_key(one.argument): rank for rank, one in enumerate(self._acknowledged)}

    def _strip_key(self, value: Value) -> Value:
        return value[1] if self._is_keyed and isinstance(value, tuple) else value

    def _read_elements(self, read: Operation) -> tuple[Value, ...]:
        if self._is_keyed:
            read = msgspec.structs.replace(read, result=self._strip_key(read.result))
        return result_elements(CausalReverse.__name__, read)

    def judge(self, findings: Findings) -> None:
        """Record the violations of each read in `findings`."""
        for read in self._reads:
            shown = dict.fromkeys(self._read_elements(read))
            last: Operation | None = None
            for value in shown:
                write = self._first.get(value)
                if write is None or write.invoked > (read.completed or 0):
                    self._record_unexpected(value, read, findings)
                elif last is None or write.invoked > last.invoked:
                    last = write
            if last is None:
                continue
            due = bisect_left(self._ends, last.invoked)
            rank, none = self._rank, len(self._ends)
            if sum(rank.get(value, none) < due for value in shown) < due:
                missing = next(one for one in self._acknowledged if self._strip_key(one.argument) not in shown)
                findings.record_violation(
                    "causal-reverse", partial(_describe_reversal, read, last, missing), missing, last, read, items=[missing.argument]
                )

    def _record_unexpected(self, value: Value, read: Operation, findings: Findings) -> None:
        failed = self._failed.get(value)
        if failed is not None:
            findings.record_violation(
                "aborted-read",
                lambda: f"{describe_completion(read)} shows {render(value)}, which {describe_completion(failed)} did not write",
                failed,
                read,
                items=[value],
            )
        else:
            findings.record_violation(
                "unexpected",
                lambda: f"{describe_completion(read)} shows {render(value)}, which had not been written by then",
                read,
                items=[value],
            )


def _describe_reversal(read: Operation, last: Operation, missing: Operation) -> str:
    return (
        f"{describe_completion(read)} shows {render(last.argument)}, and not "
        f"{render(missing.argument)}, though {describe_completion(missing)} had ended "
        f"before {describe_completion(last)} began"
    )
