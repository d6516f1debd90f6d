"""Long forks: two reads that see two writes in opposite orders (Jepsen's `long-fork`).

Each key is written once.  A read of several keys shows which of them were written by then; if one read shows x and not y, and another
y and not x, there is no order of the two writes that both agree with.  Parallel snapshot isolation allows that, snapshot isolation
does not.

Reads of one group of keys are free of forks if the sets of keys that they show are a chain, each inside the next larger one; so it is
enough to compare neighbours, after sorting by size, where Jepsen compares all pairs.  Reads that show all of their keys, or none, fit
into any chain and are not kept at all.  In a chain each key has a rank, the place of the first read that shows it.  Two groups that share
keys are free of forks if no two of those keys have opposite ranks in them.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from functools import partial
from itertools import groupby, pairwise
from typing import Any, ClassVar, TypeAlias

from ..history import FAIL, OK, Operation, Value, render
from ..specification import SpecificationError
from ..verdict import Verdict
from .findings import Findings, counted, ended
from .shapes import malformed
from .workload import Workload

__all__ = ["LongFork"]

COMPARED = 200_000
"""How many keys of two overlapping groups are compared at most; where all reads are of the same groups, none are."""

NEVER = 1 << 62


@dataclass(frozen=True)
class LongFork(Workload):
    """No two reads see two writes in opposite orders: `txn((("w", k, v),))` and `txn((("r", k1, None), ("r", k2, None)))`.

    Formula: there are no reads R and S and keys x and y such that R shows a value of x and none of y, and S one of y and none of x; a
    read shows no value that nobody had begun to write by then, or whose write failed.  Where a key is written twice the former is as
    wrong, but if there is none the verdict is `unknown`, as nobody can tell from a read which write came first.  Cost: O(n log n) and
    what was read; overlapping groups are compared in pairs, up to a limit beyond which the verdict is `unknown`.

    The evidence's kind is `long-fork`, `unexpected` or `aborted-read`.
    """

    functions: ClassVar[frozenset[str]] = frozenset({"txn"})
    lasting: ClassVar[frozenset[str]] = frozenset({"long-fork", "unexpected", "aborted-read"})

    def _judged(self, operations: Sequence[Operation]) -> Verdict:
        findings = Findings(self.name, "long-fork", "unexpected", "aborted-read")
        writes: dict[Value, Operation] = {}
        values: dict[Value, Value] = {}
        again: dict[Value, dict[Value, Operation]] = {}
        failed: dict[tuple[Value, Value], Operation] = {}
        early: list[tuple[Operation, Value, Value]] = []
        groups: dict[Keys, States] = {}
        reads = 0
        for one in operations:
            if one.outcome is OK and _is_read(one.result) and _is_read(one.argument):
                reads += 1
                self._take(one, groups, values, early)
                continue
            written = self._write(one)
            if written is None:
                if one.outcome is OK:
                    raise self._misread(one)
            elif one.outcome is FAIL:
                failed.setdefault(written, one)
            else:
                key, value = written
                if key in writes:
                    again.setdefault(key, {}).setdefault(value, one)
                    continue
                writes[key], values[key] = one, value
        for read, key, value in early:
            write = writes.get(key)
            if key in again and values[key] != value:
                write = again[key].get(value, write)
            self._written(read, key, value, write, failed, findings)
        enough = _compare(groups, findings)
        if findings:
            return findings.verdict()
        for key, others in again.items():
            both = f"{ended(writes[key])} and {ended(next(iter(others.values())))}"
            return self._unknown(f"{render(key)} is written twice, by {both}: a read does not say which came first")
        if not enough:
            return self._unknown(f"reads are of too many overlapping groups of keys to compare them all ({COMPARED} keys compared)")
        if not reads:
            return self._unknown("nothing was ever read")
        return self._valid(f"{counted(reads, 'read')} that agree on an order of the writes")

    def _take(
        self, read: Operation, groups: dict[Keys, States], values: dict[Value, Value], early: list[tuple[Operation, Value, Value]]
    ) -> None:
        """Take what a read shows; `early` gets what it shows of writes that had not begun before it."""
        told: Any = read.result
        shown, bit = 0, 1
        try:
            for function, key, value in told:
                if function != "r":
                    raise self._misread(read)
                if value is not None:
                    shown |= bit
                    if values.get(key) != value:
                        early.append((read, key, value))
                bit <<= 1
        except (TypeError, ValueError):
            raise self._misread(read) from None
        if 0 < shown < bit - 1:
            groups.setdefault(tuple([part[1] for part in told]), {}).setdefault(shown, read)

    def _misread(self, read: Operation) -> SpecificationError:
        return malformed(self.name, read, "a read returns its micro-operations with what they read")

    def _write(self, operation: Operation) -> tuple[Value, Value] | None:
        """The key and value of a write; None if it is a read.

        Raises:
            SpecificationError: it is neither.
        """
        asked = operation.argument
        if isinstance(asked, tuple) and asked:
            for part in asked:
                if part.__class__ is not tuple or len(part) != 3 or part[0] != "r":
                    break
            else:
                return None
            if len(asked) == 1 and isinstance(part, tuple) and len(part) == 3 and part[0] in ("w", "append"):
                return part[1], part[2]
        raise malformed(self.name, operation, "a transaction is either one write, (w, key, value), or reads only, (r, key, nil)")

    @staticmethod
    def _written(
        read: Operation,
        key: Value,
        value: Value,
        write: Operation | None,
        failed: dict[tuple[Value, Value], Operation],
        findings: Findings,
    ) -> None:
        """Note a value that this read cannot have seen."""
        asked = () if write is None or write.invoked > (read.completed or 0) else write.argument
        if asked and isinstance(asked, tuple) and asked[0][2] == value:
            return
        what, culprit = f"{render(key)} = {render(value)}", failed.get((key, value))
        if culprit is not None:
            findings.note("aborted-read", lambda: f"{ended(read)} shows {what}, which {ended(culprit)} did not write", culprit, read)
        else:
            findings.note("unexpected", lambda: f"{ended(read)} shows {what}, which nobody had written by then", read)


Keys: TypeAlias = tuple[Value, ...]
"""The keys of a read in the order in which it names them."""

States: TypeAlias = dict[int, Operation]
"""What reads of the same keys show, a bit for each, and the first read that shows just that."""


class _Group:
    """Reads of the same keys.

    `reads` has one of each that shows something else, in order of how many keys it shows, and `first` the number of the first of those that
    shows a key.
    """

    def __init__(self, keys: Keys, states: States) -> None:
        self.keys = keys
        self._shown = sorted(states, key=int.bit_count)
        self.reads = [states[shown] for shown in self._shown]
        self.first: dict[Value, int] = {}

    def rank(self, findings: Findings) -> None:
        """Note forks among the reads, and give each key its rank."""
        for number, shown in enumerate(self._shown):
            for key in self._named(shown):
                self.first.setdefault(key, number)
        for (small, one), (large, other) in pairwise(zip(self._shown, self.reads, strict=True)):
            if alone := small & ~large:
                findings.note("long-fork", partial(_forked, one, other, self._named(alone), self._named(large & ~small)), one, other)

    def _named(self, shown: int) -> list[Value]:
        return [key for place, key in enumerate(self.keys) if shown >> place & 1]


def _compare(groups: dict[Keys, States], findings: Findings) -> bool:
    """Note all forks; False if there are too many groups to look for those between groups."""
    if _apart(groups):
        for keys, states in groups.items():
            if len(states) > 1:
                _Group(keys, states).rank(findings)
        return True
    groups = _merged(groups)
    several = [_Group(keys, states) for keys, states in groups.items() if len(keys) > 1]
    for group in several:
        group.rank(findings)
    return bool(findings) or _apart(groups) or _compare_pairs(several, findings)


def _apart(groups: dict[Keys, States]) -> bool:
    """True if no two groups share a key."""
    several = [keys for keys in groups if len(keys) > 1]
    return len({key for keys in several for key in keys}) == sum(map(len, several))


def _merged(groups: dict[Keys, States]) -> dict[Keys, States]:
    """The same where the order in which a read names its keys does not matter, nor how often it names them."""
    found: dict[Keys, States] = {}
    orders: dict[frozenset[Value], Keys] = {}
    for keys, states in groups.items():
        names = orders.setdefault(frozenset(keys), tuple(dict.fromkeys(keys)))
        bits = [1 << names.index(key) for key in keys]
        merged = found.setdefault(names, {})
        for shown, read in states.items():
            there = {bit for place, bit in enumerate(bits) if shown >> place & 1}
            merged.setdefault(sum(there), read)
    return found


def _compare_pairs(groups: Sequence[_Group], findings: Findings) -> bool:
    """Note forks between groups that share keys; False if there are too many."""
    having: dict[Value, list[int]] = {}
    for number, group in enumerate(groups):
        for key in group.keys:
            having.setdefault(key, []).append(number)
    compared = 0
    for number, group in enumerate(groups):
        shared: dict[int, int] = {}
        for key in group.keys:
            for other in having[key]:
                if other > number:
                    shared[other] = shared.get(other, 0) + 1
            compared += len(having[key])
            if compared > COMPARED:
                return False
        for other in sorted(other for other, keys_shared in shared.items() if keys_shared > 1):
            compared += len(group.keys)
            _between(group, groups[other], {*group.keys} & {*groups[other].keys}, findings)
    return True


def _between(one: _Group, other: _Group, keys: AbstractSet[Value], findings: Findings) -> None:
    """Note a fork between two groups that share these keys: two keys with opposite ranks."""
    late = len(one.reads), len(other.reads)
    ranked = sorted((one.first.get(key, late[0]), other.first.get(key, late[1]), repr(key), key) for key in keys)
    highest: tuple[int, int, str, Value] | None = None
    for _rank, equal in groupby(ranked, key=lambda item: item[0]):
        alike = [*equal]
        if highest is not None and alike[0][1] < highest[1]:
            # The first group shows the one key and not the other, the second group the other way round.
            first, second = one.reads[highest[0]], other.reads[alike[0][1]]
            findings.note("long-fork", partial(_forked, first, second, [highest[3]], [alike[0][3]]), first, second)
            return
        if highest is None or alike[-1][1] > highest[1]:
            highest = alike[-1]


def _is_read(told: Any) -> bool:
    return told.__class__ is tuple and bool(told) and told[0].__class__ is tuple and bool(told[0]) and told[0][0] == "r"


def _forked(one: Operation, other: Operation, first: Iterable[Value], second: Iterable[Value]) -> str:
    x, y = (min(map(render, keys)) for keys in (first, second))
    return f"{ended(one)} shows {x} and not {y}, and {ended(other)} shows {y} and not {x}"
