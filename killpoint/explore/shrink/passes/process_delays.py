"""Passes that reduce a race between a host's processes to one delay at one scheduling point.

A delay is addressed by its process and visit, and both change when actions or noise are removed.  So these passes trace the simpler
schedule, and look there for the point that has the same points before and after it.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import islice, takewhile
from typing import NamedTuple

from msgspec.structs import replace

from ....sim.processes import LONGEST_DELAY, read_scheduling_points
from ....sim.schedule import Action, Call, Schedule, StepNoise
from ..denoise import without_noise
from ..runner import CandidateRunner
from ..simplify import move_action, time_of

_SUSPECTS, _MATCHES = 8, 2
"""The number of delays of a failing run that are tried, and the number of points at which each is tried in a simpler run."""

_NEIGHBOURS = 20
"""The most points that are compared on each side of a point."""

_HEAD_START = 0.04
"""The most seconds between two calls that are to overlap."""

_ROUNDING = 0.00001
"""The seconds within which two virtual times count as equal."""


class _Point(NamedTuple):
    """A traced scheduling point, at `place` in its `burst`: the points that its process reached without blocking."""

    burst: list[StepNoise]
    place: int

    @property
    def delay(self) -> StepNoise:
        """The address of the point, with 0 seconds if it was not delayed."""
        return self.burst[self.place]


def isolate_delay(runner: CandidateRunner, runs: int = 60) -> None:
    """Try to replace all noise with one long delay, at a point where the failing run has a delay during which others ran."""
    schedule = runner.schedule
    others = tuple(override for override in schedule.overrides if not isinstance(override, StepNoise))
    undelayed = schedule.replace(noise=replace(schedule.noise, steps=0.0, step_time=0.0), overrides=others)
    if undelayed == schedule or _has_one_delay(schedule):
        return
    if not runner.attempt(undelayed):
        runner.run_limited(_try_suspects, runs)


def _has_one_delay(schedule: Schedule) -> bool:
    return not schedule.noise and [type(override) for override in schedule.overrides] == [StepNoise]


def _try_suspects(runner: CandidateRunner) -> None:
    schedule = runner.schedule
    suspects = _list_suspects(_trace_points(runner, schedule))[:_SUSPECTS]
    traced: dict[str, list[_Point]] = {}
    for base, suspect, time in _propose_bases(without_noise(schedule), suspects):
        if repr(base) not in traced:
            traced[repr(base)] = _trace_points(runner, base)
        matches = _find_matches(suspect, traced[repr(base)], time)[:_MATCHES]
        if runner.attempt_each(base.replace(overrides=(replace(match, seconds=LONGEST_DELAY),)) for match in matches):
            return


def delete_around_delay(runner: CandidateRunner) -> None:
    """Delete actions from a schedule whose only noise is one delay, and keep the delay at its point.  Cost: two runs per candidate."""
    schedule = runner.schedule
    if not _has_one_delay(schedule) or len(schedule.actions) <= 2:
        return
    delayed = next((point for point in _trace_points(runner, schedule) if point.delay.seconds), None)
    if delayed is None:
        return

    def keep(actions: tuple[Action, ...]) -> Schedule:
        base = schedule.replace(actions=actions, overrides=())
        matches = _find_matches(delayed, _trace_points(runner, base), delayed.delay.time)
        return base.replace(overrides=tuple(replace(match, seconds=delayed.delay.seconds) for match in matches[:1]))

    runner.delete(schedule.actions, keep)


def update_delay_times(runner: CandidateRunner) -> None:
    """Give each delay the time at which it now begins, for the report.  Other passes move the actions that lead to it."""
    schedule = runner.schedule
    if not any(isinstance(override, StepNoise) for override in schedule.overrides):
        return
    taken = {delay.key: delay for delay in runner.observe(schedule, keep_noise=True).noise if isinstance(delay, StepNoise)}
    overrides = tuple(taken.get(override.key, override) for override in schedule.overrides)
    if overrides != schedule.overrides:
        runner.keep(replace(runner.record, schedule=schedule.replace(overrides=overrides)))


def _trace_points(runner: CandidateRunner, schedule: Schedule) -> list[_Point]:
    """Run a schedule, and return its scheduling points in order."""
    points = []
    bursts: dict[tuple[str, int], list[StepNoise]] = {}
    for delay in read_scheduling_points(runner.observe(schedule, trace=True).trace or ()):
        burst = bursts.get((delay.host, delay.process))
        if burst is None or abs(burst[-1].time + burst[-1].seconds - delay.time) > _ROUNDING:
            burst = bursts[delay.host, delay.process] = []
        points.append(_Point(burst, len(burst)))
        burst.append(delay)
    return points


def _list_suspects(points: Sequence[_Point]) -> list[_Point]:
    """Return the points at which a delay let other calls overtake.  The latest of each kind come first."""
    ranked = []
    kinds: Counter[tuple[object, ...]] = Counter()
    for index, point in reversed(list(enumerate(points))):
        if not point.delay.seconds:
            continue
        meanwhile = _list_until(points[index + 1 :], point.delay.time + point.delay.seconds - _ROUNDING)
        if meanwhile:
            is_shared = any(other.path == point.delay.path for other in meanwhile)
            kind = is_shared, point.delay.path, *(each.call for each in point.burst[max(point.place - 1, 0) : point.place + 1])
            ranked.append((kinds[kind], not is_shared, -index))
            kinds[kind] += 1
    return [points[-index] for *_, index in sorted(ranked)]


def _list_until(points: Iterable[_Point], end: float) -> list[StepNoise]:
    return list(takewhile(lambda delay: delay.time < end, (point.delay for point in points)))


def _propose_bases(quiet: Schedule, suspects: Sequence[_Point]) -> Iterator[tuple[Schedule, _Point, float]]:
    """Yield schedules in which a suspect may be enough, the shortest first, each with the time at which to look for its point."""
    longer = []
    for suspect in suspects:
        pair = _find_racing_calls(quiet, suspect.delay.time + suspect.delay.seconds)
        if pair is None:
            continue
        earlier, later = pair
        moved = move_action(later, min(later.at, round(earlier.at + _HEAD_START, 4)))
        yield quiet.replace(actions=(earlier, moved)), suspect, earlier.at
        actions = sorted((moved if action is later else action for action in quiet.actions), key=time_of)
        longer.append((quiet.replace(actions=tuple(actions)), suspect, earlier.at))
    for suspect in suspects:
        yield quiet, suspect, suspect.delay.time
    yield from longer


def _find_racing_calls(schedule: Schedule, time: float) -> tuple[Call, Call] | None:
    """Return the last two calls of different clients that began before `time`."""
    calls = [action for action in schedule.actions if isinstance(action, Call) and action.at < time]
    for earlier in reversed(calls):
        if earlier.client != calls[-1].client:
            return earlier, calls[-1]
    return None


def _find_matches(wanted: _Point, points: Sequence[_Point], time: float) -> list[StepNoise]:
    """Return the point of each burst that is most like `wanted`, the nearest to `time` first."""
    by_burst: dict[StepNoise, list[_Point]] = {}
    for point in points:
        if _is_alike(point.delay, wanted.delay):
            by_burst.setdefault(point.burst[0], []).append(point)
    matches = [max(alike, key=partial(_count_common_neighbours, wanted)).delay for alike in by_burst.values()]
    return sorted(matches, key=lambda match: abs(match.time - time))


def _is_alike(first: StepNoise, second: StepNoise) -> bool:
    """Compare two points.  The names of their files may hold random or counted parts, so only the folders count."""
    if first.host != second.host or first.call != second.call:
        return False
    return first.path == second.path or first.path.rpartition("/")[0] == second.path.rpartition("/")[0] != ""


def _count_common_neighbours(first: _Point, second: _Point) -> int:
    """Count the points directly before and after two points that are alike."""
    count = 0
    for direction in (-1, 1):
        pairs = zip(first.burst[first.place :: direction], second.burst[second.place :: direction], strict=False)
        count += sum(1 for _ in takewhile(lambda pair: _is_alike(*pair), islice(pairs, _NEIGHBOURS)))
    return count
