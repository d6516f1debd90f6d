"""Compare `@pytest.mark.killpoint` with frontrun (threads) and detangle (asyncio) on the programs of `_race_programs.py`.

    python -m venv peers && peers/bin/pip install . frontrun detangle
    PATH=peers/bin:$PATH frontrun python -m benchmarks.simulator.races

For a threaded program the figure is the CPU time to the first failure, without shrinking.  For an asyncio program it is the CPU time of one
run of the correct version.  The tools alternate in one process, and each figure is the median over the seeds.
"""

from __future__ import annotations

import statistics
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.simulator._race_programs import ASYNCIO, THREADED, Threaded
from benchmarks.support.command import Parser, Table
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


def measure(*searches: Search) -> list[tuple[float, list[int | None]]]:
    """Return the median CPU milliseconds of each search, and its result for each seed."""
    times: list[list[float]] = [[] for _ in searches]
    results: list[list[int | None]] = [[] for _ in searches]
    for seed in SEEDS:
        for place, search in enumerate(searches):
            start = time.process_time()
            results[place].append(search(seed))
            times[place].append(1000 * (time.process_time() - start))
    return list(zip(map(statistics.median, times), results, strict=True))


def count_found(results: list[int | None]) -> str:
    """Return on how many seeds a search failed."""
    return f"{sum(result is not None for result in results)} of {len(results)}"


def compare_threads() -> None:
    """Measure the time to the first failure."""
    table = Table("threads", "Killpoint finds", "ms", "frontrun finds", "ms", "ratio")
    for kind in THREADED:
        ours = partial(search_with_killpoint, run_in_threads, {"kind": kind, "fixed": False})
        (own, found), (other, theirs) = measure(ours, partial(search_with_frontrun, kind))
        assert search_with_killpoint(run_in_threads, {"kind": kind, "fixed": True}, 0) is None
        table.add_row(kind.__name__[1:], count_found(found), f"{own:.1f}", count_found(theirs), f"{other:.1f}", f"{own / other:.2f}")


def compare_asyncio() -> None:
    """Measure the time of one run."""
    table = Table("asyncio", "Killpoint finds", "ms a run", "detangle finds", "ms a run", "ratio")
    for program in ASYNCIO:
        buggy, fixed = (
            measure(partial(search_with_killpoint, program, {"fixed": fixed}), partial(search_with_detangle, partial(program, fixed=fixed)))
            for fixed in (False, True)
        )
        (own, alarms), (other, their_alarms) = fixed
        assert not any([*alarms, *their_alarms])
        found, theirs = (count_found(results) for _, results in buggy)
        table.add_row(program.__name__, found, f"{own / RUNS:.2f}", theirs, f"{other / RUNS:.2f}", f"{own / other:.1f}")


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
