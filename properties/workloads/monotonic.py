"""Values that grow with the database's timestamps (the `monotonic` test of Jepsen's CockroachDB suite).

Each add inserts a row with a value greater than all before, and with the timestamp of its transaction.  If the database's timestamps
are an order of its transactions, then rows in the order of their timestamps have rising values, in every read.

Rows of equal timestamps are in no order, so they are never at fault.  Timestamps may be numbers or texts of digits, since some
databases have more digits than a float.
"""

from __future__ import annotations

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
from .findings import Findings, counted, ended
from .losses import note_lost
from .shapes import collection, field, malformed, mapping, whole
from .workload import Workload

__all__ = ["Monotonic"]


EXACT = Context(prec=1000)
"""For decimals that readers took for ratios: no number that they take has more digits."""

TIMESTAMP = ("sts", "timestamp", "ts")


class _Row(NamedTuple):
    timestamp: int | Decimal
    value: int
    group: Value


@dataclass(frozen=True)
class Monotonic(Workload):
    """In the order of timestamps values never go backwards: `add(...) -> row`, `read() -> (row, ...)`.

    A row is a map with `val` and `sts` (or `value` and `timestamp`), a pair of value and timestamp, or a value alone, whose place in the
    read is its timestamp.  With `by` rows are only compared with those that have the same value in that field, such as `proc`.

    Formula: in every read, rows with a greater timestamp have a greater value, and no value occurs twice; the read that ended last has
    every row that an add returned before it began, or was given if it returned none; no read has a row whose add failed, as far as its
    argument is a row.  A number is one where reads show values alone, and no add returned another.  Without a read the verdict is
    `unknown`.  Cost: O(n log n) in what was read.

    The evidence's kind is `nonmonotonic`, `duplicate`, `lost` or `aborted-read`.
    """

    by: str | None = None

    functions: ClassVar[frozenset[str]] = frozenset({"add", "read"})
    lasting: ClassVar[frozenset[str]] = frozenset({"nonmonotonic", "duplicate", "aborted-read"})

    def _judged(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "nonmonotonic", "duplicate", "aborted-read", "lost")
        reads = [one for one in operations if one.function == "read" and one.ok]
        if not reads:
            return self._unknown("nothing was ever read")
        adds = [one for one in operations if one.function == "add"]
        alone = self._alone(adds, reads)
        failed = _failed(adds, alone)
        final = max(reads, key=lambda one: one.completed or 0)
        there: set[int] = set()
        for read in reads:
            stamps, values, groups = self._columns(read, collection(self.name, read))
            if groups or not _rises(stamps, values):
                rows = zip(stamps, values, groups or repeat(None, len(stamps)), strict=True)
                self._ordered(read, [_Row(*row) for row in rows], findings)
            if read is final:
                there.update(values)
            for shown in values if failed else ():
                add, other = failed.get(shown, (None, 0))
                if add is not None and (read.completed or 0) < other:
                    findings.note("aborted-read", partial(_aborted, read, shown, add), add, read)
        added = 0
        for one in adds:
            if one.completed is not None and one.ok and one.completed < final.invoked:
                value = _added(one, alone)
                added += value is not None
                if value is not None and value not in there:
                    note_lost(value, one, reads, final, self._values, findings)
        if findings:
            return findings.verdict()
        return self._valid(f"{counted(len(reads), 'read')} in the order of timestamps, the last with all {added} acknowledged rows")

    def _alone(self, adds: Sequence[Operation], reads: Sequence[Operation]) -> bool:
        """True if a number that an add is given is the value of its row, and not, say, a count of the adds."""
        for one in adds:
            given = whole(one.argument)
            if given is not None and one.ok and _told(one.result) not in (None, given):
                return False
        return all(whole(row) is not None for read in reads for row in collection(self.name, read)[:1])

    def _values(self, read: Operation) -> list[int]:
        return self._columns(read, collection(self.name, read))[1]

    def _columns(self, read: Operation, rows: Sequence[Value]) -> tuple[list[int | Decimal], list[int], list[Value]]:
        """Timestamps and values of the rows, and with `by` their groups."""
        stamps: list[int | Decimal] = []
        values: list[int] = []
        groups: list[Value] = []
        for place, row in enumerate(rows):
            if self.by is None and isinstance(row, tuple) and len(row) == 2:
                # Most rows are maps of whole numbers.
                first, second = row
                if isinstance(first, tuple) and isinstance(second, tuple) and len(first) == len(second) == 2:
                    (name, stamp), (other, value) = first, second
                    if name == "sts" and other == "val" and type(stamp) is int and type(value) is int:
                        stamps.append(stamp)
                        values.append(value)
                        continue
            found = self._row(read, place, row)
            stamps.append(found.timestamp)
            values.append(found.value)
            if self.by is not None:
                groups.append(found.group)
        return stamps, values, groups

    def _row(self, read: Operation, place: int, row: Value) -> _Row:
        if (value := whole(row)) is not None:
            return _Row(place, value, None)
        timestamp = group = None
        if isinstance(row, tuple) and len(row) == 2 and not isinstance(row[0], tuple):
            value, timestamp = whole(row[0]), row[1]
        elif fields := mapping(row):
            value = whole(fields["val"] if "val" in fields else fields.get("value"))
            timestamp = next((fields[name] for name in TIMESTAMP if name in fields), None)
            group = None if self.by is None else fields.get(self.by)
        stamp = _timestamp(timestamp)
        if value is None or stamp is None:
            raise malformed(self.name, read, f"{render(row)} is no row, which has a whole value and a timestamp (val and sts)")
        return _Row(stamp, value, group)

    @staticmethod
    def _ordered(read: Operation, rows: Iterable[_Row], findings: Findings) -> None:
        groups: dict[Value, list[_Row]] = {}
        values: dict[int, _Row] = {}
        for row in rows:
            groups.setdefault(row.group, []).append(row)
            other = values.setdefault(row.value, row)
            if other is not row:
                findings.note("duplicate", partial(_twice, read, other, row), read)
        for group in groups.values():
            group.sort(key=lambda row: row[:2])
            # Among equal timestamps values are sorted, so that only the greatest before a later timestamp matters.
            for earlier, later in pairwise(group):
                if later.value < earlier.value:
                    findings.note("nonmonotonic", partial(_backwards, read, earlier, later), read)


def _failed(adds: Sequence[Operation], alone: bool) -> dict[int, tuple[Operation, int]]:
    """The adds that failed by their values, with the event at which another began that may have added the same."""
    failed = [one for one in adds if one.outcome is FAIL]
    if not failed:
        return {}
    others: dict[int | None, int] = {}
    for one in adds:
        if one.outcome is not FAIL:
            value, given = _added(one, alone), _given(one, alone)
            others.setdefault(value, one.invoked)
            others.setdefault(value if given is None else given, one.invoked)
    anything = others.get(None, NEVER)
    named = ((_given(one, alone), one) for one in failed)
    return {value: (one, min(anything, others.get(value, NEVER))) for value, one in named if value is not None}


def _added(add: Operation, alone: bool) -> int | None:
    """The value of the row that an add which did not fail adds; None if nothing says so for sure."""
    if add.ok and (told := _named(add.result)) is not None:
        return told
    if (given := _given(add, alone)) is not None or not add.ok:
        return given
    # A number that comes back for another may be a timestamp, or how many rows there are.
    told = whole(add.result)
    return told if _told(add.argument) in (None, told) else None


def _given(add: Operation, alone: bool) -> int | None:
    """The value of the row that an add was given; None if its argument is none, for that may be anything."""
    return _told(add.argument) if alone else _named(add.argument)


def _told(value: Value) -> int | None:
    """The value of a row, which may stand alone."""
    return number if (number := whole(value)) is not None else _named(value)


def _named(value: Value) -> int | None:
    """The value of a row that has a timestamp too; None if this is none."""
    if (named := whole(field(value, "val", "value"))) is not None:
        return named
    pair = isinstance(value, tuple) and len(value) == 2 and not isinstance(value[0], tuple)
    return whole(value[0]) if pair and isinstance(value, tuple) else None


def _rises(stamps: Sequence[int | Decimal], values: Sequence[int]) -> bool:
    """True if in the order of timestamps each value is greater than the one before."""
    if not all(map(lt, stamps, islice(stamps, 1, None))):
        values = [value for _stamp, value in sorted(zip(stamps, values, strict=True))]
    return all(map(lt, values, islice(values, 1, None)))


def _timestamp(value: Value) -> int | Decimal | None:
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


def _backwards(read: Operation, earlier: _Row, later: _Row) -> str:
    return (
        f"{ended(read)} shows {later.value} with timestamp {later.timestamp}, after {earlier.value} with timestamp {earlier.timestamp}: "
        "the values go backwards"
    )


def _twice(read: Operation, one: _Row, other: _Row) -> str:
    return f"{ended(read)} shows {one.value} twice, with timestamps {one.timestamp} and {other.timestamp}"


def _aborted(read: Operation, value: int, add: Operation) -> str:
    return f"{ended(read)} shows {value}, which {ended(add)} did not add"
