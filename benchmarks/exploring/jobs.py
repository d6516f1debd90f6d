"""Compare the schedules per second of one test with one job and with several.  It needs that many idle cores.

    python -m benchmarks.exploring.jobs [--jobs 2] [--seconds 24] [--protocol quorum_register]

Each search has a fresh process, so it includes the calibration.  One job searches for the given time, and several jobs then run the same
schedules.  The serial part follows from the ratio by Amdahl's law.  It includes the measurements that every worker repeats, and the wait for
the last run.  Both are fixed costs, so a longer search has a smaller serial part.
"""

import sys
import tempfile
import time
from contextlib import chdir
from dataclasses import replace
from functools import partial
from importlib import import_module
from math import inf
from multiprocessing.connection import Connection

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import invariant, rule

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table, parse_count
from killpoint import ClusterMachine, Scenario, machine
from killpoint.explore.support.options import ExploreOptions
from killpoint.explore.support.workers import Worker
from killpoint.testing.machines.replays.source import MachineSource
from killpoint.testing.machines.runs.core import MachineCore
from killpoint.testing.machines.search.config import configure
from killpoint.testing.machines.search.numbered import explore_numbered
from killpoint.testing.machines.search.progress import Progress
from killpoint.testing.machines.search.stateful import explore_stateful

MANY_CORES = 16


def add_rules(tested: type[Scenario]) -> type[ClusterMachine]:
    """Return a machine with a rule and an invariant of its own."""

    class Rules(ClusterMachine):
        scenario = tested

        @rule(milliseconds=st.integers(1, 100))
        def wait(self, milliseconds: int) -> None:
            self.cluster.advance(milliseconds / 1000)

        @invariant()
        def no_dead_host_is_paused(self) -> None:
            assert set(self.cluster.down).isdisjoint(self.cluster.paused)

    return Rules


def search(kind: type[MachineCore], options: ExploreOptions, seconds: float, parent: Connection) -> None:
    """Send the number of schedules, the real seconds and this process's CPU seconds of one search."""
    config = configure(kind, settings(database=None), options, MachineSource(kind, kind))
    config = replace(config, length=replace(config.length, limit=seconds))
    began = time.process_time()
    progress = Progress(config, kind.expected(), kind.scenario)
    explore = explore_stateful if kind.is_stateful() else explore_numbered
    if explore(kind, progress) is not None or "jobs" in options.notes:
        raise RuntimeError(f"the search {options.notes.get('jobs', 'has failed')}")
    parent.send((progress.tally.schedules, progress.limit.wall_seconds, time.process_time() - began))


def measure(kind: type[MachineCore], jobs: int, examples: int, seconds: float) -> tuple[int, float, float]:
    """Return the result of `search` in a process and a folder of its own."""
    job = partial(search, kind, ExploreOptions(seed=1, examples=examples, jobs=jobs), seconds)
    with tempfile.TemporaryDirectory() as folder, chdir(folder), Worker.fork(job) as worker:
        return worker.receive()


def main() -> None:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    protocols = sorted(path.stem for path in (ROOT / "benchmarks/systems/protocols").glob("[a-z]*.py"))
    parser.add_argument("--protocol", choices=protocols, default="quorum_register")
    parser.add_argument("--jobs", type=parse_count, default=2)
    parser.add_argument("--seconds", type=parse_count, default=24, help="the length of each search with one job")
    options = parser.parse_args()
    jobs = options.jobs
    if jobs < 2:
        parser.error("--jobs must be at least 2")
    scenario = import_module(f"benchmarks.systems.protocols.{options.protocol}").SCENARIO
    table = Table("test", "schedules", "1 job", f"{jobs} jobs", "parent's CPU", "ratio", "serial part", f"implied for {MANY_CORES} cores")
    for name, kind in (("machine()", machine(scenario)), ("with rules", add_rules(scenario))):
        schedules, alone, _ = measure(kind, 1, sys.maxsize, options.seconds)
        _, together, parent = measure(kind, jobs, schedules, inf)
        ratio = alone / together
        serial = min(max((jobs / ratio - 1) / (jobs - 1), 0.0), 1.0)
        implied = 1 / (serial + (1 - serial) / MANY_CORES)
        times = [f"{seconds:.1f} s" for seconds in (alone, together, parent)]
        table.add_row(name, schedules, *times, f"{ratio:.2f}", f"{serial:.0%}", f"{implied:.1f}")


if __name__ == "__main__":
    main()
