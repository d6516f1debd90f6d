"""The `monotonic` test of Jepsen's CockroachDB suite: values must increase with the database's timestamps.

Each add inserts a row with its transaction's timestamp and a value greater than all earlier ones.  If timestamps order the transactions,
every read shows increasing values in timestamp order.

Rows with equal timestamps are unordered and never violate this.  Timestamps may be numeric strings, because some have more digits than a
float holds.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Context, Decimal, InvalidOperation
from fractions import Fraction
from functools import partial
from itertools import islice, pairwise, repeat
from operator import lt
from typing import ClassVar, NamedTuple

from ..history import FAIL, Operation, Value, render
from ..linearizability.specialized.result import NEVER
from ..verdict import Verdict
from .findings import Findings, count_noun, describe_completion
from .losses import note_lost
from .shapes import as_integer, as_mapping, field, malformed_error, result_elements
from .workload import Workload

__all__ = ["Monotonic"]


EXACT = Context(prec=1000)
"""A context for converting fractions back to decimals.  Its precision covers every number that the history readers accept."""

TIMESTAMP = ("sts", "timestamp", "ts")


class _Row(NamedTuple):
    timestamp: int | Decimal
    value: int
    group: Value


@dataclass(frozen=True)
class Monotonic(Workload):
    """Values increase in timestamp order: `add(...) -> row`, `read() -> (row, ...)`.

    A row is a map with `val` and `sts` (or `value` and `timestamp`), a pair (value, timestamp), or a bare value whose position is its
    timestamp.  The checker requires that:

    - In every read, a greater timestamp has a greater value, and no value repeats.
    - The last read to complete contains every row that was acknowledged before it began.  Each add has a row of its own, unless it
      repeats the argument of another.
    - No read contains a row whose add failed.

    An add's row is its result, or else its argument.  A bare number as argument counts as a row only if reads return bare values and no add
    returned a different number.  Without a read the verdict is `unknown`.

    Evidence kinds: `nonmonotonic`, `duplicate`, `lost`, `aborted-read`.  Cost: O(n log n) in the rows read.

    Args:
        by: Compare only rows that have the same value in this field, such as "proc".
    """

    by: str | None = None

    functions: ClassVar[frozenset[str]] = frozenset({"add", "read"})
    revealing: ClassVar[tuple[str, ...]] = ("read",)
    _kp_needs_writes: ClassVar[bool] = False  # the system may advance the values by itself
    lasting: ClassVar[frozenset[str]] = frozenset({"nonmonotonic", "duplicate", "aborted-read"})

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "nonmonotonic", "duplicate", "aborted-read", "lost")
        reads = [one for one in operations if one.function == "read" and one.ok]
        if not reads:
            return self._kp_unknown_verdict("nothing was ever read")
        adds = [one for one in operations if one.function == "add"]
        bare = self._kp_has_bare_values(adds, reads)
        failed = _index_failed_adds(adds, bare)
        final = max(reads, key=lambda one: one.completed or 0)
        there: set[int] = set()
        for read in reads:
            stamps, values, groups = self._kp_split_into_columns(read, result_elements(self.name, read))
            if groups or not _is_increasing(stamps, values):
                rows = zip(stamps, values, groups or repeat(None, len(stamps)), strict=True)
                self._kp_check_order(read, [_Row(*row) for row in rows], findings)
            if read is final:
                there.update(values)
            for shown in values if failed else ():
                add, other = failed.get(shown, (None, 0))
                if add is not None and (read.completed or 0) < other:
                    findings.record_violation("aborted-read", partial(_describe_aborted, read, shown, add), add, read, items=[shown])
        acknowledged = [one for one in adds if one.completed is not None and one.ok and one.completed < final.invoked]
        added = 0
        for one in acknowledged:
            value = _added_value(one, bare)
            added += value is not None
            if value is not None and value not in there:
                note_lost(value, one, reads, final, self._kp_read_values, findings)
        if not findings:
            _check_row_count(acknowledged, final, len(there), findings)
        if findings:
            return findings.verdict()
        return self._kp_valid_verdict(
            f"{count_noun(len(reads), 'read')} in the order of timestamps, the last with all {added} acknowledged rows"
        )

    def _kp_has_bare_values(self, adds: Sequence[Operation], reads: Sequence[Operation]) -> bool:
        """Return True if a bare number passed to `add` is the row's value, and not something else such as a sequence number."""
        for one in adds:
            given = as_integer(one.argument)
            if given is not None and one.ok and _row_or_integer_value(one.result) not in (None, given):
                return False
        return all(as_integer(row) is not None for read in reads for row in result_elements(self.name, read)[:1])

    def _kp_read_values(self, read: Operation) -> list[int]:
        return self._kp_split_into_columns(read, result_elements(self.name, read))[1]

    def _kp_split_into_columns(self, read: Operation, rows: Sequence[Value]) -> tuple[list[int | Decimal], list[int], list[Value]]:
        """Return the rows' timestamps, values and, if `by` is set, groups."""
        stamps: list[int | Decimal] = []
        values: list[int] = []
        groups: list[Value] = []
        for place, row in enumerate(rows):
            if self.by is None and isinstance(row, dict) and type(stamp := row.get("sts")) is type(value := row.get("val")) is int:
                stamps.append(stamp)
                values.append(value)
                continue
            if self.by is None and isinstance(row, tuple) and len(row) == 2:
                # Fast path for the common row, a map of two integers.
                first, second = row
                if isinstance(first, tuple) and isinstance(second, tuple) and len(first) == len(second) == 2:
                    (name, stamp), (other, value) = first, second
                    if name == "sts" and other == "val" and type(stamp) is int and type(value) is int:
                        stamps.append(stamp)
                        values.append(value)
                        continue
            found = self._kp_parse_row(read, place, row)
            stamps.append(found.timestamp)
            values.append(found.value)
            if self.by is not None:
                groups.append(found.group)
        return stamps, values, groups

    def _kp_parse_row(self, read: Operation, place: int, row: Value) -> _Row:
        if (value := as_integer(row)) is not None:
            return _Row(place, value, None)
        timestamp = group = None
        if isinstance(row, tuple) and len(row) == 2 and not isinstance(row[0], tuple):
            value, timestamp = as_integer(row[0]), row[1]
        elif fields := as_mapping(row):
            value = as_integer(fields["val"] if "val" in fields else fields.get("value"))
            timestamp = next((fields[name] for name in TIMESTAMP if name in fields), None)
            group = None if self.by is None else fields.get(self.by)
        stamp = _parse_timestamp(timestamp)
        if value is None or stamp is None:
            raise malformed_error(self.name, read, f"{render(row)} is not a row: it needs an integer value and a timestamp (val and sts)")
        return _Row(stamp, value, group)

    @staticmethod
    def _kp_check_order(read: Operation, rows: Iterable[_Row], findings: Findings) -> None:
        groups: dict[Value, list[_Row]] = {}
        values: dict[int, _Row] = {}
        for row in rows:
            groups.setdefault(row.group, []).append(row)
            other = values.setdefault(row.value, row)
            if other is not row:
                findings.record_violation("duplicate", partial(_describe_duplicate, read, other, row), read, items=[row.value])
        for group in groups.values():
            group.sort(key=lambda row: row[:2])
            # Values with equal timestamps are sorted, so comparing neighbours is enough.
            for earlier, later in pairwise(group):
                if later.value < earlier.value:
                    findings.record_violation(
                        "nonmonotonic", partial(_describe_decrease, read, earlier, later), read, items=[later.value, earlier.value]
                    )


def _check_row_count(acknowledged: Sequence[Operation], final: Operation, rows: int, findings: Findings) -> None:
    """Record a loss if there are fewer rows than adds, as when one add has overwritten the row of another with the same value."""
    inserting = [one for one in acknowledged if one.result is not False]
    adds = sum(one.argument is None for one in inserting) + len({one.argument for one in inserting} - {None})
    if rows < adds:
        shown = f"shows {count_noun(rows, 'row')}, after {count_noun(adds, 'acknowledged add')}"
        findings.record_violation("lost", lambda: f"{describe_completion(final)} {shown}", inserting[-1], final)


def _index_failed_adds(adds: Sequence[Operation], bare: bool) -> dict[int, tuple[Operation, int]]:
    """Map each failed add's value to the add, and to the first invocation of another add that may have inserted that value."""
    failed = [one for one in adds if one.outcome is FAIL]
    if not failed:
        return {}
    others: dict[int | None, int] = {}
    for one in adds:
        if one.outcome is not FAIL:
            value, given = _added_value(one, bare), _argument_value(one, bare)
            others.setdefault(value, one.invoked)
            others.setdefault(value if given is None else given, one.invoked)
    anything = others.get(None, NEVER)
    named = ((_argument_value(one, bare), one) for one in failed)
    return {value: (one, min(anything, others.get(value, NEVER))) for value, one in named if value is not None}


def _added_value(add: Operation, bare: bool) -> int | None:
    """Return the value inserted by an add that did not fail, or None if it is uncertain."""
    if add.ok and (returned := _row_value(add.result)) is not None:
        return returned
    if (given := _argument_value(add, bare)) is not None or not add.ok:
        return given
    # A result that differs from the argument may be a timestamp or a row count.
    returned = as_integer(add.result)
    return returned if _row_or_integer_value(add.argument) in (None, returned) else None


def _argument_value(add: Operation, bare: bool) -> int | None:
    """Return the value of the row passed to an add, or None if the argument is not a row."""
    return _row_or_integer_value(add.argument) if bare else _row_value(add.argument)


def _row_or_integer_value(value: Value) -> int | None:
    """Return the value of a row or a bare integer, or None."""
    return number if (number := as_integer(value)) is not None else _row_value(value)


def _row_value(value: Value) -> int | None:
    """Return the value of a row given as a map or pair, or None for anything else."""
    if (named := as_integer(field(value, "val", "value"))) is not None:
        return named
    pair = isinstance(value, tuple) and len(value) == 2 and not isinstance(value[0], tuple)
    return as_integer(value[0]) if pair and isinstance(value, tuple) else None


def _is_increasing(stamps: Sequence[int | Decimal], values: Sequence[int]) -> bool:
    """Return True if the values strictly increase in timestamp order."""
    if not all(map(lt, stamps, islice(stamps, 1, None), strict=False)):
        values = [value for _stamp, value in sorted(zip(stamps, values, strict=True))]
    return all(map(lt, values, islice(values, 1, None), strict=False))


def _parse_timestamp(value: Value) -> int | Decimal | None:
    if isinstance(value, bool) or not isinstance(value, int | float | str | Fraction):
        return None
    if isinstance(value, int):
        return value
    if isinstance(value, Fraction):
        return EXACT.divide(Decimal(value.numerator), Decimal(value.denominator))
    try:
        number = Decimal(value)
    except InvalidOperation:
        return None
    return number if number.is_finite() else None


def _describe_decrease(read: Operation, earlier: _Row, later: _Row) -> str:
    return (
        f"{describe_completion(read)} shows {later.value} with timestamp "
        f"{later.timestamp}, after {earlier.value} with timestamp {earlier.timestamp}: "
        "the values go backwards"
    )


def _describe_duplicate(read: Operation, one: _Row, other: _Row) -> str:
    return f"{describe_completion(read)} shows {one.value} twice, with timestamps {one.timestamp} and {other.timestamp}"


def _describe_aborted(read: Operation, value: int, add: Operation) -> str:
    return f"{describe_completion(read)} shows {value}, which {describe_completion(add)} did not add"
