"""Sequential consistency: one legal order of all operations that respects process order but not real time.

Source: Lamport 1979, "How to make a multiprocessor computer that correctly executes multiprocess programs".  A read may be arbitrarily
stale if that contradicts nothing that its process did or saw.  After an `info` outcome a client continues as a new process, so no operation
has to follow that one.  Joining the two processes would only add constraints, so `invalid` is correct under either view.

The property is not local, so keys cannot be checked separately.  A prefix cannot be checked either, because a value may be written after it
is read.  Only groups of processes that share no key are checked separately.

The methods are tried cheapest first:

1. A linearizable history is sequentially consistent.  A specialized checker or a short search tests this.
2. For registers with unique values, `saturation.py` derives required orderings.  It may find a cycle or a valid order.
3. `interleavings.py` searches, using the derived orderings.  The verdict is `unknown` if its budget runs out.

The evidence shows a cycle of operations if saturation found one.  Otherwise it shows the end of the longest order found, and why no process
can continue.

Cost: O(n log n) if a specialized checker proves linearizability.  Each saturation pass takes processes times operations.  The search is
exponential in the number of processes at worst.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field, replace

from .._support.interruption import CheckScope, keep_violation
from ..batch_monitor import BatchMonitor
from ..evidence_rows import type_line
from ..history import Operation
from ..linearizability.checker import analyse, parts_of
from ..linearizability.search_progress import suggest_search_hints
from ..models.attempts import mark_rejections
from ..models.independent import Independent
from ..models.kv import KeyValue, settle_absence
from ..models.registers import CasRegister, Register
from ..models.revealing import find_revealing
from ..models.user_model import guard_specification
from ..specification import Refusal, Specification, SpecificationError, State, call_of
from ..verdict import Evidence, Monitor, Status, Verdict
from .accesses import build_evidence, extract_accesses, format_noted_operations
from .interleavings import Awaiting, Interleavings, Required
from .saturation import Saturation

__all__ = ["SequentiallyConsistent"]

DEFAULT_BUDGET = 300_000
"""The default step budget of the search, which takes a few seconds."""

LINEARIZABILITY_BUDGET = 20_000
"""The step budget of the initial linearizability check."""

EXPLANATION_BUDGET = 20_000
"""The step budget for finding a longer partial order to explain a violation."""

PLACED, SHOWN = 6, 8
"""The number of ordered operations, and of blocked processes, that the evidence shows."""


@dataclass(frozen=True)
class SequentiallyConsistent:
    """Sequential consistency: one order of all operations explains every result and respects the order within each process.

    Real time is ignored, so reads may be arbitrarily stale (Lamport 1979).

    Evidence kinds: `no-order`, `never-written`.  Cost: similar to linearizability on linearizable histories, and exponential in the
    number of processes at worst.

    Args:
        specification: The sequential specification of the object.
        budget: The maximum number of search steps, or None for no limit.  The verdict is `unknown` if it runs out.
        functions: Check only operations with these function names.  None checks all.
    """

    specification: Specification = field(default_factory=Register)
    budget: int | None = DEFAULT_BUDGET
    functions: frozenset[str] | None = None

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `SequentiallyConsistent(Register)`."""
        return f"SequentiallyConsistent({self.specification.name})"

    def start(self) -> Monitor:
        """Return a new monitor that checks at the end of the run, because a later write can justify an earlier read."""
        return BatchMonitor(self, revealing=find_revealing(self.specification))

    def judge(self, operations: Iterable[Operation], expired: Callable[[], bool] | None = None) -> Verdict:
        """Check a history for sequential consistency.

        Args:
            operations: The operations of the history.
            expired: Polled during the search.  If it returns True, the search stops and the verdict is `unknown`.

        Returns:
            The verdict, with evidence if it is invalid.

        Raises:
            SpecificationError: The specification does not define an operation.
        """
        chosen = [one for one in operations if self.functions is None or one.function in self.functions]
        chosen = [*mark_rejections(self.specification, chosen)]
        if (settled := settle_absence(self.specification, chosen)) is not self.specification:
            return replace(self, specification=settled).judge(chosen, expired)
        parts = parts_of(self.specification, chosen)
        unknown: Verdict | None = None
        how: dict[str, None] = {}
        for group in _group_connected_partitions(parts):
            members = sorted((one for part in group for one in parts[part]), key=lambda one: one.invoked)
            status, result = self._kp_check_group(members, expired)
            if isinstance(result, Verdict) and status is Status.INVALID:
                return result
            if isinstance(result, Verdict):
                unknown = result if unknown is None else unknown
            else:
                how[result] = None
        if unknown is not None:
            return unknown
        if not chosen:
            return Verdict(self.name, Status.VALID, "there are no operations to explain")
        return Verdict(self.name, Status.VALID, f"an order of each process's operations explains every result ({', or '.join(how)})")

    def _kp_check_group(self, members: Sequence[Operation], expired: Callable[[], bool] | None) -> tuple[Status, Verdict | str]:
        """Check one connected group.  Return its status, with the method used if it is valid and with a verdict otherwise."""
        if analyse(self.specification, members, LINEARIZABILITY_BUDGET, expired).status is Status.VALID:
            return Status.VALID, "it is linearizable"
        required: Required | None = None
        awaiting: Awaiting | None = None
        counting = members
        saturation = self._kp_build_saturation(members)
        if saturation is not None:
            if saturation.unwritten is not None:
                read = saturation.unwritten.operation
                evidence = Evidence("never-written", format_noted_operations((read, "that value was never written")), (read.id,))
                return Status.INVALID, Verdict(self.name, Status.INVALID, f"{read.describe()}: that value was never written", evidence)
            if not saturation.close(expired):
                return Status.INVALID, self._kp_cycle_verdict(saturation)
            order = saturation.try_greedy_order()
            if order is not None and _is_legal(self.specification, order):
                return Status.VALID, "by an order built from the required precedences"
            required, awaiting = saturation.count_required_predecessors(), saturation.count_prerequisites_by_value()
            counting = [one.operation for one in saturation.nodes]
        search = Interleavings(guard_specification(self.specification, counting), counting, required, awaiting)
        judged = f"{len(counting)} operations by {self.specification.name}, in any order that each process allows"
        with CheckScope(lambda: f"{judged}; {search.steps:,} steps{suggest_search_hints(self.specification)}") as judgement:
            outcome = search.run(1 << 62 if self.budget is None else self.budget, judgement.notify_listener_on_poll(expired))
        steps = f"{search.steps} step{'' if search.steps == 1 else 's'}"
        if outcome:
            return Status.VALID, f"by search, in {steps}"
        if outcome is None:
            return Status.UNKNOWN, Verdict(self.name, Status.UNKNOWN, f"not decided within {steps}, or before the deadline")
        further = Interleavings(self.specification, counting, required, awaiting, stubborn=True)
        with keep_violation():
            further.run(EXPLANATION_BUDGET, expired)
        return Status.INVALID, self._kp_dead_end_verdict(max(further, search, key=lambda one: len(one.longest_order())))

    def _kp_build_saturation(self, members: Sequence[Operation]) -> Saturation | None:
        """Return the precedence graph if `members` are register accesses with unique values, or else None."""
        each = self.specification.each if type(self.specification) is Independent else self.specification
        if type(each) not in (Register, CasRegister, KeyValue):
            return None
        try:
            found = extract_accesses(self.specification, members, self.name)
        except SpecificationError:  # compare-and-sets or appends
            return None
        return None if found.describe_repeated_write() else Saturation(found)

    def _kp_cycle_verdict(self, saturation: Saturation) -> Verdict:
        edges = saturation.find_cycle()
        path = [hop for edge in edges for hop in (*saturation.find_supporting_path(edge), edge)]
        numbers = dict.fromkeys([source for source, _target, _why in path] + [why for *_ends, why in edges if why >= 0])
        operations = [saturation.nodes[number].operation for number in numbers]
        lines = [*format_noted_operations(*((one, "") for one in operations)), *dict.fromkeys(map(saturation.explain_edge, path))]
        lines.append("So each of them would have to come before itself, in any order that respects the processes.")
        reasons = "; ".join(map(saturation.explain_edge, edges[:3]))
        why = f"{len(edges)} operations would each have to come before the next, in a cycle: {reasons}"
        return Verdict(self.name, Status.INVALID, why, build_evidence("no-order", lines, operations))

    def _kp_dead_end_verdict(self, search: Interleavings) -> Verdict:
        rows = [(one, self._kp_describe_refusal(one, state)) for one, state in search.blocked_operations()]
        rows.sort(key=lambda row: (not row[1], row[0].invoked))
        order = search.longest_order()
        placed = order[-PLACED:]
        earlier = len(order) - len(placed)
        lines: list[str] = (
            [type_line(f"(an order of {earlier} earlier operation{'' if earlier == 1 else 's'}, then)", "omission")] if earlier else []
        )
        refused = [(one, why or "could come next, but leads no further") for one, why in rows[:SHOWN]]
        lines += format_noted_operations(*((one, "") for one in placed), *refused)
        if len(rows) > SHOWN:
            lines.append(f"(and {len(rows) - SHOWN} more processes, none of which can continue)")
        # The decisive operation goes last.
        operations = [*placed, *(one for one, _why in reversed(rows[:SHOWN]))]
        why = "no order of the operations explains every result and respects each process"
        return Verdict(self.name, Status.INVALID, why, build_evidence("no-order", lines, operations))

    def _kp_describe_refusal(self, operation: Operation, state: State) -> str:
        following = self.specification.step(state, call_of(operation))
        return f"cannot come next: {following}" if isinstance(following, Refusal) else ""


def _group_connected_partitions(parts: dict[Hashable, list[Operation]]) -> list[list[Hashable]]:
    """Group the partitions that are connected, directly or indirectly, by a process that accessed both."""
    home: dict[str, int] = {}
    groups: dict[int, list[Hashable]] = {}
    for number, (part, members) in enumerate(parts.items()):
        touching = {home[one.process] for one in members if one.process in home}
        merged = [part]
        for other in sorted(touching):
            merged = groups.pop(other) + merged
        groups[number] = merged
        home.update((process, number) for process, at in [*home.items()] if at in touching)
        home.update((one.process, number) for one in members)
    return [*groups.values()]


def _is_legal(specification: Specification, order: Sequence[Operation]) -> bool:
    """Return True if `order` is legal for the specification in every partition."""
    states: dict[Hashable, State] = {}
    for one in order:
        part = specification.partition(one)
        following = specification.step(states.get(part, specification.initial), call_of(one))
        if isinstance(following, Refusal):
            return False
        states[part] = following
    return True
