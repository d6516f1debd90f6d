"""Bounded staleness: reads may be stale by at most a number of seconds or versions.

**By time** is Delta-atomicity (Golab, Li & Shah 2011, "Analyzing consistency properties for fun and profit").  A history is t-atomic if it
is linearizable after the start of every read is moved t seconds earlier.  The check stretches the reads and runs the linearizability
checker.  A read is any operation that the specification calls `pure`, so sets and queues work too.  An operation that completed exactly t
seconds before a read began counts as concurrent with it.

**By versions** is k-atomicity (Aiyer, Alvisi & Bazzi 2005).  Some order of the operations must respect real time, and every read must
return one of the last k values in it.  1-atomic means linearizable.  For algorithms and complexity, see Golab et al. 2015, "Computing
k-atomicity in polynomial time".  The check here has three steps:

1. If k writes lie entirely between a value's write and a read of it, the history is invalid.
2. A linearizable key is k-atomic for every k.
3. Other keys are searched with a register that remembers its last k values.  The verdict is `unknown` if the budget runs out.

Both properties are local, so keys are checked separately.  Cost: as for linearizability, which is O(n log n) for unique values and a
search otherwise.
"""

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from math import ulp
from typing import ClassVar

import msgspec

from .._support.interruption import keep_violation
from ..batch_monitor import BatchMonitor
from ..history import Operation, Value
from ..linearizability.checker import DEFAULT_BUDGET, LinearizabilityAnalysis, analyse
from ..linearizability.explanation import explain
from ..linearizability.specialized.result import returned
from ..models.attempts import mark_rejections
from ..models.independent import Independent
from ..models.kv import settle_absence
from ..models.registers import Register
from ..models.revealing import find_revealing
from ..models.user_model import guard_specification
from ..specification import Call, Refusal, Specification, SpecificationError, State, call_of
from ..verdict import Monitor, Status, Verdict, require_unit, type_line
from .accesses import Access, RegisterAccesses, build_evidence, extract_accesses, format_noted_operations

__all__ = ["BoundedStaleness", "KAtomic"]

Expired = Callable[[], bool]

TOLERANCE = 1e-9
"""The tolerance for comparing times, in seconds.  It absorbs floating-point rounding, which is larger for a Unix time."""

UNREAD = sentinel("UNREAD")
"""A placeholder for every value that was never read."""


@dataclass(frozen=True)
class BoundedStaleness:
    """Delta-atomicity: the history is linearizable if every read may be stale by a given number of seconds.

    Evidence kind: `too-stale`.  Cost: as for linearizability.

    Args:
        specification: The sequential specification.  Its `pure` method must identify the reads.
        seconds: The staleness allowed, on the history's clock (virtual time in a simulation).
        budget: The maximum number of search steps, or None for no limit.
        functions: Check only operations with these function names.  None checks all.

    Raises:
        SpecificationError: `seconds` is negative or not finite.
    """

    specification: Specification = field(default_factory=Register)
    seconds: float = 1.0
    budget: int | None = DEFAULT_BUDGET
    functions: frozenset[str] | None = None
    measures_durations: ClassVar[bool] = True

    def __post_init__(self) -> None:
        if not 0 <= self.seconds < float("inf"):
            raise SpecificationError(f"the staleness bound must be a finite number of seconds, 0 or more, not {self.seconds}")

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `BoundedStaleness(Register, 0.5 s)`."""
        return f"BoundedStaleness({self.specification.name}, {self.seconds:g} s)"

    def start(self) -> Monitor:
        """Return a new monitor that checks each time the history grows by half."""
        return BatchMonitor(self, growth=1.5, first=12, revealing=find_revealing(self.specification))

    def judge(self, operations: Iterable[Operation], expired: Expired | None = None) -> Verdict:
        """Check that no read is staler than `seconds`.

        Args:
            operations: The operations of the history.
            expired: Polled during the search.  If it returns True, the search stops and the verdict is `unknown`.

        Returns:
            The verdict.  It is `unknown` if the history has no timestamps.

        Raises:
            SpecificationError: The specification does not define an operation, or does not identify its reads.
            HistoryError: The history's file names no unit of time.
        """
        require_unit(self, operations)
        chosen = [one for one in operations if self.functions is None or one.function in self.functions]
        chosen = [*mark_rejections(self.specification, chosen)]
        if (settled := settle_absence(self.specification, chosen)) is not self.specification:
            return replace(self, specification=settled).judge(chosen, expired)
        if self.seconds and len(chosen) > 1 and not any(one.invoked_at or one.completed_at for one in chosen):
            why = "the history has no times (all are 0), so the staleness of reads cannot be measured"
            return Verdict(self.name, Status.UNKNOWN, why)
        stretched = self._kp_move_read_invocations_earlier(chosen)
        analysis = analyse(self.specification, stretched, self.budget, expired)
        by = f"{self.seconds:g} s"
        if analysis.status is Status.VALID:
            return Verdict(self.name, Status.VALID, f"no read is more than {by} behind (decided {analysis.method or 'at once'})")
        if analysis.status is Status.UNKNOWN:
            return Verdict(self.name, Status.UNKNOWN, f"{analysis.reason} ({analysis.steps} steps taken)")
        each = self.specification.each if type(self.specification) is Independent else self.specification
        if self.seconds and type(each).pure is Specification.pure and guard_specification(each) is not each:
            raise SpecificationError(f"{each.name} does not say which operations are reads: define its `pure` method")
        note = (f"(every read was allowed to be {by} behind)",) if self.seconds else ()
        return _invalid_verdict(self.name, "too-stale", self.specification, analysis, chosen, note)

    def _kp_move_read_invocations_earlier(self, operations: Sequence[Operation]) -> list[Operation]:
        """Return the operations with each read's invocation moved earlier, and with the events renumbered."""
        ends = sorted((one.completed, one.completed_at or 0.0) for one in operations if one.completed is not None)
        times = [time for _event, time in ends]
        moments: list[tuple[float, int, int]] = []
        for place, one in enumerate(operations):
            called = float(one.invoked)
            if self.seconds and one.ok and self.specification.pure(call_of(one)):
                # Move the invocation to just before the first completion within the staleness window.
                at = bisect_left(times, one.invoked_at - self.seconds - max(TOLERANCE, 4 * ulp(one.invoked_at)))
                called = min(called, ends[at][0] - 0.5) if at < len(ends) else called
            moments.append((called, 0, place))
            if one.completed is not None:
                moments.append((one.completed, 1, place))
        moments.sort()
        invoked: list[int] = [0] * len(operations)
        completed: list[int | None] = [None] * len(operations)
        for number, (_moment, ending, place) in enumerate(moments):
            if ending:
                completed[place] = number
            else:
                invoked[place] = number
        return [msgspec.structs.replace(one, invoked=invoked[place], completed=completed[place]) for place, one in enumerate(operations)]


@dataclass(frozen=True)
class LastVersions(Specification):
    """A register whose reads may return any of the last `versions` values.  If `keyed`, arguments are (key, value) pairs."""

    versions: int
    initial_value: Value = None
    keyed: bool = False

    @property
    def initial(self) -> State:
        """The initial state.  A state is the tuple of readable values, newest last."""
        return (self.initial_value,)

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a call.  A write adds a value and drops the oldest, and a read must return a value in the state."""
        assert isinstance(state, tuple)
        if call.function == "write":
            return (*state, self._split_key_and_value(call.argument)[1])[-self.versions :]
        if call.result in state:
            return state
        return Refusal("the last values are {}, and it returned {}", state, call.result)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """Return True if `call` is a write, or if `other` writes the value that `call` read."""
        return call.function == "write" or (other.function == "write" and self._split_key_and_value(other.argument)[1] == call.result)

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State]:
        """Return a function that replaces the unread values of a state with one placeholder."""
        seen = {call.result for call in calls if call.function == "read"}
        return lambda state: tuple(value if value in seen else UNREAD for value in state) if isinstance(state, tuple) else state

    def partition(self, operation: Operation) -> Hashable:
        """Return the operation's key."""
        return self._split_key_and_value(operation.argument)[0]

    def pure(self, call: Call) -> bool:
        """Return True for reads."""
        return call.function == "read"

    def _split_key_and_value(self, argument: Value) -> tuple[Value, Value]:
        return (argument[0], argument[1]) if self.keyed and isinstance(argument, tuple) else (None, argument)


@dataclass(frozen=True)
class KAtomic:
    """k-atomicity: in some order that respects real time, every read returns one of the last k values written.

    Evidence kinds: `too-stale`, `never-written`.  Cost: O(n log n) for linearizable histories with unique values, and a search otherwise.

    Args:
        specification: A register or key-value specification.
        versions: The number k of readable versions.  1 is linearizability.
        budget: The maximum number of search steps, or None for no limit.
        functions: Check only operations with these function names.  None checks all.

    Raises:
        SpecificationError: `versions` is less than 1.
    """

    specification: Specification = field(default_factory=Register)
    versions: int = 2
    budget: int | None = DEFAULT_BUDGET
    functions: frozenset[str] | None = None

    def __post_init__(self) -> None:
        if self.versions < 1:
            raise SpecificationError(f"the staleness bound must be a number of versions, 1 or more, not {self.versions}")

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `KAtomic(Register, 2 versions)`."""
        return f"KAtomic({self.specification.name}, {self.versions} version{'' if self.versions == 1 else 's'})"

    def start(self) -> Monitor:
        """Return a new monitor that checks each time the history grows by half."""
        return BatchMonitor(self, growth=1.5, first=12, revealing=find_revealing(self.specification))

    def judge(self, operations: Iterable[Operation], expired: Expired | None = None) -> Verdict:
        """Check that every read returns one of the last `versions` values.

        Args:
            operations: The operations of the history.
            expired: Polled during the search.  If it returns True, the search stops and the verdict is `unknown`.

        Returns:
            The verdict, with evidence if it is invalid.

        Raises:
            SpecificationError: An operation is neither a read nor a write.
        """
        chosen = [one for one in operations if self.functions is None or one.function in self.functions]
        found = extract_accesses(self.specification, chosen, "k-atomicity")
        keys = [
            wrong for accesses in found.group_by_key().values() if (wrong := _find_stale_read(accesses, found, self.versions)) is not None
        ]
        if keys:
            return self._kp_report_stale_read(keys[0])
        # Normalize the operations to `read` and `write`.  Most keys are linearizable, so search only the others.
        keyed = any(access.key is not None for access in found.accesses)
        uniform = [_access_to_operation(access, keyed=keyed) for access in found.accesses]
        suspects = _find_suspect_keys(found)
        judge = LastVersions(self.versions, found.initial, keyed)
        analysis = analyse(judge, [one for one in uniform if judge.partition(one) in suspects], self.budget, expired)
        if analysis.status is Status.VALID:
            how = "it is linearizable" if not suspects else f"decided {analysis.method}"
            return Verdict(self.name, Status.VALID, f"every read returned one of the last {self.versions} values ({how})")
        if analysis.status is Status.UNKNOWN:
            return Verdict(self.name, Status.UNKNOWN, f"{analysis.reason} ({analysis.steps} steps taken)")
        note = f"(every read was allowed to return any of the last {self.versions} values)"
        return _invalid_verdict(self.name, "too-stale", judge, analysis, uniform, (note,))

    def _kp_report_stale_read(self, rows: Sequence[tuple[Operation, str]]) -> Verdict:
        read = rows[-1][0]
        kind = "too-stale" if len(rows) > 1 else "never-written"
        newer = f"{self.versions} newer value{' had' if self.versions == 1 else 's had'}"
        why = f"{read.describe()}: at least {newer} been written before it was called"
        why = why if len(rows) > 1 else f"{read.describe()}: {rows[0][1]}"
        evidence = build_evidence(kind, format_noted_operations(*rows), [one for one, _note in rows])
        return Verdict(self.name, Status.INVALID, why, evidence)


def _access_to_operation(access: Access, *, keyed: bool) -> Operation:
    """Convert an access into the `read` or `write` operation that `LastVersions` expects."""
    value = access.value if access.writes else None
    argument = (access.key, value) if keyed else value
    if access.writes:
        return msgspec.structs.replace(access.operation, function="write", argument=argument)
    return msgspec.structs.replace(access.operation, function="read", argument=argument, result=access.value)


def _find_suspect_keys(found: RegisterAccesses) -> dict[Value, None]:
    """Return the keys that cannot be shown linearizable without a search."""
    register = Register(found.initial)
    keys = {key: [_access_to_operation(access, keyed=False) for access in accesses] for key, accesses in found.group_by_key().items()}
    return {key: None for key, members in keys.items() if analyse(register, members, 0).status is not Status.VALID}


def _find_stale_read(accesses: Sequence[Access], found: RegisterAccesses, versions: int) -> list[tuple[Operation, str]] | None:
    """Return evidence rows for a read of an unwritten value, or of one that `versions` later writes replaced.  Otherwise return None."""
    by_value: dict[Value, list[Operation]] = {}
    for access in accesses:
        if access.writes:
            by_value.setdefault(access.value, []).append(access.operation)
    ended = sorted((one.operation for one in accesses if one.writes and one.operation.completed is not None), key=returned)
    returns = [returned(one) for one in ended]
    for access in accesses:
        read = access.operation
        if access.writes:
            continue
        writers = [one for one in by_value.get(access.value, ()) if one.invoked < (read.completed or 0)]
        if not writers and access.value != found.initial:
            return [(read, "that value had not been written")]
        if any(one.completed is None for one in writers):
            continue
        since = max((one.completed or 0 for one in writers), default=-1)
        between: list[Operation] = []
        # Scan backward from the read, and stop at writes that completed before the write that it returned.
        for place in range(bisect_left(returns, read.invoked) - 1, -1, -1):
            if returns[place] < since or len(between) == versions:
                break
            if ended[place].invoked > since:
                between.append(ended[place])
        if len(between) == versions:
            rows = [(one, "") for one in writers[-1:]]
            where = "wholly between the two" if writers else "had returned before the read was called"
            rows += [(one, where) for one in reversed(between)]
            return [*rows, (read, "is too old")]
    return None


def _invalid_verdict(
    name: str,
    kind: str,
    specification: Specification,
    analysis: LinearizabilityAnalysis,
    operations: Sequence[Operation],
    note: tuple[str, ...],
) -> Verdict:
    """Build an invalid verdict from the search's explanation, using the event indices of the original `operations`."""
    known = {one.id: one for one in operations}
    if analysis.deepest is not None:
        with keep_violation():
            explanation = explain(analysis.specification or specification, analysis.deepest, analysis.reason)
            evidence = build_evidence(kind, (*explanation.lines, *note), [known[number] for number in explanation.operations])
            return Verdict(name, Status.INVALID, explanation.reason, evidence)
    stuck = [] if analysis.stuck is None else [known[analysis.stuck.id]]
    lines = (*(type_line(one.describe(), "text", one.id) for one in stuck), *note, "(a limit cut the explanation short)")
    return Verdict(name, Status.INVALID, "no order of the operations explains every result", build_evidence(kind, lines, stuck))
