"""Large histories of registers, collections and stores, for the linearizability checkers.

About two thirds of the clients have a call in flight, and each call takes effect at a random moment.  Values are unique in most cases.
"""

import random
from collections import deque
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from itertools import count
from typing import NamedTuple

from benchmarks.histories.cases.case import Case, Result
from killpoint.properties import (
    CasRegister,
    Counter,
    FifoQueue,
    GrowSet,
    KeyValue,
    Operation,
    Outcome,
    PriorityQueue,
    Register,
    Set,
    Specification,
    Stack,
    VersionedRegister,
)
from killpoint.properties.history import Value
from killpoint.properties.linearizability.checker import analyse

CLIENTS = 50
SIZE = 100_000
REPEATS = 5

Act = Callable[[random.Random], tuple[str, Value, Value]]
"""A function that applies one random call to an object, and returns the call's function, argument and result."""


def registers(swaps: float) -> Act:
    """Simulate a register with reads, writes and successful compare-and-sets.  `swaps` is the share of compare-and-sets."""
    fresh = count(1)
    value: Value = None

    def act(source: random.Random) -> tuple[str, Value, Value]:
        nonlocal value
        choice = source.random()
        if choice < 0.5:
            return "read", None, value
        before, value = value, next(fresh)
        return ("cas", (before, value), None) if choice < 0.5 + swaps else ("write", value, None)

    return act


def versions() -> Act:
    """Simulate a versioned register with five possible values."""
    state: tuple[Value, Value] = (None, None)

    def act(source: random.Random) -> tuple[str, Value, Value]:
        nonlocal state
        choice = source.random()
        if choice < 0.5:
            return "read", None, state
        (version, held), value = state, source.randrange(5)
        state = (version + 1 if isinstance(version, int) else 1), value
        argument = value if choice < 0.8 else (held, value)
        return "write" if choice < 0.8 else "cas", argument, (state[0], argument)

    return act


def queue(values: int = 0) -> Act:
    """Simulate a short queue.  Its items are unique, or drawn from `values` different ones if that is given."""
    fresh = count(1)
    inside: deque[int] = deque()

    def act(source: random.Random) -> tuple[str, Value, Value]:
        if source.random() < 0.5:
            inside.append(source.randrange(values) if values else next(fresh))
            return "enqueue", inside[-1], None
        return "dequeue", None, inside.popleft() if inside else None

    return act


def stack() -> Act:
    """Simulate a stack."""
    fresh = count(1)
    inside: list[int] = []

    def act(source: random.Random) -> tuple[str, Value, Value]:
        if source.random() < 0.5:
            inside.append(next(fresh))
            return "push", inside[-1], None
        return "pop", None, inside.pop() if inside else None

    return act


def priority_queue() -> Act:
    """Simulate a priority queue with random priorities."""
    fresh = count(1)
    inside: list[int] = []

    def act(source: random.Random) -> tuple[str, Value, Value]:
        if source.random() < 0.5:
            value = source.randrange(1 << 20) << 24 | next(fresh)
            heappush(inside, value)
            return "insert", value, None
        return "poll", None, heappop(inside) if inside else None

    return act


def elements() -> Act:
    """Simulate a set with adds, removes and membership tests."""
    fresh = count(1)
    inside: deque[int] = deque()
    gone: deque[int] = deque([0], maxlen=100)

    def act(source: random.Random) -> tuple[str, Value, Value]:
        choice = source.random()
        if choice < 0.34 or len(inside) < 10:
            inside.append(next(fresh))
            return "add", inside[-1], True
        if choice < 0.6:
            gone.append(inside.popleft())
            return "remove", gone[-1], True
        if choice < 0.8:
            return "contains", inside[source.randrange(len(inside))], True
        return "contains", gone[source.randrange(len(gone))], False

    return act


def dues() -> Iterator[int]:
    """Yield the sizes at which a collection is read in full: three per power of ten, so that the history grows linearly."""
    return (round(100 * 10 ** (step / 3)) for step in count())


def growing_set() -> Act:
    """Simulate a grow-only set that is occasionally read in full."""
    inside: list[int] = []
    sizes = dues()
    due = next(sizes)

    def act(source: random.Random) -> tuple[str, Value, Value]:  # noqa: ARG001  # required by `Act`
        nonlocal due
        if len(inside) == due:
            due = next(sizes)
            return "read", None, tuple(inside)
        inside.append(len(inside))
        return "add", inside[-1], None

    return act


def counter() -> Act:
    """Simulate a counter with increments and reads."""
    number = 0

    def act(source: random.Random) -> tuple[str, Value, Value]:
        nonlocal number
        if source.random() < 0.5:
            return "read", None, number
        number += 1
        return "inc", None, None

    return act


def store(keys: int) -> Act:
    """Simulate a key-value store with puts, appends and gets."""
    fresh = count(1)
    values: dict[int, str] = {}

    def act(source: random.Random) -> tuple[str, Value, Value]:
        key = source.randrange(keys)
        function = source.choice(["get", "get", "append", "append", "append", "put"])
        if function == "get":
            return "get", key, values.get(key, "")
        text = f"{next(fresh)} "
        values[key] = (values.get(key, "") if function == "append" else "") + text
        return function, (key, text), None

    return act


def generate_history(act: Act, clients: int, size: int, *, crashed: float = 0.0, stale: bool = False) -> list[Operation]:
    """Generate a linearizable history.  With `stale`, change one late read to return a value from the middle of the history."""
    source = random.Random(7)
    chance = source.random
    ok, info = Outcome.OK, Outcome.INFO
    waiting: list[tuple[int, int]] = []
    done: list[tuple[int, int, str, Value, Value]] = []
    operations: list[Operation] = []
    started = clock = 0
    while started < size or waiting or done:
        if started < size and len(waiting) + len(done) < clients and (not (waiting or done) or chance() < 0.6):
            waiting.append((started, clock))
            started += 1
            clock += 1
            continue
        acting = bool(waiting) and (not done or chance() < 0.6)
        calls = waiting if acting else done
        at = int(chance() * len(calls))
        calls[at], calls[-1] = calls[-1], calls[at]
        if acting:
            done.append((*waiting.pop(), *act(source)))
            continue
        number, invoked, function, argument, result = done.pop()
        if chance() < crashed:
            operations.append(Operation(number, "p", function, argument, info, None, None, invoked, None, 0.0, None))
        else:
            operations.append(Operation(number, "p", function, argument, ok, result, None, invoked, clock, 0.0, 0.0))
        clock += 1
    operations.sort(key=lambda one: one.invoked)
    if stale:
        reads = [place for place, one in enumerate(operations) if one.function in ("read", "get") and one.ok]
        at = reads[-len(reads) // 20]
        late = operations[at]
        then = next(operations[place] for place in reads[len(reads) // 2 :] if operations[place].argument == late.argument)
        operations[at] = Operation(
            late.id, "p", late.function, late.argument, ok, then.result, None, late.invoked, late.completed, 0.0, 0.0
        )
    return operations


class Shape(NamedTuple):
    """The parameters of a history.  If `size` is None, it is measured with 100,000 and with 1,000,000 operations."""

    specification: Specification
    make: Callable[[], Act]
    clients: int
    size: int | None = None
    crashed: float = 0.0
    stale: bool = False

    def generate(self, size: int) -> list[Operation]:
        """Generate `size` operations."""
        return generate_history(self.make(), self.clients, size, crashed=self.crashed, stale=self.stale)

    def check(self, operations: list[Operation], *, fast: bool) -> Result:
        """Check the operations without a budget."""
        analysis = analyse(self.specification, operations, None, fast=fast)
        return Result(analysis.status, analysis.method)


SHAPES: dict[str, Shape] = {
    "register": Shape(Register(), lambda: registers(0.0), CLIENTS),
    "cas chains": Shape(CasRegister(), lambda: registers(0.4), CLIENTS),
    "versioned register": Shape(VersionedRegister(), versions, CLIENTS),
    "queue": Shape(FifoQueue(), queue, CLIENTS),
    "set": Shape(Set(), elements, CLIENTS),
    "growing set": Shape(GrowSet(), growing_set, CLIENTS),
    "counter": Shape(Counter(), counter, CLIENTS),
    "stack": Shape(Stack(), stack, CLIENTS),
    "priority queue": Shape(PriorityQueue(), priority_queue, CLIENTS),
    "register of few": Shape(Register(), lambda: registers(0.0), 5, 100_000),
    "register, 5 % crashed": Shape(Register(), lambda: registers(0.0), 5, 100_000, 0.05),
    "register, 5 % crashed, stale": Shape(Register(), lambda: registers(0.0), 5, 100_000, 0.05, stale=True),
    "register, 5 % crashed, stale, short": Shape(Register(), lambda: registers(0.0), 5, 1_000, 0.05, stale=True),
    "queue of few": Shape(FifoQueue(), queue, 5, 1_000),
    "queue of five values": Shape(FifoQueue(), lambda: queue(5), 5, 10_000),
    "store of 10 keys": Shape(KeyValue(), lambda: store(10), CLIENTS, 100_000),
    "store of 10 keys, stale": Shape(KeyValue(), lambda: store(10), CLIENTS, 100_000, stale=True),
    "store of 10 keys, 5 % crashed": Shape(KeyValue(), lambda: store(10), CLIENTS, 100_000, 0.05),
    "store of 1,000 keys": Shape(KeyValue(), lambda: store(1_000), CLIENTS, 100_000),
}


CASES = {
    f"objects/{name}, {shape.clients} clients": Case(
        shape.generate,
        shape.check,
        shape.size or SIZE,
        valid=not shape.stale,
        repeats=REPEATS,
        comparisons=0 if shape.size else REPEATS,
        fast=False,
        specification=shape.specification,
    )
    for name, shape in SHAPES.items()
}
