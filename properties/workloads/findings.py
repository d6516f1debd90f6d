"""Collect the violations that a workload checker finds, and turn them into a verdict.

A violation may occur a million times, so all are counted but only a few are described.  The verdict reports the most severe kind that
occurred.  Its reason describes the first violation of that kind.  Its lines show that violation's operations and then the other violations.
"""

from collections.abc import Callable, Sequence

from .._support.time_format import format_intervals, format_time_pairs, has_timestamps
from ..evidence_rows import type_line
from ..history import INFO, Operation, Value
from ..linearizability.explanation import align_columns
from ..verdict import Evidence, Status, Verdict, flatten_items

__all__ = ["Findings", "count_noun", "describe_completion", "describe_invocation"]

MAX_DESCRIBED = 5
"""The maximum number of violations described per kind."""


class Findings:
    """A collector of violations.  `kinds` lists all possible kinds, most severe first."""

    def __init__(self, name: str, *kinds: str) -> None:
        self.name = name
        self.counts = dict.fromkeys(kinds, 0)
        self._examples: dict[str, list[tuple[str, tuple[Operation, ...], Sequence[str]]]] = {kind: [] for kind in kinds}
        self._items: dict[str, Sequence[Value]] = {}

    def record_violation(
        self, kind: str, sentence: Callable[[], str], *operations: Operation, lines: Sequence[str] = (), items: Sequence[Value] = ()
    ) -> None:
        """Record a violation and the operations involved, with the decisive one last.

        `sentence` is called only for the first few violations.  `lines`, if given, replaces the table of operations.  `items` are
        the values that the violation concerns.
        """
        self.counts[kind] += 1
        if self.wants_example(kind):
            self._items.setdefault(kind, items)
            self._examples[kind].append((sentence(), tuple({one.id: one for one in operations}.values()), lines))

    def wants_example(self, kind: str) -> bool:
        """Return True if the next violation of this kind will be described and not only counted."""
        return len(self._examples[kind]) < MAX_DESCRIBED

    def __bool__(self) -> bool:
        return any(self.counts.values())

    def verdict(self) -> Verdict:
        """Return the `invalid` verdict.  At least one violation must have been recorded."""
        found = [kind for kind, count in self.counts.items() if count]
        kind = found[0]
        examples = self._examples[kind]
        sentence, operations, instead = examples[0]
        lines = [*(instead or _format_table(operations)), *(one for one, _operations, _instead in examples[1:])]
        more = self.counts[kind] - len(examples)
        lines += [f"and {more} more of this kind"] if more else []
        lines += [f"also {other}, {count_noun(self.counts[other], 'time')}: {self._examples[other][0][0]}" for other in found[1:]]
        others = f" ({self.counts[kind]} of this kind)" if self.counts[kind] > 1 else ""
        evidence = Evidence(kind, tuple(lines), tuple(one.id for one in operations), items=flatten_items(self._items[kind]))
        return Verdict(self.name, Status.INVALID, f"{kind}: {sentence}{others}", evidence)


def _format_table(operations: Sequence[Operation]) -> list[str]:
    """Format operations as aligned rows in invocation order, such as `c1 read()   4 s .. 5.2 s   -> (17,)`."""
    rows = []
    ordered = sorted(operations, key=lambda one: one.invoked)
    for one, span in zip(ordered, format_intervals(ordered), strict=True):
        called, _arrow, end = one.describe().partition(" -> ")
        rows.append((called, span, f"-> {end}"))
    return [type_line(line, "call", one.id) for line, one in zip(align_columns(rows), ordered, strict=True)]


def describe_completion(operation: Operation) -> str:
    """Describe an operation with its completion, such as `c3's add (operation 12, ok at 4.2 s)`."""
    how = "outcome unknown" if operation.outcome is INFO else operation.outcome.value
    return (
        f"{operation.who}'s {operation.function} (operation {operation.id}, {how}{_format_time_suffix(operation, operation.completed_at)})"
    )


def describe_invocation(operation: Operation) -> str:
    """Describe an operation with its invocation, such as `c1's read (operation 40, begun at 9 s)`."""
    when = _format_time_suffix(operation, operation.invoked_at)
    return f"{operation.who}'s {operation.function} (operation {operation.id}{', begun' + when if when else ''})"


def _format_time_suffix(operation: Operation, time: float | None) -> str:
    if time is None or not has_timestamps([operation]):
        return ""
    # same precision as `format_intervals`
    return f" at {format_time_pairs((operation.invoked_at, operation.completed_at or 0.0), (time, time))[1][0]}"


def count_noun(number: int, thing: str) -> str:
    """Return a count with its noun, such as `1 read` or `3 reads`."""
    return f"{number} {thing}{'' if number == 1 else 's'}"
