"""Jepsen's `long-fork` workload: two reads must not see two writes in opposite orders.

Each key is written once.  If one read sees x but not y, and another sees y but not x, no order of the writes satisfies both.  Parallel
snapshot isolation allows this, and snapshot isolation forbids it.

Reads of one group of keys have no fork if their sets of visible keys form a chain under inclusion.  It is therefore enough to sort by size
and compare neighbours, whereas Jepsen compares all pairs.  Reads that see all or none of their keys fit any chain and are dropped.

A key's *rank* is the position of the first read in the chain that sees it.  Two overlapping groups have no fork if they rank no two shared
keys in opposite orders.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, replace
from functools import partial
from itertools import groupby, pairwise
from typing import Any, ClassVar, TypeAlias

from ..history import FAIL, OK, Operation, Value, render
from ..models.revealing import READING_TRANSACTIONS, RevealingOperations
from ..specification import SpecificationError
from ..verdict import Verdict
from .findings import Findings, count_noun, describe_completion
from .shapes import malformed_error
from .workload import Workload

__all__ = ["LongFork"]

COMPARED = 200_000
"""The maximum number of key comparisons between overlapping groups.  Disjoint groups need none."""


@dataclass(frozen=True)
class LongFork(Workload):
    """No two reads see two writes in opposite orders: `txn((("w", k, v),))` and `txn((("r", k1, None), ("r", k2, None)))`.

    A read must also not show a value whose write failed or had not begun.  If no violation is found, the verdict is still `unknown` if a
    key was written twice or too many groups of keys overlap.

    Evidence kinds: `long-fork`, `unexpected`, `aborted-read`.  Cost: O(n log n) plus the size of the reads.  Overlapping groups of keys are
    compared in pairs, up to a limit.
    """

    functions: ClassVar[frozenset[str]] = frozenset({"txn"})
    lasting: ClassVar[frozenset[str]] = frozenset({"long-fork", "unexpected", "aborted-read"})

    def _kp_find_revealing(self) -> RevealingOperations:
        return replace(READING_TRANSACTIONS, functions=("txn",))

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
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
                self._kp_add_read(one, groups, values, early)
                continue
            written = self._kp_parse_write(one)
            if written is None:
                if one.outcome is OK:
                    raise self._kp_malformed_read_error(one)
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
            self._kp_check_written(read, key, value, write, failed, findings)
        enough = _record_forks(groups, findings)
        if findings:
            return findings.verdict()
        for key, others in again.items():
            both = f"{describe_completion(writes[key])} and {describe_completion(next(iter(others.values())))}"
            return self._kp_unknown_verdict(f"{render(key)} is written twice, by {both}: a read does not say which came first")
        if not enough:
            return self._kp_unknown_verdict(
                f"reads are of too many overlapping groups of keys to compare them all ({COMPARED} keys compared)"
            )
        if not reads:
            return self._kp_unknown_verdict("nothing was ever read")
        return self._kp_valid_verdict(f"{count_noun(reads, 'read')} that agree on an order of the writes")

    def _kp_add_read(
        self, read: Operation, groups: dict[Keys, States], values: dict[Value, Value], early: list[tuple[Operation, Value, Value]]
    ) -> None:
        """Add a read to its group.  Append to `early` each value that it shows before the matching write was seen."""
        told: Any = read.result
        shown, bit = 0, 1
        try:
            for function, key, value in told:
                if function != "r":
                    raise self._kp_malformed_read_error(read)
                if value is not None:
                    shown |= bit
                    if values.get(key) != value:
                        early.append((read, key, value))
                bit <<= 1
        except (TypeError, ValueError):
            raise self._kp_malformed_read_error(read) from None
        if 0 < shown < bit - 1:
            groups.setdefault(tuple([part[1] for part in told]), {}).setdefault(shown, read)

    def _kp_malformed_read_error(self, read: Operation) -> SpecificationError:
        return malformed_error(self.name, read, "a read returns its micro-operations with what they read")

    def _kp_parse_write(self, operation: Operation) -> tuple[Value, Value] | None:
        """Return the key and value of a write, or None for a read.

        Raises:
            SpecificationError: The transaction is neither.
        """
        asked = operation.argument
        if isinstance(asked, tuple) and asked:
            for part in asked:
                if not isinstance(part, tuple) or len(part) != 3 or part[0] != "r":
                    break
            else:
                return None
            if len(asked) == 1 and isinstance(part, tuple) and len(part) == 3 and part[0] in ("w", "append"):
                return part[1], part[2]
        raise malformed_error(self.name, operation, "a transaction is either one write, (w, key, value), or reads only, (r, key, nil)")

    @staticmethod
    def _kp_check_written(
        read: Operation,
        key: Value,
        value: Value,
        write: Operation | None,
        failed: dict[tuple[Value, Value], Operation],
        findings: Findings,
    ) -> None:
        """Record a violation unless `write` wrote this value and began before the read completed."""
        asked = () if write is None or write.invoked > (read.completed or 0) else write.argument
        if asked and isinstance(asked, tuple) and asked[0][2] == value:
            return
        what, culprit = f"{render(key)} = {render(value)}", failed.get((key, value))
        if culprit is not None:
            findings.record_violation(
                "aborted-read",
                lambda: f"{describe_completion(read)} shows {what}, which {describe_completion(culprit)} did not write",
                culprit,
                read,
            )
        else:
            findings.record_violation(
                "unexpected", lambda: f"{describe_completion(read)} shows {what}, which had not been written by then", read
            )


Keys: TypeAlias = tuple[Value, ...]
"""The keys of a read, in the order in which it reads them."""

States: TypeAlias = dict[int, Operation]
"""Maps a bit set of visible keys to the first read that saw exactly those keys."""


class _ReadGroup:
    """The reads of one set of keys.

    `reads` holds one read per distinct result, sorted by the number of visible keys.  `first` maps each key to its rank, which is the index
    of the first of these reads that shows the key.
    """

    def __init__(self, keys: Keys, states: States) -> None:
        self.keys = keys
        self._shown = sorted(states, key=int.bit_count)
        self.reads = [states[shown] for shown in self._shown]
        self.first: dict[Value, int] = {}

    def rank_keys(self, findings: Findings) -> None:
        """Rank the keys, and record forks between the group's reads."""
        for number, shown in enumerate(self._shown):
            for key in self._keys_in(shown):
                self.first.setdefault(key, number)
        for (small, one), (large, other) in pairwise(zip(self._shown, self.reads, strict=True)):
            if alone := small & ~large:
                findings.record_violation(
                    "long-fork", partial(_describe_fork, one, other, self._keys_in(alone), self._keys_in(large & ~small)), one, other
                )

    def _keys_in(self, shown: int) -> list[Value]:
        return [key for place, key in enumerate(self.keys) if shown >> place & 1]


def _record_forks(groups: dict[Keys, States], findings: Findings) -> bool:
    """Record forks within each group and, if none was found, between groups that share keys.

    Return False if the comparison limit is exceeded.
    """
    if _are_disjoint(groups):
        for keys, states in groups.items():
            if len(states) > 1:
                _ReadGroup(keys, states).rank_keys(findings)
        return True
    groups = _merge_groups(groups)
    several = [_ReadGroup(keys, states) for keys, states in groups.items() if len(keys) > 1]
    for group in several:
        group.rank_keys(findings)
    return bool(findings) or _are_disjoint(groups) or _compare_overlapping_groups(several, findings)


def _are_disjoint(groups: dict[Keys, States]) -> bool:
    """Return True if no two groups share a key."""
    several = [keys for keys in groups if len(keys) > 1]
    return len({key for keys in several for key in keys}) == sum(map(len, several))


def _merge_groups(groups: dict[Keys, States]) -> dict[Keys, States]:
    """Merge groups that read the same set of keys in a different order or with repeats."""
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


def _compare_overlapping_groups(groups: Sequence[_ReadGroup], findings: Findings) -> bool:
    """Record forks between groups that share keys.  Return False if the comparison limit is exceeded."""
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
            _compare_groups(group, groups[other], {*group.keys} & {*groups[other].keys}, findings)
    return True


def _compare_groups(one: _ReadGroup, other: _ReadGroup, keys: AbstractSet[Value], findings: Findings) -> None:
    """Record a fork if the two groups rank two of their shared `keys` in opposite orders."""
    late = len(one.reads), len(other.reads)
    ranked = sorted((one.first.get(key, late[0]), other.first.get(key, late[1]), repr(key), key) for key in keys)
    highest: tuple[int, int, str, Value] | None = None
    for _rank, equal in groupby(ranked, key=lambda item: item[0]):
        alike = [*equal]
        if highest is not None and alike[0][1] < highest[1]:
            # One group sees the first key without the second, and the other group sees the reverse.
            first, second = one.reads[highest[0]], other.reads[alike[0][1]]
            findings.record_violation("long-fork", partial(_describe_fork, first, second, [highest[3]], [alike[0][3]]), first, second)
            return
        if highest is None or alike[-1][1] > highest[1]:
            highest = alike[-1]


def _is_read(told: Any) -> bool:
    return isinstance(told, tuple) and bool(told) and isinstance(told[0], tuple) and bool(told[0]) and told[0][0] == "r"


def _describe_fork(one: Operation, other: Operation, first: Iterable[Value], second: Iterable[Value]) -> str:
    x, y = (min(map(render, keys)) for keys in (first, second))
    return f"{describe_completion(one)} shows {x} and not {y}, and {describe_completion(other)} shows {y} and not {x}"
