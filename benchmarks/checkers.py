"""Measure the time and memory that the linearizability checkers need for large histories.

    python benchmarks/checkers.py [--fast] [NAME ...]

NAME selects the cases that contain it.  `--fast` enables the compiled search.  Histories are generated from a seed: about two thirds of the
clients have a call in flight, and each call takes effect at a random moment.  Values are unique in most cases.

Each case runs in its own process.  Seconds are the median CPU time of five runs, and memory is the peak of the process, including the
history.  Growth is the time for 1,000,000 operations divided by the time for 100,000.  The exit code is 1 if a verdict is wrong.
"""

from __future__ import annotations

import json
import random
import resource
import subprocess
import sys
from collections import deque
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from itertools import count
from typing import NamedTuple

from pace import growth, timed
from rich.console import Console
from rich.table import Table
from usage import exit_on_help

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
from killpoint.properties.linearizability.checker import LinearizabilityAnalysis, analyse

CLIENTS = 50
SMALL, LARGE = 100_000, 1_000_000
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


def recorded(act: Act, clients: int, size: int, *, crashed: float = 0.0, stale: bool = False) -> list[Operation]:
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


class Case(NamedTuple):
    """A benchmark case.  If `size` is None, it is measured with 100,000 and with 1,000,000 operations."""

    specification: Specification
    make: Callable[[], Act]
    clients: int
    size: int | None = None
    crashed: float = 0.0
    stale: bool = False


CASES: dict[str, Case] = {
    "register": Case(Register(), lambda: registers(0.0), CLIENTS),
    "cas chains": Case(CasRegister(), lambda: registers(0.4), CLIENTS),
    "versioned register": Case(VersionedRegister(), versions, CLIENTS),
    "queue": Case(FifoQueue(), queue, CLIENTS),
    "set": Case(Set(), elements, CLIENTS),
    "growing set": Case(GrowSet(), growing_set, CLIENTS),
    "counter": Case(Counter(), counter, CLIENTS),
    "stack": Case(Stack(), stack, CLIENTS),
    "priority queue": Case(PriorityQueue(), priority_queue, CLIENTS),
    "register of few": Case(Register(), lambda: registers(0.0), 5, 100_000),
    "register, 5 % crashed": Case(Register(), lambda: registers(0.0), 5, 100_000, 0.05),
    "register, 5 % crashed, stale": Case(Register(), lambda: registers(0.0), 5, 100_000, 0.05, stale=True),
    "register, 5 % crashed, stale, short": Case(Register(), lambda: registers(0.0), 5, 1_000, 0.05, stale=True),
    "queue of few": Case(FifoQueue(), queue, 5, 1_000),
    "queue of five values": Case(FifoQueue(), lambda: queue(5), 5, 10_000),
    "store of 10 keys": Case(KeyValue(), lambda: store(10), CLIENTS, 100_000),
    "store of 10 keys, stale": Case(KeyValue(), lambda: store(10), CLIENTS, 100_000, stale=True),
    "store of 10 keys, 5 % crashed": Case(KeyValue(), lambda: store(10), CLIENTS, 100_000, 0.05),
    "store of 1,000 keys": Case(KeyValue(), lambda: store(1_000), CLIENTS, 100_000),
}


def measure(name: str, size: int, *, fast: bool) -> dict[str, object]:
    """Measure one case in this process.  Return its time, memory and verdict, and its growth if `size` is `LARGE`."""
    case = CASES[name]

    def prepare(size: int) -> Callable[[], LinearizabilityAnalysis]:
        operations = recorded(case.make(), case.clients, size, crashed=case.crashed, stale=case.stale)
        return lambda: analyse(case.specification, operations, None, fast=fast)

    whole = prepare(size)
    seconds, analysis = timed(whole, REPEATS)
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    found = f"{analysis.status.value} {analysis.method}"
    right = (analysis.status.value == "invalid") is case.stale
    grown = growth(prepare(SMALL), whole, REPEATS) if size == LARGE else 0.0
    return {"seconds": seconds, "growth": grown, "megabytes": peak, "found": found, "right": right}


def measured(name: str, size: int, *, fast: bool) -> dict[str, float | str | bool]:
    """Run `measure` in a fresh process."""
    command = [sys.executable, __file__, "--case", name, str(size), *(["--fast"] if fast else [])]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    result: dict[str, float | str | bool] = json.loads(done.stdout)
    return result


def main(names: list[str]) -> int:
    """Print the table.  Return 1 if a verdict is wrong."""
    fast = "--fast" in names
    names = [name for name in names if name != "--fast"]
    if names[:1] == ["--case"]:
        print(json.dumps(measure(names[1], int(names[2]), fast=fast)))
        return 0
    table = Table("history", "operations", "seconds", "MB", "growth", "found")
    wrong = 0
    for name, case in CASES.items():
        if names and not any(part in name for part in names):
            continue
        small = measured(name, case.size or SMALL, fast=fast)
        rows = [(case.size or SMALL, small, "")]
        if not case.size:
            large = measured(name, LARGE, fast=fast)
            grown = float(large["growth"])
            rows.append((LARGE, large, f"{grown:.1f}"))
        for size, found, growth_shown in rows:
            wrong += not found["right"]
            table.add_row(
                f"{name}, {case.clients} clients", f"{size:,}",
                f"{found['seconds']:.{2 if size >= SMALL else 4}f}", f"{found['megabytes']:.0f}", growth_shown,
                f"{found['found']}{'' if found['right'] else '  WRONG'}",
            )  # fmt: skip
        print(f"{name}: measured", file=sys.stderr, flush=True)
    Console(width=160).print(table)
    return int(wrong > 0)


if __name__ == "__main__":
    exit_on_help(__doc__)
    sys.exit(main(sys.argv[1:]))
