"""Passes that draw new schedules from the failing run.  They help when every deletion shifts the timing of later events.

Most take the number of a batch.  Each batch has different candidates, so the table can put other passes between two batches.
"""

from __future__ import annotations

from collections.abc import Iterable

from ....sim.schedule import Call, Schedule
from ...generate import fault_mix
from ..denoise import add_slow_component, disturb_calls, shift_all_actions
from ..evolve import Population
from ..idle_actions import without_idle
from ..ordering import LONG, READABLE, SHORT, has_noise, load
from ..outages import one_call_each, outage
from ..resample import Clues, InjectedFault, draw_spaced_faults, named_calls, repeat_decisive_call, resample_schedule, torn_write_candidates
from ..resample_tail import draw_tail
from ..runner import CandidateRunner
from .deletion import delete_actions, reduce_candidate
from .injection import injected_faults, lost_nothing, points_before

REPETITIONS, SPACED_FAULTS, DISTURBANCES, OUTAGES, RESAMPLES = 60, 200, 300, 200, 50
"""The number of candidates in one batch of each pass.  `resample_tail` uses `RESAMPLES` too."""

RESAMPLES_PER_ACTION = 80
"""The limit on all batches of `resample`, per remaining action.  It is tripled while there are more than `READABLE` actions."""

FEW = 3
"""Above this many actions, `resample` also draws tails and large candidates."""

STAGNATION = (100, 300, 600, 600, 600)
"""For each evolutionary search, the number of candidates without progress that ends it.  Early ones are short, to give others a turn."""


def repeat_last_call(runner: CandidateRunner) -> None:
    """Try short schedules that repeat the call that revealed the failure."""
    if named_calls(runner.record):
        clues = _collect_clues(runner)
        _reduce_each(runner, (repeat_decisive_call(clues, runner.scenario, number) for number in range(REPETITIONS)))


def isolate_torn_write(runner: CandidateRunner) -> None:
    """Try short schedules around the last power loss that found unsynced data."""
    _reduce_each(runner, torn_write_candidates(_collect_clues(runner)))


def space_faults(runner: CandidateRunner, batch: int) -> None:
    """Try schedules with widely spaced faults.  Few of them fail and they shrink differently, so all are tried."""
    clues = _collect_clues(runner)
    if not clues.blows:
        return
    for number in _numbers(batch, SPACED_FAULTS):
        reduce_candidate(runner, draw_spaced_faults(clues, runner.scenario, number))


def disturb_hosts(runner: CandidateRunner, batch: int) -> None:
    """Try to replace the noise with faults that disturb some hosts around each call."""
    schedule = runner.schedule
    points = tuple(dict.fromkeys(point for _, point in runner.hits()))
    _reduce_each(runner, (disturb_calls(schedule, runner.scenario, points, number) for number in _numbers(batch, DISTURBANCES)))


def lengthen_outages(runner: CandidateRunner, batch: int) -> None:
    """Try to replace all faults and noise with one or two long faults."""
    clues = _collect_clues(runner)
    if not clues.calls or not fault_mix(runner.scenario, runner.schedule.mutant):
        return
    calls = one_call_each(clues)
    asked = runner.observe(calls, trace=True, judge=False).asked
    hosts = {call.operation: asked.get(index, ()) for index, call in enumerate(calls.actions) if isinstance(call, Call)}
    _reduce_each(runner, (outage(clues, runner.scenario, hosts, number) for number in _numbers(batch, OUTAGES)))


def resample_tail(runner: CandidateRunner, batch: int) -> None:
    """Try schedules that keep only the last few actions, while the schedule is long or noisy.  Repeat the batch after each success."""
    while len(runner.schedule.actions) > SHORT or has_noise(runner.schedule):
        if not _reduce_each(runner, (_draw_tail(runner, number) for number in _numbers(batch, RESAMPLES))):
            return


def _draw_tail(runner: CandidateRunner, number: int) -> Schedule:
    tail = draw_tail(runner.record, number)
    if has_noise(runner.schedule) and number % 2:
        return add_slow_component(tail, runner.schedule, runner.scenario, number)
    return tail


def resample(runner: CandidateRunner, batch: int) -> None:
    """Try retimed schedules, small schedules drawn from the failure's evidence, and tails in turn."""
    length = len(runner.schedule.actions)
    limit = length * RESAMPLES_PER_ACTION
    if length > READABLE:
        limit *= 3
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
            candidate = draw_tail(runner.record, number)
        if length <= FEW and len(candidate.actions) > SHORT:
            continue  # a large candidate fails more often, but rarely shrinks below a schedule that is already tiny
        if reduce_candidate(runner, candidate):
            return


def evolve(runner: CandidateRunner, batch: int) -> None:
    """Run an evolutionary search until the schedule is readable or the search stagnates."""
    points = [point for fault in _collect_clues(runner).blows for point in fault.crossings]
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


def _numbers(batch: int, size: int) -> range:
    return range(batch * size, (batch + 1) * size)


def _reduce_each(runner: CandidateRunner, candidates: Iterable[Schedule]) -> bool:
    """Try the candidates until one leads to a smaller schedule.  Return True if one did."""
    return any(reduce_candidate(runner, candidate) for candidate in candidates)


def _collect_clues(runner: CandidateRunner) -> Clues:
    schedule = runner.schedule
    faults = tuple(
        InjectedFault(action, strike.hosts[0], points_before(runner, strike), lost_nothing(strike))
        for _, action, strike in injected_faults(runner)
    )
    calls = tuple(action for action in schedule.actions if isinstance(action, Call))
    return Clues(schedule, named_calls(runner.record), faults, calls, schedule.seed)
