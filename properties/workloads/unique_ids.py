"""Jepsen's `unique-ids` checker: no two calls return the same identifier."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..history import Operation, Value, render
from ..verdict import Verdict
from .findings import Findings, count_noun, describe_completion
from .workload import Workload

__all__ = ["UniqueIds"]


@dataclass(frozen=True)
class UniqueIds(Workload):
    """No two successful calls of `generate() -> id` return the same id.

    Calls with an unknown outcome have no known result and are ignored.

    Evidence kind: `duplicate-id`.  Cost: linear.
    """

    functions: ClassVar[frozenset[str]] = frozenset({"generate"})
    revealing: ClassVar[tuple[str, ...]] = ("generate",)
    lasting: ClassVar[frozenset[str]] = frozenset({"duplicate-id"})

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "duplicate-id")
        first: dict[Value, Operation] = {}
        for one in operations:
            if not one.ok:
                continue
            earlier = first.setdefault(one.result, one)
            if earlier is not one:
                findings.record_violation("duplicate-id", partial(_describe_duplicate, earlier, one), earlier, one, items=[one.result])
        if findings:
            return findings.verdict()
        return self._kp_valid_verdict(f"{count_noun(len(first), 'id')}, all different" if first else "no call was given an id")


def _describe_duplicate(earlier: Operation, later: Operation) -> str:
    return f"id {render(later.result)} was given to {describe_completion(earlier)} and to {describe_completion(later)}"
