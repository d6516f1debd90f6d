"""Measure what the recovery check costs in healthy runs, and list its alarms, for docs/benchmarks/performance.md.

    python -m benchmarks.exploring.recovery [--schedules 20] [SCENARIO ...]

Each schedule runs with and without `check_hangs`, in alternating order.  The default scenarios are the bundled systems and the correct
protocols.  The exit code is 1 if a run fails.
"""

from __future__ import annotations

import sys
import time
from collections import Counter

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table
from killpoint.explore.catalog import find_scenario
from killpoint.explore.generate import generate_named
from killpoint.sim.session import run

PROTOCOLS = sorted((ROOT / "benchmarks" / "protocols").glob("*.py"))
SCENARIOS = ["civictrust", "statehouse", "shardex", *(f"{path}:SCENARIO" for path in PROTOCOLS)]


def measure(table: Table, reference: str, schedules: int) -> bool:
    """Print the row of one scenario.  Return True if all its runs passed."""
    scenario = find_scenario(reference)
    seconds = {True: 0.0, False: 0.0}
    alarms: Counter[str] = Counter()
    for number in range(schedules):
        schedule = generate_named(scenario, 1, number).schedule
        for is_checked in sorted(seconds, reverse=number % 2 == 1):
            scenario.check_hangs = is_checked
            began = time.process_time()
            record = run(schedule, scenario)
            seconds[is_checked] += time.process_time() - began
            if is_checked:
                alarms.update(doubt.code for doubt in record.doubts)
                alarms["failure"] += record.failure is not None
    listed = ", ".join(f"{code} in {runs}" for code, runs in alarms.items() if runs)
    table.add_row(scenario.label(), f"{seconds[False]:.2f}", f"{seconds[True] / seconds[False]:.3f}", listed or "none")
    return not alarms["failure"]


def main() -> int:
    """Measure the scenarios, and print a table."""
    parser = Parser(__doc__)
    parser.add_argument("scenarios", nargs="*", default=SCENARIOS, metavar="SCENARIO")
    parser.add_argument("--schedules", type=int, default=20)
    options = parser.parse_args()
    table = Table("scenario", "CPU seconds without the check", "ratio with it", "alarms")
    passed = [measure(table, reference, options.schedules) for reference in options.scenarios]
    return int(not all(passed))


if __name__ == "__main__":
    sys.exit(main())
