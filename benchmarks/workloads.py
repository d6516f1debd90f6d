"""Measure the time and memory that the workload checkers need for large histories.

    python benchmarks/workloads.py [NAME ...]

NAME selects the cases that contain it.  Histories are generated from a seed and have no violation.  About two thirds of the 50 clients have
a call in flight, and 2 % of the calls have an unknown outcome.  Full reads become rarer as the data grows, so that the size of a history is
linear in its operations.

Each case runs in its own process.  Seconds are the median CPU time of three runs, and memory is the peak of the process, including the
history.  Growth is the time for 1,000,000 operations divided by the time for 100,000, as the median of seven comparisons.  The exit code is
1 if a verdict is wrong.
"""

from __future__ import annotations

import json
import random
import resource
import subprocess
import sys
from collections import deque
from collections.abc import Callable
from itertools import count

from checkers import dues
from pace import growth, timed
from rich.console import Console
from rich.table import Table
from usage import exit_on_help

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
    Verdict,
)
from killpoint.properties.workloads import Workload

CLIENTS = 50
SMALL, LARGE = 100_000, 1_000_000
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


CASES: dict[str, tuple[Workload, Callable[[], Act]]] = {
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


def recorded(act: Act, size: int) -> list[Operation]:
    """Generate `size` operations, each of which takes effect at a random moment while it is in flight."""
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


def measure(name: str, size: int) -> dict[str, object]:
    """Measure one case in this process.  Return its time, memory and verdict, and its growth if `size` is `LARGE`."""
    prop, make = CASES[name]

    def prepare(size: int) -> Callable[[], Verdict]:
        operations = recorded(make(), size)
        return lambda: prop.judge(operations)

    whole = prepare(size)
    seconds, verdict = timed(whole, REPEATS)
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    grown = growth(prepare(SMALL), whole, COMPARISONS) if size == LARGE else 0.0
    return {"seconds": seconds, "growth": grown, "megabytes": peak, "status": verdict.status.value, "found": verdict.reason}


def measured(name: str, size: int) -> dict[str, str | float]:
    """Run `measure` in a fresh process."""
    command = [sys.executable, __file__, "--case", name, str(size)]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    result: dict[str, str | float] = json.loads(done.stdout)
    return result


def main(names: list[str]) -> int:
    """Print the table.  Return 1 if a verdict is wrong."""
    if names[:1] == ["--case"]:
        print(json.dumps(measure(names[1], int(names[2]))))
        return 0
    table = Table("workload", "100,000: s", "1,000,000: s", "growth", "MB", "found")
    wrong = 0
    for name in CASES:
        if names and not any(part in name for part in names):
            continue
        small, large = measured(name, SMALL), measured(name, LARGE)
        seconds = float(small["seconds"]), float(large["seconds"])
        grown = float(large["growth"])
        invalid = "invalid" in (small["status"], large["status"])
        wrong += invalid
        table.add_row(
            name, f"{seconds[0]:.2f}", f"{seconds[1]:.2f}",
            f"{grown:.1f}", f"{large['megabytes']:.0f}",
            f"{large['status']}: {str(large['found'])[:70]}{'  WRONG' if invalid else ''}",
        )  # fmt: skip
        print(f"{name}: measured", file=sys.stderr, flush=True)
    Console(width=160).print(table)
    return int(wrong > 0)


if __name__ == "__main__":
    exit_on_help(__doc__)
    sys.exit(main(sys.argv[1:]))
