"""Large histories without a violation, for the workload checkers.

About two thirds of the 50 clients have a call in flight, and 2 % of the calls have an unknown outcome.  Full reads become rarer as the data
grows, so that the size of a history is linear in its operations.
"""

import random
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import count

from benchmarks.histories.cases.case import Case, judge
from benchmarks.histories.cases.objects import dues
from killpoint.properties import (
    Bank,
    CausalReverse,
    CounterBounds,
    KafkaLog,
    Lease,
    LongFork,
    Monotonic,
    Operation,
    Outcome,
    SequentialInserts,
    SetFinal,
    SetFull,
    Stats,
    TotalQueue,
    UnhandledErrors,
    UniqueIds,
    Value,
)
from killpoint.properties.workloads import Workload

CLIENTS = 50
SIZE = 100_000
CRASHED = 0.02
REPEATS = 3
COMPARISONS = 7

Call = tuple[str, Value, Value]
Act = Callable[[random.Random, str], Call]
"""A function that applies one random call of a client, and returns the call's function, argument and result."""


def queue() -> Act:
    """Simulate a task queue with slightly more dequeues than enqueues."""
    fresh = count()
    inside: deque[int] = deque()

    def act(source: random.Random, client: str) -> Call:  # noqa: ARG001  # required by `Act`
        if source.random() < 0.48:
            inside.append(next(fresh))
            return "enqueue", inside[-1], None
        return "dequeue", None, inside.popleft() if inside else None

    return act


def growing(add: str) -> Act:
    """Simulate a growing collection that is occasionally read in full."""
    inside: list[int] = []
    sizes = dues()
    due = next(sizes)

    def act(source: random.Random, client: str) -> Call:  # noqa: ARG001  # required by `Act`
        nonlocal due
        if len(inside) == due:
            due = next(sizes)
            return "read", None, tuple(inside)
        inside.append(len(inside))
        return add, inside[-1], None

    return act


def rows() -> Act:
    """Simulate a table of timestamped rows that is occasionally read in full."""
    inside: list[Value] = []
    sizes = dues()
    due = next(sizes)

    def act(source: random.Random, client: str) -> Call:  # noqa: ARG001  # required by `Act`
        nonlocal due
        if len(inside) == due:
            due = next(sizes)
            return "read", None, tuple(inside)
        inside.append((("sts", 10 * len(inside)), ("val", len(inside))))
        return "add", None, inside[-1]

    return act


def ids() -> Act:
    """Simulate a generator of unique ids."""
    fresh = count()
    return lambda _source, _client: ("generate", None, next(fresh))


def inserts() -> Act:
    """Simulate reads of groups of five keys, of which a random prefix has been inserted."""
    fresh = count()

    def act(source: random.Random, client: str) -> Call:  # noqa: ARG001  # required by `Act`
        group, there = next(fresh), source.randrange(6)
        return "read", group, (group, tuple(place if place < there else None for place in reversed(range(5))))

    return act


def counter() -> Act:
    """Simulate a counter with positive and negative increments."""
    value = 0

    def act(source: random.Random, client: str) -> Call:  # noqa: ARG001  # required by `Act`
        nonlocal value
        if source.random() < 0.5:
            return "read", None, value
        amount = source.randrange(-3, 9)
        value += amount
        return "add", amount, None

    return act


def bank() -> Act:
    """Simulate transfers between ten accounts."""
    balances = [100] * 10

    def act(source: random.Random, client: str) -> Call:  # noqa: ARG001  # required by `Act`
        if source.random() < 0.5:
            return "read", None, tuple(enumerate(balances))
        one, other = source.sample(range(10), 2)
        amount = source.randrange(balances[one] + 1)
        balances[one] -= amount
        balances[other] += amount
        return "transfer", (one, other, amount), None

    return act


def forks() -> Act:
    """Simulate writes of single keys and reads of groups of three."""
    fresh = count()
    there: set[int] = set()

    def act(source: random.Random, client: str) -> Call:  # noqa: ARG001  # required by `Act`
        if source.random() < 0.5:
            key = next(fresh)
            there.add(key)
            return "txn", (("w", key, 1),), (("w", key, 1),)
        group = source.randrange(len(there) // 3 + 1) * 3
        keys = range(group, group + 3)
        return "txn", tuple(("r", key, None) for key in keys), tuple(("r", key, 1 if key in there else None) for key in keys)

    return act


def logs() -> Act:
    """Simulate ten logs.  Each poll continues at the client's offset and returns up to three messages."""
    log: list[list[int]] = [[] for _ in range(10)]
    places: dict[tuple[str, int], int] = {}
    fresh = count()

    def act(source: random.Random, client: str) -> Call:
        key = source.randrange(10)
        if source.random() < 0.5:
            log[key].append(next(fresh))
            return "send", (key, log[key][-1]), len(log[key]) - 1
        begin = places.get((client, key), 0)
        messages = tuple(zip(range(begin, begin + 3), log[key][begin : begin + 3], strict=False))
        places[client, key] = begin + len(messages)
        return "poll", None, ((key, messages),)

    return act


def leases() -> Act:
    """Simulate a lease that passes between clients, and writes that carry its token."""
    tokens = count(1)
    token, owner = 0, ""

    def act(source: random.Random, client: str) -> Call:
        nonlocal token, owner
        if not owner:
            token, owner = next(tokens), client
            return "acquire", client, (token, None)
        if source.random() < 0.3:
            # Release the lease in the holder's name, because the holder may have crashed.
            last, owner = owner, ""
            return "release", last, None
        return "write", (token, 0), None

    return act


WORKLOADS: dict[str, tuple[Workload, Callable[[], Act]]] = {
    "total-queue": (TotalQueue(exactly_once=True), queue),
    "set-final": (SetFinal(), lambda: growing("add")),
    "set-full": (SetFull(linearizable=True), lambda: growing("add")),
    "unique-ids": (UniqueIds(), ids),
    "counter-bounds": (CounterBounds(), counter),
    "bank": (Bank(), bank),
    "long-fork": (LongFork(), forks),
    "monotonic": (Monotonic(), rows),
    "causal-reverse": (CausalReverse(), lambda: growing("write")),
    "sequential-inserts": (SequentialInserts(), inserts),
    "kafka": (KafkaLog(final_polls=False), logs),
    "lease": (Lease(duration=1e9), leases),
    "stats": (Stats(), bank),
    "unhandled-errors": (UnhandledErrors(), bank),
}


def generate_history(make: Callable[[], Act], size: int) -> list[Operation]:
    """Generate `size` operations, each of which takes effect at a random moment while it is in flight."""
    act = make()
    source = random.Random(7)
    chance = source.random
    idle = [f"c{number}" for number in range(CLIENTS)]
    waiting: list[tuple[str, int]] = []
    done: list[tuple[str, int, Call]] = []
    operations: list[Operation] = []
    started = clock = 0
    while started < size or waiting or done:
        if started < size and idle and (not (waiting or done) or chance() < 0.6):
            waiting.append((idle.pop(int(chance() * len(idle))), clock))
            started += 1
            clock += 1
            continue
        acting = bool(waiting) and (not done or chance() < 0.6)
        calls: list[tuple[str, int]] | list[tuple[str, int, Call]] = waiting if acting else done
        at = int(chance() * len(calls))
        calls[at], calls[-1] = calls[-1], calls[at]  # type: ignore[assignment]
        if acting:
            client, invoked = waiting.pop()
            done.append((client, invoked, act(source, client)))
            continue
        client, invoked, (function, argument, result) = done.pop()
        crashed = chance() < CRASHED
        times = invoked / 1000, clock / 1000
        operations.append(
            Operation(
                len(operations), client, function, argument, Outcome.INFO if crashed else Outcome.OK, None if crashed else result,
                "timeout: no answer" if crashed else None, invoked, None if crashed else clock, *times,
            )
        )  # fmt: skip
        idle.append(f"{client}'" if crashed else client)
        clock += 1
    operations.sort(key=lambda one: one.invoked)
    return operations


CASES = {
    f"workloads/{name}": Case(partial(generate_history, make), partial(judge, checker), SIZE, repeats=REPEATS, comparisons=COMPARISONS)
    for name, (checker, make) in WORKLOADS.items()
}
