"""Jepsen's `long-fork` workload: two reads must not see two writes in opposite orders.

Each key is written once.  If one read sees x but not y, and another sees y but not x, no order of the writes satisfies both.  Parallel
snapshot isolation allows this, and snapshot isolation forbids it.

Reads of one group of keys have no fork if their sets of visible keys form a chain under inclusion.  It is therefore enough to sort by size
and compare neighbours, whereas Jepsen compares all pairs.  Reads that see all or none of their keys fit any chain and are dropped.

If groups overlap, a fork may need more than two reads.  A read follows the writes that it sees and precedes the others, so there is an order
of the writes exactly if the graph of these edges has no cycle.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from typing import Any, ClassVar

from ..history import FAIL, OK, Operation, Value, render
from ..models.revealing import READING_TRANSACTIONS, RevealingOperations
from ..models.seen_writes import reads_several_keys
from ..specification import SpecificationError
from ..verdict import Verdict
from .findings import Findings, count_noun, describe_completion
from .shapes import malformed_error
from .workload import Workload

__all__ = ["LongFork"]


@dataclass(frozen=True)
class LongFork(Workload):
    """No two reads see two writes in opposite orders: `txn((("w", k, v),))` and `txn((("r", k1, None), ("r", k2, None)))`.

    Three or more reads must not show a cycle of such orders either.  A read must also not show a value whose write failed or had not begun.
    If no violation is found, the verdict is still `unknown` if a key was written twice, or if no read of several keys shows a write.

    Evidence kinds: `long-fork`, `unexpected`, `aborted-read`.  Cost: O(n log n) plus the size of the reads.
    """

    functions: ClassVar[frozenset[str]] = frozenset({"txn"})
    lasting: ClassVar[frozenset[str]] = frozenset({"long-fork", "unexpected", "aborted-read"})

    def _kp_find_revealing(self) -> RevealingOperations:
        return replace(
            READING_TRANSACTIONS, functions=("txn",), condition=reads_several_keys, description="transaction that reads two keys"
        )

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
        _record_forks(groups, findings)
        if findings:
            return findings.verdict()
        for key, others in again.items():
            both = f"{describe_completion(writes[key])} and {describe_completion(next(iter(others.values())))}"
            return self._kp_unknown_verdict(f"{render(key)} is written twice, by {both}: a read does not say which came first")
        if not reads:
            return self._kp_unknown_verdict("nothing was ever read")
        if not any(map(_shows_write_among_keys, operations)):
            return self._kp_untested_verdict("no read of two or more keys shows a write")
        return self._kp_valid_verdict(f"{count_noun(reads, 'read')} that agree on an order of the writes")

    def _kp_add_read(
        self, read: Operation, groups: dict[Keys, States], values: dict[Value, Value], early: list[tuple[Operation, Value, Value]]
    ) -> None:
        """Add a read to its group.  Append to `early` each value that it shows before the matching write was seen."""
        told: Any = read.result
        requested: Any = read.argument
        shown, bit = 0, 1
        try:
            asked = tuple([part[1] for part in requested])
            for function, key, value in told:
                if function != "r":
                    raise self._kp_malformed_read_error(read)
                if value is not None:
                    shown |= bit
                    if values.get(key) != value:
                        early.append((read, key, value))
                bit <<= 1
        except TypeError, ValueError, IndexError:
            raise self._kp_malformed_read_error(read) from None
        keys = tuple([part[1] for part in told])
        if keys != asked and set(keys) != set(asked):
            raise self._kp_malformed_read_error(read)
        if 0 < shown < bit - 1:
            groups.setdefault(keys, {}).setdefault(shown, read)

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


type Keys = tuple[Value, ...]
"""The keys of a read, in the order in which it reads them."""

type States = dict[int, Operation]
"""Maps a bit set of visible keys to the first read that saw exactly those keys."""


def _record_forks(groups: dict[Keys, States], findings: Findings) -> None:
    """Record forks within each group and, if none was found, one among groups that share keys."""
    overlap = not _are_disjoint(groups)
    if overlap:
        groups = _merge_groups(groups)
    for keys, states in groups.items():
        for small, large in pairwise(sorted(states, key=int.bit_count)):
            if alone := small & ~large:
                reads = states[small], states[large]
                seen = [min(_select_keys(keys, shown), key=render) for shown in (alone, large & ~small)]
                findings.record_violation("long-fork", partial(_describe_fork, reads, seen), *reads)
    if overlap and not findings:
        _record_cycle(groups, findings)


def _select_keys(keys: Keys, shown: int) -> list[Value]:
    return [key for place, key in enumerate(keys) if shown >> place & 1]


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


def _record_cycle(groups: dict[Keys, States], findings: Findings) -> None:
    """Record a cycle of reads in which each one misses a write that the next one shows."""
    reads: list[Operation] = []
    graph: TopologicalSorter[Any] = TopologicalSorter()  # a read is its place in `reads`, and a write is a tuple of its key
    for keys, states in groups.items():
        for shown, read in states.items():
            graph.add(len(reads), *[(key,) for key in _select_keys(keys, shown)])
            for key in _select_keys(keys, ~shown):
                graph.add((key,), len(reads))
            reads.append(read)
    try:
        graph.prepare()
    except CycleError as error:
        cycle = error.args[1]  # its last node is its first
        steps = [(write[0], reads[place]) for write, place in pairwise(cycle) if isinstance(place, int)]
        seen, forked = zip(*steps, strict=True)
        findings.record_violation("long-fork", partial(_describe_fork, forked, seen), *forked)


def _shows_write_among_keys(operation: Operation) -> bool:
    told: Any = operation.result
    return operation.ok and reads_several_keys(operation) and any(value is not None for _function, _key, value in told)


def _is_read(told: Any) -> bool:
    return isinstance(told, tuple) and bool(told) and isinstance(told[0], tuple) and bool(told[0]) and told[0][0] == "r"


def _describe_fork(reads: Sequence[Operation], seen: Sequence[Value]) -> str:
    """Describe reads of which each shows its key in `seen`, and not that of the next one."""
    shows = zip(reads, seen, [*seen[1:], seen[0]], strict=True)
    return ", and ".join(f"{describe_completion(read)} shows {render(key)} and not {render(missed)}" for read, key, missed in shows)
