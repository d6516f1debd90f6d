"""Passes that mark the preemptions that the GIL prevents, and move them to places where it allows a switch.

Only a run can show which places those are, because the answer depends on the path to a place and on the kind of function that was called.
"""

from collections import defaultdict, deque
from collections.abc import Iterator
from functools import partial
from itertools import zip_longest
from types import FrameType
from typing import TYPE_CHECKING

from msgspec.structs import replace

from ....sim.base.thread_observer import ThreadObserver, observe_threads
from ....sim.cpython.switch_points import list_switching_calls
from ....sim.faults import Preemption
from ....sim.schedule import Action, Inject, Override, Place, PreemptNoise, Schedule
from ....sim.threaded import classify
from ..runner import CandidateRunner
from ..simplify import replace_action

if TYPE_CHECKING:
    from types import CodeType

    from ....sim.threaded import SimThread

__all__ = ["mark_free_threaded", "move_to_gil_switches"]

NEARBY = 6
"""The number of executed lines on each side of a preemption to which it may move."""


class _Surroundings(ThreadObserver):
    """An observer that collects the preemptions, and the lines around the first one at each place that the GIL prevents."""

    def __init__(self) -> None:
        self.decisions: list[PreemptNoise] = []
        self.before: dict[Place, list[tuple[CodeType, int]]] = {}
        self.after: dict[Place, list[tuple[CodeType, int]]] = {}
        self._recent: dict[tuple[str, int], deque[tuple[CodeType, int]]] = defaultdict(partial(deque, maxlen=NEARBY))
        self._following: dict[tuple[str, int], list[tuple[CodeType, int]]] = {}

    def on_line(self, thread: SimThread, frame: FrameType) -> None:
        key, line = (thread.engine.machine.name, thread.number), (frame.f_code, frame.f_lineno)
        self._recent[key].append(line)
        following = self._following.get(key)
        if following is not None and len(following) < NEARBY:
            following.append(line)

    def on_preemption(self, thread: SimThread, frame: FrameType, decision: PreemptNoise) -> None:  # noqa: ARG002  # the protocol's name
        self.decisions.append(decision)
        if decision.free_threaded and decision.place not in self.before:
            key = thread.engine.machine.name, thread.number
            self.before[decision.place] = list(reversed(self._recent[key]))
            self.after[decision.place] = self._following[key] = []

    def is_prevented(self, place: Place) -> bool:
        """Return True if the GIL prevents one of the preemptions at a place."""
        return place in self.before

    def list_neighbours(self, place: Place) -> Iterator[Place]:
        """Yield the starts of the nearby lines and the ends of their calls, the nearest first."""
        pairs = zip_longest(self.before.get(place, ()), self.after.get(place, ()))
        for code, line in dict.fromkeys(executed for pair in pairs for executed in pair if executed is not None):
            file = classify(code.co_filename).name
            yield Place(file, line)
            for call in list_switching_calls(code, line):
                yield Place(file, line, call)


def mark_free_threaded(runner: CandidateRunner) -> _Surroundings:
    """Correct `free_threaded` in the schedule's faults and overrides, and the overrides' times.  This may make the schedule larger."""
    schedule, seen = runner.schedule, _Surroundings()
    has_override = any(isinstance(override, PreemptNoise) for override in schedule.overrides)
    if not has_override and not _find_faults(schedule):
        return seen
    with observe_threads(seen):
        runner.observe(schedule)
    marked = schedule.replace(
        actions=tuple(_mark_action(action, seen) for action in schedule.actions),
        overrides=tuple(_mark_override(override, seen) for override in schedule.overrides),
    )
    if marked != schedule and (record := runner.reproduce(marked)) is not None:
        runner.keep(record)
    return seen


def move_to_gil_switches(runner: CandidateRunner) -> None:
    """Try to move each `Preemption` fault that the GIL prevents to a nearby place at which it allows a switch."""
    seen = mark_free_threaded(runner)
    for index, (action, fault) in _find_faults(runner.schedule).items():
        for moved in _list_moves(fault, seen):
            candidate = replace_action(runner.schedule, index, replace(action, fault=moved))
            if _attempt_with_gil(runner, candidate, moved.place):
                break


def _find_faults(schedule: Schedule) -> dict[int, tuple[Inject, Preemption]]:
    found = {}
    for index, action in enumerate(schedule.actions):
        if isinstance(action, Inject) and isinstance(action.fault, Preemption):
            found[index] = action, action.fault
    return found


def _mark_action(action: Action, seen: _Surroundings) -> Action:
    if isinstance(action, Inject) and isinstance(action.fault, Preemption):
        return replace(action, fault=replace(action.fault, free_threaded=seen.is_prevented(action.fault.place)))
    return action


def _mark_override(override: Override, seen: _Surroundings) -> Override:
    if not isinstance(override, PreemptNoise):
        return override
    for decision in seen.decisions:
        incarnation = override.incarnation or decision.incarnation
        if decision.key == replace(override, incarnation=incarnation).key and decision.time >= 0:
            return replace(override, time=decision.time, free_threaded=decision.free_threaded)
    return override


def _list_moves(fault: Preemption, seen: _Surroundings) -> Iterator[Preemption]:
    for place in seen.list_neighbours(fault.place):
        if place != fault.place:
            yield replace(fault, file=place.file, line=place.line, call=place.call, store=0, free_threaded=False)


def _attempt_with_gil(runner: CandidateRunner, candidate: Schedule, place: Place) -> bool:
    """Attempt a candidate, and keep it only if the GIL allows all of its preemptions at a place."""
    seen, accepts = _Surroundings(), runner.accepts
    runner.accepts = lambda record: accepts(record) and not seen.is_prevented(place)
    try:
        with observe_threads(seen):
            return runner.attempt(candidate)
    finally:
        runner.accepts = accepts
