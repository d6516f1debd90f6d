"""Measure the simulated work until the search finds each planted bug, for docs/benchmarks/track-record.md.

    python -m benchmarks.search.work [--seeds 3] [--cap WORK] [--every N] [--nemesis NAME] [--record FILE] [--against FILE] [CASE ...]

Work is `EventLog.work`, summed over all runs of a search, including calibration and rehearsals.  It depends on no clock.  A search that
has not found its bug within the cap is a miss, and counts as the cap.  With `--nemesis`, so does one to which that nemesis does not apply.

`--against` repeats the recorded searches of the selected cases, with their own seeds and caps.  The exit code is 1 if the work has clearly
risen, or else 2 if a selected service is not installed.

Each result is saved in `--keep` under a digest of the source, so the same command resumes after an interruption.

To measure an older commit, copy this folder over the one in its checkout.  Never tune the search on `held-out` or `untuned`.
"""

import argparse
import hashlib
import itertools
import multiprocessing
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from pathlib import Path
from typing import Any
from unittest import mock

from msgspec.structs import replace

import killpoint
from benchmarks import ROOT
from benchmarks.search._bugs import get_set, list_bugs, load_bug, select_installed
from benchmarks.search._guide_mutants import EXAMPLES
from benchmarks.search._work_results import CLEAR_RISE, Result, Search, has_risen, print_results, read_results, write_results
from benchmarks.support.command import Parser, parse_count
from benchmarks.support.optional import INCOMPLETE
from killpoint.explore.calibration import Calibration
from killpoint.explore.campaign import search
from killpoint.explore.generate import check_nemesis
from killpoint.explore.nemeses.default import ADDITIONS, SHARES
from killpoint.explore.nemeses.selection import available
from killpoint.explore.nemeses.shares import Share
from killpoint.explore.support.errors import NemesisRefusedError
from killpoint.sim.record import Record
from killpoint.sim.recording.event_log import EventLog
from killpoint.sim.scenario import Scenario


def list_rows(nemesis: str | None) -> list[Share]:
    """Return the rows of the default search that have this nemesis."""
    return [row for row in (*SHARES, *ADDITIONS.values()) if row.nemesis.name == nemesis]


def measure(job: Search) -> Result:
    """Search until the first failure or the cap.  Call it in a new process, because a process calibrates a scenario only once."""
    _, system, planted = job.bug.split("/")
    for row in list_rows(job.without):
        row.share = 0
    # A stored calibration would make a second search cheaper.
    with tempfile.TemporaryDirectory() as folder, mock.patch.object(Calibration, "_open_cache", return_value=None):
        scenario, mutant = load_bug(system, planted, Path(folder))
        try:
            check_nemesis(scenario, job.nemesis, mutant=mutant)
        except NemesisRefusedError:
            return Result(job, job.cap, 0)
        return measure_search(job, scenario, mutant)


def measure_search(job: Search, scenario: type[Scenario], mutant: str | None) -> Result:
    """Search a loaded scenario.  Measurements that its calibration already has cost nothing."""
    logs: list[EventLog] = []
    works: list[int] = []
    initialize = EventLog.__init__

    # The search reports one run for each schedule.  Only the event logs reveal the others.
    def watch_log(log: EventLog, *args: Any, **kwargs: Any) -> None:
        initialize(log, *args, **kwargs)
        logs.append(log)

    def count_work(_number: int, _record: Record) -> None:
        works.append(sum(log.work for log in logs))
        logs.clear()

    with mock.patch.object(EventLog, "__init__", watch_log):
        record = search(
            scenario,
            seed=job.seed,
            examples=job.cap,
            mutant=mutant,
            nemesis=job.nemesis,
            each=count_work,
            stop=lambda: sum(works) >= job.cap,
        )
    if record is None or record.failure is None or sum(works) > job.cap:
        return Result(job, job.cap, len(works))
    return Result(job, sum(works), len(works), record.failure.name, tuple(record.nemeses))


def digest_source() -> str:
    """Return a digest of Python's version, the imported Killpoint and the systems under test."""
    checkout = Path(killpoint.__path__[0]).parent
    folders = [checkout / name for name in ("killpoint", "model", "properties", "sim")]
    digest = hashlib.sha256(sys.version.encode())
    for folder in [*folders, ROOT / "benchmarks"]:
        for path in sorted(folder.rglob("*.py")):
            digest.update(path.read_bytes())
    for example in EXAMPLES.values():
        digest.update(example.source(None).encode())
    return digest.hexdigest()[:12]


def run_searches(jobs: Sequence[Search], kept: Path, processes: int) -> list[Result]:
    """Return the result of each search.  Run those that are not in the file `kept`, and add them to it."""
    saved = read_results(kept) if kept.exists() else []
    results = {each.search: each for each in saved}
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(["benchmarks.search._bugs", "killpoint.explore.campaign.loop"])  # imports cost more than many searches
    pool = ProcessPoolExecutor(processes, context, max_tasks_per_child=1)
    try:
        for future in as_completed([pool.submit(measure, job) for job in jobs if job not in results]):
            result = future.result()
            results[result.search] = result
            write_results(kept, results.values())
            print(result, file=sys.stderr, flush=True)
    finally:
        pool.shutdown(cancel_futures=True)
    return [results[job] for job in jobs]


def sample_bugs(bugs: Sequence[str], every: int) -> list[str]:
    """Return the first bug of each set in alphabetical order, and then one in `every`."""
    sample = []
    for _, members in itertools.groupby(sorted(bugs), get_set):
        sample += list(members)[::every]
    return sample


def plan_searches(options: argparse.Namespace) -> tuple[list[Search], list[Result]]:
    """Return the searches to run, and the recorded results to compare them with."""
    bugs = sample_bugs(options.cases, options.every)
    if options.against:
        old = [each for each in read_results(options.against) if each.search.bug in bugs]
        if not old:
            raise ValueError(f"{options.against} has none of the selected bugs; select other cases")
        return [replace(each.search, nemesis=options.nemesis) for each in old], old
    seeds = range(1, options.seeds + 1)
    return [Search(bug, seed, options.cap, options.nemesis) for seed in seeds for bug in bugs], []


def main() -> int:
    """Run the searches, print the table, and return the exit code."""
    parser = Parser(__doc__)
    parser.add_cases(list_bugs())
    parser.add_argument("--seeds", type=parse_count, default=3, metavar="N", help="search with the seeds 1 to N (default: %(default)s)")
    parser.add_argument("--cap", type=parse_count, default=1_000_000, metavar="WORK", help="limit of one search (default: %(default)s)")
    parser.add_argument("--every", type=parse_count, default=1, metavar="N", help="take every Nth selected bug of each set")
    parser.add_argument("--nemesis", choices=sorted(available()), metavar="NAME", help="search with this nemesis alone")
    parser.add_argument("--record", type=Path, metavar="FILE", help="write the results to this file")
    parser.add_argument("--against", type=Path, metavar="FILE", help="repeat the searches in this file, and compare the work")
    parser.add_argument("--keep", type=Path, default=ROOT / "build" / "work", metavar="FOLDER", help="the folder for resuming")
    parser.add_argument("--jobs", type=parse_count, default=1, metavar="N", help="searches at a time (default: %(default)s)")
    options = parser.parse_args()
    try:
        jobs, old = plan_searches(options)
    except ValueError as error:
        parser.error(str(error))
    bugs = sorted({job.bug for job in jobs})
    installed = select_installed(bugs)
    if not installed:
        return INCOMPLETE
    jobs = [job for job in jobs if job.bug in installed]
    old = [each for each in old if each.search.bug in installed]
    new = run_searches(jobs, options.keep / f"{digest_source()}.json", options.jobs)
    print_results(new, old)
    if options.record:
        write_results(options.record, new)
    if old and has_risen(old, new):
        print(f"The search needs at least {CLEAR_RISE} times the work in {options.against}. If that is intended, use --record.")
        return 1
    return 0 if installed == bugs else INCOMPLETE


if __name__ == "__main__":
    sys.exit(main())
