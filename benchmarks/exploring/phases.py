"""Split the start of the searches of three protocols, three apps and three machines into phases.

    python -m benchmarks.exploring.phases [--schedules 60] [--seed 1] [--against PYTHON] [CASE ...]

Each search runs in a new process with an empty cache, and all nine systems are correct.  The CPU time leaves out the import of the scenario.
The phases are percentages of it, from ten samples of the stack per second.  A sample counts for the first column that matches, so
`calibration` includes the recovery phases of its own runs.

With --against, the same searches also use the Killpoint that is installed for another interpreter.  A speed above 1 means that this
checkout runs more schedules per CPU second.
"""

import os
import time
from collections import Counter
from collections.abc import Callable
from contextlib import chdir, redirect_stdout
from functools import partial
from io import StringIO
from statistics import geometric_mean
from tempfile import TemporaryDirectory
from types import FrameType

from greenlet import getcurrent
from hypothesis import settings
from hypothesis.stateful import invariant, rule

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.processes import call_in_new_process
from killpoint import ClusterMachine, Scenario
from killpoint.explore.campaign.loop import search
from killpoint.explore.campaign.sampling_timer import sample_main_thread
from killpoint.explore.catalog import find_scenario
from killpoint.explore.support.options import ExploreOptions, use

CASES = {
    "protocol/multi_paxos": "benchmarks/systems/protocols/multi_paxos.py:MultiPaxos",
    "protocol/quorum_register": "benchmarks/systems/protocols/quorum_register.py:QuorumRegister",
    "protocol/raft_tcp": "benchmarks/systems/protocols/raft_tcp.py:Raft",
    "app/aiohttp": "benchmarks/systems/services/aiohttp_retry.py:Corrected",
    "app/flask": "benchmarks/systems/services/flask_pid_file.py:Corrected",
    "app/statehoused": "examples/bundled/statehouse_daemon.py:Daemon",
    "machine/atomic_commit": "benchmarks/systems/protocols/atomic_commit.py:AtomicCommit",
    "machine/civictrust": "civictrust",
    "machine/socket_journal": "benchmarks/systems/services/socket_journal.py:Corrected",
}

PHASES = {
    "calibration": ("Calibration._recall", "prepare_hosts", "choose_reload", "warm_up"),
    "survey": ("extend_list", "list_cases"),
    "reruns": ("check_first_run", "find_fault_free_failure", "repeat_with_catch_up"),
    "long runs": ("long_runs", "play_long_run"),
    "start and end": ("Session._kp_open", "Session._tear_down", "Session.close", "Session._dissolve", "Drive.__enter__", "Drive.__exit__"),
    "probes": ("judge_recovery",),
    "verdicts": ("Session._make_record",),
    "recovery": ("RecoveryPhase.run",),
    "actions": ("run_with", "Session.apply", "Session.calm", "World.run_to", "World.run_until"),
}
"""The functions that mark each phase."""
OTHER = "other"


def find_phase(frame: FrameType | None) -> str:
    """Return the phase of a sample."""
    outermost = getcurrent()
    while outermost.parent is not None:
        outermost = outermost.parent
    frame = outermost.gr_frame or frame  # a simulated thread has a stack of its own
    functions = set()
    while frame is not None:
        functions.add(frame.f_code.co_qualname)
        frame = frame.f_back
    return next((phase for phase, marks in PHASES.items() if functions.intersection(marks)), OTHER)


def search_scenario(scenario: type[Scenario], schedules: int, seed: int) -> None:
    """Search as `killpoint explore` does."""
    record = search(scenario, seed=seed, examples=schedules)
    assert record is None, record.failure


def search_machine(system: type[Scenario], schedules: int, seed: int) -> None:
    """Search with a machine that has a rule and an invariant of its own."""

    class Machine(ClusterMachine):
        scenario = system

        @rule()
        def rest(self) -> None:
            self.cluster.advance(0.1)

        @invariant()
        def only_declared_roles_are_held(self) -> None:
            assert not self.cluster.find(role="usurper")

    Machine.TestCase.settings = settings(database=None, deadline=None)
    with use(ExploreOptions(seed=seed, examples=schedules)):
        Machine.TestCase("runTest").runTest()


def split_time(work: Callable[[], None]) -> dict[str, float]:
    """Call `work`, and return the CPU seconds of each phase."""
    samples: Counter[str] = Counter()
    started = time.process_time()
    with sample_main_thread(lambda frame: samples.update([find_phase(frame)])):
        work()
    seconds = time.process_time() - started
    return {phase: seconds * count / samples.total() for phase, count in samples.items()} or {OTHER: seconds}


def measure(name: str, schedules: int, seed: int) -> dict[str, float]:
    """Return the CPU seconds of each phase of one case."""
    reference = CASES[name]
    with TemporaryDirectory() as folder, chdir(folder), redirect_stdout(StringIO()):
        os.environ["XDG_CACHE_HOME"] = folder
        scenario = find_scenario(str(ROOT / reference) if ":" in reference else reference)
        explore = search_machine if name.startswith("machine/") else search_scenario
        return split_time(partial(explore, scenario, schedules, seed))


def format_cells(seconds: dict[str, float]) -> list[str]:
    """Return the total and the percentages."""
    total = sum(seconds.values())
    return [f"{total:.1f}", *(f"{100 * seconds.get(phase, 0) / total:.0f}" for phase in (*PHASES, OTHER))]


def main() -> None:
    """Print one row for each search."""
    parser = Parser(__doc__)
    parser.add_argument("--schedules", type=parse_count, default=60, help="the length of each search (default: 60)")
    parser.add_argument("--seed", type=int, default=1, help="the seed of each search (default: 1)")
    parser.add_argument("--against", metavar="PYTHON", help="an interpreter that has another version of Killpoint")
    parser.add_cases(CASES)
    options = parser.parse_args()
    table = Table("search", "CPU s", *PHASES, OTHER, "speed")
    speeds = []
    for name in options.cases:
        measure_case = partial(call_in_new_process, measure, name, options.schedules, options.seed)
        ours = measure_case()
        if options.against is None:
            table.add_row(name, *format_cells(ours), "")
            continue
        theirs = measure_case(python=options.against)
        speeds.append(sum(theirs.values()) / sum(ours.values()))
        table.add_row(name, *format_cells(ours), f"{speeds[-1]:.2f}")
        table.add_row("the other version", *format_cells(theirs), "")
    if speeds:
        print(f"\nThe geometric mean of the speeds is {geometric_mean(speeds):.2f}.")


if __name__ == "__main__":
    main()
