"""Measure the time and memory that the checkers need for generated histories.

    python -m benchmarks.histories.checkers [--size N] [--fast | --no-fast] [CASE ...]

The modules in `cases/` describe the histories.  Each case runs in its own process.  Seconds are CPU time: the median of five checks for
`objects`, of three for `workloads`, and otherwise one check.  Peak memory includes the history, and added memory is the part of the peak
that the check causes.  `isolation/million` needs about 3 GB.

Growth is the time for a history divided by the time for a tenth of its size.  The exit code is 1 if a verdict is wrong.
"""

import argparse
import sys
from functools import partial
from textwrap import shorten
from typing import NamedTuple

from benchmarks.histories.cases import consistency, hard, isolation, objects, search, workloads
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.optional import has_packages
from benchmarks.support.processes import call_in_new_process, read_peak_megabytes
from benchmarks.support.timing import measure_cpu, measure_growth

CASES = objects.CASES | search.CASES | hard.CASES | workloads.CASES | consistency.CASES | isolation.CASES
GROWTH_FACTOR = 10


class Measurement(NamedTuple):
    """The verdict on one history, and its cost.  Memory is in megabytes."""

    status: str
    detail: str
    seconds: float
    peak: float
    added: float
    growth: float | None


def measure(name: str, size: int, *, fast: bool | None, with_growth: bool = False) -> Measurement:
    """Measure one case in a new process.  If `fast` is None, the case decides whether to use the compiled search."""
    return Measurement(*call_in_new_process(_measure_here, name, size, fast, with_growth))


def _measure_here(name: str, size: int, fast: bool | None, with_growth: bool) -> Measurement:
    case = CASES[name]
    check = case.check
    if case.fast is not None:
        check = partial(check, fast=case.fast if fast is None else fast)
    check_whole = partial(check, case.generate(size))
    before = read_peak_megabytes()
    seconds, result = measure_cpu(check_whole, case.repeats)
    peak = read_peak_megabytes()
    growth = None
    if with_growth:
        growth = measure_growth(partial(check, case.generate(size // GROWTH_FACTOR)), check_whole, case.comparisons)
    return Measurement(result.status.value, result.detail, seconds, peak, peak - before, growth)


def main() -> int:
    """Print the table.  Return 1 if a verdict is wrong."""
    parser = Parser(__doc__)
    parser.add_cases(CASES)
    parser.add_argument("--size", type=parse_count, metavar="N", help="operations in each history; stale reads need 1,000 or more")
    parser.add_argument(
        "--fast",
        action=argparse.BooleanOptionalAction,
        help="use the compiled search in `objects` (default: no), and `twenty` and `peers` (default: yes)",
    )
    options = parser.parse_args()
    is_compiled = any(CASES[name].fast for name in options.cases) if options.fast is None else options.fast
    if is_compiled and not has_packages("numba"):
        options.fast = False
    table = Table("case", "operations", "seconds", "peak MB", "added MB", "growth", "verdict", "detail")
    wrong = unknown = 0
    for name in options.cases:
        case = CASES[name]
        wrong_status = {True: "invalid", False: "valid", None: None}[case.valid]
        base = options.size or case.size
        sizes = [base, base * GROWTH_FACTOR] if case.comparisons else [base]
        for size in sizes:
            result = measure(name, size, fast=options.fast, with_growth=size > base)
            verdict = result.status
            unknown += verdict == "unknown"
            if verdict == wrong_status:
                wrong += 1
                verdict += ", WRONG"
            growth = "" if result.growth is None else f"{result.growth:.1f}"
            costs = f"{result.seconds:.3g}", f"{result.peak:.0f}", f"{result.added:.0f}", growth
            table.add_row(name, f"{size:,}", *costs, verdict, shorten(result.detail, 70))
    print(f"\n{unknown} unknown, {wrong} wrong")
    return int(wrong > 0)


if __name__ == "__main__":
    sys.exit(main())
