"""Regular and safe registers, which are weaker than atomic (linearizable) registers.

Lamport (1986, "On interprocess communication") defines both for one writer.  A *safe* register returns the latest value if no write is
concurrent with the read, and any value otherwise.  A *regular* register returns the latest value or the value of a concurrent write.
Unlike an atomic register, it may return the new value and then the old one.

Several generalizations to multiple writers exist (Shao, Welch, Pierce & Lee 2011, "Multiwriter consistency conditions for shared memory
registers").  This module has the weakest and the strongest.  Both equal Lamport's for one writer.

- `Regular()` is their MWR1.  The write that a read returns was invoked before the read completed, and no other write lies entirely between
  them.  Each read may assume a different order of writes.
- `Regular(strong=True)` requires one order of writes for all reads.
- `Safe()` applies `Regular()` only to reads with no concurrent write.  A write of unknown outcome is concurrent with all later reads.

The weak and safe checks treat each read separately, so they need no unique values.  Among the writes that completed before a read, only the
last one invoked matters.

The strong check groups each write with its reads.  Group A precedes group B if A's write completed before any operation of B began, or any
operation of A completed before B's write began.  An order exists if and only if this relation is acyclic.  A group with no predecessor is
found from two minima, and such groups are removed until none remains.  If values repeat, a linearizable history is valid, one that fails
the weak check is invalid, and any other is `unknown`.

Keys are checked separately.  A pending write precedes nothing and counts only if it was read.  Cost: O(n log n).
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from typing import NamedTuple

from ..batch_monitor import BatchMonitor
from ..history import Operation, Value, render
from ..linearizability.checker import analyse
from ..linearizability.specialized.result import NEVER, returned
from ..models.registers import Register
from ..models.revealing import find_revealing
from ..specification import Specification
from ..verdict import Monitor, Status, Verdict
from .accesses import Access, RegisterAccesses, build_evidence, extract_accesses, format_noted_operations

__all__ = ["Regular", "Safe"]

SEARCH_BUDGET = 100_000
"""The step budget of the linearizability search that the strong check uses when values repeat."""


class RegisterViolation(NamedTuple):
    """A violation: its evidence kind, its reason, and (operation, note) rows with the decisive operation last."""

    kind: str
    why: str
    rows: tuple[tuple[Operation, str], ...]


@dataclass(frozen=True)
class Safe:
    """A safe register: a read with no concurrent write returns the latest value written.

    Reads that overlap a write may return anything (Lamport 1986).  Each key is checked separately.

    Evidence kinds: `stale-read`, `never-written`, `future-read`.  Cost: O(n log n).

    Args:
        specification: A register or key-value specification.
        functions: Check only operations with these function names.  None checks all.
    """

    specification: Specification = field(default_factory=Register)
    functions: frozenset[str] | None = None

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `Safe(Register)`."""
        return f"Safe({self.specification.name})"

    def start(self) -> Monitor:
        """Return a new monitor that checks at the end of the run, because a value may be read before its write is recorded."""
        return BatchMonitor(self, revealing=find_revealing(self.specification))

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check `operations` and return the verdict.

        Raises:
            SpecificationError: An operation is neither a read nor a write.
        """
        found = extract_accesses(self.specification, _select_operations(operations, self.functions), "a safe register")
        for accesses in found.group_by_key().values():
            violation = _find_bad_read(accesses, found.initial, safe=True)
            if violation is not None:
                return _build_verdict(self.name, violation)
        return Verdict(self.name, Status.VALID, "every read with no concurrent write returned the value last written")


@dataclass(frozen=True)
class Regular:
    """A regular register: every read returns the latest value written, or the value of a concurrent write.

    Unlike linearizability, this allows one read to return a new value and a later read the old one, while the write is in progress.  Each
    key is checked separately.

    Evidence kinds: `stale-read`, `never-written`, `future-read` and, with `strong`, `no-order-of-writes`.  Cost: O(n log n).

    Args:
        specification: A register or key-value specification.
        strong: Require all reads to agree on one order of writes.  The verdict may be `unknown` if written values repeat.
        functions: Check only operations with these function names.  None checks all.
    """

    specification: Specification = field(default_factory=Register)
    strong: bool = False
    functions: frozenset[str] | None = None

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `Regular(Register)`."""
        return f"{'StronglyRegular' if self.strong else 'Regular'}({self.specification.name})"

    def start(self) -> Monitor:
        """Return a new monitor that checks at the end of the run, because a value may be read before its write is recorded."""
        return BatchMonitor(self, revealing=find_revealing(self.specification))

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check `operations` and return the verdict.

        Raises:
            SpecificationError: An operation is neither a read nor a write.
        """
        operations = [*_select_operations(operations, self.functions)]
        found = extract_accesses(self.specification, operations, "a regular register")
        for accesses in found.group_by_key().values():
            violation = _find_bad_read(accesses, found.initial, safe=False)
            if violation is not None:
                return _build_verdict(self.name, violation)
        if self.strong:
            return self._kp_check_strong(found, operations)
        return Verdict(self.name, Status.VALID, "every read returned the value last written, or one that was being written")

    def _kp_check_strong(self, found: RegisterAccesses, operations: Sequence[Operation]) -> Verdict:
        repeated = found.describe_repeated_write()
        if repeated:
            if analyse(self.specification, operations, SEARCH_BUDGET).status is Status.VALID:
                return Verdict(self.name, Status.VALID, "the history is linearizable, which implies this")
            return Verdict(self.name, Status.UNKNOWN, f"{repeated}, so some reads do not identify their writer")
        for accesses in found.group_by_key().values():
            violation = _find_order_conflict(accesses, found.initial)
            if violation is not None:
                return _build_verdict(self.name, violation)
        return Verdict(self.name, Status.VALID, "one order of all writes explains every read")


def _select_operations(operations: Iterable[Operation], functions: frozenset[str] | None) -> Iterable[Operation]:
    return (one for one in operations if functions is None or one.function in functions)


def _build_verdict(name: str, violation: RegisterViolation) -> Verdict:
    lines = format_noted_operations(*violation.rows)
    shown = {operation.id: operation for operation, _note in violation.rows}
    return Verdict(name, Status.INVALID, violation.why, build_evidence(violation.kind, lines, [*shown.values()]))


# -- weak check: each read separately -----------------------------------------------------------------


def _find_bad_read(accesses: Sequence[Access], initial: Value, *, safe: bool) -> RegisterViolation | None:
    """Return the violation of the earliest-completing read of one key that no write order explains, or None."""
    writes = [access.operation for access in accesses if access.writes]
    by_value: dict[Value, list[Operation]] = {}
    for access in accesses:
        if access.writes:
            by_value.setdefault(access.value, []).append(access.operation)
    calls = sorted(write.invoked for write in writes)
    ended = sorted((write for write in writes if write.completed is not None), key=returned)
    returns = [returned(write) for write in ended]
    latest: list[Operation] = []
    for write in ended:
        latest.append(write if not latest or write.invoked > latest[-1].invoked else latest[-1])
    for access in sorted((one for one in accesses if not one.writes), key=lambda one: returned(one.operation)):
        read = access.operation
        over = bisect_left(returns, read.invoked)
        if safe and bisect_left(calls, returned(read)) > over:
            continue
        between = latest[over - 1] if over else None
        candidates = by_value.get(access.value, [])
        in_time = [write for write in candidates if write.invoked < returned(read)]
        if any(between is None or returned(write) > between.invoked for write in in_time):
            continue
        if access.value == initial and between is None:
            continue
        return _explain_read(access, initial, candidates, in_time, between)
    return None


def _explain_read(
    access: Access, initial: Value, candidates: Sequence[Operation], in_time: Sequence[Operation], between: Operation | None
) -> RegisterViolation:
    read = access.operation
    value = render(access.recorded_value)
    rows: tuple[tuple[Operation, str], ...] = ()
    note = ""
    if between is not None:
        rows = ((between, "was called after that had returned, and returned before the read was called"),)
    if in_time:
        last = max(in_time, key=returned)
        kind, why, rows = "stale-read", f"{read.who} read {value}, which had been overwritten", ((last, ""), *rows)
    elif access.value == initial:
        rows = tuple((one, "had returned before the read was called") for one, _note in rows)
        kind, why = "stale-read", f"{read.who} read {value}, the initial value, which had been overwritten"
    elif candidates:
        rows = ((candidates[0], "was called after the read had returned"),)
        kind, why = "future-read", f"{read.who} read {value} before it was written"
    else:
        rows, note = (), "that value was never written"
        kind, why = "never-written", f"{read.who} read {value}, which was never written"
    return RegisterViolation(kind, why, (*rows, (read, note)))


# -- strong check: one order for all reads ------------------------------------------------------------


class WriteGroup:
    """A write (or the initial value) and its reads, summarized by four event indices and their operations."""

    __slots__ = ("called", "ended", "first", "last", "members", "returned")

    def __init__(self, write: Operation | None) -> None:
        self.called, self.ended = (-2, -1) if write is None else (write.invoked, returned(write))
        """The invocation and completion of the write."""
        self.first, self.last = self.ended, self.called
        """The earliest completion and the latest invocation in the group."""
        self.members: dict[str, Operation | None] = dict.fromkeys(("write", "first", "last"), write)

    def add_read(self, operation: Operation) -> None:
        """Add a read to the group."""
        if returned(operation) < self.first:
            self.first, self.members["first"] = returned(operation), operation
        if operation.invoked > self.last:
            self.last, self.members["last"] = operation.invoked, operation


def _find_order_conflict(accesses: Sequence[Access], initial: Value) -> RegisterViolation | None:
    """Return a violation if the groups of one key precede each other in a cycle, or None."""
    groups: dict[Value, WriteGroup] = {initial: WriteGroup(None)}
    for access in accesses:
        if access.writes:
            groups[access.value] = WriteGroup(access.operation)
    read = set()
    for access in accesses:
        if not access.writes:
            groups[access.value].add_read(access.operation)
            read.add(access.value)
    # A pending write that was never read may not have happened.
    rows = [group for value, group in groups.items() if value in read or group.ended != NEVER]
    cycle = _find_cycle(rows)
    if cycle is None:
        return None
    noted_rows: list[tuple[Operation, str]] = []
    for place, (number, by_write) in enumerate(cycle):
        group, after = rows[number], rows[cycle[(place + 1) % len(cycle)][0]]
        one = group.members["write" if by_write else "first"]
        other = after.members["last" if by_write else "write"]
        if one is not None and other is not None:
            noted_rows.append((one, f"had returned when {other.who} called {other.function} ({other.describe()})"))
            noted_rows.append((other, ""))
    last = max((operation for operation, _note in noted_rows), key=lambda one: one.invoked)
    noted_rows.append((last, "so no order of the writes explains all of these"))
    values = [render(value) for value, group in groups.items() if any(rows[number] is group for number, _by in cycle)]
    why = f"the writes of {', '.join(values)} would each have to come before the next, in a cycle"
    return RegisterViolation("no-order-of-writes", why, tuple(noted_rows))


class MinTracker:
    """Tracks the two smallest of a sequence of numbers as numbers are removed."""

    def __init__(self, numbers: Sequence[int]) -> None:
        self._order = sorted(range(len(numbers)), key=numbers.__getitem__)
        self._rank = [0] * len(numbers)
        for rank, place in enumerate(self._order):
            self._rank[place] = rank
        self._next = [*range(len(numbers) + 1)]  # union-find links toward the next remaining rank

    def remove(self, place: int) -> None:
        """Remove the number at index `place`."""
        self._next[self._rank[place]] = self._rank[place] + 1

    def smallest_except(self, place: int) -> int | None:
        """Return the index of the smallest remaining number other than the one at `place`, or None."""
        rank = self._first_remaining_from(0)
        if rank < len(self._order) and self._order[rank] == place:
            rank = self._first_remaining_from(rank + 1)
        return self._order[rank] if rank < len(self._order) else None

    def _first_remaining_from(self, rank: int) -> int:
        following = self._next
        while following[rank] != rank:
            following[rank] = following[following[rank]]
            rank = following[rank]
        return rank


def _find_cycle(groups: Sequence[WriteGroup]) -> list[tuple[int, bool]] | None:
    """Return a cycle of groups, or None.  Each entry is (group index, whether its edge starts at the group's write)."""
    ended, first = MinTracker([group.ended for group in groups]), MinTracker([group.first for group in groups])

    def find_preceding_group(place: int) -> tuple[int, bool] | None:
        """Return a remaining group that precedes the group at `place`, or None."""
        one = ended.smallest_except(place)
        if one is not None and groups[one].ended < groups[place].last:
            return one, True
        one = first.smallest_except(place)
        return (one, False) if one is not None and groups[one].first < groups[place].called else None

    by_last = [(group.last, place) for place, group in enumerate(groups)]
    by_call: list[tuple[int, int]] = []
    heapify(by_last)
    left = dict.fromkeys(range(len(groups)))
    while left:
        smallest = ended.smallest_except(-1)
        assert smallest is not None
        while by_last and by_last[0][0] <= groups[smallest].ended:
            place = heappop(by_last)[1]
            heappush(by_call, (groups[place].called, place))
        while by_call and by_call[0][1] not in left:
            heappop(by_call)
        soonest = first.smallest_except(-1)
        assert soonest is not None
        candidates = [*(place for _called, place in by_call[:1]), smallest, soonest]
        free = next((place for place in candidates if find_preceding_group(place) is None), None)
        if free is None:
            break
        del left[free]
        ended.remove(free)
        first.remove(free)
    if not left:
        return None
    trail: dict[int, int] = {}
    path: list[tuple[int, bool]] = []
    place = next(iter(left))
    while place not in trail:
        trail[place] = len(path)
        found = find_preceding_group(place)
        assert found is not None
        path.append(found)
        place = found[0]
    # The walk followed predecessors, so reverse it.
    return path[trail[place] :][::-1]
