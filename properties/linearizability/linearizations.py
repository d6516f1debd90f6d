"""Find linearizations to display: a full one for each valid part, and the longest partial ones for each invalid part.

A verdict needs only one refuted part.  A picture of the history needs an order for every part, so each part goes through these steps:

1. For a valid part, a direct construction (`direct_orders.py`) or else the search gives a linearization.
2. If a specialized checker refutes the part, bisection finds the first return that cannot be passed.  The prefix before it is valid, and
its linearization is the longest partial one.  This fails if that order relies on an open operation that later returned a different result.
In that case, and without a specialized checker, the search's deepest configuration is used.
3. A small local search finds up to four partial orders that end in different states.  "The register holds 3" is misleading if it could also
hold 4.

The work is limited by a step budget and a deadline, and `Part.note` reports anything left undone.  Each part gets an equal share of the
remaining budget, so that a hard part does not starve the others.
"""

from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial

from ..history import Operation
from ..models.independent import Independent
from ..specification import Refusal, Specification, State, call_of
from ..verdict import Status
from .checker import parts_of
from .direct_orders import Expired, construct_linearization, never_expired, state_after, states_along
from .explanation import explain_candidates
from .first_invalid_prefix import find_first_invalid_event, history_prefix
from .longest_prefix import find_longest_prefix
from .search import LinearizationSearch, PartialLinearization
from .specialized import conflict, method
from .specialized.result import returned

__all__ = ["Order", "Part", "orders_of"]

BUDGET = 1_000_000
"""The step budget of all searches together.  It takes about ten seconds at most."""

WAYS, LOCAL, WIDEST = 4, 3_000, 12
"""The most partial orders shown per part, and the limits on steps and operations in the local search for them."""


@dataclass(frozen=True)
class Order:
    """A full or partial linearization that `specification` accepts.

    A partial one ends before `stuck`, which cannot be placed.  `explain_candidates` explains that, and why each other candidate does not
    help.
    """

    specification: Specification
    operations: tuple[Operation, ...]
    stuck: Operation | None = None
    reasons: tuple[tuple[Operation, str], ...] = ()

    def states(self) -> Iterator[State]:
        """Yield the state after each operation.  The states are computed lazily, because they can be large."""
        return states_along(self.specification, self.operations)


@dataclass(frozen=True)
class Part:
    """One part of an object, with its operations and the linearizations found.  Failed operations that observed nothing are omitted.

    `orders` holds one full linearization if the part is valid, and otherwise partial ones, the longest first.  It is empty if none was
    found.  `note` explains any work that was left undone.
    """

    name: Hashable
    operations: tuple[Operation, ...]
    status: Status
    orders: tuple[Order, ...] = ()
    note: str = ""


@dataclass
class _StepBudget:
    """The remaining step budget, which is divided among the remaining parts."""

    steps: int
    expired: Expired
    parts: int
    _share: int = field(default=0, init=False)

    def start_next_part(self) -> None:
        self._share = max(self.steps // max(self.parts, 1), 1)
        self.parts -= 1

    def run_search(self, search: LinearizationSearch) -> bool | None:
        """Run a search in short slices until it ends, uses up this part's share, or reaches the deadline.  Return its outcome."""
        end = search.steps + self._share
        outcome = search.outcome
        while outcome is None and search.steps < end and not self.expired():
            before = search.steps
            outcome = search.run(min(2_000, end - search.steps))
            self.steps -= search.steps - before
        return outcome


def orders_of(
    specification: Specification,
    operations: Iterable[Operation],
    budget: int = BUDGET,
    expired: Expired = never_expired,
) -> list[Part]:
    """Return each part of the object with its linearizations, ordered by the parts' first operations.

    Raises:
        SpecificationError: an operation does not fit the specification.
    """
    parts = parts_of(specification, operations)
    allowance = _StepBudget(budget, expired, len(parts))
    found = []
    for name, members in parts.items():
        allowance.start_next_part()
        found.append(_build_part(specification, _display_name(specification, name), members, allowance))
    return found


def _display_name(specification: Specification, name: Hashable) -> Hashable:
    """Return a part's display name.  For an independent object with no further partitions, this is just the key."""
    if isinstance(specification, Independent) and isinstance(name, tuple) and name[1] is None:
        key: Hashable = name[0]
        return key
    return name


def _build_part(specification: Specification, name: Hashable, members: Sequence[Operation], allowance: _StepBudget) -> Part:
    monitored = conflict(specification, members)
    if monitored is None:
        return _search_part(specification, name, members, allowance)
    if not monitored.operations:
        order = _find_valid_order(specification, members, allowance)
        if order is not None:
            return Part(name, tuple(members), Status.VALID, (Order(specification, tuple(order)),))
        how = f"decided {method(specification)}, which gives no order, and a search found none within its budget"
        return Part(name, tuple(members), Status.VALID, note=how)
    if monitored.deepest is not None:
        return Part(name, tuple(members), Status.INVALID, _partial_orders(specification, monitored.deepest, allowance.expired))
    return _explain_refuted_part(specification, name, members, allowance)


def _search_part(
    specification: Specification, name: Hashable, members: Sequence[Operation], allowance: _StepBudget, refuted: bool = False
) -> Part:
    """Build a `Part` by searching within its share of the budget.  `refuted` means that a specialized checker already refuted it."""
    search = LinearizationSearch(specification, members)
    outcome = allowance.run_search(search)
    if outcome:
        order = search.linearization()
        assert order is not None
        return Part(name, tuple(members), Status.VALID, (Order(specification, tuple(order)),))
    if outcome is False:
        deepest: PartialLinearization | None = find_longest_prefix(specification, members, search, 100_000)
        status, note = Status.INVALID, ""
    else:
        deepest = search.longest_partial_linearization()
        status, note = Status.UNKNOWN, "not decided: this is the longest order found within the budget"
        if refuted:
            status, note = Status.INVALID, f"decided {method(specification)}: this is the longest order found within the budget"
    orders = _partial_orders(specification, deepest, allowance.expired) if deepest is not None else ()
    return Part(name, tuple(members), status, orders, note)


def _find_valid_order(specification: Specification, members: Sequence[Operation], allowance: _StepBudget) -> Sequence[Operation] | None:
    if type(specification) is Independent:
        inner = construct_linearization(specification.each, [specification.inner(operation) for operation in members], allowance.expired)
        outer = {operation.id: operation for operation in members}
        order = None if inner is None else [outer[operation.id] for operation in inner]
    else:
        order = construct_linearization(specification, members, allowance.expired)
    if order is not None:
        return order
    search = LinearizationSearch(specification, members)
    return search.linearization() if allowance.run_search(search) else None


def _explain_refuted_part(specification: Specification, name: Hashable, members: Sequence[Operation], allowance: _StepBudget) -> Part:
    """Build the `Part` for a refuted history from its longest valid prefix and the operation whose return ends that prefix."""
    end = find_first_invalid_event(members, partial(conflict, specification))
    if end is None:
        return _search_part(specification, name, members, allowance, refuted=True)
    stuck = next(one for one in members if one.completed == end)
    prefix = history_prefix(members, end, inclusive=False)
    order = _find_valid_order(specification, prefix, allowance)
    if order is None:
        return _search_part(specification, name, members, allowance, refuted=True)
    real = {operation.id: operation for operation in members}
    order = _trim_stuck_tail([real[operation.id] for operation in order], stuck)
    state = state_after(specification, order)
    if isinstance(state, Refusal):  # the order assumed a different result for an operation that was open in the prefix
        return _search_part(specification, name, members, allowance, refuted=True)
    placed = {operation.id for operation in order}
    others = [one for one in prefix if one.id not in placed and one.id != stuck.id]
    deepest = PartialLinearization(order, state, stuck, [stuck, *(real[one.id] for one in others)])
    return Part(name, tuple(members), Status.INVALID, _partial_orders(specification, deepest, allowance.expired))


def _trim_stuck_tail(order: list[Operation], stuck: Operation) -> list[Operation]:
    """Remove `stuck` from the order, and any trailing operations that were still open when it returned."""
    assert stuck.completed is not None
    keep = len(order)
    while keep and (order[keep - 1].id == stuck.id or returned(order[keep - 1]) > stuck.completed):
        keep -= 1
    return [operation for operation in order[:keep] if operation.id != stuck.id]


# -- partial orders ---------------------------------------------------------------------------------


def _partial_orders(specification: Specification, deepest: PartialLinearization, expired: Expired) -> tuple[Order, ...]:
    """Return the deepest partial order, followed by alternatives that end in different states."""
    found = [_build_order(specification, deepest)]
    ends = {deepest.state}
    for order, state in () if expired() else _alternative_orders(specification, deepest):
        if state in ends:
            continue
        ends.add(state)
        placed = {operation.id for operation in order}
        open_now = [one for one in (*deepest.placed, *deepest.candidates) if one.id not in placed and one.id != deepest.stuck.id]
        found.append(_build_order(specification, PartialLinearization(order, state, deepest.stuck, [deepest.stuck, *open_now])))
        if len(found) == WAYS or expired():
            break
    return tuple(found)


def _build_order(specification: Specification, deepest: PartialLinearization) -> Order:
    return Order(specification, tuple(deepest.placed), deepest.stuck, tuple(explain_candidates(specification, deepest)))


def _alternative_orders(specification: Specification, deepest: PartialLinearization) -> Iterator[tuple[list[Operation], State]]:
    """Yield orders that pass the same returns, with their final states, by rearranging the last placed and the open operations."""
    end = returned(deepest.stuck)
    room = max(WIDEST - len(deepest.candidates), 4)
    kept = deepest.placed[: max(len(deepest.placed) - room, 0)]
    start = state_after(specification, kept)
    assert not isinstance(start, Refusal)
    movable = [*deepest.placed[len(kept) :], *[one for one in deepest.candidates if one.id != deepest.stuck.id][:WIDEST]]
    musts = sum(1 << place for place, one in enumerate(movable) if returned(one) < end)
    before = [sum(1 << other for other, earlier in enumerate(movable) if returned(earlier) < one.invoked) for one in movable]
    stack: list[tuple[int, State, tuple[int, ...]]] = [(0, start, ())]
    seen: set[tuple[int, State]] = set()
    steps = 0
    while stack and steps < LOCAL:
        mask, state, path = stack.pop()
        steps += 1
        if mask & musts == musts:
            yield [*kept, *(movable[place] for place in path)], state
            continue
        for place in reversed(range(len(movable))):
            bit = 1 << place
            if mask & bit or before[place] & ~mask:
                continue
            following = specification.step(state, call_of(movable[place]))
            if not isinstance(following, Refusal) and (mask | bit, following) not in seen:
                seen.add((mask | bit, following))
                stack.append((mask | bit, following, (*path, place)))
