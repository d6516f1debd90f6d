"""Check a compare-and-set (cas) register with unique written values in O(n log n).

A successful cas(u, v) takes effect while the register holds u.  If each value is written at most once, u is held for one contiguous period,
and v directly after it.  So the values form **chains** that start with a write or the initial value: write(a), reads of a, cas(a, b), reads
of b, cas(b, c), and so on.  Each of these groups is a *segment* of the chain.

**The condition.**  The history is linearizable if and only if:

1. Every value that was read or expected is initial or was written, no value was replaced by two successful cas operations, and the cas
operations form no cycle.
2. Within a chain, no operation returned before an operation of an earlier segment was called.
3. The chains pass the zone test of `register.py`.  With f the first return in a chain and s its last call, no two forward zones [f, s]
overlap, and none contains a backward zone [s, f].

*Necessity.*  1 and 2 follow from the above.  Chains do not interleave, so one of any two comes entirely first.  A can precede B only if not
f(B) < s(A).  Two zones that violate 3 have both f(A) < s(B) and f(B) < s(A), which allows neither order.

*Sufficiency.*  Write A -> B if f(A) < s(B), meaning that A must come first.  Condition 3 excludes A -> B together with B -> A: two forward
zones would overlap, a forward zone would contain a backward one, and two backward zones would give f(A) < s(B) <= f(B) < s(A) <= f(A).

There is no longer cycle either.  A -> B and C -> D imply A -> D or C -> B, because otherwise s(D) <= f(A) < s(B) <= f(C) < s(D).  Take a
shortest cycle A -> B -> C -> ... -> A.  If it has four or more chains, A -> B and C -> D give A -> D, which shortens it, or C -> B, a
2-cycle.  If it has three, A -> B and C -> A give the 2-cycle C -> B or the loop A -> A, and likewise B -> B and C -> C.  Then A -> B and C
-> C give A -> C or C -> B, and each closes a 2-cycle.

So the chains can be sorted topologically.  Keep the segments of each chain in order, and sort the reads of a segment by call.  The result
respects real time: within a segment by that sorting, within a chain by 2, and between chains by the topological order.  By construction it
explains every result.

**Unknown and failed operations.**  A pending read is ignored.  A pending write or cas whose value was never read or replaced can be left
out, because no successful operation depends on it.  If its value was observed, it took effect and is treated as never returning.  Such a
cas also observes the value that it replaced.  Both rules are exact.  Failed cas operations that count as observations are ignored.  A
violation without them is still a violation, but otherwise the search must decide.

A conflict contains the chain between the contradicting operations, and the operations that lead to it.  If there are many of those, a
register with the appropriate initial value replaces them.  A conflict between two chains needs both chains up to the contradicting
operations.

Cost: O(n log n) to sort the chains, and otherwise linear.  The algorithm is Killpoint's extension of Gibbons & Korach 1997.  Differential
tests compare it with the search and with brute force.
"""

from collections.abc import Sequence

from ...history import Operation, Outcome, Value, call_text, render
from ...models.registers import CasRegister
from .register import Zone, Zones, overlap
from .result import NEVER, NONE, Conflict, Note, note_unwritten, returned
from .unwritten_values import unwritten_value_conflict

__all__ = ["conflict"]

SHORT = 32
"""The longest chain prefix that a conflict includes.  A longer one is replaced by the value that it leaves in the register."""

MAX_NAMED = 3
"""The most cas operations that a message names."""


def conflict(specification: CasRegister, operations: Sequence[Operation]) -> Conflict | None:
    """Return the first conflict, or `NONE`.  Return None if values repeat, or if failed cas operations leave the result open."""
    writers: dict[Value, Operation] = {}
    swaps: list[Operation] = []
    pending: list[Value] = []
    first: dict[Value, int] = {}
    last: dict[Value, int] = {}
    failures = False
    for operation in operations:
        function = operation.function
        end = operation.completed
        if function == "read":
            if end is None:
                continue
            value = operation.result
            called = operation.invoked
            if value not in first:
                first[value] = end
                last[value] = called
                continue
            if end < first[value]:
                first[value] = end
            if called > last[value]:
                last[value] = called
            continue
        value = operation.argument
        if function == "cas":
            if not isinstance(value, tuple) or len(value) != 2:
                return None
            if end is not None and operation.outcome is Outcome.FAIL:
                failures = True
                continue
            value = value[1]
            if end is not None:
                swaps.append(operation)
        elif function != "write":
            return None
        if value in writers:
            return None
        writers[value] = operation
        if end is None:
            pending.append(value)
    if specification.initial_value in writers:
        return None
    swaps += _resolve_pending(writers, pending, first, swaps)
    chains = _ValueChains(specification, operations, writers, first, last)
    found = chains.link_swaps(swaps) or chains.compute_zones() or chains.find_zone_conflict()
    return found or (None if failures else NONE)


def _resolve_pending(
    writers: dict[Value, Operation], pending: Sequence[Value], first: dict[Value, int], swaps: Sequence[Operation]
) -> list[Operation]:
    """Remove from `writers` each pending operation whose value was never observed.  Return the pending cas operations that remain."""
    if not pending:
        return []
    happened = []
    waiting = {value: writers.pop(value) for value in pending}
    seen = [value for value in pending if value in first]
    seen += [value for value in (_expected_and_new(swap)[0] for swap in swaps) if value in waiting]
    while seen:
        value = seen.pop()
        writer = waiting.pop(value, None)
        if writer is None:
            continue
        writers[value] = writer
        if writer.function == "cas":
            happened.append(writer)
            seen.append(_expected_and_new(writer)[0])
    return happened


def _expected_and_new(swap: Operation) -> tuple[Value, Value]:
    assert isinstance(swap.argument, tuple)
    return swap.argument[0], swap.argument[1]


def _name_swaps(swaps: Sequence[Operation]) -> str:
    """Name some cas operations for a message.  The evidence table may not show all of them."""
    named = [f"{call_text('cas', swap.argument)} of {swap.who}" for swap in swaps[:MAX_NAMED]]
    named += [f"{len(swaps) - MAX_NAMED} more"] if len(swaps) > MAX_NAMED else []
    return " and ".join(filter(None, (", ".join(named[:-1]), named[-1])))


class _ValueChains:
    """A register's values, linked into chains: a write or the initial value, and then each cas that replaced the previous value.

    `writers` maps each value to the operation that wrote it, and `after` to the cas that replaced it.
    """

    def __init__(
        self,
        specification: CasRegister,
        operations: Sequence[Operation],
        writers: dict[Value, Operation],
        first: dict[Value, int],
        last: dict[Value, int],
    ) -> None:
        self.specification = specification
        self.operations = operations
        self.writers = writers
        self.first = first
        self.last = last
        self.after: dict[Value, Operation] = {}
        self.zones = Zones()

    def link_swaps(self, swaps: Sequence[Operation]) -> Conflict | None:
        """Link each value to the cas that replaced it.  Return a conflict if two did, or if an observed value was never written."""
        after, writers, initial = self.after, self.writers, self.specification.initial_value
        for swap in swaps:
            argument = swap.argument
            assert isinstance(argument, tuple)
            source = argument[0]
            if source in after:
                cycle_values = self._find_cycle(source)
                if cycle_values:
                    return self._cycle_conflict(cycle_values)
                both = [after[source], swap]
                why = f"{_name_swaps(both)} replaced {render(source)}, which was written only once"
                if source == initial:
                    why = f"{_name_swaps(both)} replaced {render(source)}, which was there in the beginning only"
                elif source not in writers:
                    why = note_unwritten(source)
                return self._build_conflict(
                    [*both, *(one for each in both for one in self._proof_of_effect(_expected_and_new(each)[1]))], why, source
                )
            after[source] = swap
        for value in (*self.first, *after):
            if value not in writers and value != initial:
                found = (
                    [self._reads_of_value(value)[0]]
                    if value in self.first
                    else [after[value], *self._proof_of_effect(_expected_and_new(after[value])[1])]
                )
                return unwritten_value_conflict(self.specification, self.operations, value, *found)
        return None

    def compute_zones(self) -> Conflict | None:
        """Compute each chain's zone.  Return a conflict if a chain contradicts real time or is a cycle."""
        writers, first, last, after = self.writers, self.first, self.last, self.after
        zones = self.zones
        returns, calls, values = zones.first.append, zones.last.append, zones.values.append
        heads = [value for value, writer in writers.items() if writer.function == "write"]
        initial = self.specification.initial_value
        reached = len(heads)
        for head in [initial, *heads]:
            writer = writers.get(head)
            if writer is None:
                if head not in first and head not in after:
                    continue
                earliest = latest = -1
            else:
                latest = writer.invoked
                end = writer.completed
                earliest = NEVER if end is None else end
            value = head
            while True:
                if value in first:
                    if first[value] < latest:
                        return self._order_conflict(head, value, reading=True)
                    if first[value] < earliest:
                        earliest = first[value]
                    if last[value] > latest:
                        latest = last[value]
                swap = after.get(value)
                if swap is None:
                    break
                reached += 1
                value = swap.argument[1]
                end = swap.completed
                if end is not None:
                    if end < latest:
                        return self._order_conflict(head, value, reading=False)
                    if end < earliest:
                        earliest = end
                if swap.invoked > latest:
                    latest = swap.invoked
            returns(earliest)
            calls(latest)
            values(head)
        return None if reached == len(writers) else self._unreachable_conflict(heads)

    def find_zone_conflict(self) -> Conflict | None:
        """Return a conflict if the zones of two chains exclude each other."""
        found = overlap(self.zones)
        if found is None:
            return None
        left, right, why = found
        initial = self.specification.initial_value
        return self._build_conflict([*self._chain_prefix(left), *self._chain_prefix(right)], why, initial)

    # Building small conflicts

    def _build_conflict(self, operations: Sequence[Operation], why: str, initial: Value) -> Conflict:
        """Build a conflict from `operations`, which start with the register holding `initial`.

        Prepend the writes that produced `initial`, unless their chain is broken or longer than `SHORT` allows.
        """
        before: list[Operation] = []
        value = initial
        while value != self.specification.initial_value and value in self.writers and len(before) <= SHORT:
            before.append(self.writers[value])
            value = self.specification.initial_value if before[-1].function == "write" else _expected_and_new(before[-1])[0]
        other = None
        if value != self.specification.initial_value:
            other, before = CasRegister(initial, self.specification.failed_cas_observes), []
        unique = {operation.id: operation for operation in (*reversed(before), *operations)}
        return Conflict(tuple(unique.values()), why, other)

    def _reads_of_value(self, value: Value) -> list[Operation]:
        return [one for one in self.operations if one.function == "read" and one.completed is not None and one.result == value]

    def _proof_of_effect(self, value: Value) -> list[Operation]:
        """If the writer of `value` is pending, return operations that prove it took effect: later cas operations, or a read."""
        if value not in self.writers or self.writers[value].completed is not None:
            return []
        followers: dict[Value, list[Operation]] = {}
        for writer in self.writers.values():
            if writer.function == "cas":
                followers.setdefault(_expected_and_new(writer)[0], []).append(writer)
        paths: list[tuple[Value, list[Operation]]] = [(value, [])]
        seen = {value}
        while paths:
            reached, path = paths.pop()
            if reached in self.first:
                return [*path, self._reads_of_value(reached)[0]]
            for swap in followers.get(reached, ()):
                if swap.completed is not None:
                    return [*path, swap]
                after = _expected_and_new(swap)[1]
                if after not in seen:
                    seen.add(after)
                    paths.append((after, [*path, swap]))
        raise AssertionError(f"no operation observed {render(value)}, so its pending writer should have been dropped")

    def _chain_values(self, head: Value, until: Value) -> list[Value]:
        values = [head]
        while values[-1] != until:
            values.append(_expected_and_new(self.after[values[-1]])[1])
        return values

    def _order_conflict(self, head: Value, value: Value, *, reading: bool) -> Conflict:
        """Build the conflict for a cas or read of `value` that returned before an earlier operation of its chain was called."""
        early = min(self._reads_of_value(value), key=returned) if reading else self.writers[value]
        values = self._chain_values(head, value)
        values_before = values if reading else values[:-1]
        for place in range(len(values_before) - 1, -1, -1):
            each = values[place]
            late = self.writers.get(each)
            if late is not None and late.invoked > returned(early):
                break
            if each != value and self.last.get(each, -1) > returned(early):
                late = max(self._reads_of_value(each), key=lambda one: one.invoked)
                break
        assert late is not None
        between = [self.writers[each] for each in values[place:] if each in self.writers]
        initial = self.specification.initial_value
        if values[place] in self.writers and self.writers[values[place]].function == "cas":
            initial = _expected_and_new(self.writers[values[place]])[0]
        if len(between) == 1 and late is between[0]:
            why = Note(f"{render(value)} was read before its {late.function} was invoked")
        else:
            what = f"read of {render(values[place])}" if late.function == "read" else call_text(late.function, late.argument)
            why = Note(f"{render(value)} came after {render(values[place])}, but was there before {late.who}'s {what} was invoked")
        return self._build_conflict([*between, late, early], why, initial)

    def _unreachable_conflict(self, heads: Sequence[Value]) -> Conflict:
        """Build the conflict for a cycle of cas operations that no write leads into."""
        reached = {*heads, self.specification.initial_value}
        for head in (self.specification.initial_value, *heads):
            value = head
            while value in self.after:
                value = _expected_and_new(self.after[value])[1]
                reached.add(value)
        return self._cycle_conflict(self._find_cycle(next(value for value in self.writers if value not in reached)))

    def _find_cycle(self, value: Value) -> list[Value]:
        """Follow the cas operations backwards from `value`, and return the values of the cycle found.  Return [] if the chain has a start."""
        seen: dict[Value, None] = {}
        while value not in seen:
            writer = self.writers.get(value)
            if writer is None or writer.function == "write":
                return []
            seen[value] = None
            value = _expected_and_new(writer)[0]
        return [*seen][[*seen].index(value) :]

    def _cycle_conflict(self, cycle_values: Sequence[Value]) -> Conflict:
        swaps = [self.writers[value] for value in reversed(cycle_values)]
        witnesses = [] if any(swap.ok for swap in swaps) else self._proof_of_effect(cycle_values[0])
        why = f"{_name_swaps(swaps)} would have to come before each other"
        if len(swaps) == 1:
            why = f"only {_name_swaps(swaps)}, which expects it, wrote {render(cycle_values[0])}"
        return self._build_conflict([*swaps, *witnesses], why, self.specification.initial_value)

    def _chain_prefix(self, zone: Zone) -> list[Operation]:
        """Return the prefix of a chain through the operations that bound its zone."""
        earliest, latest, value = zone
        found: list[Operation] = []
        ends = [latest] if earliest < 0 else [earliest, latest]
        while True:
            writer = self.writers.get(value)
            if writer is not None:
                found.append(writer)
                ends = [end for end in ends if end not in (writer.invoked, writer.completed)]
            for end in [*ends]:
                if end in (self.first.get(value), self.last.get(value)):
                    found.append(next(one for one in self._reads_of_value(value) if end in (one.invoked, one.completed)))
                    ends.remove(end)
            if not ends:
                return [*found, *self._proof_of_effect(value)]
            value = _expected_and_new(self.after[value])[1]
