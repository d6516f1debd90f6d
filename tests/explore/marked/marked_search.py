"""Explore a function as the marker does, without pytest's reports."""

import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from killpoint.explore.generate import generate
from killpoint.explore.marked.body import Body
from killpoint.explore.marked.gaps import GapFinder
from killpoint.explore.marked.scenario import MarkedTest, make_scenario
from killpoint.sim.record import Record


def mark(test: Callable[..., Any], *, loop: str = "asyncio", preemption: bool = True, **arguments: object) -> type[MarkedTest]:
    return make_scenario(Body(test, arguments), "test.py::test", Path(__file__), {"loop": loop, "preemption": preemption})


def search(scenario: type[MarkedTest], runs: int, seed: int = 0) -> tuple[Record | None, GapFinder]:
    """Return the first failing run, which must not be the one without noise, and what the runs have tried."""
    gaps = GapFinder(scenario, seed)
    for number in range(runs):
        record = gaps.run(generate(scenario, seed, number))
        if record.failure is not None:
            assert number, record.failure
            return record, gaps
    return None, gaps


def find_failure(scenario: type[MarkedTest], runs: int, seed: int = 0) -> str | None:
    """Return the kind of the first failure, such as `crash:Deadlock`."""
    record, _ = search(scenario, runs, seed)
    return None if record is None or record.failure is None else record.failure.signature[1]


def run_together(*functions: Callable[[], object]) -> None:
    threads = [threading.Thread(target=function) for function in functions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
