"""Measure whether the story of a failure shows the last faulty call, for 20 bugs that are planted in `systems/protocols/`.

    python -m benchmarks.search.stories [--keep FOLDER] [--seconds 8] [PROTOCOL[:MUTANT] ...]

Each failure is the first find of the default search with seed 1, after shrinking.  Seconds are CPU time.  The three
failures of `_story_shapes.py` are fixed schedules.

The last faulty call is found without the story.  It is the last call of the mutant's code such that the run passes if the correct code
takes over from that call on.  A row shows the call if it is on the same host and within 2.5 ms of the call's start.  The short
form has the steps that the timeline prints, which may be requests to that host.  The long form has those of `-v`.
"""

import inspect
import sys
import tempfile
import time
from bisect import bisect_left
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from types import FunctionType
from typing import Any, NamedTuple
from unittest.mock import patch

from benchmarks.search._systems import HELD_OUT, SHAPES, load
from benchmarks.support.command import Parser
from killpoint import Scenario, Schedule
from killpoint.explore.campaign import search
from killpoint.explore.explain.failure import explain_failure
from killpoint.explore.findings.finding import BRIEF_TRIALS
from killpoint.explore.shrink import Shrinker
from killpoint.explore.storage.schedule_files import write_failure
from killpoint.report.failures.story import StoryRow
from killpoint.report.failures.timeline import name_hosts
from killpoint.report.formatting import seconds as format_seconds
from killpoint.sim import codec
from killpoint.sim.record import Record
from killpoint.sim.session import run

BUGS = {
    "atomic_commit": ("refusal-in-memory", "lazy-commit-record", "outcomes-forgotten"),
    "chain_replication": ("joiner-keeps-suffix", "early-promotion", "unclean-restart", "rename-not-synced"),
    "leases": ("warm-cache",),
    "ledger_log": ("unreadable-as-empty", "no-repair", "retry-counted-twice"),
    "multi_paxos": ("own-value-wins", "learns-any-ballot"),
    "quorum_register": ("majority-of-answers", "torn-tail-kept"),
    "raft_tcp": ("vote-by-length", "early-read"),
    "zab": ("early-new-leader-ack", "truncation-in-memory", "rank-by-zxid"),
    SHAPES: ("stall", "long-run", "many-nodes"),
}
"""The bugs were chosen before any story was scored, among those that the search finds quickly."""

TOLERANCE = 0.0025
SCHEDULES = 2000


class FaultyCall(NamedTuple):
    """A call of a method that the mutant overrides."""

    time: float
    host: str
    function: str
    caller: str

    def matches(self, row: StoryRow) -> bool:
        """Return True if the row shows this call."""
        return self.host in (row.host, *row.receivers) and abs(row.time - self.time) <= TOLERANCE


class Score(NamedTuple):
    """The result for one bug.  `named` is "function" or "caller" if the stack of a matching row has it, and otherwise "no"."""

    protocol: str
    mutant: str
    rows: int
    lines: int
    in_short_form: bool
    matching_kinds: list[str]
    named: str
    report_seconds: float
    shrink_seconds: float


def save_failure(scenario: type[Scenario], mutant: str, path: Path, seconds: float) -> None:
    """Find a failure, shrink it for at most `seconds`, and save it with the time that shrinking took."""
    reference = f"{inspect.getfile(scenario)}:{scenario.__name__}"
    record = search(scenario, reference=reference, seed=1, examples=SCHEDULES, mutant=mutant)
    if record is None:
        sys.exit(f"{mutant} was not found in {SCHEDULES} schedules")
    began = time.process_time()
    shrunk = Shrinker(scenario, record, stop=lambda: time.process_time() - began >= seconds).shrink()
    write_failure(path, shrunk.record, scenario, notes={"shrink_seconds": f"{time.process_time() - began:.2f}"})


def run_fixed_from(schedule: Schedule, scenario: type[Scenario], first: int) -> tuple[Record, list[FaultyCall]]:
    """Run with the correct methods from call number `first` on, counted from 0.  Return the run and its calls of the faulty methods."""
    # Each protocol has the faulty methods of the mutant `Name` in the class `_Name`.
    faulty = getattr(sys.modules[scenario.__module__], "_" + scenario.mutant(schedule.mutant).__name__)
    calls: list[FaultyCall] = []

    def wrap(method: FunctionType) -> Callable[..., object]:
        def dispatch(node: Any, *arguments: object) -> object:
            if len(calls) >= first:
                return getattr(super(faulty, node), method.__name__)(*arguments)
            # A lambda or a nested function counts as the method around it.
            qualified = sys._getframe(1).f_code.co_qualname
            caller = qualified.split(".")[1]
            calls.append(FaultyCall(node.host.world.now, node.host.name, method.__name__, caller))
            return method(node, *arguments)

        return dispatch

    with ExitStack() as patches:
        for method in filter(inspect.isfunction, list(vars(faulty).values())):
            patches.enter_context(patch.object(faulty, method.__name__, wrap(method)))
        return run(schedule, scenario), calls


def find_last_faulty_call(schedule: Schedule, scenario: type[Scenario]) -> FaultyCall:
    """Return the last call from which on the correct code makes a failing run pass.  Raise ValueError if there is none."""
    _, calls = run_fixed_from(schedule, scenario, sys.maxsize)

    @cache
    def fix(first: int) -> Record:
        return run_fixed_from(schedule, scenario, first)[0]

    last = len(calls)
    while fix(last).failure is not None:
        # Most calls behave as the correct code does, so skip to the previous one that changes the run.
        digest = fix(last).digest
        last = bisect_left(range(last), 1, key=lambda first, digest=digest: fix(first).digest == digest) - 1
        if last < 0:
            raise ValueError(f"the schedule of {schedule.mutant} also fails with the correct code")
    return calls[last]


def score_story(protocol: str, mutant: str, path: Path) -> Score:
    """Build the story of a saved failure, and compare it with the last faulty call."""
    scenario = load(protocol).SCENARIO
    filed = codec.read(path, scenario)
    record = run(filed.schedule, scenario)
    if record.failure is None:
        sys.exit(f"{path} no longer fails; delete it to search again")
    began = time.process_time()
    report = explain_failure(record, scenario, trial_seconds=BRIEF_TRIALS)
    seconds = time.process_time() - began
    story = report.story or sys.exit(f"{path} has no story: {' '.join(report.warnings)}")
    lines = report.lines("Schedule")
    printed = [step for step in story.rows if any(f"{format_seconds(step.time)}    {name_hosts(step)}  " in line for line in lines)]
    call = find_last_faulty_call(filed.schedule, scenario)
    matching = list(filter(call.matches, story.rows))
    functions = {name for row in matching for line in (*row.stack, *row.sources) for name in line.function.split(".")}
    if call.function in functions:
        named = "function"
    elif call.caller in functions:
        named = "caller"
    else:
        named = "no"
    kinds = sorted({row.kind for row in matching})
    is_printed = any(map(call.matches, printed))
    return Score(protocol, mutant, len(story.rows), len(lines), is_printed, kinds, named, seconds, float(filed.made_by["shrink_seconds"]))


def print_table(title: str, scores: list[Score]) -> None:
    """Print one row for each bug, and the totals."""
    if not scores:
        return
    print(f"\n{title}\n")
    print("| protocol | mutant | lines | in short form | rows | matching rows | their stacks name | report, seconds | shrinking, seconds |")
    print("| --- " * 9 + "|")
    for each in scores:
        kinds = ", ".join(each.matching_kinds) or "none"
        seconds = f"{each.report_seconds:.2f} | {each.shrink_seconds:.1f}"
        short = f"{each.lines} | {'yes' if each.in_short_form else 'no'}"
        print(f"| {each.protocol} | `{each.mutant}` | {short} | {each.rows} | {kinds} | {each.named} | {seconds} |")
    shown = sum(bool(each.matching_kinds) for each in scores)
    named = sum(each.named != "no" for each in scores)
    print(f"\nThe call is shown in {shown} of {len(scores)} stories, with its function or caller in {named}.")
    print(f"The short form shows it in {sum(each.in_short_form for each in scores)}.")
    print(f"The slowest report took {max(each.report_seconds for each in scores):.2f} s.")


def main() -> None:
    """Find the failures that are not saved yet, and score all stories."""
    parser = Parser(__doc__)
    parser.add_argument("names", nargs="*", metavar="PROTOCOL[:MUTANT]")
    parser.add_argument("--keep", type=Path, metavar="FOLDER", help="save the failures here, and reuse those that it has")
    parser.add_argument("--seconds", type=float, default=8.0, help="the CPU seconds for shrinking one failure")
    options = parser.parse_args()
    bugs = []
    for name in options.names or BUGS:
        protocol, _, mutant = name.partition(":")
        if protocol not in BUGS:
            parser.error(f"unknown protocol {protocol!r}; choose from {', '.join(BUGS)}")
        if mutant and mutant not in load(protocol).TRIGGERS:
            parser.error(f"unknown mutant {mutant!r}; choose from {', '.join(load(protocol).TRIGGERS)}")
        mutants = [mutant] if mutant else BUGS[protocol]
        bugs += [(protocol, each) for each in mutants]
    scores = []
    with tempfile.TemporaryDirectory() as scratch:
        for protocol, mutant in bugs:
            path = Path(options.keep or scratch, f"{protocol}.{mutant}.json")
            if protocol == SHAPES:
                codec.write(path, load(SHAPES).TRIGGERS[mutant].replace(mutant=mutant), notes={"shrink_seconds": "0"})
            elif not path.exists():
                print(f"Searching for {protocol}:{mutant}", file=sys.stderr, flush=True)
                save_failure(load(protocol).SCENARIO, mutant, path, options.seconds)
            scores.append(score_story(protocol, mutant, path))
    print_table("Held out from tuning:", [each for each in scores if each.protocol in HELD_OUT])
    print_table("Used for tuning:", [each for each in scores if each.protocol not in (*HELD_OUT, SHAPES)])
    print_table("A stall, a long run and 25 nodes:", [each for each in scores if each.protocol == SHAPES])


if __name__ == "__main__":
    main()
