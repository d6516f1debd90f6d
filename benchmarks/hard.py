"""Measure the linearizability search on hard histories.

    python benchmarks/hard.py [--without-fast] [NAME ...]

NAME selects the cases that contain it.  All histories come from the generator in `searching.py`.  There are two groups:

- `twenty`: compare-and-set registers with 20 clients, 10,000 operations and five values.  Each of ten seeds is checked as generated and
  with one stale read, in the middle for odd seeds and near the end for even seeds.
- `peers`: the histories that `porcupine.py` also runs through Porcupine.

Failed compare-and-sets are ignored, as in `killpoint check --model cas-register`.  Each history is checked in its own process, and is
`unknown` after 10 CPU seconds.  The time includes loading compiled code, but not compiling it.  Memory is the peak of the process.

A stale read returns a value that was certainly overwritten before the read began, so the correct verdict is known without a checker.  The
exit code is 1 if a verdict is wrong.
"""

from __future__ import annotations

import json
import resource
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence

import msgspec
from rich.console import Console
from rich.table import Table
from searching import saturated
from usage import exit_on_help

from killpoint.properties import CasRegister, Operation, Outcome, Register, Specification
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


def history(name: str) -> tuple[Specification, list[Operation], bool]:
    """Return the specification and operations of a named case, and whether the history is linearizable."""
    if name in PEERS:
        kind, clients, size, seed, stale = PEERS[name]
        specification = CasRegister() if kind == "cas" else Register()
        return specification, saturated(kind, clients, size, seed, stale=stale), not stale
    seed = int(name.split()[1])
    operations = saturated("cas", 20, 10_000, seed, values=VALUES)
    if name.endswith("stale"):
        return CasRegister(), plant_stale_read(operations, 0.5 if seed % 2 else 0.95), False
    return CasRegister(), operations, True


def check_case(name: str, fast: bool) -> dict[str, object]:
    """Check one history in this process, and return the verdict and its cost."""
    specification, operations, valid = history(name)
    began = time.process_time()
    analysis = analyse(specification, operations, None, lambda: time.process_time() - began > LIMIT, fast=fast)
    seconds = time.process_time() - began
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    return {"found": analysis.status.value, "valid": valid, "steps": analysis.steps, "seconds": seconds, "megabytes": peak}


def measured(name: str, fast: bool) -> dict[str, float | str | bool]:
    """Run `check_case` in a fresh process."""
    command = [sys.executable, __file__, "--case", name, *([] if fast else ["--without-fast"])]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    result: dict[str, float | str | bool] = json.loads(done.stdout)
    return result


def names() -> Iterator[str]:
    """Yield the names of all cases."""
    for seed in range(SEEDS):
        yield f"twenty: {seed} valid"
        yield f"twenty: {seed} stale"
    yield from PEERS


def main(arguments: list[str]) -> int:
    """Print the table.  Return 1 if a verdict is wrong."""
    fast = "--without-fast" not in arguments
    chosen = [argument for argument in arguments if not argument.startswith("--")]
    if "--case" in arguments:
        print(json.dumps(check_case(chosen[0], fast)))
        return 0
    table = Table("history", "seconds", "steps", "MB", "verdict")
    wrong = unknown = 0
    for name in names():
        group = "peers" if name in PEERS else "twenty"
        if chosen and not any(part in f"{group} {name}" for part in chosen):
            continue
        found = measured(name, fast)
        undecided = found["found"] == "unknown"
        right = undecided or (found["found"] == "valid") is found["valid"]
        unknown += undecided
        wrong += not right
        table.add_row(
            name, f"{float(found['seconds']):.2f}", f"{int(found['steps']):,}",
            f"{float(found['megabytes']):.0f}", f"{found['found']}{'' if right else '  WRONG'}",
        )  # fmt: skip
        print(f"{name}: measured", file=sys.stderr, flush=True)
    Console(width=120).print(table)
    print(f"{unknown} unknown, {wrong} wrong")
    return int(wrong > 0)


if __name__ == "__main__":
    exit_on_help(__doc__)
    sys.exit(main(sys.argv[1:]))
