"""Passes that draw new schedules from the failing run.  They help when every deletion shifts the timing of later events.

Each takes the number of a batch.  Each batch has different candidates, so the table can put other passes between two batches.
"""

from __future__ import annotations

from ....sim.schedule import Call, Schedule
from ...generate import fault_mix
from ..denoise import add_slow_component, shift_all_actions
from ..evolve import Population
from ..idle_actions import without_idle
from ..ordering import LONG, READABLE, SHORT, has_noise, load
from ..outages import one_call_each, outage
from ..resample import Clues, InjectedFault, named_calls, resample_schedule
from ..resample_tail import draw_tail
from ..runner import CandidateRunner
from .deletion import HANDFUL, delete_actions, reduce_candidate
from .injection import injected_faults, points_before

OUTAGES, RESAMPLES = 200, 50
"""The number of candidates in one batch of `lengthen_outages` and of `resample`."""

RESAMPLES_PER_ACTION = 80
"""The limit on all batches of `resample`, per remaining action.  It is tripled while there are more than `READABLE` actions.

A tiny schedule gets only one batch.
"""

FEW = 3
"""Above this many actions, `resample` also draws tails and large candidates."""

STAGNATION = (100, 300, 600, 600, 600)
"""For each evolutionary search, the number of candidates without progress that ends it.  Early ones are short, to give others a turn."""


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


def _draw_tail(runner: CandidateRunner, number: int) -> Schedule:
    tail = draw_tail(runner.record, number)
    if has_noise(runner.schedule) and number % 2:
        return add_slow_component(tail, runner.schedule, runner.scenario, number)
    return tail


def _is_tiny(runner: CandidateRunner) -> bool:
    """Return True if the schedule has a load of at most `FEW`, and at most one action besides the calls that the evidence names.

    A smaller failure would have to do without that action, or show the violation with fewer calls.  Resampling rarely finds one.
    """
    total = load(runner.schedule)
    return total <= FEW and total - len(named_calls(runner.record)) <= 1


def resample(runner: CandidateRunner, batch: int) -> None:
    """Try retimed schedules, small schedules drawn from the failure's evidence, and tails in turn."""
    length = len(runner.schedule.actions)
    limit = length * RESAMPLES_PER_ACTION
    if length > READABLE:
        limit *= 3
    if _is_tiny(runner):
        limit = RESAMPLES
    if load(runner.schedule) <= 1 or batch * RESAMPLES >= limit:
        return
    clues = _collect_clues(runner)
    sources = 3 if length > FEW else 2
    for position in range(batch * RESAMPLES, min((batch + 1) * RESAMPLES, limit)):
        number, source = divmod(position, sources)
        if source == 0:
            candidate = shift_all_actions(runner.schedule, number, without=number % length)
        elif source == 1:
            candidate = resample_schedule(clues, runner.scenario, number)
        else:
            candidate = _draw_tail(runner, number)
        if length <= FEW and len(candidate.actions) > SHORT:
            continue  # a large candidate fails more often, but rarely shrinks below a schedule that is already tiny
        if reduce_candidate(runner, candidate):
            return


def evolve(runner: CandidateRunner, batch: int) -> None:
    """Run an evolutionary search until the schedule is readable or the search stagnates."""
    points = [point for fault in _collect_clues(runner).injected for point in fault.points]
    population = Population(runner.record, runner.scenario, points, batch)
    tried = {repr(runner.schedule)}
    stalled = 0
    while stalled < STAGNATION[batch] and (len(runner.schedule.actions) > READABLE or has_noise(runner.schedule)):
        stalled += 1
        parent, candidate = population.propose()
        if repr(candidate) in tried:
            continue
        tried.add(repr(candidate))
        record = runner.reproduce(candidate, like=parent)
        if record is None:
            continue
        population.add(record)
        before = load(runner.schedule)
        if load(candidate) < before:
            runner.keep(record)
        tidied = candidate.replace(actions=without_idle(record))
        if load(tidied) < load(runner.schedule):
            runner.attempt(tidied)
        if load(runner.schedule) < before:
            if len(runner.schedule.actions) <= LONG:
                delete_actions(runner)
            population.add(runner.record)
            stalled = 0


def _collect_clues(runner: CandidateRunner) -> Clues:
    schedule = runner.schedule
    faults = tuple(InjectedFault(action, strike.hosts[0], points_before(runner, strike)) for _, action, strike in injected_faults(runner))
    calls = tuple(action for action in schedule.actions if isinstance(action, Call))
    return Clues(schedule, named_calls(runner.record), faults, calls, schedule.seed)
