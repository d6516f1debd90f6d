"""Hard histories for the linearizability search, from the generator in `search.py`.  There are two groups:

- `twenty`: compare-and-set registers with 20 clients, 10,000 operations and five values.  Each of ten seeds is checked as generated and
  with one stale read, in the middle for odd seeds and near the end for even seeds.
- `peers`: the histories that `porcupine.py` also runs through Porcupine.

Failed compare-and-sets are ignored, as in `killpoint check --model cas-register`.  A history is `unknown` after 10 CPU seconds.  The time
includes loading compiled code, but not compiling it.

A stale read returns a value that was certainly overwritten before the read began, so the correct verdict is known without a checker.
"""

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial

import msgspec

from benchmarks.histories.cases.case import Case, Result
from benchmarks.histories.cases.search import SPECIFICATIONS, generate_history
from killpoint.properties import Operation, Outcome
from killpoint.properties.linearizability.checker import analyse

SEEDS = 10
VALUES = 5
LIMIT = 10.0

PEERS: dict[str, tuple[str, int, int, int, bool]] = {
    "register, 5 clients, stale": ("register", 5, 10_000, 1, True),
    "register, 10 clients, stale": ("register", 10, 10_000, 1, True),
    "register, 20 clients, valid": ("register", 20, 1_000, 1, False),
    "register, 20 clients, valid, long": ("register", 20, 10_000, 1, False),
    "register, 20 clients, stale, long": ("register", 20, 10_000, 1, True),
    "register, 5 clients, valid, long": ("register", 5, 100_000, 1, False),
    "cas-register, 10 clients, stale": ("cas", 10, 10_000, 2, True),
}
"""For each history: its kind, clients, operations, seed, and whether it has a stale read."""


def plant_stale_read(operations: Sequence[Operation], near: float) -> list[Operation]:
    """Return the history with one stale read, as close as possible to the fraction `near` of its length."""
    changed = list(operations)
    middle = int(near * len(operations))
    reads = [place for place, one in enumerate(operations) if one.function == "read" and one.ok]
    for place in sorted(reads, key=lambda place: abs(place - middle)):
        read = operations[place]
        for value in range(VALUES):
            if value != read.result and _overwritten(operations[max(0, place - 2000) : place + 100], read, value):
                changed[place] = msgspec.structs.replace(read, result=value)
                return changed
    raise AssertionError("no value is certainly overwritten anywhere")


def _overwritten(around: Sequence[Operation], read: Operation, value: int) -> bool:
    assert read.completed is not None
    before = [one for one in around if one.invoked < read.completed and _sets(one) == value]
    last = max((one.completed or sys.maxsize for one in before), default=0)
    others = [one for one in around if one.function == "write" and one.argument != value and one.completed is not None]
    return any(last < one.invoked and one.completed < read.invoked for one in others if one.completed is not None)


def _sets(one: Operation) -> object:
    if one.function == "read" or one.outcome is Outcome.FAIL:
        return None
    return one.argument[1] if isinstance(one.argument, tuple) else one.argument


def _generate_twenty(seed: int, size: int, *, stale: bool) -> list[Operation]:
    operations = generate_history("cas", 20, size, seed, values=VALUES)
    if stale:
        return plant_stale_read(operations, 0.5 if seed % 2 else 0.95)
    return operations


def _make_case(kind: str, generate: Callable[..., list[Operation]], size: int, *, stale: bool) -> Case:
    specification = SPECIFICATIONS[kind]

    def check(operations: list[Operation], *, fast: bool) -> Result:
        began = time.process_time()
        analysis = analyse(specification, operations, None, lambda: time.process_time() - began > LIMIT, fast=fast)
        return Result(analysis.status, f"{analysis.steps:,} steps")

    return Case(partial(generate, stale=stale), check, size, valid=not stale, fast=True, specification=specification)


def _list_cases() -> Iterator[tuple[str, Case]]:
    for seed in range(SEEDS):
        yield f"twenty/{seed} valid", _make_case("cas", partial(_generate_twenty, seed), 10_000, stale=False)
        yield f"twenty/{seed} stale", _make_case("cas", partial(_generate_twenty, seed), 10_000, stale=True)
    for name, (kind, clients, size, seed, stale) in PEERS.items():
        yield f"peers/{name}", _make_case(kind, partial(generate_history, kind, clients, seed=seed), size, stale=stale)


CASES = dict(_list_cases())
