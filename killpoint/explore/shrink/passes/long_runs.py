"""Passes for schedules with loads or long outages, whose runs can take seconds each.

Such a failure usually needs a count or a duration to pass a threshold, and depends little on timing.  So these passes delete whole
classes of actions at once, and bisect the numbers.  Each success also makes all later runs cheaper.
"""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import pairwise
from math import ceil, floor, inf

from msgspec.structs import replace

from ....sim.fault import vary_fault
from ....sim.record import Record
from ....sim.schedule import MAX_COUNT, Action, Call, Inject, Load, Schedule, find_last_time
from ....sim.session import LINGER
from ..ordering import LONG, READABLE, REPEATED, SHORT
from ..runner import CandidateRunner
from ..simplify import replace_action, time_of, without_action
from ..unroll import find_recovery_time, list_started
from .idle_time import cut_wait, list_moments

LONG_RUN = 20.0
"""The virtual seconds above which an outage or a wait is long.  Ordinary faults last up to six seconds."""

_OUTAGE_TAGS = ("crash", "halt", "cut")

_SINGLE_OUTAGES = 2
"""The faults that are tried alone.  Delta debugging finds any other in a few more runs."""

_FIRST_CUT = 8
"""A bisection first divides by this factor.  That run is cheap, and it saves three if the number hardly matters."""

_ROUGH = 0.3
"""The relative precision of a rough bisection.  The slack lets the failure survive the deletions that follow."""

_SHORTEST_WAIT = 3.0
"""The virtual seconds below which a wait or a fault is left to the ordinary passes."""

_LAST_REPETITIONS = 3
"""The repetitions of a load's pattern that are tried without the earlier ones."""

_ROUND_GAPS = (0.01, 0.1, 1.0)
"""The gaps that make the times of a load's calls easy to read."""


def is_long_run(schedule: Schedule) -> bool:
    """Return True if a schedule has a load or a long outage, or comes from a long run."""
    if schedule.catch_up or _list_loads(schedule):
        return True
    end = find_recovery_time(schedule)
    outages = [each for each in schedule.actions if isinstance(each, Inject) and not each.fault.tagged().isdisjoint(_OUTAGE_TAGS)]
    return any(min(each.fault.duration or inf, end - each.at) > LONG_RUN for each in outages)


def _list_loads(schedule: Schedule) -> list[tuple[int, Load]]:
    """Return the loads with their positions, the largest first."""
    loads = [(place, action) for place, action in enumerate(schedule.actions) if isinstance(action, Load)]
    return sorted(loads, key=lambda each: -each[1].count)


# -- deleting ---------------------------------------------------------------------------------------


def keep_only(schedule: Schedule, actions: Iterable[Action]) -> Schedule:
    """Return the schedule with fewer actions.  The recovery phase does not end the remaining faults earlier than before."""
    kept = tuple(actions)
    ends = [action.at + (action.fault.duration or inf) + LINGER for action in kept if isinstance(action, Inject)]
    return schedule.replace(actions=kept, calm_at=round(min(max(ends, default=0.0), find_recovery_time(schedule)), 6))


def _is_brief_fault(action: Action) -> bool:
    return isinstance(action, Inject) and 0 < action.fault.duration < _SHORTEST_WAIT


def _count_started(record: Record, place: int) -> int:
    return len(record.loads.get(place, ()))


def try_one_action(runner: CandidateRunner) -> None:
    """Try the busiest load alone, with the calls of all loads, and then each of the longest faults alone.  These runs are short."""
    record, schedule = runner.record, runner.schedule
    if len(schedule.actions) <= READABLE:
        return
    candidates = []
    if loads := _list_loads(schedule):
        _, busiest = max(loads, key=lambda each: _count_started(record, each[0]))
        count = min(max(len(record.history.client_calls) - len(record.read_back), busiest.count), MAX_COUNT)
        candidates.append(schedule.replace(actions=(replace(busiest, at=min(busiest.at, LONG_RUN), count=count),), calm_at=0.0))
    struck = [schedule.actions[strike.action] for strike in record.strikes if strike.struck]
    outages = [action for action in struck if isinstance(action, Inject) and action.fault.duration > LONG_RUN]
    for outage in sorted(outages, key=lambda action: -action.fault.duration)[:_SINGLE_OUTAGES]:
        at = min(outage.at, LONG_RUN)
        candidates.append(schedule.replace(actions=(replace(outage, at=at),), calm_at=round(at + outage.fault.duration, 6)))
    runner.attempt_each(candidates)


def delete_classes(runner: CandidateRunner) -> None:
    """Try to delete all calls, all faults, the large loads, the brief faults and the other calls.  Cost: at most five runs."""

    def delete(selects: Callable[[Action, int], bool]) -> None:
        actions = runner.schedule.actions
        kept = [action for place, action in enumerate(actions) if not selects(action, _count_started(runner.record, place))]
        if len(kept) < len(actions):
            runner.attempt(keep_only(runner.schedule, kept))

    delete(lambda action, _: isinstance(action, Call))
    delete(lambda action, _: isinstance(action, Inject))
    delete(lambda _, started: started > LONG)
    delete(lambda action, _: _is_brief_fault(action))
    delete(lambda action, started: isinstance(action, Call) and started <= LONG)


def delete_keeping_outages(runner: CandidateRunner) -> None:
    """Delete as many actions as possible.  The last ones go first, because the run before them stays the same."""
    actions = runner.schedule.actions
    smallest_chunk = max(len(actions) // LONG, 1)  # hundreds of single actions would use up the time limit
    runner.delete(actions[::-1], lambda kept: keep_only(runner.schedule, reversed(kept)), smallest_chunk)


def absorb_calls(runner: CandidateRunner) -> None:
    """Try to replace each other load or call by more turns of the largest load.  A threshold counts the calls of all of them."""
    for place in reversed(range(len(runner.schedule.actions))):
        schedule = runner.schedule
        loads = _list_loads(schedule)
        if not loads or place >= len(schedule.actions):
            return
        largest, load = loads[0]
        action = schedule.actions[place]
        if place != largest and isinstance(action, Call):
            turns = (action.count if isinstance(action, Load) else 0) + len(load.pattern)
            longer = replace(load, count=min(load.count + turns, MAX_COUNT))
            runner.attempt(without_action(_resize(schedule, largest, longer), place))


def _resize(schedule: Schedule, place: int, load: Load) -> Schedule:
    """Return the schedule with another load at `place`.  Actions that followed the old load's end follow the new load's end."""
    end = find_last_time([schedule.actions[place]])
    moved = cut_wait(schedule, end, round(end - load.end, 6))
    return _sort(replace_action(moved, place, load))


def _sort(schedule: Schedule) -> Schedule:
    return schedule.replace(actions=tuple(sorted(schedule.actions, key=time_of)))


# -- bisecting --------------------------------------------------------------------------------------


def _bisect(runner: CandidateRunner, high: int, build: Callable[[int], Schedule], precision: float) -> None:
    """Lower a number from `high` towards 1, while the schedule that `build` returns for it fails.

    Cost: logarithmic, but at most three runs if the number is already within `precision` of its minimum.
    """
    low = 0

    def attempt(number: int) -> bool:
        nonlocal low, high
        if not low < number < high:
            return False
        if runner.attempt(build(number)):
            high = number
            return True
        low = number
        return False

    if attempt(max(high // _FIRST_CUT, 1)):
        attempt(1)
    elif not attempt(high // 2):
        attempt(high - max(floor(high * precision), 1))
    while high - low > max(high * precision, 1):
        attempt((low + high) // 2)


def bisect_counts(runner: CandidateRunner, precision: float = 0.0) -> None:
    """Find the lowest count of each load.  Nothing else moves, so the run stays the same up to the load's new end."""
    for place, load in _list_loads(runner.schedule):
        if precision and load.count <= LONG:
            continue  # too small to make runs slow
        _bisect(runner, load.count, partial(_with_count, runner.schedule, place, load), precision)


def _with_count(schedule: Schedule, place: int, load: Load, count: int) -> Schedule:
    return replace_action(schedule, place, replace(load, count=count))


def bisect_waits(runner: CandidateRunner, precision: float = 0.0) -> None:
    """Cut whole seconds out of each wait, and so out of the faults and loads that last through it."""
    moments = list_moments(runner.schedule, until=find_recovery_time(runner.schedule))
    for start, end in reversed(list(pairwise(moments))):
        if end - start >= (LONG_RUN if precision else _SHORTEST_WAIT):
            seconds = ceil(round(end - start, 6))
            _bisect(runner, seconds, partial(_with_wait, runner.schedule, end, seconds), precision)


def _with_wait(schedule: Schedule, end: float, before: int, seconds: int) -> Schedule:
    return cut_wait(schedule, end, before - seconds)


def bisect_roughly(runner: CandidateRunner) -> None:
    """Make runs cheaper by bringing large counts and long waits near their thresholds."""
    if len(runner.schedule.actions) > SHORT:
        return  # their number matters more, and near a threshold every call is needed
    bisect_counts(runner, _ROUGH)
    bisect_waits(runner, _ROUGH)


def bisect_durations(runner: CandidateRunner) -> None:
    """Find the lowest duration of each long fault, in whole seconds."""
    for place, action in enumerate(runner.schedule.actions):
        if isinstance(action, Inject) and action.fault.duration >= _SHORTEST_WAIT:
            _bisect(runner, ceil(action.fault.duration), partial(_with_duration, runner.schedule, place, action), 0.0)


def _with_duration(schedule: Schedule, place: int, action: Inject, seconds: int) -> Schedule:
    return replace_action(schedule, place, replace(action, fault=vary_fault(action.fault, duration=float(seconds))))


# -- simplifying loads ------------------------------------------------------------------------------


def simplify_patterns(runner: CandidateRunner) -> None:
    """Reduce the pattern of each load to one call, or else to as few as possible, and try it without fresh keys."""
    for place, load in _list_loads(runner.schedule):
        build = partial(_with_pattern, runner.schedule, place, load)
        examples = tuple({call.operation: call for call in load.pattern}.values())
        if runner.attempt_each(build((call,)) for call in examples):
            continue
        runner.delete(examples if runner.attempt(build(examples)) else load.pattern, build)
    for place, load in _list_loads(runner.schedule):
        runner.attempt(replace_action(runner.schedule, place, replace(load, fresh_keys=False)))


def _with_pattern(schedule: Schedule, place: int, load: Load, pattern: tuple[Call, ...]) -> Schedule:
    if not pattern:
        return schedule
    return replace_action(schedule, place, Load.repeat(load.at, pattern, load.count, load.gap, fresh_keys=load.fresh_keys))


def delete_early_turns(runner: CandidateRunner) -> None:
    """Try each load with only its last repetitions.  A lower count cannot keep the call that a fault interrupts."""
    for _, load in _list_loads(runner.schedule):
        skipped = (load.count // len(load.pattern) - _LAST_REPETITIONS) * len(load.pattern)
        if skipped > 0 and load in runner.schedule.actions:
            shorter = replace(load, at=load.time_of(skipped), count=load.count - skipped)
            runner.attempt(_sort(replace_action(runner.schedule, runner.schedule.actions.index(load), shorter)))


def round_gaps(runner: CandidateRunner) -> None:
    """Try a round gap for each load."""
    for rank in range(len(_list_loads(runner.schedule))):
        place, load = _list_loads(runner.schedule)[rank]
        gaps = (*_ROUND_GAPS, float(f"{load.gap:.1g}"))
        runner.attempt_each(_resize(runner.schedule, place, replace(load, gap=gap)) for gap in gaps)


def unroll_loads(runner: CandidateRunner) -> None:
    """Replace each small load by its calls, if few of them are needed."""
    for _, load in reversed(_list_loads(runner.schedule)):
        schedule = runner.schedule
        if load not in schedule.actions:
            continue
        place = schedule.actions.index(load)
        has_room = len(schedule.actions) + REPEATED <= SHORT  # the result may have that many more actions
        if _count_started(runner.record, place) <= (LONG if has_room else 1):
            calls = list_started(runner.record, runner.scenario, place)
            actions = (*schedule.actions[:place], *calls, *schedule.actions[place + 1 :])
            runner.speculate(_sort(schedule.replace(actions=actions)), partial(_delete_among, calls=calls))


def _delete_among(runner: CandidateRunner, calls: list[Call]) -> None:
    others = [action for action in runner.schedule.actions if action not in calls]
    runner.delete(calls, lambda kept: _sort(runner.schedule.replace(actions=(*others, *kept))))
