"""Construct a linearization of a valid history without the general search.

The specialized checkers only prove that a linearization exists, but a picture of the history needs an actual one.  Three models allow a
direct construction:

- **Register** with unique writes and no cas.  The operations on each value are contiguous.  A forward zone (see `specialized/register.py`)
  has a fixed position.  A backward zone goes to any of its moments that no forward zone covers.
- **Grow-only set.**  The reads are sorted by size.  Each is preceded by the adds of its new elements.
- **FIFO queue.**  The order comes from the matching of enqueues to dequeues in `specialized/queue_matching.py`.

Every result is verified in one pass, so a construction that does not apply gives None and never a wrong order.  Cost: O(n log n), times the
concurrency for queues.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from ..history import Operation, Value
from ..models.queues import FifoQueue
from ..models.registers import CasRegister, Register
from ..models.sets import GrowSet
from ..specification import Refusal, Specification, State, call_of
from .specialized.queue_matching import QueueMatcher
from .specialized.result import returned

__all__ = ["Expired", "construct_linearization", "is_linearization", "never_expired", "state_after", "states_along"]

type Order = list[Operation]

type Expired = Callable[[], bool]

LOOK = 256
"""The number of steps between deadline checks."""


def never_expired() -> bool:
    """Return False.  This is the `expired` callback for "no deadline"."""
    return False


def construct_linearization(
    specification: Specification, operations: Sequence[Operation], expired: Expired = never_expired
) -> Order | None:
    """Construct a linearization of one part, which must have no failed operations.  Return None if that fails or time runs out."""
    build = BUILDERS.get(type(specification))
    if build is None:
        return None
    order = build(specification, operations)
    return order if order is not None and is_linearization(specification, operations, order, expired) else None


def is_linearization(
    specification: Specification, operations: Sequence[Operation], order: Sequence[Operation], expired: Expired = never_expired
) -> bool:
    """Return True if `order` is a linearization of `operations`.

    It must contain each completed operation once, respect real time, and be legal for the specification.  The result is also False if the
    deadline expires.
    """
    latest = -1
    for operation in order:
        if returned(operation) < latest:
            return False
        latest = max(latest, operation.invoked)
    placed = {operation.id for operation in order}
    if len(placed) < len(order) or any(one.completed is not None and one.id not in placed for one in operations):
        return False
    steps = 0
    for steps, state in enumerate(states_along(specification, order), 1):
        if isinstance(state, Refusal) or (steps % LOOK == 0 and expired()):
            return False
    return steps == len(order)


def states_along(specification: Specification, order: Iterable[Operation]) -> Iterator[State | Refusal]:
    """Yield the state after each operation, ending with the first refusal if there is one.

    This is a generator because all states of a growing container together need quadratic memory.
    """
    state = specification.initial
    for operation in order:
        following = specification.step(state, call_of(operation))
        yield following
        if isinstance(following, Refusal):
            return
        state = following


def state_after(specification: Specification, order: Iterable[Operation]) -> State | Refusal:
    """Return the state after the last operation of `order`, or the first refusal."""
    state: State | Refusal = specification.initial
    for state in states_along(specification, order):  # noqa: B007  # only the last state is needed
        pass
    return state


# -- registers --------------------------------------------------------------------------------------


def _order_register(specification: Specification, operations: Sequence[Operation]) -> Order | None:
    """Order the operations value by value, placing each value at a moment in its zone."""
    assert isinstance(specification, Register | CasRegister)
    groups: dict[Value, Order] = {specification.initial_value: []}
    for operation in operations:
        if operation.function == "write":
            if operation.argument in groups:
                return None
            groups[operation.argument] = [operation]
        elif operation.function != "read":
            return None
    for operation in operations:
        if operation.function == "read" and operation.completed is not None:
            if operation.result not in groups:
                return None
            groups[operation.result].append(operation)
    initial = groups.pop(specification.initial_value)
    observed = [group for group in groups.values() if len(group) > 1 or group[0].completed is not None]
    zones = [(min(map(returned, group)), max(one.invoked for one in group), group) for group in observed]
    forward = sorted((zone[0], zone[1]) for zone in zones if zone[0] < zone[1])
    begins = [first for first, _last in forward]
    until = max((one.invoked for one in initial), default=-1)
    placed: list[tuple[int, int, int, Order]] = []
    for first, last, group in zones:
        moment = first
        if first >= last:
            moment = max(last, until)
            at = bisect_right(begins, moment) - 1
            if at >= 0 and forward[at][1] > moment:
                moment = forward[at][1]
        placed.append((moment, last, group[0].invoked, group))
    placed.sort(key=lambda entry: entry[:3])
    order = sorted(initial, key=lambda one: one.invoked)
    for *_moment, group in placed:
        write, *reads = group
        order.append(write)
        order += sorted(reads, key=lambda one: one.invoked)
    return order


# -- growing sets -----------------------------------------------------------------------------------


def _order_grow_set(_specification: Specification, operations: Sequence[Operation]) -> Order | None:
    """Order the adds by the first read that contains them.  Completed adds that no read contains go last."""
    adds = {operation.argument: operation for operation in operations if operation.function == "add"}
    reads = [operation for operation in operations if operation.function == "read" and operation.completed is not None]
    shown = [(read, frozenset(read.result)) for read in reads if isinstance(read.result, tuple)]
    if len(adds) + len(reads) < sum(one.function == "add" or one.completed is not None for one in operations) or len(shown) < len(reads):
        return None
    shown.sort(key=lambda entry: (len(entry[1]), entry[0].invoked))
    order: Order = []
    there: frozenset[Value] = frozenset()
    for read, elements in shown:
        fresh = elements - there
        if not fresh <= adds.keys():
            return None
        order += sorted((adds[element] for element in fresh), key=lambda add: add.invoked)
        order.append(read)
        there = elements
    unseen = [add for element, add in adds.items() if element not in there and add.completed is not None]
    return order + sorted(unseen, key=lambda add: add.invoked)


# -- queues -----------------------------------------------------------------------------------------


def _order_queue(specification: Specification, operations: Sequence[Operation]) -> Order | None:
    """Order the operations by a matching of enqueues to dequeues."""
    assert isinstance(specification, FifoQueue)
    pairs = QueueMatcher(specification, operations)
    return pairs.linearization() if pairs.search() else None


BUILDERS: Mapping[type, Callable[[Specification, Sequence[Operation]], Order | None]] = {
    Register: _order_register,
    CasRegister: _order_register,
    GrowSet: _order_grow_set,
    FifoQueue: _order_queue,
}
"""The constructions, by exact type.  A subclass may behave differently."""
