"""How long `killpoint crashes` takes with the bundled systems, beside what was asked for: 60 seconds on two cores.

    python benchmarks/crashes.py [--every 10] [SCENARIO ...]

Seconds are those of a clock and those of processors; where others use the machine, only the latter can be compared.  With `--every 10` each
tenth crash is carried out, and what all would take is reckoned from that.
"""

from __future__ import annotations

import argparse
import time
from multiprocessing import get_context
from resource import RUSAGE_CHILDREN, RUSAGE_SELF, getrusage

from killpoint.explore.catalog import find_scenario
from killpoint.explore.crashes.points import Outcome
from killpoint.explore.crashes.sweep import Survey
from killpoint.explore.crashes.workload import workload
from killpoint.properties.history import Value
from killpoint.sim.runtime.watchdog import watchdog

SYSTEMS = ("civictrust", "statehouse", "shardex")
ASKED_FOR = 60.0


def processor() -> float:
    """Seconds of processors that this process and those that it has started took."""
    return sum(usage.ru_utime + usage.ru_stime for usage in map(getrusage, (RUSAGE_SELF, RUSAGE_CHILDREN)))


def main() -> None:
    """Survey each system, and print a row."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("scenarios", nargs="*", default=SYSTEMS, metavar="SCENARIO")
    parser.add_argument("--operations", type=int, default=200)
    parser.add_argument("--every", type=int, default=1, help="carry out each N-th crash only")
    parser.add_argument("--jobs", type=int, default=2)
    options = parser.parse_args()
    print(f"{'system':12} {'boundaries':>10} {'crashes':>8} {'seconds':>8} {'processor':>10}   asked for: {ASKED_FOR:.0f} s on two cores")
    for name in options.scenarios:  # each in a process of its own, as with the command: what one leaves in memory makes copies dear
        settings = dict(workload(find_scenario(name), options.operations).settings)
        process = get_context("spawn").Process(target=measure, args=(name, settings, options.operations, options.every, options.jobs))
        process.start()
        process.join()


def measure(name: str, settings: dict[str, Value], operations: int, every: int, jobs: int) -> None:
    """Survey one system, and print its row."""
    watchdog.limit = 0.0  # its thread would keep this process from being copied
    began, used = time.monotonic(), processor()
    scenario = find_scenario(name)
    survey = Survey(scenario, workload(scenario, operations, settings=settings))
    plan = survey.plan()
    planned, took = time.monotonic(), processor()
    survey.carry_out(lambda _outcomes: None, ())
    followed, spent = time.monotonic(), processor()
    outcomes: list[Outcome] = []
    survey.carry_out(outcomes.extend, range(0, len(plan.crashes), every), jobs=jobs)
    share = len(plan.crashes) / max(len(outcomes), 1)
    # The run that all crashes have in common takes the same time, however many there are.
    seconds = followed - began + (time.monotonic() - followed - (followed - planned)) * share
    processors = spent - used + (processor() - spent - (spent - took)) * share
    wrong = sum(outcome.verdict != "valid" or bool(outcome.error) for outcome in outcomes)
    crossed = sum(row.crossed for row in plan.boundaries)
    said = f"   {wrong} did not hold" if wrong else ""
    reckoned = f"   reckoned from {len(outcomes):,}" if every > 1 else ""
    print(f"{name:12} {crossed:10,} {len(plan.crashes):8,} {seconds:8.1f} {processors:10.1f}{reckoned}{said}", flush=True)


if __name__ == "__main__":
    main()
