"""Count the schedules that the default search needs for each kind of bug in docs/explanation/what-is-detected.md.

    python -m benchmarks.search.detection [--seeds 5] [--schedules 100] [CASE ...]

Each bug is planted in a server for trio, for asyncio and for threads.  A row has the worst of these searches.  The counts are the same on
every machine.  The exit code is 1 if a search misses its bug.
"""

import sys

from benchmarks.search._systems import load_test_module
from benchmarks.support.command import Parser, Table, parse_count
from killpoint.explore.campaign import search
from killpoint.sim.scenario import Scenario


def count_schedules(scenario: type[Scenario], seed: int, limit: int) -> int | None:
    """Return the number of schedules up to and including the first failure, or None if `limit` schedules pass."""
    numbers: set[int] = set()
    record = search(scenario, seed=seed, examples=limit, each=lambda number, _record: numbers.add(number))
    return None if record is None else len(numbers)


def main() -> int:
    """Run the searches, and print one row for each bug."""
    scenarios = load_test_module("detection_scenarios")
    parser = Parser(__doc__)
    parser.add_cases([bug.__name__ for bug in scenarios.BUGS])
    parser.add_argument("--seeds", type=parse_count, default=5, metavar="N", help="search with the seeds 0 to N - 1")
    parser.add_argument("--schedules", type=parse_count, default=100, metavar="N", help="give up after N schedules")
    options = parser.parse_args()
    table = Table("bug", "found", "schedules, most")
    has_missed = False
    for bug in options.cases:
        versions = [getattr(scenarios, f"{bug}On{runtime}") for runtime in scenarios.RUNTIMES]
        counts = [count_schedules(scenario, seed, options.schedules) for scenario in versions for seed in range(options.seeds)]
        found = [count for count in counts if count is not None]
        table.add_row(bug, f"{len(found)} of {len(counts)}", max(found, default="-"))
        if len(found) < len(counts):
            has_missed = True
    return int(has_missed)


if __name__ == "__main__":
    sys.exit(main())
