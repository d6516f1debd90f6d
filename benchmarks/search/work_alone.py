"""Give each main nemesis equal work alone.

    python -m benchmarks.search.work_alone [--cap WORK] [--every N] [--seed N] [CASE ...]

Each system is calibrated first, and that work does not count.  The cases are the bugs of `work.py` that may be used for tuning.
"""

import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from benchmarks.search._bugs import get_set, list_bugs, load_bug, select_installed
from benchmarks.search._work_results import Result, Search
from benchmarks.search.work import measure_search, sample_bugs
from benchmarks.support.command import Parser, Table, parse_count
from killpoint.explore.generate import calibrate, check_nemesis
from killpoint.explore.support.errors import NemesisRefusedError

NEMESES = (
    *("single-faults", "hand-overs", "lasting-fault", "long-runs", "unsynced-writes", "recovery-faults", "late-writes", "overlaps"),
    "short-runs",
    *("transaction-races", "bridge-restart", "double-crash", "fault-pairs", "leader-churn", "pause-race", "targeted", "poisson"),
)


def measure_alone(bug: str, seed: int, cap: int) -> Iterator[Result]:
    """Yield the result of each nemesis that applies to the bug's system."""
    _, system, planted = bug.split("/")
    with tempfile.TemporaryDirectory() as folder:
        scenario, mutant = load_bug(system, planted, Path(folder))
        calibration = calibrate(scenario)
        _ = calibration.points, calibration.election_seconds, calibration.usual_work, calibration.find_targets(mutant)
        for name in NEMESES:
            try:
                check_nemesis(scenario, name, mutant=mutant)
            except NemesisRefusedError:
                continue
            result = measure_search(Search(bug, seed, cap, name), scenario, mutant)
            print(result, file=sys.stderr, flush=True)
            yield result


def print_nemeses(results: Sequence[Result]) -> None:
    """Print a row for each nemesis.  A find by `poisson` in a schedule that the nemesis has declined does not count."""
    finds = [each for each in results if each.search.nemesis in each.nemeses]
    soonest = {each.search.bug: each.search.nemesis for each in sorted(finds, key=lambda each: -each.work)}
    table = Table("nemesis", "applies to", "finds", "finds soonest")
    for name in NEMESES:
        tried = sum(each.search.nemesis == name for each in results)
        found = sum(each.search.nemesis == name for each in finds)
        table.add_row(f"`{name}`", str(tried), str(found), str(list(soonest.values()).count(name)))


def main() -> None:
    """Run the searches and print the table."""
    parser = Parser(__doc__)
    parser.add_cases([bug for bug in list_bugs() if get_set(bug) not in ("held-out", "untuned")])
    parser.add_argument("--cap", type=parse_count, default=30_000, metavar="WORK", help="limit of one search (default: %(default)s)")
    parser.add_argument("--every", type=parse_count, default=1, metavar="N", help="take every Nth selected bug of each set")
    parser.add_argument("--seed", type=parse_count, default=1, metavar="N", help="the seed of each search (default: %(default)s)")
    options = parser.parse_args()
    bugs = select_installed(sample_bugs(options.cases, options.every))
    print_nemeses([result for bug in bugs for result in measure_alone(bug, options.seed, options.cap)])


if __name__ == "__main__":
    main()
