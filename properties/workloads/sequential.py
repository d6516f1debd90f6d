"""Jepsen's `sequential` workload: one client inserts keys in order, and others read them in reverse order.

Each insert and each lookup is a separate transaction.  A reader that finds a later key and then misses an earlier one has seen the inserts
out of order.  That violates sequential and causal consistency, even if the transactions are serializable.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..history import Operation, Value, render
from ..verdict import Verdict
from .findings import Findings, count_noun, describe_completion
from .shapes import malformed_error
from .workload import Workload

__all__ = ["SequentialInserts"]


@dataclass(frozen=True)
class SequentialInserts(Workload):
    """No read finds a later insert and then misses an earlier one: `read(g) -> (g, (last, ..., first))`, with None for a missing key.

    `g` names a group of keys that one client inserts in order.  In a read's result, None must not follow a value.  The inserts themselves
    are not examined.

    Evidence kind: `insert-missed`.  Cost: linear in the size of the reads.
    """

    functions: ClassVar[frozenset[str]] = frozenset({"read"})
    revealing: ClassVar[tuple[str, ...]] = ("read",)
    lasting: ClassVar[frozenset[str]] = frozenset({"insert-missed"})

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "insert-missed")
        reads = [one for one in operations if one.ok]
        for read in reads:
            found = self._kp_extract_values(read)
            missed = next((place for place in range(1, len(found)) if found[place] is None and found[place - 1] is not None), None)
            if missed is not None:
                findings.record_violation(
                    "insert-missed", partial(_describe_miss, read, found[missed - 1]), read, items=[found[missed - 1]]
                )
        if findings:
            return findings.verdict()
        if not reads:
            return self._kp_unknown_verdict("nothing was ever read")
        return self._kp_valid_verdict(
            f"{count_noun(len(reads), 'read')}, none of which found a key but missed one that was inserted earlier"
        )

    def _kp_extract_values(self, read: Operation) -> tuple[Value, ...]:
        result = read.result
        if isinstance(result, tuple) and len(result) == 2 and isinstance(result[1], tuple):
            return result[1]
        raise malformed_error(
            self.name, read, f"a read returns its group and what it found there, (g, (last, ..., first)), not {render(result)}"
        )


def _describe_miss(read: Operation, later: Value) -> str:
    return f"{describe_completion(read)} found {render(later)}, and then not what had been inserted before it"
