"""Measure what each nemesis adds to the others.

    python -m benchmarks.search.leave_out [--seeds 3] [--cap WORK] [--every N] [--alone NAME ...] [CASE ...]

1. The default search looks for each bug with each seed.
2. Each search is repeated without the nemesis that has found its bug.  Leaving out any other would only have saved work.
3. Each nemesis searches alone for the bugs that most seeds have missed, with the first seed and half of the cap.

The third step also covers the nemeses that run only on request, and those whose first turn comes after the cap.
Results are kept as in `work.py`.
"""

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from benchmarks import ROOT
from benchmarks.search._bugs import list_bugs, select_installed
from benchmarks.search._work_results import Result, Search
from benchmarks.search.work import digest_source, list_rows, run_searches, sample_bugs
from benchmarks.support.command import Parser, Table, parse_count
from killpoint.explore.nemeses.selection import available


def plan_repeats(results: Sequence[Result]) -> list[Search]:
    """Return each successful search without each of its nemeses."""
    return [replace(each.search, without=name) for each in results for name in each.nemeses if list_rows(name)]


def list_missed(results: Sequence[Result]) -> list[str]:
    """Return the bugs that most seeds have missed."""
    searches = Counter(each.search.bug for each in results)
    finds = Counter(each.search.bug for each in results if each.failure)
    return [bug for bug, count in searches.items() if 2 * finds[bug] < count]


def print_nemeses(repeats: Sequence[Result], alone: Sequence[Result]) -> None:
    """Print a row for each nemesis.  A find in a schedule that the nemesis has declined does not count."""
    table = Table("nemesis", "finds", "lost without it", "searches alone", "missed bugs that it finds alone")
    for name in available():
        own = [each for each in repeats if each.search.without == name]
        tried = [each for each in alone if each.search.nemesis == name and each.schedules]
        found = [each.search.bug.partition("/")[2] for each in tried if name in each.nemeses]
        table.add_row(f"`{name}`", len(own), sum(not each.failure for each in own), len(tried), ", ".join(found))


def main() -> None:
    """Run the searches and print the table."""
    parser = Parser(__doc__)
    parser.add_cases(list_bugs())
    parser.add_argument("--seeds", type=parse_count, default=3, metavar="N", help="search with the seeds 1 to N (default: %(default)s)")
    parser.add_argument("--cap", type=parse_count, default=150_000, metavar="WORK", help="limit of one search (default: %(default)s)")
    parser.add_argument("--every", type=parse_count, default=1, metavar="N", help="take every Nth selected bug of each set")
    parser.add_argument("--alone", nargs="*", choices=sorted(available()), default=[*available()], metavar="NAME", help="those of step 3")
    parser.add_argument("--keep", type=Path, default=ROOT / "build" / "work", metavar="FOLDER", help="the folder for resuming")
    parser.add_argument("--jobs", type=parse_count, default=1, metavar="N", help="searches at a time (default: %(default)s)")
    options = parser.parse_args()
    bugs, kept = select_installed(sample_bugs(options.cases, options.every)), options.keep / f"{digest_source()}.json"
    results = run_searches([Search(bug, seed, options.cap) for seed in range(1, options.seeds + 1) for bug in bugs], kept, options.jobs)
    repeats = run_searches(plan_repeats(results), kept, options.jobs)
    searches = [Search(bug, 1, options.cap // 2, name) for bug in list_missed(results) for name in options.alone]
    print_nemeses(repeats, run_searches(searches, kept, options.jobs))


if __name__ == "__main__":
    main()
