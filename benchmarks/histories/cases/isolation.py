"""Histories of 50 clients with about four micro-operations per transaction, for the isolation checkers.

A strictly serializable register history satisfies every level, so its row applies to all of them.  A history with lagging reads is
serializable, but not strictly.  A stale read misses the last element of its list.
"""

import random
from functools import partial
from typing import Any

from benchmarks.histories.cases.case import Case, judge
from killpoint.properties.history import Operation, Outcome
from killpoint.properties.isolation import Isolation

CLIENTS = 50
ACTIVE_KEYS = 10
WRITES_PER_KEY = 64
STRICT = "strict-serializable"
LAG = 400
"""The number of events by which read-only transactions lag."""


def generate_history(workload: str, size: int, seed: int, *, stale: bool = False) -> list[Operation]:
    """Generate a strictly serializable history.  With `stale`, one late transaction misses the latest write.

    Every client always has a transaction in flight, which takes effect at a random moment before it completes.  Each key is replaced by a
    new one after `WRITES_PER_KEY` writes.
    """
    source = random.Random(seed)
    write = "append" if workload == "list-append" else "w"
    keys = [*range(ACTIVE_KEYS)]
    written: dict[int, int] = {}
    state: dict[int, Any] = {}
    flying: list[list[Any]] = []
    idle = [f"c{number}" for number in range(CLIENTS)]
    operations = []
    for clock in range(size + CLIENTS):
        if clock < size:
            asked = tuple(_invent(source, write, keys, written) for _ in range(source.randrange(2, 7)))
            flying.append([clock, idle.pop(), 2 * clock, asked, None])
        if flying and (len(flying) == CLIENTS or clock >= size):
            _take_effect(source.choice(flying), state)
            done = flying.pop(source.randrange(len(flying)))
            _take_effect(done, state)
            idle.append(done[1])
            number, client, invoked, asked, told = done
            operations.append(_operation(number, client, asked, told, invoked, 2 * clock + 1))
    operations.sort(key=lambda operation: operation.invoked)
    return _make_stale(operations) if stale else operations


def _invent(source: random.Random, write: str, keys: list[int], written: dict[int, int]) -> tuple[str, int, Any]:
    place = source.randrange(ACTIVE_KEYS)
    key = keys[place]
    if source.random() < 0.5:
        return "r", key, None
    written[key] = written.get(key, 0) + 1
    if written[key] == WRITES_PER_KEY:
        keys[place] = max(keys) + 1
    return write, key, written[key]


def _take_effect(transaction: list[Any], state: dict[int, Any]) -> None:
    """Apply a transaction to the state, unless it was already applied."""
    if transaction[4] is not None:
        return
    told = []
    for function, key, value in transaction[3]:
        if function == "append":
            state[key] = (*state.get(key, ()), value)
        elif function == "w":
            state[key] = value
        told.append((function, key, state.get(key) if function == "r" else value))
    transaction[4] = tuple(told)


def _operation(number: int, client: str, asked: Any, told: Any, invoked: int, completed: int) -> Operation:
    return Operation(number, client, "txn", asked, Outcome.OK, told, None, invoked, completed, float(invoked), float(completed))


def _make_stale(operations: list[Operation]) -> list[Operation]:
    """Remove the last element from one late read of a list."""
    for place in reversed(range(len(operations) - CLIENTS)):
        told: Any = operations[place].result
        keys = [key for _function, key, _value in told]
        part = next((one for one in told if one[0] == "r" and one[2] and len(one[2]) > 1 and keys.count(one[1]) == 1), None)
        if part is not None:
            changed = tuple(("r", part[1], part[2][:-1]) if one is part else one for one in told)
            one = operations[place]
            operations[place] = _operation(one.id, one.process, one.argument, changed, one.invoked, one.completed or 0)
            return operations
    return operations


def _make_lag(operations: list[Operation]) -> list[Operation]:
    """Move each read-only transaction to a later time and another client, so that it sees old data."""
    late = []
    for one in operations:
        told: Any = one.result
        if all(function == "r" for function, _key, _value in told):
            late.append(_operation(one.id, f"{one.process} reading", one.argument, told, one.invoked + LAG, (one.completed or 0) + LAG))
        else:
            late.append(one)
    return sorted(late, key=lambda one: one.invoked)


def _make_case(workload: str, level: str, size: int, *, stale: bool = False, lags: bool = False) -> Case:
    def generate(size: int) -> list[Operation]:
        operations = generate_history(workload, size, seed=1, stale=stale)
        return _make_lag(operations) if lags else operations

    # The missing append may be concurrent with the stale read, so such a history can still be valid.
    return Case(generate, partial(judge, Isolation(level, workload)), size, valid=None if stale else True)


CASES = {
    "isolation/list-append, short": _make_case("list-append", STRICT, 10_000),
    "isolation/list-append, long": _make_case("list-append", STRICT, 100_000),
    "isolation/list-append, one stale read": _make_case("list-append", STRICT, 100_000, stale=True),
    "isolation/rw-register, strict": _make_case("rw-register", STRICT, 100_000),
    "isolation/rw-register, reads lag, serializable": _make_case("rw-register", "serializable", 10_000, lags=True),
    "isolation/rw-register, reads lag, snapshot-isolation": _make_case("rw-register", "snapshot-isolation", 10_000, lags=True),
    "isolation/million list-append": _make_case("list-append", STRICT, 1_000_000),
}
