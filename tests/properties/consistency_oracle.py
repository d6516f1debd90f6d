"""Brute-force oracles for the weak consistency models, which try every order of a small history."""

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import combinations, permutations
from types import MappingProxyType
from typing import Any

from histories import operation

from killpoint.properties.history import Operation

Before = Callable[[Operation, Operation], bool]
Step = Callable[[Any, Operation], Any]

REFUSED = object()

NOTHING: Mapping[int, int] = MappingProxyType({})


def random_registers(source: random.Random, *, pending: float, keys: str = "", unique: bool = True) -> list[Operation]:
    """Generate concurrent reads and writes by a few processes.  Reads return written or initial values, usually recent ones.

    With `keys`, arguments and results are (key, value) pairs.
    """
    clock = 0
    values = 0
    live: dict[str, tuple[int, str, Any, int, float]] = {}
    lives: dict[str, int] = {}
    done: list[Operation] = []
    recent: dict[str, list[Any]] = {key: [None] for key in keys or "-"}
    size = source.randrange(3, 10)
    clients = [f"p{number}" for number in range(source.randrange(1, 4))]
    lying = source.choice([0.05, 0.3, 0.8])
    number = 0
    now = 1.0
    while number < size or live:
        clock += 1
        now += source.choice([0.0, 0.1, 0.3])
        idle = [client for client in clients if client not in live]
        if number < size and idle and (not live or source.random() < 0.5):
            client = source.choice(idle)
            key = source.choice(keys or "-")
            if source.random() < 0.5:
                values += 1
                value = values if unique else source.randrange(3)
                live[client] = (number, key, value, clock, now)
                if source.random() < 0.7:
                    recent[key].append(value)
            else:
                live[client] = (number, key, REFUSED, clock, now)
            number += 1
            continue
        client = source.choice([*live])
        which, key, value, invoked, invoked_at = live.pop(client)
        writes = value is not REFUSED
        if writes and value not in recent[key]:
            recent[key].append(value)
        crashed = source.random() < pending
        read = recent[key][-1] if source.random() > lying else source.choice([recent[key][0], source.choice(recent[key])])
        argument = (value if writes else None) if not keys else (key, value if writes else None)
        result = None if writes else read if not keys else (key, read)
        process = f"{client}/{lives.get(client, 0)}"
        made = operation(which, "write" if writes else "read", argument, None if crashed else result, (invoked, None), process=process)
        if crashed:
            lives[client] = lives.get(client, 0) + 1
        else:
            made = operation(which, made.function, argument, result, (invoked, clock), process=process)
        done.append(timed(made, invoked_at, None if crashed else now))
    return sorted(done, key=lambda one: one.invoked)


def random_stores(source: random.Random, *, pending: float) -> list[Operation]:
    """Generate a sequential history of puts, appends and gets.  Some gets return a stale or invented value."""
    held = {key: [""] for key in source.choice(["x", "xy"])}
    lives: dict[str, int] = {}
    lying = source.choice([0.05, 0.3, 0.8])
    done = []
    for number in range(source.randrange(2, 9)):
        client, key, function = source.choice("abc"), source.choice([*held]), source.choice(["get", "get", "append", "append", "put"])
        text = source.choice(["1", "2", "12", ""])
        process = f"{client}/{lives.get(client, 0)}"
        crashed = source.random() < pending
        lives[client] = lives.get(client, 0) + crashed
        if function == "get":
            found = source.choice([*held[key], text]) if source.random() < lying else held[key][-1]
        elif not crashed or source.random() < 0.5:
            held[key].append(text if function == "put" else held[key][-1] + text)
        result = None if crashed or function != "get" else found
        span = 2 * number, None if crashed else 2 * number + 1
        done.append(operation(number, function, key if function == "get" else (key, text), result, span, process=process))
    return done


def timed(one: Operation, invoked_at: float, completed_at: float | None) -> Operation:
    """Return a copy of the operation with the given timestamps."""
    return Operation(
        *(one.id, one.process, one.function, one.argument, one.outcome, one.result, one.error, one.invoked, one.completed),
        *(invoked_at, completed_at),
    )


def real_time(one: Operation, other: Operation) -> bool:
    """Return True if `one` completed before `other` was invoked."""
    return one.completed is not None and one.completed < other.invoked


def in_process(one: Operation, other: Operation) -> bool:
    """Return True if `one` precedes `other` in the same process."""
    return one.process == other.process and one.invoked < other.invoked


def within(seconds: float) -> Before:
    """Return the real-time order in which every read may have begun `seconds` earlier."""

    def before(one: Operation, other: Operation) -> bool:
        if not real_time(one, other):
            return False
        return other.function != "read" or not seconds or one.completed_at < other.invoked_at - seconds - 1e-9

    return before


def register(versions: int = 1) -> Step:
    """Return the step function of a register whose reads may return any of the last `versions` values."""

    def step(state: tuple[Any, ...], one: Operation) -> Any:
        if one.function == "write":
            return (*state, one.argument)[-versions:]
        return state if one.completed is None or one.result in state else REFUSED

    return step


def by_key(state: tuple[tuple[str, Any], ...], one: Operation) -> Any:
    """Apply an operation to a map of registers."""
    key, value = one.argument
    held = dict(state)
    if one.function == "write":
        return tuple(sorted({**held, key: value}.items()))
    return state if one.completed is None or held.get(key) == one.result[1] else REFUSED


def stores(state: tuple[tuple[str, str], ...], one: Operation) -> Any:
    """Apply a get, put or append to a map of strings."""
    held = dict(state)
    if one.function == "get":
        return state if one.completed is None or held.get(one.argument, "") == one.result else REFUSED
    key, text = one.argument
    return tuple(sorted({**held, key: text if one.function == "put" else held.get(key, "") + text}.items()))


def ordered(operations: Sequence[Operation], before: Before, step: Step, initial: Any) -> bool:
    """Return True if the completed operations, plus any pending ones, have an order that respects `before` and is legal for `step`."""
    seen: set[tuple[frozenset[int], Any]] = set()

    def extend(rest: frozenset[int], state: Any) -> bool:
        left = [one for one in operations if one.id in rest]
        if all(one.completed is None for one in left):
            return True
        if (rest, state) in seen:
            return False
        seen.add((rest, state))
        for one in left:
            if not any(before(other, one) for other in left if other is not one):
                following = step(state, one)
                if following is not REFUSED and extend(rest - {one.id}, following):
                    return True
        return False

    return extend(frozenset(one.id for one in operations), initial)


def chosen(operations: Sequence[Operation]) -> Iterator[list[Operation]]:
    """Yield each possible set of effective writes: all completed writes plus a subset of the pending ones."""
    writes = [one for one in operations if one.function == "write"]
    doubtful = [one for one in writes if one.completed is None]
    for size in range(len(doubtful) + 1):
        for happened in combinations(doubtful, size):
            yield [one for one in writes if one.completed is not None or one in happened]


def orders(writes: Sequence[Operation]) -> Iterator[tuple[Operation, ...]]:
    """Yield every order of `writes` that respects real time."""
    for order in permutations(writes):
        if not any(real_time(later, one) for place, one in enumerate(order) for later in order[place + 1 :]):
            yield order


def fits(read: Operation, order: Sequence[Operation]) -> bool:
    """Return True if `read` can be inserted into `order` directly after its value's write without violating real time."""
    for place in range(len(order) + 1):
        value = order[place - 1].argument if place else None
        late = any(real_time(read, one) for one in order[:place])
        if value == read.result and not late and not any(real_time(one, read) for one in order[place:]):
            return True
    return False


def regular(operations: Sequence[Operation], *, strong: bool) -> bool:
    """Return True if each read fits some order of the writes (Shao et al.).  With `strong`, all must fit the same order."""
    reads = [one for one in operations if one.function == "read" and one.completed is not None]
    for writes in chosen(operations):
        if strong and any(all(fits(read, order) for read in reads) for order in orders(writes)):
            return True
        if not strong and all(any(fits(read, order) for order in orders(writes)) for read in reads):
            return True
    return False


def safe(operations: Sequence[Operation]) -> bool:
    """Return True if each read with no concurrent write fits some order of the writes."""
    reads = [one for one in operations if one.function == "read" and one.completed is not None]
    for writes in chosen(operations):
        alone = [read for read in reads if all(real_time(one, read) or real_time(read, one) for one in writes)]
        if all(any(fits(read, order) for order in orders(writes)) for read in alone):
            return True
    return False


def guaranteed(guarantee: str, operations: Sequence[Operation], own: Mapping[int, int] = NOTHING) -> bool:
    """Return True if some order of writes makes every read return its newest visible write (Terry et al.).  Values must be unique.

    A list read sees all writers of its elements, and must be a prefix of the final list.  `own` gives, per read, the number of trailing
    elements that are exempt because its own transaction appended them.
    """
    reads = [one for one in operations if one.function == "read" and one.completed is not None]
    writes = [one for one in operations if one.function == "write"]
    source: dict[int, list[Operation]] = {}
    for read in reads:
        key, value = read.result
        held = value if isinstance(value, tuple) else () if value is None else (value,)
        source[read.id] = [one for item in held for one in writes if one.argument == (key, item)]
        if len(source[read.id]) < len(held) or any((read.completed or 0) < writer.invoked for writer in source[read.id]):
            return False
    seen = must_see(guarantee, reads, writes, source)
    read_by_somebody = {writer.id for row in source.values() for writer in row}
    happened = [one for one in writes if one.completed is not None or one.id in read_by_somebody]
    return any(
        all(newest(read, source[read.id], seen[read.id], order, own.get(read.id, 0)) for read in reads)
        for order in permutations(happened)
        if sorted_as_made(guarantee, order, reads, seen)
    )


def must_see(
    guarantee: str, reads: Sequence[Operation], writes: Sequence[Operation], source: dict[int, list[Operation]]
) -> dict[int, set[int]]:
    """Return the writes that each read must see, by applying the guarantee's definition to a fixed point."""
    everything = guarantee == "causal"
    monotonic = everything or guarantee in ("monotonic-reads", "monotonic-writes", "writes-follow-reads")
    seen: dict[int, set[int]] = {read.id: {one.id for one in source[read.id]} for read in reads}
    before: dict[int, set[int]] = {}
    while seen != before:
        before = {number: set(some) for number, some in seen.items()}
        for read in reads:
            if everything or guarantee == "read-your-writes":
                seen[read.id] |= {one.id for one in writes if in_process(one, read)}
            if monotonic:
                for other in reads:
                    if in_process(other, read):
                        seen[read.id] |= seen[other.id]
            for write in writes:
                if write.id in seen[read.id]:
                    if everything or guarantee == "monotonic-writes":
                        seen[read.id] |= {one.id for one in writes if in_process(one, write)}
                    if everything or guarantee == "writes-follow-reads":
                        for other in reads:
                            if in_process(other, write):
                                seen[read.id] |= seen[other.id]
    return seen


def sorted_as_made(guarantee: str, order: Sequence[Operation], reads: Sequence[Operation], seen: dict[int, set[int]]) -> bool:
    """Return True if the guarantee allows this order of writes."""
    everything = guarantee == "causal"
    for place, one in enumerate(order):
        for later in order[place + 1 :]:
            same_key = one.argument[0] == later.argument[0]
            if in_process(later, one) and (same_key or everything or guarantee == "monotonic-writes"):
                return False
            follows = everything or guarantee == "writes-follow-reads"
            if follows and any(later.id in seen[read.id] for read in reads if in_process(read, one)):
                return False
    return True


def newest(read: Operation, found: Sequence[Operation], seen: set[int], order: Sequence[Operation], own: int) -> bool:
    """Return True if a register read returned the newest visible write, or a list read returned all visible appends."""
    written = [one for one in order if one.argument[0] == read.argument[0]]
    visible = [one for one in written if one.id in seen]
    if not isinstance(read.result[1], tuple):
        return visible[-1:] == [*found]
    return visible == [*found] and written[: len(found) - own] == [*found[: len(found) - own]]


def apart(transactions: Sequence[Operation]) -> tuple[list[Operation], dict[int, int]]:
    """Split list transactions into single operations.  Also return the number of own appends at the end of each read.

    A transaction of unknown outcome counts as committed if one of its appends was read.
    """
    read = {(key, item) for one in transactions for function, key, value in one.result or () if function == "r" for item in value}
    found: list[Operation] = []
    own: dict[int, int] = {}
    for one in transactions:
        told: Any = one.argument if one.result is None else one.result
        mine: list[Any] = []
        for place, (function, key, value) in enumerate(told):
            number, invoked = len(found), 100 * one.invoked + 2 * place
            if function != "r":
                mine.append((key, value))
                happened = one.completed is not None or any((part[1], part[2]) in read for part in told if part[0] != "r")
                ended = invoked + 1 if happened else None
                found.append(operation(number, "write", (key, value), None, (invoked, ended), process=one.process))
            elif one.completed is not None:
                while own.get(number, 0) < len(value) and (key, value[-1 - own.get(number, 0)]) in mine:
                    own[number] = own.get(number, 0) + 1
                found.append(operation(number, "read", (key, None), (key, value), (invoked, invoked + 1), process=one.process))
    return found, own
