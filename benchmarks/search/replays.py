"""Check that searched runs have the digests of their replays in another process.

    python -m benchmarks.search.replays [--seed N] [--scale N] [CASE ...]

One process searches a system and saves each schedule.  Another replays the files in reverse order, so that a run meets other caches
than in the search.  The default is 1,000 runs, of which cheap systems get the most.  The exit code is 1 if a replay differs,
or else 2 if a package or a server is missing.
"""

import sys
import tempfile
from pathlib import Path

from benchmarks.search._bugs import can_load
from benchmarks.search._systems import PROTOCOLS, load
from benchmarks.search.services import FOLDER, SERVICES
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.optional import INCOMPLETE
from benchmarks.support.processes import call_in_new_process, read_children_cpu
from killpoint import Scenario
from killpoint.explore.campaign import search
from killpoint.explore.catalog import find_scenario
from killpoint.sim import codec
from killpoint.sim.session import run

RUNS = {"civictrust": 30, "statehouse": 20, "shardex": 20} | dict.fromkeys(PROTOCOLS, 30) | dict.fromkeys(SERVICES, 4)
RUNS |= {"quorum_register": 250, "atomic_commit": 200, "leases": 200, "trio_backup": 39, "trio_membership": 39}


def load_scenario(name: str) -> type[Scenario]:
    """Return the correct version of a system."""
    if name in PROTOCOLS:
        return load(name).SCENARIO
    return find_scenario(f"{FOLDER / name}.py:Corrected" if name in SERVICES else name)


def save_searched_runs(name: str, seed: int, count: int, folder: str) -> list[str]:
    """Save the first `count` schedules of a search, and return the digests of their runs."""
    scenario, digests = load_scenario(name), []

    def save(number, record):
        codec.write(Path(folder, f"{number}.json"), record.schedule)
        digests.append(record.digest)

    while len(digests) < count:  # a failure ends a search
        search(scenario, seed=seed, first=len(digests), examples=count, each=save)
    return digests


def list_differing(name: str, digests: list[str], folder: str) -> list[int]:
    """Replay the saved schedules, and return the numbers of those that get another digest."""
    scenario, differing = load_scenario(name), []
    for number in reversed(range(len(digests))):
        schedule = codec.read(Path(folder, f"{number}.json"), scenario).schedule
        if run(schedule, scenario).digest != digests[number]:
            differing.append(number)
    return sorted(differing)


def main() -> int:
    """Print one row for each system, and return the exit code."""
    parser = Parser(__doc__)
    parser.add_cases(RUNS)
    parser.add_argument("--seed", type=int, default=0, metavar="N", help="seed of each search (default: %(default)s)")
    parser.add_argument("--scale", type=parse_count, default=1, metavar="N", help="make N times as many runs")
    options = parser.parse_args()
    installed = list(filter(can_load, options.cases))
    table = Table("system", "runs", "CPU seconds", "schedules that differ")
    runs = differences = 0
    for name in installed:
        began = read_children_cpu()
        with tempfile.TemporaryDirectory() as folder:
            digests = call_in_new_process(save_searched_runs, name, options.seed, RUNS[name] * options.scale, folder)
            differing = call_in_new_process(list_differing, name, digests, folder)
        table.add_row(name, len(digests), f"{read_children_cpu() - began:.0f}", differing or "none")
        runs += len(digests)
        differences += len(differing)
    print(f"\n{runs - differences} of {runs} runs have the digest of their replay.")
    if differences:
        return 1
    return 0 if installed == options.cases else INCOMPLETE


if __name__ == "__main__":
    sys.exit(main())
