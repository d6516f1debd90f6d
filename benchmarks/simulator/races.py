"""Compare `@pytest.mark.killpoint` with frontrun (threads) and detangle (asyncio) on the programs of `_race_programs.py`.

    python -m venv peers && peers/bin/pip install . frontrun detangle
    PATH=peers/bin:$PATH frontrun python -m benchmarks.simulator.races

For a threaded program the figure is the CPU time to the first failure, without shrinking.  For an asyncio program it is the CPU time of one
run of the correct version.  The tools alternate in one process, and each figure is the median over the seeds.
"""

import statistics
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.simulator._race_programs import ASYNCIO, THREADED, Threaded
from benchmarks.support.command import Parser, Table
from benchmarks.support.optional import has_packages
from killpoint.explore.generate import generate
from killpoint.explore.marked.body import Body
from killpoint.explore.marked.scenario import make_scenario
from killpoint.properties._support.gc_control import gc_frozen
from killpoint.sim.session import run

RUNS, SEEDS = 200, range(9)

Search = Callable[[int], int | None]
"""Takes a seed.  Returns the number of runs up to the first failure, or None if there is none."""


def run_in_threads(kind: type[Threaded], *, fixed: bool) -> None:
    """Run a threaded program as a test would."""
    program = kind(fixed=fixed)
    threads = [threading.Thread(target=work) for work in (program.first, program.second)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert program.holds()


def search_with_killpoint(function: Callable[..., Any], arguments: dict[str, object], seed: int) -> int | None:
    """Run the marker's schedules.  Like the marker, run the one without noise twice."""
    scenario = make_scenario(Body(function, arguments), "races.py::test", Path(__file__), {"loop": "asyncio"})
    for number in range(RUNS - 1):
        if run(generate(scenario, seed, number), scenario).failure is not None:
            return number + 1 + (number > 0)
        if number == 0 and scenario.find_schedules(seed).repeat_quiet_run().failure is not None:
            return 2
    return None


def search_with_frontrun(kind: type[Threaded], _seed: int) -> int | None:
    """Run frontrun's systematic search, which has no seed."""
    import frontrun  # noqa: PLC0415  # so that --help works without it

    workers = [lambda program: program.first(), lambda program: program.second()]
    result = frontrun.explore(
        setup=partial(kind, fixed=False), workers=workers, invariant=kind.holds, max_executions=RUNS, reproduce_on_failure=0
    )
    return result.num_explored if result.property_holds is False else None


def search_with_detangle(function: Callable[..., Any], seed: int) -> int | None:
    """Run detangle with 2 ms of timer jitter.  A failure counts as one run."""
    import detangle  # noqa: PLC0415  # so that --help works without it

    async def test() -> None:
        await function()

    try:
        detangle.explore(test, runs=RUNS, seed=seed, database=None, timer_jitter=0.002)
    except detangle.BugFound:
        return 1
    return None


def measure(*searches: Search) -> tuple[list[float], list[list[int | None]]]:
    """Return the median CPU milliseconds of each search, and its result for each seed."""
    times: list[list[float]] = [[] for _ in searches]
    results: list[list[int | None]] = [[] for _ in searches]
    for seed in SEEDS:
        for place, search in enumerate(searches):
            start = time.process_time()
            results[place].append(search(seed))
            times[place].append(1000 * (time.process_time() - start))
    return list(map(statistics.median, times)), results


def count_found(results: list[int | None]) -> str:
    """Return on how many seeds a search failed."""
    return f"{sum(result is not None for result in results)} of {len(results)}"


def format_cells(results: list[list[int | None]], milliseconds: list[float]) -> list[str]:
    """Return each tool's finds and time, and the ratio of the times.  A missing peer gets dashes."""
    cells = []
    for found, spent in zip(results, milliseconds, strict=True):
        cells += [count_found(found), f"{spent:.2f}"]
    if len(results) == 1:
        return [*cells, "-", "-", "-"]
    return [*cells, f"{milliseconds[0] / milliseconds[1]:.2f}"]


def compare_threads() -> None:
    """Measure the time to the first failure."""
    has_peer = has_packages("frontrun")
    table = Table("threads", "Killpoint finds", "ms", "frontrun finds", "ms", "ratio")
    for kind in THREADED:
        searches = [partial(search_with_killpoint, run_in_threads, {"kind": kind, "fixed": False})]
        if has_peer:
            searches.append(partial(search_with_frontrun, kind))
        milliseconds, found = measure(*searches)
        assert search_with_killpoint(run_in_threads, {"kind": kind, "fixed": True}, 0) is None
        table.add_row(kind.__name__[1:], *format_cells(found, milliseconds))


def compare_asyncio() -> None:
    """Measure the time of one run."""
    has_peer = has_packages("detangle")

    def list_searches(program: Callable[..., Any], *, fixed: bool) -> list[Search]:
        searches: list[Search] = [partial(search_with_killpoint, program, {"fixed": fixed})]
        if has_peer:
            searches.append(partial(search_with_detangle, partial(program, fixed=fixed)))
        return searches

    table = Table("asyncio", "Killpoint finds", "ms a run", "detangle finds", "ms a run", "ratio")
    for program in ASYNCIO:
        _, found = measure(*list_searches(program, fixed=False))
        milliseconds, alarms = measure(*list_searches(program, fixed=True))
        assert not any(map(any, alarms))
        table.add_row(program.__name__, *format_cells(found, [spent / RUNS for spent in milliseconds]))


def main() -> None:
    """Print one table for each case."""
    cases = {"threads": compare_threads, "asyncio": compare_asyncio}
    parser = Parser(__doc__)
    parser.add_cases(cases)
    options = parser.parse_args()
    with gc_frozen():
        for name in options.cases:
            cases[name]()
            print()


if __name__ == "__main__":
    main()
