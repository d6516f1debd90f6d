"""Switch built-in nemeses off, alone and in groups, and measure what the default search loses, for docs/benchmarks/track-record.md.

    python -m benchmarks.search.ablation [--seeds 3] [--seconds 20] [--jobs 2] [--keep FOLDER] [--without NAME+NAME ...] [SCENARIO ...]

Schedules are drawn independently, so a search without a nemesis is the default search without the schedules that use it.  One pass over the
numbered schedules therefore serves all nemeses.  It ends when each of those searches has found the bug or has spent its CPU seconds.

A scenario is an installed one, an example of the guide, a protocol that is not held out, or `stories`.  Those are the bugs for which single
nemeses were written.  Each bug's result is saved in the folder `--keep`, so the work can be resumed.
"""

from __future__ import annotations

import argparse
import gc
import itertools
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import msgspec

from benchmarks import ROOT
from benchmarks.search import track_record
from benchmarks.search._systems import HELD_OUT, PROTOCOLS, load, load_test_module
from benchmarks.support.command import Parser, Table
from killpoint.explore.generate import calibrate, generate_named
from killpoint.explore.nemeses.default import DIRECTED, is_directed
from killpoint.explore.nemeses.selection import available
from killpoint.properties._support.atomic_write import write_atomically
from killpoint.sim.scenario import Scenario
from killpoint.sim.session import run

NOTHING = "nothing"
"""The row of the search with all nemeses."""
GROUPS = ("bridge-restart+double-crash+fault-pairs+leader-churn+pause-race", "slow-disk+late-messages+partial-broadcasts")
"""Nemeses that can stand in for each other, so that removing only one shows no loss."""
TUNING = [name for name in PROTOCOLS if name not in HELD_OUT]

STORIES = {
    "ForgetsPromises": "test_bridge_restart",
    "AcceptDoesNotPromise": "test_quorum_contention",
    "LongestLogWins": "test_stale_leader",
    "Tickets": "test_leader_pause",
}


class Search(msgspec.Struct):
    """One search for one bug, without one nemesis.  `seconds` is CPU time."""

    seconds: float = 0.0
    found: bool = False


Bug = tuple[str, str, int]
"""A scenario's name, a mutant, and the seed of its searches."""

Searches = dict[str, Search]
"""The searches for one bug, by the names of the nemeses that are off."""


def load_bug(name: str, mutant: str, keep: Path) -> tuple[type[Scenario], str | None]:
    """Return the scenario and the mutant to plant."""
    if name == "stories":
        return getattr(load_test_module(STORIES[mutant]), mutant), None
    if name in TUNING:
        return load(name).SCENARIO, mutant
    return track_record.subject(track_record.Hunt(name, mutant, 0), keep / "programs")


def search_bug(bug: Bug, options: argparse.Namespace) -> Searches:
    """Run all searches for one bug, or return their saved result."""
    system, planted, seed = bug
    kept = options.keep / f"{system}-{planted}-{seed}-{options.seconds:g}.json"
    if kept.exists() and list(saved := msgspec.json.decode(kept.read_bytes(), type=Searches)) == options.without:
        return saved
    scenario, mutant = load_bug(system, planted, options.keep)
    _ = calibrate(scenario).points  # calibrate outside the measured time
    gc.collect()
    gc.freeze()  # as in a search
    searches = {name: Search() for name in options.without}
    for number in itertools.count():
        running = [name for name, each in searches.items() if not each.found and each.seconds < options.seconds]
        if not running or number >= 10_000:
            break
        if running == [DIRECTED] and is_directed(scenario, number):  # drawing it would cost a run
            continue
        began = time.process_time()
        schedule, used, record, *_ = generate_named(scenario, seed, number, mutant=mutant)
        served = [searches[name] for name in running if set(name.split("+")).isdisjoint(used)]
        if not served:
            continue
        failed = (record or run(schedule, scenario)).failure is not None
        for each in served:
            each.seconds += time.process_time() - began
            each.found = failed
    write_atomically(kept, [msgspec.json.encode(searches)])
    return searches


def list_bugs(names: list[str], seeds: int) -> list[Bug]:
    """Return each bug with each seed."""
    mutants = {name: list(each) for name, each in track_record.catalog()[0].items()}
    mutants |= {name: list(load(name).TRIGGERS) for name in TUNING}
    mutants["stories"] = list(STORIES)
    return [(name, mutant, seed) for seed in range(1, seeds + 1) for name in names or mutants for mutant in mutants[name]]


def print_table(results: dict[Bug, Searches]) -> None:
    """Print one row for each nemesis.  A miss counts with its full time."""
    table = Table("without", "found", "CPU seconds", "lost, or twice as slow")
    for name in next(iter(results.values())):
        found = sum(searches[name].found for searches in results.values())
        seconds = sum(searches[name].seconds for searches in results.values())
        worse = [f"`{mutant}`" for (_, mutant, _), searches in results.items() if is_worse(searches[name], searches[NOTHING])]
        table.add_row(name, f"{found} of {len(results)}", f"{seconds:.0f}", ", ".join(worse))


def is_worse(without: Search, default: Search) -> bool:
    """Return True if a search lost the bug, or needed twice the time and at least two seconds more."""
    if not default.found:
        return False
    return not without.found or without.seconds > default.seconds + max(default.seconds, 2.0)


def main() -> None:
    """Run the searches, and print the table."""
    parser = Parser(__doc__)
    parser.add_argument("names", nargs="*", metavar="SCENARIO")
    parser.add_argument("--seeds", type=int, default=3, help="search with the seeds 1 to N")
    parser.add_argument("--seconds", type=float, default=20.0, help="the CPU seconds of one search")
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--keep", type=Path, default=ROOT / "build" / "ablation")
    parser.add_argument(
        "--without", action="append", metavar="NAME+NAME", help="a row of the table (default: each nemesis, and two groups)"
    )
    options = parser.parse_args()
    options.without = [NOTHING, *(options.without or (*available(), *GROUPS))]
    options.keep.mkdir(parents=True, exist_ok=True)
    bugs, results = list_bugs(options.names, options.seeds), {}
    with ProcessPoolExecutor(options.jobs) as pool:
        for bug, searches in zip(bugs, pool.map(search_bug, bugs, itertools.repeat(options)), strict=True):
            results[bug] = searches
            print(*bug, searches[NOTHING], file=sys.stderr, flush=True)
    print_table(results)


if __name__ == "__main__":
    main()
