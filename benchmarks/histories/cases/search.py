"""Histories for the linearizability search, in which about two thirds of the clients have a call in flight."""

import random
from collections.abc import Iterator
from functools import partial
from itertools import count
from typing import Any

from benchmarks.histories.cases.case import Case, Result
from killpoint.properties import CasRegister, KeyValue, Operation, Outcome, Register, Specification, Status
from killpoint.properties.history import Value
from killpoint.properties.linearizability.checker import analyse
from killpoint.properties.linearizability.search import LinearizationSearch

SPECIFICATIONS: dict[str, Specification] = {"register": Register(), "cas": CasRegister(), "kv": KeyValue()}


def generate_history(
    kind: str, clients: int, size: int, seed: int, *, values: int = 0, crashed: float = 0.0, stale: bool = False, keys: int = 10
) -> list[Operation]:
    """Generate a linearizable history.  With `stale`, change one late read to return a value that was overwritten long before."""
    source = random.Random(seed)
    fresh = count(1)
    clock = count()
    state: dict[Value, str] = {}
    register: Value = None
    open_calls: list[list[Value]] = []
    operations: list[Operation] = []
    started = 0
    while started < size or open_calls:
        if started < size and len(open_calls) < clients and (not open_calls or source.random() < 0.6):
            function, argument = _invent(kind, source, fresh, values, keys, register)
            open_calls.append([started, function, argument, next(clock), None, None])
            started += 1
            continue
        waiting = [call for call in open_calls if call[5] is None]
        if waiting and (source.random() < 0.6 or len(waiting) == len(open_calls)):
            call = source.choice(waiting)
            register = _take_effect(call, register, state)
            continue
        call = open_calls.pop(source.choice([place for place, call in enumerate(open_calls) if call[5] is not None]))
        outcome = Outcome(str(call[5]))
        if source.random() < crashed:
            outcome = Outcome.INFO
        operations.append(_operation(call, outcome, next(clock)))
    operations.sort(key=lambda one: one.invoked)
    return _make_stale(operations) if stale else operations


def _invent(kind: str, source: random.Random, fresh: Iterator[int], values: int, keys: int, register: Value) -> tuple[str, Value]:
    if kind == "kv":
        key = source.randrange(keys)
        function = source.choice(["get", "get", "append", "append", "append", "put"])
        return function, key if function == "get" else (key, f"{source.randrange(values) if values else next(fresh)} ")
    value = source.randrange(values) if values else next(fresh)
    choice = source.random()
    if kind == "cas" and choice < 0.33:
        return "cas", (source.randrange(values) if values else register, value)
    return ("read", None) if choice < 0.66 else ("write", value)


def _take_effect(call: list[Value], register: Value, state: dict[Value, str]) -> Value:
    _number, function, argument = call[:3]
    call[5] = "ok"
    if function == "read":
        call[4] = register
    elif function == "write":
        return argument
    elif function == "get":
        call[4] = state.get(argument, "")
    else:
        assert isinstance(argument, tuple)
        if function in ("append", "put"):
            state[argument[0]] = (state.get(argument[0], "") if function == "append" else "") + argument[1]
        elif register == argument[0]:
            return argument[1]
        else:
            call[5] = "fail"
    return register


def _operation(call: list[Value], outcome: Outcome, returned: int) -> Operation:
    number, function, argument, invoked, result, _effect = call
    assert isinstance(number, int)
    assert isinstance(invoked, int)
    done = outcome is not Outcome.INFO
    return Operation(
        number, f"p{number}", str(function), argument, outcome, result if done else None, None, invoked,
        returned if done else None, float(invoked), float(returned),
    )  # fmt: skip


def _make_stale(operations: list[Operation]) -> list[Operation]:
    """Change one late read to return the result of a read from the middle of the history."""
    reads = [place for place, one in enumerate(operations) if one.function in ("read", "get") and one.ok]
    late = reads[-max(1, len(reads) // 20)]
    then = next(operations[place] for place in reads[len(reads) // 2 :] if operations[place].argument == operations[late].argument)
    changed = operations[late]
    operations[late] = Operation(
        changed.id, changed.process, changed.function, changed.argument, changed.outcome, then.result, None,
        changed.invoked, changed.completed, changed.invoked_at, changed.completed_at,
    )  # fmt: skip
    return operations


def _check_by_any_method(specification: Specification, operations: list[Operation]) -> Result:
    analysis = analyse(specification, operations, 30_000_000)
    return Result(analysis.status, f"{analysis.steps:,} steps")


def _check_by_search(specification: Specification, operations: list[Operation]) -> Result:
    search = LinearizationSearch(specification, [one for one in operations if one.outcome is not Outcome.FAIL])
    status = {None: Status.UNKNOWN, True: Status.VALID, False: Status.INVALID}[search.run(5_000_000)]
    return Result(status, f"{search.steps:,} steps")


def _make_case(
    kind: str, clients: int, size: int, seed: int, *, stale: bool = False, zones: bool = False, **shape: Any
) -> tuple[str, Case]:
    """Return a case and its name.  With `zones`, the zone-based checker may be used.  `shape` has further arguments of `generate_history`."""
    words = [f"search/{kind} c{clients} n{size}", *(f"{key}={value}" for key, value in shape.items()), "stale" if stale else "valid"]
    if zones:
        words.append("zones")
    check = _check_by_any_method if zones or kind == "kv" else _check_by_search
    generate = partial(generate_history, kind, clients, seed=seed, stale=stale, **shape)
    # A stale value may have been written again, so such a history can still be valid.
    return " ".join(words), Case(generate, partial(check, SPECIFICATIONS[kind]), size, valid=None if stale else True)


def _list_cases() -> Iterator[tuple[str, Case]]:
    for clients, size, stale in ((5, 10_000, True), (10, 10_000, True), (20, 1_000, False), (20, 10_000, False), (5, 100_000, False)):
        yield _make_case("register", clients, size, seed=1, stale=stale, zones=True)
        yield _make_case("register", clients, size, seed=1, stale=stale)
        yield _make_case("register", clients, size, seed=1, stale=stale, values=5)
    yield _make_case("cas", 10, 10_000, seed=2, stale=True, values=5)
    yield _make_case("cas", 10, 10_000, seed=2, stale=True)
    yield _make_case("cas", 10, 10_000, seed=2)
    yield _make_case("kv", 50, 100_000, seed=3, keys=10)
    yield _make_case("kv", 50, 100_000, seed=3, keys=1000)
    yield _make_case("kv", 50, 10_000, seed=3, stale=True, keys=10)
    for stale in (False, True):
        for keys in (10, 100):
            yield _make_case("kv", 5, 10_000, seed=3, stale=stale, keys=keys, values=50)
        for size in (1_000, 10_000):
            yield _make_case("register", 5, size, seed=4, stale=stale, crashed=0.05)
            yield _make_case("register", 5, size, seed=4, stale=stale, crashed=0.05, values=5)
            yield _make_case("cas", 5, size, seed=4, stale=stale, crashed=0.05, values=5)


CASES = dict(_list_cases())
