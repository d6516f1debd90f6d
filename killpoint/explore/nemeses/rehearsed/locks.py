"""List the steps at which a thread that serves a call is about to take a lock.

A value that is read before a lock, and used under it, may be outdated by then.  Random preemptions seldom show that in a package, because
a whole write must fit between two of its lines.

Only a lock that several calls take is listed.  A thread can really wait there, also with the GIL, because another call may hold it.
A preemption comes before the whole line, so in a package that line must begin by entering the lock.  Any other line may rely on the GIL.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from ....sim.base.thread_observer import ThreadObserver
from ....sim.cpython.switch_points import find_point_after
from ....sim.faults import Preemption
from ....sim.schedule import Place
from ....sim.threaded import classify
from .holds import hold_thread
from .rehearsal import Rehearsal
from .steps import Sample

__all__ = ["LockHold", "LockProbe", "LockStep"]

_MOST_HITS = 2
"""The most acquisitions at one line that are listed for an operation."""
_MOST_LOCKS = 8
"""The most steps of one operation.  Of more, the first and the last are listed."""


@dataclass(frozen=True)
class LockStep:
    """An entry of the list of steps.  `fault` holds the thread before the lock."""

    name: str
    sample: Sample
    fault: Preemption


class LockHold(NamedTuple):
    """A fault that holds a thread before a lock, which the thread reaches at the virtual `time`."""

    name: str
    fault: Preemption
    time: float


class _Acquisition(NamedTuple):
    time: float
    host: str
    place: Place
    is_with: bool
    lock: object


class LockProbe(ThreadObserver):
    """Records the locks that the threads of hosts take."""

    def __init__(self, rehearsal: Rehearsal) -> None:
        self._rehearsal = rehearsal
        self._taken: list[_Acquisition] = []
        self._calls: defaultdict[object, set[int]] = defaultdict(set)
        """The positions of the calls during which each lock was taken."""

    def on_threads(self, *, is_single_client: bool) -> bool:  # noqa: ARG002  # an override
        """Return False, because the lines are not needed."""
        return False

    def on_lock(self, thread: Any, lock: object, *, waits: bool) -> None:
        """Record a lock, if a preemption could hold the thread before it."""
        run, host = self._rehearsal.run, thread.engine.machine.name
        if not waits or host in run.world.clients:
            return
        frame = self._rehearsal.find_caller()
        if frame is None:
            return
        place = Place(classify(frame.f_code.co_filename).name, frame.f_lineno)
        point = find_point_after(frame.f_code, frame.f_lasti)
        is_with = point is not None and point.is_entry
        if place.is_in_package and not (point is not None and is_with and point.call == 1):
            return
        self._taken.append(_Acquisition(run.world.now, host, place, is_with, lock))
        self._calls[lock].add(run.session.applied)

    @property
    def count(self) -> int:
        """The number of acquisitions so far."""
        return len(self._taken)

    def list_steps(self, samples: Sequence[Sample]) -> Iterator[LockStep]:
        """Yield a step for each shared lock that was taken during each sample.  The names have no hosts."""
        for sample in samples:
            end = sample.began + sample.seconds
            during = [number for number, each in enumerate(self._taken) if sample.began <= each.time <= end]
            for hold in self.list_holds(during):
                yield LockStep(f"{hold.name} in {sample.spec.name}", sample, hold.fault)

    def list_holds(self, numbers: Iterable[int]) -> list[LockHold]:
        """Return the holds for the acquisitions with these numbers.  Each fault must be injected just before the first of them."""
        counts: Counter[tuple[str, Place]] = Counter()
        holds = {}
        for number in numbers:
            time, host, place, is_with, lock = self._taken[number]
            counts[host, place] += 1
            count = counts[host, place]
            if count > _MOST_HITS or len(self._calls[lock]) < 2:
                continue
            hit = 2 * count - 1 if is_with else count  # the end of a `with` block returns to its first line
            name = f"lock {count} at {place.file}:{place.line}"
            holds[name] = LockHold(name, hold_thread(host, place, hit), time)
        kept = list(holds.values())
        del kept[_MOST_LOCKS // 2 : -_MOST_LOCKS // 2]
        return kept
