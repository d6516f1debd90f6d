"""Observe the orders in which threads take locks, and find the cycles among them.

A thread that asks for one lock while it holds another adds an edge to a graph of locks, as in Goodlock (Havelund 2000).  A cycle is a
possible deadlock.  It becomes a real one if each of its threads is preempted as soon as it has its first lock, as in DeadlockFuzzer (Joshi
et al. 2009).  A cycle only guides preemptions, so one that cannot deadlock costs a few runs and causes no alarm.

Cost: a look at the top of the stack for each acquisition, and a breadth-first search for each of at most `_MOST_SEARCHES` edges.
"""

import threading
from collections import Counter
from collections.abc import Iterator
from itertools import islice
from types import CodeType, FrameType
from typing import TYPE_CHECKING, NamedTuple

from ...sim.cpython.switch_points import find_point_after
from ...sim.schedule import Place
from ...sim.threaded import classify

if TYPE_CHECKING:
    from ...sim.threaded import SimThread

__all__ = ["Acquisition", "Cycle", "LockOrders"]

_MOST_EDGES, _MOST_SEARCHES = 5_000, 100
_MOST_HELD = 8
"""The number of a thread's latest locks from which edges start."""

_WAIT = threading.Condition.wait.__code__
_TAKE_PERMIT = threading.Semaphore.acquire.__code__
_RETURN_PERMIT = (threading.Semaphore.release.__code__, threading.BoundedSemaphore.release.__code__)


class Acquisition(NamedTuple):
    """The place just after a thread has taken a lock.

    Attributes:
        visit: The ordinal of this visit among the thread's visits to the place.
        host_visit: The same among the visits of all threads of the host.
        time: The virtual time in seconds.
    """

    host: str
    thread: int
    place: Place
    visit: int
    host_visit: int
    time: float


Cycle = tuple[Acquisition, ...]
"""For each thread of a possible deadlock, the acquisition of the lock that the previous thread needs."""


class _Edge(NamedTuple):
    """A thread asked for the lock `wanted` while it held the locks in `held`.  `taken` is its acquisition of one of them, `source`."""

    source: int
    wanted: int
    held: frozenset[int]
    taken: Acquisition


class _Held(NamedTuple):
    taken: Acquisition
    is_semaphore: bool


class LockOrders:
    """The lock orders of one run.  A semaphore counts as a lock, and is known by the lock inside it."""

    def __init__(self) -> None:
        self._numbers: dict[tuple[str, object], int] = {}  # by host and lock
        self._held: dict[tuple[str, int], dict[object, _Held]] = {}  # by host and thread
        self._edges: dict[tuple[int, int, int], _Edge] = {}  # by the two locks and the thread
        self._visits: Counter[tuple[str, int, Place]] = Counter()  # the thread 0 stands for all
        self._latest: dict[tuple[str, int], tuple[int, Acquisition]] = {}

    def add(self, thread: SimThread, lock: object, frame: FrameType, progress: int, *, waits: bool) -> None:
        """Note that a thread is about to take a lock in `frame`.  `progress` is the number of lines that it has run."""
        caller, callees = _find_caller(frame)
        if caller is None or _WAIT in callees or len(self._edges) >= _MOST_EDGES:
            return
        held = self._list_held(thread)
        if any(code in _RETURN_PERMIT for code in callees):
            held.pop(lock, None)
            return
        taken = self._count_visit(thread, caller, progress)
        if taken is None or lock in held:
            return
        if waits and held:
            self._add_edges(taken, lock, held)
        held[lock] = _Held(taken, _TAKE_PERMIT in callees)

    def _list_held(self, thread: SimThread) -> dict[object, _Held]:
        """Return the thread's locks, without those that it has released meanwhile."""
        held = self._held.setdefault((thread.engine.machine.name, thread.number), {})
        for lock, entry in list(held.items())[-_MOST_HELD:]:
            hold = thread.engine.held.get(lock)
            if not entry.is_semaphore and (hold is None or hold.owner is not thread):
                del held[lock]
        return held

    def _count_visit(self, thread: SimThread, caller: FrameType, progress: int) -> Acquisition | None:
        """Return the visit that follows the running call of `caller`.  Return None if an operator such as `+` takes the lock."""
        point = find_point_after(caller.f_code, caller.f_lasti)
        if point is None:
            return None
        host, number = thread.engine.machine.name, thread.number
        place = Place(classify(caller.f_code.co_filename).name, point.line, point.call)
        latest = self._latest.get((host, number))
        if latest is not None and latest[0] == progress and latest[1].place == place:  # one call takes several locks
            return latest[1]
        own, shared = (host, number, place), (host, 0, place)
        taken = Acquisition(host, number, place, self._visits[own], self._visits[shared], thread.engine.world.now)
        self._visits.update((own, shared))
        self._latest[host, number] = progress, taken
        return taken

    def _add_edges(self, request: Acquisition, lock: object, held: dict[object, _Held]) -> None:
        wanted = self._find_number(request.host, lock)
        sources = {self._find_number(request.host, each): entry.taken for each, entry in islice(reversed(held.items()), _MOST_HELD)}
        for source, taken in sources.items():
            self._edges.setdefault((source, wanted, request.thread), _Edge(source, wanted, frozenset(sources), taken))

    def _find_number(self, host: str, lock: object) -> int:
        return self._numbers.setdefault((host, lock), len(self._numbers))

    def list_cycles(self) -> list[Cycle]:
        """Return the shortest cycle through each edge.  An edge of one thread may follow another, because a worker runs many jobs."""
        edges = _prune(list(self._edges.values()))
        outgoing: dict[int, list[_Edge]] = {}
        for edge in edges:
            outgoing.setdefault(edge.source, []).append(edge)
        cycles: dict[frozenset[Acquisition], Cycle] = {}
        for edge in edges[:_MOST_SEARCHES]:
            for path in islice(_list_cycles_through(edge, outgoing), 1):
                cycle = tuple(earlier.taken for earlier in path)
                cycles.setdefault(frozenset(cycle), cycle)
        return list(cycles.values())


def _find_caller(frame: FrameType | None) -> tuple[FrameType | None, list[CodeType]]:
    """Return the innermost frame that can be preempted, and the functions that it has called."""
    callees = []
    while frame is not None and not classify(frame.f_code.co_filename).name:
        callees.append(frame.f_code)
        frame = frame.f_back
    return frame, callees


def _prune(edges: list[_Edge]) -> list[_Edge]:
    """Remove most of the edges that are on no cycle."""
    for _ in range(_MOST_HELD):
        sources, targets = {edge.source for edge in edges}, {edge.wanted for edge in edges}
        edges = [edge for edge in edges if edge.source in targets and edge.wanted in sources]
    return edges


def _list_cycles_through(first: _Edge, outgoing: dict[int, list[_Edge]]) -> Iterator[tuple[_Edge, ...]]:
    """Yield cycles that start with an edge, the shortest first.  Edges under a common lock exclude each other."""
    paths: list[tuple[_Edge, ...]] = [(first,)]
    reached = {first.wanted}
    for path in paths:
        threads = {earlier.taken.thread for earlier in path}
        for edge in sorted(outgoing.get(path[-1].wanted, ()), key=lambda edge: edge.taken.thread in threads):
            if edge.wanted in reached or any(edge.held & earlier.held for earlier in path):
                continue
            if edge.wanted == first.source:
                yield (*path, edge)
            else:
                reached.add(edge.wanted)
                paths.append((*path, edge))
