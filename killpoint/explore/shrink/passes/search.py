"""Passes that draw new schedules from the failing run.  They help when every deletion shifts the timing of later events.

Each takes the number of a batch.  Each batch has different candidates, so the table can put other passes between two batches.
"""

from ....sim.record import Record
from ....sim.schedule import Call
from ...generate import fault_mix
from ..evolve import FEW, Population
from ..idle_actions import without_idle
from ..ordering import LONG, READABLE, SHORT, has_noise, load
from ..outages import one_call_each, outage
from ..resample import Clues, InjectedFault, named_calls
from ..runner import CandidateRunner
from .deletion import HANDFUL, REDUCTIONS, delete_idle, reduce_candidate
from .injection import injected_faults, points_before

OUTAGES = 200
"""The number of candidates in one batch of `lengthen_outages`."""

STAGNATION = (100, 300, 600, 600, 600)
"""For each batch of `evolve`, the number of candidates without progress that ends it.  Early ones are short, to give others a turn."""

PER_ACTION, TINY = 60, 40
"""The same number for each action of a readable schedule, and for the whole of a tiny one.  They get a single batch."""


def lengthen_outages(runner: CandidateRunner, batch: int) -> None:
    """Try to replace all faults and noise with one or two long faults."""
    if load(runner.schedule) <= HANDFUL:
        return
    clues = _collect_clues(runner)
    if not clues.calls or not fault_mix(runner.scenario, runner.schedule.mutant):
        return
    calls = one_call_each(clues)
    asked = runner.observe(calls, trace=True, judge=False).asked
    hosts = {call.operation: asked.get(index, ()) for index, call in enumerate(calls.actions) if isinstance(call, Call)}
    for number in range(batch * OUTAGES, (batch + 1) * OUTAGES):
        if reduce_candidate(runner, outage(clues, runner.scenario, hosts, number)):
            return


def _find_patience(runner: CandidateRunner, batch: int) -> int:
    """Return the number of candidates without progress that ends a search."""
    total = load(runner.schedule)
    if len(runner.schedule.actions) > READABLE or has_noise(runner.schedule):
        return STAGNATION[batch]
    if total <= 1:
        return 0
    # With at most one action besides the calls that the evidence names, a smaller failure is rare.
    is_tiny = total <= FEW and total - len(named_calls(runner.record)) <= 1
    return TINY if is_tiny else PER_ACTION * total


def evolve(runner: CandidateRunner, batch: int) -> None:
    """Search until the search stagnates, or has made a readable schedule smaller or a larger one readable."""
    if not (patience := _find_patience(runner, batch)):
        return
    clues = _collect_clues(runner)
    population = Population(runner.record, runner.scenario, [point for fault in clues.injected for point in fault.points], batch)
    population.clues = clues if batch % 2 else None  # resampling would crowd the restarts out of every batch
    tried = {repr(runner.schedule)}
    stalled = 0
    while stalled < patience:
        stalled += 1
        parent, candidate = population.propose()
        if repr(candidate) in tried or (load(runner.schedule) <= FEW and len(candidate.actions) > SHORT):
            continue
        tried.add(repr(candidate))
        before, runs = load(runner.schedule), runner.runs
        record = runner.reproduce(candidate, like=parent)
        if record is None:
            continue
        population.add(_reduce(runner, record, parent))
        stalled += runner.runs - runs - 1
        if load(runner.schedule) < before:
            if len(runner.schedule.actions) <= READABLE and not has_noise(runner.schedule):
                return
            population.clues = population.clues and _collect_clues(runner)
            stalled = 0


def _reduce(runner: CandidateRunner, record: Record, parent: Record) -> Record:
    """Delete actions from a failing candidate if it is promising, and keep it if it is then the smallest.  Return its smallest form."""
    is_smaller = load(record.schedule.replace(actions=without_idle(record))) < load(runner.schedule)
    # A new schedule has many needless actions.  The same deletions have failed on the parent of a mutation.
    is_new = record.schedule.seed != parent.schedule.seed and len(record.schedule.actions) > len(parent.schedule.actions)
    if not is_smaller and not is_new:
        return record
    if not is_new and len(record.schedule.actions) > LONG:
        return runner.reduce(record, delete_idle)
    return runner.reduce(record, *REDUCTIONS)


def _collect_clues(runner: CandidateRunner) -> Clues:
    schedule = runner.schedule
    faults = tuple(InjectedFault(action, strike.hosts[0], points_before(runner, strike)) for _, action, strike in injected_faults(runner))
    calls = tuple(action for action in schedule.actions if isinstance(action, Call))
    return Clues(schedule, named_calls(runner.record), faults, calls, schedule.seed)
