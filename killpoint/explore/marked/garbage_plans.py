"""Plan the garbage collections of a marked test.

A survey notes the places at which a collection would have an effect.  Garbage piles up during a run, so a plan prefers the last visit of
a place.  A finalizer does most harm while its thread holds a lock, so those places come first.
"""

import gc
from random import Random
from types import FrameType
from typing import TYPE_CHECKING, NamedTuple

from ...sim.base.thread_observer import ThreadObserver, observe_threads
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.scenario import Scenario
from ...sim.schedule import CollectionNoise, Place, Schedule
from ...sim.session import run
from ...sim.threaded import Collector, here, list_held_locks

if TYPE_CHECKING:
    from ...sim.threaded import SimThread

__all__ = ["CollectionPlanner", "plan_collections"]

_MOST_VISITS = 100_000
_UNDER_LOCK, _IN_PACKAGE = 8.0, 0.5
"""The factors on the weight of a place."""
_ALLOCATIONS = 700
"""CPython starts no collection within this many allocations after the last one.  The survey counts places in their stead."""
_PROBE_RATIO = 1.25
"""The factor between the positions of two searches for garbage."""


def plan_collections(schedule: Schedule, scenario: type[Scenario]) -> CollectionPlanner:
    """Return the planner of a test.  Cost: one run, and one that sees every call if the program's objects have become garbage."""
    probe, planner = _GarbageProbe(), CollectionPlanner()
    probe.observe(schedule, scenario)
    if probe.found:
        planner.observe(schedule, scenario)
    return planner


class _GarbageObserver(ThreadObserver):
    """An observer that may search for the garbage of a run."""

    _collector: Collector

    def observe(self, schedule: Schedule, scenario: type[Scenario]) -> None:
        """Run a schedule."""
        self._collector = Collector()
        gc.callbacks.append(self._on_real_collection)
        try:
            with ignoring_breakpoints(), observe_threads(self):
                run(schedule, scenario, judge=False)
        finally:
            gc.callbacks.remove(self._on_real_collection)
            del self._collector

    def _on_real_collection(self, phase: str, _info: object) -> None:
        if phase == "start" and here.thread is not None and not here.thread.unwinds:
            self.on_own_collection()

    def on_own_collection(self) -> None:
        """Note that the program calls `gc.collect`."""
        self.on_return()


class _GarbageProbe(_GarbageObserver):
    """Finds out whether objects of the program become garbage, without watching its lines."""

    found = False

    def on_threads(self, *, is_single_client: bool) -> bool:  # noqa: ARG002  # the observer's signature
        return False

    def on_return(self) -> None:
        self.found = self.found or self._collector.may_have_had_effect()


class _Visit(NamedTuple):
    decision: CollectionNoise
    is_locked: bool
    position: int


class CollectionPlanner(_GarbageObserver):
    """The source of the collections of one test.  `has_garbage` is whether a collection would have an effect at some time."""

    sees_collection_points = True

    def __init__(self) -> None:
        self.has_garbage = self._had_effect = False
        self._sites: dict[tuple[int, Place, bool], list[_Visit]] = {}
        self._recent: list[_Visit] = []  # since the last search
        self._position = self._next_possible = self._next_search = 0

    def __bool__(self) -> bool:
        """Return True if there is a place for a collection."""
        return bool(self._sites)

    def on_collection_point(self, thread: SimThread, frame: FrameType, decision: CollectionNoise) -> None:
        """Note a visit, unless the program controls the time of collections there."""
        self._position += 1
        if not self._next_possible < self._position <= _MOST_VISITS:
            return
        is_locked = bool(list_held_locks(thread))
        if is_locked or not {"gc", "collect"} <= set(frame.f_code.co_names):  # such a function may assert that its garbage is still there
            self._recent.append(_Visit(decision, is_locked, self._position))
        if self._position >= self._next_search:
            self._next_search = int(self._position * _PROBE_RATIO)
            self._search()

    def on_own_collection(self) -> None:
        """Search for garbage before it is gone, and leave out the next places."""
        self._search()
        self._next_possible = self._position + _ALLOCATIONS

    def on_return(self) -> None:
        """Search for garbage a last time."""
        self._search()

    def _search(self) -> None:
        """Keep the visits since the last search, if either search has found garbage that matters."""
        has_effect = self._collector.has_effect()
        if has_effect or self._had_effect:
            for visit in self._recent:
                self._sites.setdefault((visit.decision.thread, visit.decision.place, visit.is_locked), []).append(visit)
        self._recent.clear()
        self._had_effect = has_effect
        self.has_garbage |= has_effect

    def draw(self, index: int, random: Random) -> tuple[CollectionNoise, ...]:
        """Return the plan with this index.  Every other one takes the next place in the order of their weights."""
        ranked = sorted(self._sites.values(), key=lambda visits: (-_weigh(visits), -visits[-1].position))
        if index % 2 == 0 and index // 2 < len(ranked):
            return (ranked[index // 2][-1].decision,)
        sites = random.choices(ranked, list(map(_weigh, ranked)), k=random.randint(1, 3))
        return tuple(dict.fromkeys(random.choice(visits).decision for visits in sites))


def _weigh(visits: list[_Visit]) -> float:
    weight = _UNDER_LOCK if visits[0].is_locked else 1.0
    return weight * _IN_PACKAGE if visits[0].decision.place.is_in_package else weight
