"""Measure how long `killpoint crashes` takes on the bundled systems.

    python -m benchmarks.exploring.crashes [--every 10] [SCENARIO ...]

The table shows wall time and CPU time.  On a shared machine only CPU time is comparable.  With `--every 10`, only every tenth crash runs,
and the total is extrapolated.
"""

import time
from multiprocessing import get_context

from benchmarks.support.command import Parser
from benchmarks.support.optional import can_run
from benchmarks.support.processes import read_total_cpu
from killpoint.explore.catalog import find_scenario
from killpoint.explore.crash_points.points import CrashOutcome
from killpoint.explore.crashes.sweep import CrashSweep
from killpoint.explore.crashes.workload import workload
from killpoint.properties.history import Value
from killpoint.sim.engines.watchdog import watchdog

SYSTEMS = ("civictrust", "statehouse", "shardex")


def main() -> None:
    """Sweep each system and print its row."""
    parser = Parser(__doc__)
    parser.add_argument("scenarios", nargs="*", default=SYSTEMS, metavar="SCENARIO")
    parser.add_argument("--operations", type=int, default=200)
    parser.add_argument("--every", type=int, default=1, help="run only every N-th crash")
    parser.add_argument("--jobs", type=int, default=2)
    options = parser.parse_args()
    print(f"{'system':12} {'boundaries':>10} {'crashes':>8} {'seconds':>8} {'CPU s':>10}")
    for name in filter(can_run, options.scenarios):  # one process each, because leftover memory slows down forking
        settings = dict(workload(find_scenario(name), options.operations).settings)
        process = get_context("spawn").Process(target=measure, args=(name, settings, options.operations, options.every, options.jobs))
        process.start()
        process.join()


def measure(name: str, settings: dict[str, Value], operations: int, every: int, jobs: int) -> None:
    """Sweep one system and print its row."""
    watchdog.limit = 0.0  # the watchdog thread would prevent forking
    began, used = time.monotonic(), read_total_cpu()
    scenario = find_scenario(name)
    survey = CrashSweep(scenario, workload(scenario, operations, settings=settings))
    plan = survey.plan()
    planned, took = time.monotonic(), read_total_cpu()
    survey.carry_out(lambda _outcomes: None, ())
    followed, spent = time.monotonic(), read_total_cpu()
    outcomes: list[CrashOutcome] = []
    survey.carry_out(outcomes.extend, range(0, len(plan.crashes), every), jobs=jobs)
    share = len(plan.crashes) / max(len(outcomes), 1)
    # The baseline run costs the same for any number of crashes, so it is not scaled.
    seconds = followed - began + (time.monotonic() - followed - (followed - planned)) * share
    processors = spent - used + (read_total_cpu() - spent - (spent - took)) * share
    wrong = sum(outcome.verdict != "valid" or bool(outcome.error) for outcome in outcomes)
    crossed = sum(row.crossed for row in plan.boundaries)
    said = f"   {wrong} not valid" if wrong else ""
    reckoned = f"   extrapolated from {len(outcomes):,}" if every > 1 else ""
    print(f"{name:12} {crossed:10,} {len(plan.crashes):8,} {seconds:8.1f} {processors:10.1f}{reckoned}{said}", flush=True)


if __name__ == "__main__":
    main()
