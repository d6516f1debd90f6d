"""Measure whether the default search finds the bugs in `systems/process_bugs/`, and whether it accepts their corrections.

    python -m benchmarks.search.process_pairs [--schedules 100] [--clean 30] [--seed 1] [CASE ...]

Each search runs in a new process, and nothing is shrunk.  Seconds are CPU time, and include calibration and the hosts' processes.
A limit of 0 skips those searches.  The exit code is 1 if a correction fails, or else 2 if a search has no definite result.

The pairs were written from the manual, without looking at the simulator or the generator.  Do not adapt a pair to the search.
To shrink a failure, run `killpoint explore benchmarks/systems/process_bugs/scenarios.py:NAME_bug`, or the same with `NAME_correction`.
"""

import argparse
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from typing import NamedTuple

from benchmarks.support.command import Parser, Table
from benchmarks.support.optional import INCOMPLETE, has_packages
from benchmarks.support.processes import read_total_cpu
from benchmarks.systems.process_bugs import scenarios
from killpoint.explore.campaign import search
from killpoint.properties import Status
from killpoint.sim.record import Record


class Result(NamedTuple):
    """The result of one search.  `properties` names those that failed or were unknown.  A skipped search has no status."""

    status: Status | None = None
    schedules: int = 0
    seconds: float = 0.0
    properties: str = ""


def run_search(name: str, seed: int, limit: int) -> Result:
    """Search until the first failure or the limit.  A property that judged nothing counts as unknown."""
    numbers, unknown, judged = [], set(), Counter()

    def tally(number: int, record: Record) -> None:
        numbers.append(number)
        unknown.update(verdict.name for verdict in record.verdicts if verdict.status is Status.UNKNOWN)
        judged.update({key: each.count for key, each in record.judged.items()})

    began = read_total_cpu()
    record = search(getattr(scenarios, name), seed=seed, examples=limit, each=tally)
    seconds = read_total_cpu() - began
    if record is not None and record.status is Status.INVALID:
        return Result(Status.INVALID, len(numbers), seconds, record.failure.name)
    if record is not None:
        unknown.update(verdict.name for verdict in record.verdicts if verdict.status is Status.UNKNOWN)
    unknown.update(key for key in judged if judged[key] == 0)
    return Result(Status.UNKNOWN if unknown else Status.VALID, len(numbers), seconds, ", ".join(sorted(unknown)))


def run_in_new_process(name: str, seed: int, limit: int) -> Result:
    """Run one search, unless its limit is 0."""
    if limit == 0:
        return Result()
    with ProcessPoolExecutor(1, max_tasks_per_child=1) as pool:
        return pool.submit(run_search, name, seed, limit).result()


def format_cells(result: Result, *, invalid: str, valid: str) -> tuple[str, str]:
    """Return the table cells for a search's verdict and seconds."""
    if result.status is None:
        return "not run", "-"
    verdicts = {
        Status.INVALID: f"{invalid} at schedule {result.schedules} by {result.properties}",
        Status.UNKNOWN: f"unknown in {result.schedules}: {result.properties}",
        Status.VALID: f"{valid} in {result.schedules}",
    }
    return verdicts[result.status], f"{result.seconds:.1f}"


def format_totals(results: list[Result], *, invalid: str, valid: str) -> str:
    """Return the number of searches with each verdict, and their cost."""
    counts = Counter(each.status for each in results)
    schedules, seconds = sum(each.schedules for each in results), sum(each.seconds for each in results)
    verdicts = f"{counts[Status.INVALID]} {invalid}, {counts[Status.VALID]} {valid}, {counts[Status.UNKNOWN]} unknown"
    return f"{verdicts} ({schedules:,} schedules, {seconds:.1f} s)"


def parse_options() -> argparse.Namespace:
    """Parse and check the command line."""
    parser = Parser(__doc__)
    parser.add_cases(scenarios.PAIRS)
    parser.add_argument("--schedules", type=int, default=100, metavar="N", help="run at most N schedules of each bug")
    parser.add_argument("--clean", type=int, default=30, metavar="N", help="run N schedules of each correction")
    parser.add_argument("--seed", type=int, default=1, metavar="S")
    options = parser.parse_args()
    if min(options.schedules, options.clean) < 0:
        parser.error("--schedules and --clean must be 0 or more")
    return options


def main() -> int:
    """Run the searches, and print each pair's row when it is known."""
    options = parse_options()
    installed = [name for name in options.cases if not scenarios.PAIRS[name].gunicorn]
    if installed != options.cases and has_packages("gunicorn"):
        installed = options.cases
    bugs, corrections = [], []
    table = Table("pair", "bug", "seconds", "correction", "seconds")
    for name in installed:
        bugs.append(run_in_new_process(f"{name}_bug", options.seed, options.schedules))
        corrections.append(run_in_new_process(f"{name}_correction", options.seed, options.clean))
        bug = format_cells(bugs[-1], invalid="found", valid="missed")
        correction = format_cells(corrections[-1], invalid="FALSE ALARM", valid="valid")
        table.add_row(f"`{name}`", *bug, *correction)
    print("\nBugs:", format_totals(bugs, invalid="found", valid="missed"))
    print("Corrections:", format_totals(corrections, invalid="false alarms", valid="valid"))
    if any(each.status is Status.INVALID for each in corrections):
        return 1
    if any(each.status is Status.UNKNOWN for each in bugs + corrections):
        return 2
    return 0 if installed == options.cases else INCOMPLETE


if __name__ == "__main__":
    sys.exit(main())
