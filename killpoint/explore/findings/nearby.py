"""Derive schedules with nearly the timing of a saved one.

A saved fault often has a window of under a millisecond, which any change to the program's timing moves.  The schedule then passes although
its bug is still there.  These candidates cannot prove a fix, but each is a valid schedule, so a failure of one is a real failure.
"""

from collections.abc import Iterator, Mapping
from itertools import islice, pairwise, zip_longest

from msgspec.structs import replace

from ...sim.processes import find_process_hosts
from ...sim.record import Record, Strike
from ...sim.scenario import Scenario
from ...sim.schedule import Call, Inject, Schedule, drop_needless_keys, pin_choices
from ...sim.session import LINGER, run
from ..nemeses.context import find_contract

__all__ = ["list_nearby"]

_MOST_RUNS, _FEWEST_RUNS = 100, 8
_EVENTS = 100_000
"""The events that the candidates of one file may have together.  A limit in seconds would let the machine's speed decide the verdict."""

_SHIFTS = (0.001, -0.001, 0.002, -0.002, 0.0005, -0.0005, 0.003, 0.005, -0.005, 0.01, -0.01, 0.02, 0.05, 0.1)
_GAPS = 16
"""The number of gaps between events that a timed fault is moved to."""

type _Candidates = Iterator[tuple[str, Schedule]]


def list_nearby(record: Record, scenario: type[Scenario]) -> _Candidates:
    """Yield a description and a schedule for each nearby timing, the nearest first.  Cost: at most one traced run per timed fault."""
    runs = min(max(_EVENTS // (record.statistics.events + 1), _FEWEST_RUNS), _MOST_RUNS)
    if any(find_process_hosts(scenario)):  # starting processes costs more than their events
        runs = _FEWEST_RUNS
    return islice(_interleave(record, scenario), runs)


def _interleave(record: Record, scenario: type[Scenario]) -> _Candidates:
    """Take the candidates of all faults in turn, and leave out repeated ones and those beyond the limits of the fault mix."""
    schedule = record.schedule.replace(actions=pin_choices(record.schedule.actions))
    sources = [_spread(schedule)]
    for strike in record.strikes:
        sources += [_aim(schedule, strike, scenario), _shift_fault(schedule, strike.action)]
    contract = find_contract(scenario, schedule.mutant)
    is_within_limits = contract.enforce(schedule.actions) == schedule.actions
    seen = [schedule]
    for row in zip_longest(*sources):
        for change, candidate in filter(None, row):
            if candidate in seen:
                continue
            seen.append(candidate)
            if not is_within_limits or contract.enforce(candidate.actions) == candidate.actions:
                yield change, candidate.replace(actions=drop_needless_keys(candidate.actions))


def _spread(schedule: Schedule) -> _Candidates:
    """Change every gap between two actions, as a program needs whose every call takes longer."""
    for seconds in _SHIFTS:
        shifts = {position: position * seconds for position in range(1, len(schedule.actions))}
        yield f"each gap between actions changed by {seconds * 1000:+g} ms", _move(schedule, shifts)


def _shift_fault(schedule: Schedule, position: int) -> _Candidates:
    for seconds in _SHIFTS:
        yield _shift_from(schedule, position, seconds)
        yield f"action {position} moved by {seconds * 1000:+g} ms", _move(schedule, {position: seconds})


def _aim(schedule: Schedule, strike: Strike, scenario: type[Scenario]) -> _Candidates:
    """Move a fault to the neighbouring hits of its boundary, or between the nearest events of its hosts."""
    position = strike.action
    before, (action, *after) = schedule.actions[:position], schedule.actions[position:]
    assert isinstance(action, Inject)
    if action.boundary is not None:
        for step in (1, -1, 2, -2, 3, -3):
            ordinal = max(action.boundary.ordinal + step, 1)
            moved = replace(action, boundary=replace(action.boundary, ordinal=ordinal))
            yield f"action {position} at hit {ordinal} of its injection point", schedule.replace(actions=(*before, moved, *after))
        return
    # The fault itself would hide the events that follow it.
    undisturbed = schedule.replace(actions=before, calm_at=action.at + LINGER)
    trace = run(undisturbed, scenario, trace=True, judge=False).trace or ()
    times = sorted({event.time for event in trace if event.host in strike.hosts or not strike.hosts})
    shifts = [start + min((end - start) / 2, 0.0005) - action.at for start, end in pairwise([*times, float("inf")])]
    for seconds in sorted(shifts, key=abs)[:_GAPS]:
        yield _shift_from(schedule, position, seconds)


def _shift_from(schedule: Schedule, position: int, seconds: float) -> tuple[str, Schedule]:
    shifts = dict.fromkeys(range(position, len(schedule.actions)), seconds)
    return f"action {position} and all later ones moved by {seconds * 1000:+g} ms", _move(schedule, shifts)


def _move(schedule: Schedule, shifts: Mapping[int, float]) -> Schedule:
    """Return the schedule with shifted actions, or unchanged if a call would overtake another.  `unique` values must keep rising."""
    actions = list(schedule.actions)
    for position, seconds in shifts.items():
        actions[position] = replace(actions[position], at=max(round(actions[position].at + seconds, 9), 0.0))
    times = [action.at for action in actions if isinstance(action, Call)]
    if times != sorted(times):
        return schedule
    return schedule.replace(actions=tuple(sorted(actions, key=lambda action: action.at)))
