"""Measure the share of a healthy search that the check of recovery takes, and list its alarms.

    python -m benchmarks.exploring.recovery [--schedules 100] [SCENARIO ...]

The default scenarios are the bundled systems and the correct protocols.  The exit code is 1 if a run fails.
"""

import sys
import time
from collections import Counter
from collections.abc import Callable
from typing import Any
from unittest.mock import patch

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table
from benchmarks.support.optional import INCOMPLETE, can_run
from killpoint.explore.campaign import search
from killpoint.explore.catalog import find_scenario
from killpoint.sim.record import Record
from killpoint.sim.recovery import judge
from killpoint.sim.recovery.case import Case

PROTOCOLS = sorted((ROOT / "benchmarks" / "systems" / "protocols").glob("*.py"))
SCENARIOS = ["civictrust", "statehouse", "shardex", *(f"{path}:SCENARIO" for path in PROTOCOLS)]


def measure(table: Table, reference: str, schedules: int) -> bool:
    """Print the row of one scenario.  Return True if all its runs passed."""
    scenario = find_scenario(reference)
    seconds: Counter[str] = Counter()
    alarms: Counter[str] = Counter()

    def time_calls(name: str, function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: object, **keywords: object) -> object:
            began = time.process_time()
            try:
                return function(*arguments, **keywords)
            finally:
                seconds[name] += time.process_time() - began

        return call

    def check_recovery(case: Case, tear_down: Callable[[], None]) -> object:
        return timed_check(case, time_calls("teardown", tear_down))  # every run is torn down, with or without the check

    def count_alarms(_number: int, record: Record) -> None:
        alarms.update(doubt.code for doubt in record.doubts)
        alarms["failure"] += record.failure is not None

    timed_check = time_calls("check", judge.check_recovery)
    timed_parts = {name: time_calls("check", getattr(judge, name)) for name in ("open_case", "check_silence")}
    with patch.multiple(judge, check_recovery=check_recovery, **timed_parts):
        time_calls("search", search)(scenario, seed=1, examples=schedules, each=count_alarms)
    share = (seconds["check"] - seconds["teardown"]) / seconds["search"]
    listed = ", ".join(f"{code} in {runs}" for code, runs in alarms.items() if runs)
    table.add_row(scenario.label(), f"{seconds['search']:.1f}", f"{share:.1%}", listed or "none")
    return not alarms["failure"]


def main() -> int:
    """Measure the scenarios, and print a table."""
    parser = Parser(__doc__)
    parser.add_argument("scenarios", nargs="*", default=SCENARIOS, metavar="SCENARIO")
    parser.add_argument("--schedules", type=int, default=100)
    options = parser.parse_args()
    table = Table("scenario", "CPU seconds", "share of the check", "alarms")
    passed = [measure(table, reference, options.schedules) for reference in filter(can_run, options.scenarios)]
    if not all(passed):
        return 1
    return 0 if len(passed) == len(options.scenarios) else INCOMPLETE


if __name__ == "__main__":
    sys.exit(main())
