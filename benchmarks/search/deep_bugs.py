"""Measure shrinking, the search with rules, or false alarms on the systems in `systems/protocols/`.  `work.py` measures the default search.

    python -m benchmarks.search.deep_bugs [--production] [--seeds 3] [--seconds 60] (--shrink | --rules KIND | --clean N)
        [PROTOCOL[:MUTANT] ...]

Each search runs in a new process, so it pays for its own calibration.  Seconds are CPU time.  Each result is printed when it is known, and
a table follows at the end.  `--clean N` alone runs only the correct protocols.  The exit code is 1 if a correct protocol fails.

The protocols were written without looking at the generator.  Those in `_systems.HELD_OUT` must stay out of all tuning.
`--production` selects the systems in `systems/production/`, whose bugs are behind long timeouts and large thresholds.
`--rules` searches with a `ClusterMachine`: a `plain` one, one with an `invariant`, or one with a `rule`.  Both of these do nothing.
"""

import argparse
import statistics
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from typing import NamedTuple

from hypothesis import Phase, settings
from hypothesis.stateful import invariant, rule

from benchmarks.search._systems import HELD_OUT, PRODUCTION, PROTOCOLS, load
from benchmarks.support.command import Parser, Table
from killpoint import ClusterMachine
from killpoint.explore.campaign import search
from killpoint.explore.findings.finding import LIMIT
from killpoint.explore.shrink import Shrinker
from killpoint.explore.support.options import ExploreOptions
from killpoint.testing.machines.replays.source import MachineSource
from killpoint.testing.machines.search.config import configure
from killpoint.testing.machines.search.progress import Progress
from killpoint.testing.machines.search.stateful import explore_stateful


class Search(NamedTuple):
    """One search and its result.  `mutant` is None for the correct protocol, and `actions` is 0 if nothing was shrunk."""

    protocol: str
    mutant: str | None
    seed: int
    found: bool = False
    schedules: int = 0
    seconds: float = 0.0
    nemesis: str = ""
    actions: int = 0


def run_search(job: Search, options: argparse.Namespace) -> Search:
    """Search until the first failure or the limit, and shrink the failure if the options say so."""
    scenario, numbers = load(job.protocol).SCENARIO, []
    began = time.process_time()
    record = search(
        scenario,
        seed=job.seed,
        examples=options.clean if job.mutant is None else sys.maxsize,
        mutant=job.mutant,
        each=lambda number, _record: numbers.append(number),
        stop=lambda: job.mutant is not None and time.process_time() - began >= options.seconds,
    )
    job = job._replace(schedules=len(numbers), seconds=time.process_time() - began)
    if record is None:
        return job
    job = job._replace(found=True, nemesis=",".join(record.nemeses))
    if not options.shrink or job.seed != 1:
        return job
    began = time.process_time()
    return job._replace(actions=Shrinker(scenario, record, stop=lambda: time.process_time() - began >= LIMIT).shrink().actions)


def run_rules(job: Search, options: argparse.Namespace) -> Search:
    """Search with a `ClusterMachine` until the first failure or the limit."""

    def own(_state: ClusterMachine) -> None:
        pass

    members = {"plain": {}, "invariant": {"own": invariant()(own)}, "rule": {"own": rule()(own)}}[options.rules]
    kind = type("Rules", (ClusterMachine,), {"scenario": load(job.protocol).SCENARIO, "mutant": job.mutant, **members})
    chosen = ExploreOptions(seed=job.seed, seed_source="killpoint", examples=sys.maxsize if job.mutant else options.clean)
    config = configure(kind, settings(database=None, phases=[Phase.generate]), chosen, MachineSource(kind, kind))
    if job.mutant:
        config = replace(config, length=replace(config.length, limit=options.seconds))
    progress = Progress(config, kind.expected(), kind.scenario)
    failure = explore_stateful(kind, progress)
    return job._replace(found=failure is not None, schedules=progress.tally.schedules, seconds=progress.seconds)


def list_searches(options: argparse.Namespace) -> list[Search]:
    """Return the searches that the command line asks for."""
    jobs = []
    default = PRODUCTION if options.production else PROTOCOLS
    for name in options.names or default:
        protocol, _, mutant = name.partition(":")
        mutants = [mutant] if mutant else list(load(protocol).TRIGGERS)
        if options.rules or options.shrink:
            jobs += [Search(protocol, each, seed) for each in mutants for seed in range(1, options.seeds + 1)]
        if options.clean:
            jobs.append(Search(protocol, None, 1))
    return jobs


def print_table(title: str, results: list[Search]) -> None:
    """Print one row for each mutant, and the totals."""
    if not results:
        return
    print(f"\n{title}\n")
    table = Table("protocol", "mutant", "found", "schedules, median", "seconds, median", "actions, shrunk", "trigger")
    for protocol, mutant in dict.fromkeys((each.protocol, each.mutant) for each in results):
        some = [each for each in results if (each.protocol, each.mutant) == (protocol, mutant)]
        schedules, seconds = statistics.median(each.schedules for each in some), statistics.median(each.seconds for each in some)
        found, trigger = sum(each.found for each in some), len(load(protocol).TRIGGERS[mutant].actions)
        actions = some[0].actions or "-"
        table.add_row(protocol, f"`{mutant}`", f"{found} of {len(some)}", f"{schedules:,.0f}", f"{seconds:.1f}", actions, trigger)
    median = statistics.median(each.seconds for each in results)
    print(f"\nFound in {sum(each.found for each in results)} of {len(results)} searches; the median is {median:.1f} s.")


def main() -> int:
    """Run the searches, and print the results."""
    parser = Parser(__doc__)
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument("names", nargs="*", default=[], metavar="PROTOCOL[:MUTANT]")
    selection.add_argument("--production", action="store_true", help="search the systems in systems/production/")
    parser.add_argument("--seeds", type=int, default=3, help="search with the seeds 1 to N")
    parser.add_argument("--seconds", type=float, default=60.0, help="the CPU seconds of one search")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--rules", choices=["plain", "invariant", "rule"], help="search with a ClusterMachine")
    mode.add_argument("--shrink", action="store_true", help="shrink the finds of seed 1")
    parser.add_argument("--clean", type=int, default=0, metavar="N", help="run N schedules of each correct protocol")
    parser.add_argument("--jobs", type=int, default=2)
    options = parser.parse_args()
    if not (options.rules or options.shrink or options.clean):
        parser.error("give --rules, --shrink or --clean; benchmarks.search.work measures the default search")
    jobs, results = list_searches(options), []
    with ProcessPoolExecutor(options.jobs, max_tasks_per_child=1) as pool:
        for result in pool.map(run_rules if options.rules else run_search, jobs, [options] * len(jobs)):
            results.append(result)
            print(result, file=sys.stderr, flush=True)
    bugs, clean = [each for each in results if each.mutant], [each for each in results if not each.mutant]
    print_table("Held out from tuning:", [each for each in bugs if each.protocol in HELD_OUT])
    print_table("Used for tuning:", [each for each in bugs if each.protocol not in HELD_OUT + PRODUCTION])
    print_table("Production timeouts and thresholds:", [each for each in bugs if each.protocol in PRODUCTION])
    for each in clean:
        print(f"{each.protocol}: {each.schedules:,} schedules, {'A FALSE ALARM' if each.found else 'no alarm'}")
    return int(any(each.found for each in clean))


if __name__ == "__main__":
    sys.exit(main())
