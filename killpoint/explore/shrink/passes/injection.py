"""Passes that change where a fault is injected.

A fault that must hit a very short window depends on all earlier timing.  Tying it to an injection point lets noise and other actions be
deleted.  The opposite helps if other actions only exist to reach that point.
"""

from collections.abc import Iterator

from ....sim.faults import Kill, PowerLoss
from ....sim.record import Record, Strike
from ....sim.schedule import UNSYNCED, Boundary, Inject, Schedule, StepNoise
from ...calibration import InjectionPoint
from ..denoise import without_noise
from ..ordering import SHORT, has_noise
from ..resample import CROSSED, retarget
from ..runner import CandidateRunner
from ..simplify import replace_action, time_of, without_action

ANCHORS = 4
"""The number of injection points before a fault that are tried as its anchor."""


def anchor_faults(runner: CandidateRunner) -> None:
    """Tie timed faults to injection points, if that removes the noise or another action."""
    for index, action, strike in injected_faults(runner):
        if action.boundary is None and hasattr(action.fault, "target"):
            runner.attempt_each(_propose_anchors(runner, index, action, strike))


def _propose_anchors(runner: CandidateRunner, index: int, action: Inject, strike: Strike) -> Iterator[Schedule]:
    """Yield schedules in which the fault at `index` waits for an injection point, and either the noise or another action is gone."""
    assert hasattr(action.fault, "target")
    schedule = runner.schedule
    since = max((earlier.at for earlier in schedule.actions[:index]), default=0.0)
    points = points_before(runner, strike)
    has_delays = any(isinstance(override, StepNoise) for override in schedule.overrides)
    for host in dict.fromkeys((*runner.scenario.roles[:1], action.fault.target)):
        fault = retarget(action.fault, host)
        for point in points:
            if has_noise(schedule) or has_delays:
                for ordinal in (1, _count_hits(runner, strike, point, since)):
                    yield without_noise(replace_action(schedule, index, Inject(since, fault, Boundary(host, point.event, ordinal))))
            else:
                yield from _omit_each_other(replace_action(schedule, index, Inject(since, fault, Boundary(host, point.event))), index)
    if isinstance(action.fault, Kill | PowerLoss) and not has_noise(schedule):  # traces do not list the points with unsynced data
        for ordinal in range(1, CROSSED + 1):
            anchored = Inject(since, action.fault, Boundary(action.fault.target, UNSYNCED, ordinal), action.choice_key)
            yield from _omit_each_other(replace_action(schedule, index, anchored), index)


def unanchor_faults(runner: CandidateRunner) -> None:
    """Replace a fault's injection point with a fixed time, if that allows deleting another action."""
    if len(runner.schedule.actions) > SHORT:
        return
    for index, action, strike in injected_faults(runner):
        if action.boundary is not None:
            timed = Inject(strike.time, retarget(action.fault, strike.hosts[0]))
            actions = tuple(sorted(replace_action(runner.schedule, index, timed).actions, key=time_of))
            runner.attempt_each(_omit_each_other(runner.schedule.replace(actions=actions), actions.index(timed)))


def injected_faults(runner: CandidateRunner) -> Iterator[tuple[int, Inject, Strike]]:
    """Yield the index, action and injection of each fault that hit a host.  The schedule may shrink between two items."""
    for index in range(len(runner.schedule.actions)):
        strike = strike_of(runner.record, index)
        if strike is not None and isinstance(action := runner.schedule.actions[index], Inject):
            yield index, action, strike


def strike_of(record: Record, index: int) -> Strike | None:
    """Return the injection of the action at `index`, or None if it hit no host."""
    for strike in record.strikes:
        if strike.action == index and strike.struck and strike.hosts:
            return strike
    return None


def points_before(runner: CandidateRunner, strike: Strike) -> tuple[InjectionPoint, ...]:
    """Return the last injection points that the fault's target reached before the fault, latest first."""
    points: dict[str, InjectionPoint] = {}
    for event, point in reversed(runner.hits()):
        if event.index < strike.index and event.host == strike.hosts[0] and len(points) < ANCHORS:
            points.setdefault(point.event, point)
    return tuple(points.values())


def _count_hits(runner: CandidateRunner, strike: Strike, point: InjectionPoint, since: float) -> int:
    """Count the target's hits on `point` between the time `since` and the fault.  Return at least 1."""
    count = 0
    for event, other in runner.hits():
        if event.host == strike.hosts[0] and other.event == point.event:
            count += event.time >= since and event.index < strike.index
    return max(count, 1)


def _omit_each_other(schedule: Schedule, index: int) -> Iterator[Schedule]:
    """Yield the schedule without each action other than the one at `index`."""
    for other in range(len(schedule.actions)):
        if other != index:
            yield without_action(schedule, other)
