"""Preempt simulated threads, so that data races show.

A preempted thread stays suspended for some virtual time.  In a server that must be milliseconds, because requests rarely arrive at one
instant.  The shortest preemption takes a microsecond, and lets the host's other threads run until they wait or are preempted too.

There are four sources of preemptions:

- `Preemption` faults.
- Overrides.  The generator plans most preemptions as overrides, and all those in installed packages.
- The `tasks` noise, which preempts before the lines of the user's files.  Its decisions are addressed by their time.
- The `threads` noise, which also preempts inside those lines and in operations.  Its decisions are addressed by the number of the visit.

In a marked test, an override can also make a thread collect garbage at such a place, if CPython could start a collection there.

A thread is **uncontended** while all other threads of its host are idle workers of thread pools.  Nothing can race with it, so in a
scenario its visits do not count for noise and overrides.  They do count for faults.  An observer sees them too, because the same lines may
meet a job in another run.  A marked test counts all visits, because its plans name the exact visits that an observer has seen.

Cost: a few microseconds per watched line, and only while threads contend and the run has preemptions.
"""

import sys
from _thread import RLock
from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext, suppress
from types import FrameType
from typing import TYPE_CHECKING

from msgspec.structs import replace

from ..base.decisions import CodeUse, CollectionNoise, Place, PreemptNoise
from ..cpython.switch_points import InnerPoint, find_switch_points
from ..engines.stacks import list_running_frames
from .code_files import CodeFile, can_suspend
from .context import here
from .garbage import Collector
from .line_events import FrameState, LineEvents, call_as_program, enter_with_events
from .thread import EndedError
from .watchlist import Watchlist

if TYPE_CHECKING:
    from .engine import ThreadEngine
    from .thread import SimThread

__all__ = ["HAS_GIL", "Preemptor", "list_held_locks"]

HAS_GIL: bool = sys._is_gil_enabled()

_CLIENT_SHARE, _INNER_SHARE, _CENSUS_SHARE = 0.3, 0.5, 0.25
"""The shares of runs in which the noise preempts operations, preempts inside one function's lines, and counts packages."""
_BRIEF_TOTAL = 0.005
"""The seconds that the random preemptions of a marked test may take together."""
_TURN = 1e-6
"""The seconds of the shortest preemption."""
_TIME_SLICE = 10_000
"""The number of own lines at one instant after which a thread lets preempted threads run.  It may be spinning until one of them has."""
_IDLE_ENTRIES = 200
"""How often in a row a thread runs unwatched before the line events are closed.  Opening them again costs far more than one entry."""


class Preemptor:
    """The preemptions of one incarnation.  It is the `Listener` of its line events."""

    watchlist: Watchlist

    def __init__(self, engine: ThreadEngine) -> None:
        machine, noise = engine.machine, engine.world.noise
        self._host, self._incarnation, self._is_client = machine.name, machine.incarnation, machine.is_single_client
        self._noise, self._scope = noise, engine.world.config.preemption
        self._is_brief = self._scope is not None and self._scope.brief
        self._uses_task_noise = not self._is_client and not self._is_brief
        self._uses_thread_noise = noise.levels.threads > 0 and (not self._is_client or noise.draw("clients")[0] < _CLIENT_SHARE)
        self._planned = noise.list_planned_preemptions(self._host, self._incarnation)
        takes_census = self._is_brief or noise.draw("census")[0] < _CENSUS_SHARE
        self.counts_packages = takes_census and not self._is_client and bool(self._uses_thread_noise or self._planned)
        self.tracks_calls = False
        self._lines: LineEvents | None = None
        self._faults_seen = -1
        self._time = -1.0
        self._hits: dict[tuple[str, int, int, int], int] = {}  # at `_time`
        self._own_lines = 0  # at `_time`
        self._visits: dict[tuple[int, Place], int] = {}  # by the number of the thread, where 0 stands for all
        self._first_threads: dict[str, int] = {}  # by module
        self._deadlines: dict[int, float] = {}  # of the suspended threads, by their numbers
        self._last_turn = 0.0
        self._drawn_seconds = 0.0
        self._slices_time = self._is_alone = self._is_observed = False
        self._uncontended: SimThread | None = None  # the running thread, while it is uncontended
        self._idle_entries = 0  # since a thread could last be preempted
        self._collector = Collector() if noise.collects and self._is_brief else None
        self._collection_places = dict.fromkeys(decision.place for decision in noise.collections.values())
        self._shows_collection_points = noise.observer is not None and noise.observer.sees_collection_points
        self._collection_visits: dict[tuple[int, Place], int] = {}  # unlike `_visits`, also of a thread that is alone

    def enter(self, thread: SimThread) -> None:
        """Run a thread until it waits, ends or is preempted."""
        if self._faults_seen != self._noise.forced_count:
            self._update_watchlist(thread.engine)
        self._is_alone = len(thread.engine.threads) == 1
        if self._lines is not None:
            self._choose_events(thread, self._lines)
        try:
            if self._lines is None:
                thread.engine.enter_unpreempted(thread)
            else:
                enter_with_events(thread)
        finally:
            thread.lines = self._uncontended = None

    def _choose_events(self, thread: SimThread, lines: LineEvents) -> None:
        """Give a thread the line events, unless nothing needs them."""
        if not self._is_brief and _is_uncontended(thread):
            self._uncontended = thread
        if self._uncontended is None or any(forced.host == self._host for forced in self._noise.forced):
            self._watch(thread, lines)
            return
        self._idle_entries += 1
        if self._is_observed:
            thread.lines = lines
        elif self._idle_entries >= _IDLE_ENTRIES:
            lines.close()

    def _watch(self, thread: SimThread, lines: LineEvents) -> None:
        if self._idle_entries:  # also with an observer, which must not change the run
            self._idle_entries = 0
            lines.restart(_walk_frames(thread.engine))
        thread.lines = lines

    def on_woken_worker(self) -> None:
        """Start to watch the running thread, if it was uncontended so far."""
        thread = self._uncontended
        if thread is None or self._lines is None:
            return
        self._uncontended = None
        self._watch(thread, self._lines)

    @property
    def has_suspended_threads(self) -> bool:
        """Whether a thread is preempted now."""
        return bool(self._deadlines)

    def close(self) -> None:
        """Stop receiving line events."""
        if self._lines is not None:
            self._lines.close()
        self._lines = self._collector = None
        vars(self).pop("watchlist", None)  # it refers back to this object

    def _update_watchlist(self, engine: ThreadEngine) -> None:
        noise = self._noise
        self._faults_seen = noise.forced_count
        if self._scope is None:
            noise.threaded_code.add((CodeUse.OPTED_OUT, self._host))
            return
        places = [*self._planned, *self._collection_places, *(forced.place for forced in noise.forced if forced.host == self._host)]
        self._is_observed = is_observed = noise.observer is not None and noise.observer.on_threads(is_single_client=self._is_client)
        if self._lines is None and not (places or is_observed or self._uses_task_noise or self._uses_thread_noise):
            return
        self.watchlist = Watchlist(
            self._scope, places, self._may_preempt_inside_lines, all_packages=is_observed, all_calls=self._shows_collection_points
        )
        self.tracks_calls = self.watchlist.has_packages or noise.keep or noise.collects
        self._lines = self._lines or LineEvents(self)
        self._lines.include(_walk_frames(engine))

    def _may_preempt_inside_lines(self, file: str, first_line: int) -> bool:
        """Return True if noise may preempt the function that starts at `first_line` in the middle of a line."""
        return self._uses_thread_noise and (self._is_brief or self._noise.draw(f"inner|{file}|{first_line}")[0] < _INNER_SHARE)

    # -- events -----------------------------------------------------------------------------------

    def on_package(self, thread: SimThread, file: CodeFile) -> None:
        """Record a package once a second thread has run one of its modules."""
        first = self._first_threads.setdefault(file.module, thread.number)
        if first and first != thread.number:
            self._first_threads[file.module] = 0
            assert self._scope is not None
            self._noise.threaded_code.add((CodeUse.SHARED if self._scope.includes(file.module) else CodeUse.EXCLUDED, file.package))

    def on_line(self, thread: SimThread, frame: FrameType, state: FrameState, line: int) -> None:
        """Preempt the thread before a line if a fault, an override or the noise decides so."""
        if thread.loop_watch is not None:
            thread.loop_watch.on_line(thread, frame, state, line)
        file = state.watched.file
        if not file.name:  # only the loop watch has asked for it
            return
        place = Place(file.name, line)
        if self._collector is not None and (collection := self._visit_for_collection(thread, place)) is not None:
            points = find_switch_points(frame.f_code)
            if points.state_at_line(frame.f_lasti, state.previous_line).allows_switch(state.python_call):
                self._collect(thread, frame, file, collection)
        if self._is_alone:
            return
        decision = self._decide(thread, file, place, has_noise=self._uses_thread_noise and not self._uses_task_noise)
        if decision is not None:
            switch = find_switch_points(frame.f_code).state_at_line(frame.f_lasti, state.previous_line)
            self._preempt(thread, frame, file, decision, with_gil=switch.allows_switch(state.python_call))
        elif self._slices_time and not file.module and self._uncontended is None:  # lines that only some runs watch must not count
            self._own_lines += 1
            if self._own_lines >= _TIME_SLICE:
                self._end_time_slice(thread, frame)
        if self._noise.observer is not None:
            self._noise.observer.on_line(thread, frame)

    def on_inner_point(self, thread: SimThread, frame: FrameType, state: FrameState, point: InnerPoint) -> None:
        """Preempt the thread inside a line if a fault, an override or the noise decides so."""
        file = state.watched.file
        place = Place(file.name, point.line, point.call, point.store)
        collection = None if self._collector is None else self._visit_for_collection(thread, place)
        if collection is not None and not point.is_entry and point.state.allows_switch(state.python_call):
            self._collect(thread, frame, file, collection)
        if self._is_alone:
            return
        decision = self._decide(thread, file, place, has_noise=state.watched.may_preempt_inside_lines and point.has_noise)
        if decision is not None:
            self._preempt(thread, frame, file, decision, with_gil=point.state.allows_switch(state.python_call))

    # -- deciding ---------------------------------------------------------------------------------

    def _decide(self, thread: SimThread, file: CodeFile, place: Place, *, has_noise: bool) -> PreemptNoise | None:
        """Count a visit to a place, and return its preemption or None.  `has_noise` is whether the `threads` noise applies there."""
        noise, now = self._noise, thread.engine.world.now
        if now != self._time:
            self._time, self._own_lines = now, 0
            self._hits.clear()
        if self._uncontended is not None:
            return self._find_forced(thread, file, place, 0)
        hits = self._hits.get(place, 0)
        self._hits[place] = hits + 1
        has_noise = has_noise and not file.module
        planned = self._planned.get(place)
        visit = host_visit = 0
        if planned or has_noise:
            visit, host_visit = self._count_visit(thread.number, place), self._count_visit(0, place)
        if noise.forced and (forced := self._find_forced(thread, file, place, hits)) is not None:
            return forced
        if planned and (override := planned.get((thread.number, visit)) or planned.get((0, host_visit))):
            return replace(override, incarnation=self._incarnation, time=now)
        if has_noise and (seconds := self._draw_seconds(thread, place, visit, hits)) is not None:
            return self._create_decision(place, thread.number, visit, seconds)
        if self._uses_task_noise and not (file.module or place.call or place.store):
            return noise.preemption(self._host, self._incarnation, now, place.file, place.line, hits, thread.preempted)
        return None

    def _find_forced(self, thread: SimThread, file: CodeFile, place: Place, hits: int) -> PreemptNoise | None:
        """Count a visit for the `Preemption` faults, and return the preemption of one of them or None."""
        forced = self._noise.find_forced(self._host, thread.number, place)
        if forced is None:
            return None
        is_plain = not (self._is_client or self._is_brief or file.module or forced.thread or place.call or place.store)
        decision = self._create_decision(place, None if is_plain else thread.number, hits, forced.seconds)
        return replace(decision, time=-1.0, free_threaded=forced.free_threaded, under_lock=forced.under_lock)

    def _count_visit(self, thread: int, place: Place) -> int:
        count = self._visits.get((thread, place), 0)
        self._visits[thread, place] = count + 1
        return count

    def _create_decision(self, place: Place, thread: int | None, ordinal: int, seconds: float) -> PreemptNoise:
        file, line, call, store = place
        return PreemptNoise(self._host, self._incarnation, self._time, file, line, ordinal, seconds, thread, call, store)

    def _draw_seconds(self, thread: SimThread, place: Place, visit: int, hits: int) -> float | None:
        """Return the length of a preemption by the `threads` noise, or None for no preemption."""
        if not self._is_brief:
            return self._noise.draw_long_preemption(self._host, self._incarnation, self._time, place, hits, thread.preempted)
        seconds = self._noise.draw_brief_preemption(thread.number, place, visit)
        if seconds:
            self._drawn_seconds += seconds
            if self._drawn_seconds > _BRIEF_TOTAL:
                return 0.0
        return seconds

    # -- collecting garbage -----------------------------------------------------------------------

    def _visit_for_collection(self, thread: SimThread, place: Place) -> CollectionNoise | None:
        """Count a visit to a place.  Return its collection if the schedule has it, or if an observer asks for all possible ones."""
        if place.store or not (self._shows_collection_points or place in self._collection_places):
            return None
        visit = self._collection_visits.get((thread.number, place), 0)
        self._collection_visits[thread.number, place] = visit + 1
        decision = CollectionNoise(self._host, thread.engine.world.now, thread.number, place.file, place.line, visit, place.call)
        return decision if self._shows_collection_points or decision.key in self._noise.collections else None

    def _collect(self, thread: SimThread, frame: FrameType, file: CodeFile, decision: CollectionNoise) -> None:
        """Show a possible collection to the observer, and carry it out if the schedule has it."""
        collector, observer = self._collector, self._noise.observer
        if collector is None or thread.engine.halted or not collector.can_start(thread) or not can_suspend(frame, in_loops=True):
            return
        if observer is not None and self._shows_collection_points:
            observer.on_collection_point(thread, frame, decision)
        if decision.key not in self._noise.collections:
            return
        self._noise.kept.append(decision)
        if observer is not None:
            observer.on_collection(thread, frame, decision)
        with _ending_safely(file):
            call_as_program(collector.collect, thread)

    # -- suspending -------------------------------------------------------------------------------

    def _preempt(self, thread: SimThread, frame: FrameType, file: CodeFile, decision: PreemptNoise, *, with_gil: bool) -> None:
        """Carry out a decision, unless the thread cannot be suspended here."""
        if thread.engine.halted or not can_suspend(frame):
            return
        if file.module and HAS_GIL and not with_gil and not decision.free_threaded:
            return
        # Hosts share the modules of packages, and clients share the scenario.  But a lock excludes only the threads of one host.
        locks = list_held_locks(thread) if (self._is_client or file.module) and not self._is_brief else []
        may_hold = decision.under_lock and not self._is_client
        if not all(may_hold and lock in thread.engine.own_locks for lock in locks):
            return
        decision = replace(decision, free_threaded=not with_gil, under_lock=bool(locks))
        if decision.time >= 0:  # kept in every run, so that the shrinker knows the lines
            self._noise.kept.append(decision)
        if file.module:
            self._noise.threaded_code.add((CodeUse.PREEMPTED, file.package))
        if self._noise.observer is not None:
            self._noise.observer.on_preemption(thread, frame, decision)
        deadline = thread.deadline_after(decision.seconds)
        if decision.thread is not None:
            self._slices_time = True
            if not decision.seconds:
                deadline = self._take_turn(thread)
        with _ending_safely(file):
            self._suspend(thread, deadline)

    def _take_turn(self, thread: SimThread) -> float:
        """Return the end of a shortest preemption.  Such preemptions end one at a time, in the order in which they began."""
        self._last_turn = thread.deadline_after(max(self._last_turn - thread.engine.now(), 0.0) + _TURN)
        return self._last_turn

    def _end_time_slice(self, thread: SimThread, frame: FrameType) -> None:
        """Suspend a busy thread until another one has had a turn."""
        self._own_lines = 0
        engine = thread.engine
        if (self._deadlines or engine.runnable) and not engine.halted and can_suspend(frame):
            earliest = min(self._deadlines.values(), default=engine.now())
            self._suspend(thread, thread.deadline_after(earliest - engine.now() + _TURN))

    def _suspend(self, thread: SimThread, deadline: float) -> None:
        self._deadlines[thread.number] = deadline
        try:
            call_as_program(_wait_until, thread, deadline)
        finally:
            self._deadlines.pop(thread.number, None)  # a signal handler may have been preempted meanwhile


def _is_uncontended(thread: SimThread) -> bool:
    return all(other is thread or other.is_idle_worker for other in thread.engine.threads)


def _walk_frames(engine: ThreadEngine) -> Iterator[FrameType]:
    """Yield the frames of all threads, including the calling one."""
    for thread in engine.threads:
        yield from list_running_frames() if thread is here.thread else thread.frames()


def _ending_safely(file: CodeFile) -> AbstractContextManager[None]:
    """Return a block that keeps `EndedError` out of a package, whose globals it could corrupt.  The next wait raises it again."""
    return suppress(EndedError) if file.module else nullcontext()


def list_held_locks(thread: SimThread) -> list[object]:
    """Return the locks of the thread's critical sections.  A `Condition` never releases the private locks that it has waited on."""
    owned = ((lock, hold) for lock, hold in thread.engine.held.items() if hold.owner is thread)
    return [lock for lock, hold in owned if hold.scoped or hold.waiters is None or isinstance(lock, RLock)]


def _wait_until(thread: SimThread, deadline: float) -> None:
    count = thread.preempted + 1
    thread.pause_until(deadline)
    thread.preempted = count
