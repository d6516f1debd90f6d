"""Observe which places the threads of each host reach, and rate them as places for a preemption.

A preemption matters most between two accesses of one thread to variables that another thread uses too, as in check-then-act.  Places are
rated once each, however often they run, so a short window is as likely to be chosen after a long loop as without it.

Cost: about a microsecond per observed line, and the analysis of each function that ran.
"""

import sys
from collections import deque
from dataclasses import dataclass, field
from math import inf
from types import CodeType, FrameType
from typing import TYPE_CHECKING, NamedTuple

from ...sim.base.thread_observer import ThreadObserver, observe_threads
from ...sim.cpython.line_accesses import LinePart, split_line
from ...sim.cpython.switch_points import Switch, find_point_after, find_switch_points
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Place, Schedule
from ...sim.session import run
from ...sim.threaded import HAS_GIL, classify
from .lock_orders import Cycle, LockOrders

if TYPE_CHECKING:
    from ...sim.threaded import SimThread

__all__ = ["Site", "Survey", "SurveyedThread", "find_conflicts", "rate_site"]

_WINDOW = 12
"""The number of preceding lines in which an access opens a window."""


@dataclass(eq=False, slots=True)
class Site:
    """A place that one thread reached, with the accesses that follow it.

    Attributes:
        visits: The ordinals of the thread's visits.
        index: The number of lines that the thread had run before its first visit.
        position: The same for all threads together, in the first run.  It is infinite if that run did not show the thread.
        time: The virtual time of the first visit.
        reads: The names that the thread reads before it can be preempted again.
        writes: The same for writes.
        locks: The same for locks.
        pending: The names that the rest of the line writes.
        earlier: The names that the thread read or wrote shortly before.
        earlier_locks: The same for locks.
        with_gil: Whether the GIL can switch threads here.
    """

    place: Place
    visits: list[int]
    index: int
    position: float
    time: float
    reads: set[str]
    writes: set[str]
    locks: set[str]
    pending: set[str]
    earlier: set[str]
    earlier_locks: set[str]
    with_gil: bool


class SurveyedThread(NamedTuple):
    """One thread of a host.  `sites` are in the order of its execution.  It accesses the names in `used`, and may write `changed`.

    `others` are the places in the user's own files after which it accesses no variable.  It may use a file or a database there.
    """

    host: str
    number: int
    start: Place
    sites: list[Site]
    used: frozenset[str]
    changed: frozenset[str]
    others: list[Site]


def find_conflicts(site: Site, used: frozenset[str], changed: frozenset[str]) -> set[str]:
    """Return the names on which a site conflicts with other threads, which use and change these names."""
    return (site.reads & changed) | ((site.writes | site.locks) & used)


def rate_site(site: Site, shared: frozenset[str]) -> float:
    """Return the weight of a conflicting site.  `shared` are the names on which its thread conflicts with others."""
    weight = 1.0
    opened = site.earlier & shared
    if opened or (site.locks and site.earlier_locks & shared):
        weight *= 4
    if opened & site.pending:  # the thread is about to act on a value that it has checked, or is halfway through an update
        weight *= 3
    if not site.with_gil:
        weight *= 0.4 if site.place.store else 0.6
    return weight


@dataclass(eq=False, slots=True)
class _Line:
    """One thread's executions of a line from one bytecode offset.  A `with` or `for` line has several such offsets."""

    code: CodeType
    offset: int
    number: int
    index: int
    position: float
    time: float
    visits: list[int] = field(default_factory=list)
    preceding: list[tuple[_Line, ...]] = field(default_factory=list)  # at the first two visits, because loops differ in the second
    call: Place | None = None  # the place after the call, if the preceding line has called this line's function


class _ThreadLog:
    """The lines of one thread.  Only `lines` outlives a run."""

    def __init__(self) -> None:
        self.lines: dict[tuple[int, int], _Line] = {}  # by the `id` of the code, which each line keeps alive, and the offset
        self.restart()

    def restart(self) -> None:
        self.counts: dict[tuple[str, int], int] = {}
        self.recent: deque[_Line] = deque(maxlen=_WINDOW)
        self.length = 0


class Survey(ThreadObserver):
    """The lines that the threads of a scenario's hosts ran in some runs.

    Attributes:
        remaining: The number of lines that it may still observe.
        seconds: The virtual time between the first and the last line of the first run.
        cycles: The cycles in the lock orders of those runs.
    """

    def __init__(self, most_lines: float = inf) -> None:
        self.remaining = most_lines
        self._logs: dict[tuple[str, int], _ThreadLog] = {}
        self._runs = 0
        self._position = 0
        self._start = inf
        self.seconds = 0.0
        self._lock_orders = LockOrders()
        self.cycles: list[Cycle] = []

    def __bool__(self) -> bool:
        """Return True if a host has run a line while it had several threads."""
        return bool(self._logs)

    def observe(self, schedule: Schedule, scenario: type[Scenario], *, judge: bool = False) -> Record:
        """Run a schedule and add its lines.  An earlier run must have filled the caches, or the result depends on the process."""
        for log in self._logs.values():
            log.restart()
        with ignoring_breakpoints(), observe_threads(self):
            record = run(schedule, scenario, judge=judge)
        self._runs += 1
        self.cycles += self._lock_orders.list_cycles()
        self._lock_orders = LockOrders()
        return record

    def on_line(self, thread: SimThread, frame: FrameType) -> None:
        """Count a visit."""
        machine = thread.engine.machine
        if machine.is_single_client:  # the threads of a client's operations mostly run one after the other
            return
        log = self._logs.get((machine.name, thread.number))
        if log is None:
            log = self._logs[machine.name, thread.number] = _ThreadLog()
        code = frame.f_code
        line = log.lines.get((id(code), frame.f_lasti))
        if line is None:
            line = log.lines[id(code), frame.f_lasti] = self._create_line(thread, frame, log)
        key = code.co_filename, line.number
        visit = log.counts.get(key, 0)
        log.counts[key] = visit + 1
        if len(line.visits) < 2:
            line.preceding.append(tuple(log.recent))
        if not line.visits or visit > line.visits[-1]:
            line.visits.append(visit)
        log.recent.append(line)
        log.length += 1
        self.spend(thread, 1)

    def spend(self, thread: SimThread, lines: float) -> None:
        """Take some lines from the budget, and stop observing if none are left."""
        self.remaining -= lines
        if self.remaining <= 0:
            thread.engine.world.noise.detach_observer()  # the lines of a large package make a run several times as slow

    def on_lock(self, thread: SimThread, lock: object, *, waits: bool) -> None:
        """Add an acquisition to the lock orders, if the thread's lines are watched."""
        log = self._logs.get((thread.engine.machine.name, thread.number))
        if log is not None and thread.lines is not None:
            self._lock_orders.add(thread, lock, sys._getframe(1), log.length, waits=waits)

    def _create_line(self, thread: SimThread, frame: FrameType, log: _ThreadLog) -> _Line:
        now = thread.engine.world.now
        position: float
        if self._runs:
            position = log.recent[-1].position if log.recent else inf
        else:
            position = self._position = self._position + 1
            self._start = min(self._start, now)
            self.seconds = now - self._start
        return _Line(frame.f_code, frame.f_lasti, frame.f_lineno, log.length, position, now, call=_find_call(frame, log))

    def list_threads(self, *, assume_gil: bool) -> list[SurveyedThread]:
        """Return the threads with their sites.  With `assume_gil`, packages have sites only where the GIL can switch threads."""
        parts = _Parts()
        # A thread that found the work done would have taken another thread's branch in another order.
        writes: dict[tuple[str, int], set[str]] = {}  # by host and function
        for (host, _), log in self._logs.items():
            for line in log.lines.values():
                writes.setdefault((host, id(line.code)), set()).update(*(part.writes for part in parts.split(line)))
        threads = []
        for (host, number), log in self._logs.items():
            lines = list(log.lines.values())
            places = _list_sites(lines, parts, assume_gil=assume_gil)
            sites = [site for site in places if site.reads or site.writes or site.locks]
            others = [site for site in places if not (site.reads or site.writes or site.locks or site.place.is_in_package)]
            accesses = [part for line in lines for part in parts.split(line)]
            changed = frozenset(name for part in accesses for name in part.locks)
            changed = changed.union(*(writes[host, code] for code in dict.fromkeys(id(line.code) for line in lines)))
            used = changed.union(*(part.reads for part in accesses))
            threads.append(SurveyedThread(host, number, _place_of(lines[0], None), sites, used, changed, others))
        return threads


def _find_call(frame: FrameType, log: _ThreadLog) -> Place | None:
    """Return the place after the call of a frame, if the thread's latest line has made that call."""
    caller = frame.f_back
    if caller is None or not log.recent or log.recent[-1].code is not caller.f_code:
        return None
    point = find_point_after(caller.f_code, caller.f_lasti)
    if point is None:
        return None
    return Place(classify(caller.f_code.co_filename).name, point.line, point.call)


class _Parts:
    """The parts of lines, which all threads share."""

    def __init__(self) -> None:
        self._known: dict[tuple[int, int], list[LinePart]] = {}

    def split(self, line: _Line) -> list[LinePart]:
        key = id(line.code), line.offset
        if key not in self._known:
            self._known[key] = split_line(line.code, line.offset)
        return self._known[key]


def _list_sites(lines: list[_Line], parts: _Parts, *, assume_gil: bool) -> list[Site]:
    """Return the sites of one thread at which it can be preempted."""
    sites: dict[_Line, list[Site]] = {}
    for line in lines:
        kept = sites[line] = []
        for number, part in enumerate(parts.split(line)):
            switch = _find_switch(line, part)
            site = _create_site(line, number, parts, with_gil=switch is Switch.YES or not HAS_GIL)
            if site.with_gil or not assume_gil or not site.place.is_in_package:
                kept.append(site)
                continue
            # The thread must be preempted earlier to delay these accesses.
            candidates = (sites[each][-1] for each in (line, *reversed(line.preceding[0])) if sites.get(each))
            if (previous := next(candidates, None)) is not None:
                _add_accesses(previous, site)
        if assume_gil and kept and line.call is not None and line.call.is_in_package:
            # The GIL does not switch when a Python function returns, so only a preemption inside it delays the rest of the caller's line.
            for site in sites.get(line.preceding[0][-1], ()):
                if site.place == line.call:
                    _add_accesses(kept[0], site)
    return sorted((site for kept in sites.values() for site in kept), key=lambda site: site.index)


def _add_accesses(earlier: Site, site: Site) -> None:
    earlier.reads |= site.reads
    earlier.writes |= site.writes
    earlier.locks |= site.locks
    earlier.pending |= site.writes


def _create_site(line: _Line, number: int, parts: _Parts, *, with_gil: bool) -> Site:
    """Return the site of a line's part with this number."""
    own = parts.split(line)
    part = own[number]
    before = [each for preceding in line.preceding[0] for each in parts.split(preceding)] + own[:number]
    return Site(
        _place_of(line, part),
        line.visits if part.point is None else list(range(len(line.visits))),  # a `with` line starts twice, but enters once
        line.index,
        line.position,
        line.time,
        reads=set(part.reads),
        writes=set(part.writes),
        locks=set(part.locks),
        pending={name for each in own[number:] for name in each.writes},
        earlier={name for each in before for name in (each.reads - each.locks) | each.writes},
        earlier_locks={name for each in before for name in each.locks},
        with_gil=with_gil,
    )


def _place_of(line: _Line, part: LinePart | None) -> Place:
    file = classify(line.code.co_filename).name
    if part is None or part.point is None:
        return Place(file, line.number)
    return Place(file, part.point.line, part.point.call, part.point.store)


def _find_switch(line: _Line, part: LinePart) -> Switch:
    """Return whether the GIL can switch threads at the start of a part, on the best of the paths that were seen."""
    if part.point is not None:
        return part.point.state.switch
    points = find_switch_points(line.code)
    switches = []
    for preceding in line.preceding:
        previous = next((each.number for each in reversed(preceding) if each.code is line.code), -1)
        state = points.state_at_line(line.offset, previous)
        has_returned = bool(state.calls and preceding) and preceding[-1].code is not line.code  # a Python function, so no switch follows
        switches.append(Switch.NO if has_returned else state.switch)
    return max(switches, key=lambda switch: switch.value)
