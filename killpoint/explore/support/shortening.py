"""Stop a nemesis that draws by running once it has used its part of a search's time.

The limits on work leave out the system's own computations, so a server that copies a growing table can take minutes for one run.  A stopped
nemesis only takes no further action.  Its run ends and is judged as usual, and the result is an ordinary shorter schedule.

Stopping does not help if a long run has queued cheap requests for a paused host, which serves them all once it resumes.  So a long run that
does not end soon after its time is abandoned, and drawn again with less work.

This is the only way in which a clock changes a schedule, and only a search with a time limit has it.  Such a search draws a number again
after a deferral, and after a failure in a worker.  It must then get the same schedule, so it remembers where each run has stopped.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from math import inf

from ...sim.world import World
from .time_limits import TimeLimit, call_when_reached

__all__ = ["Cutoff", "Shortener", "abandon_overrun", "draw_in_time", "start_cutoff"]


_PART = 1 / 2
"""The part of a search's remaining time that one run may take.  The rest is for its ending, a repetition, and other schedules."""

LEAST_SECONDS = 5.0
"""The time that a run gets even at the end of a search.  Ordinary runs take less, so they are never shortened."""


_OVERRUN = 1.5
"""The multiple of its time after which a long run is abandoned.  That is three quarters of the time that the search had left."""

_CUT, _MOST_CUTS = 4, 3
"""The divisor of an abandoned run's work, and how often it is applied.  If 1/64 is still too slow, the run's length is not the cause."""


class _Overrun(BaseException):
    """A long run was abandoned.  This is not an `Exception`, which a nemesis or a hook might catch."""


class Cutoff:
    """The end of one live run: when `limit` is reached, or else after the work `stop`.

    Attributes:
        stop: The work after which the run has stopped or will stop, or infinity.
        work: The work at the latest check.
        is_reached: Whether the run takes no further action.
        world: The world of the run, once it has begun.
        may_abandon: Returns True if the run may be given up now.
    """

    def __init__(self, limit: TimeLimit | None, stop: float = inf, may_abandon: Callable[[], bool] = lambda: False) -> None:
        self.limit = limit
        self.stop = stop
        self.work = -1
        self.is_reached = False
        self.world: World | None = None
        self.may_abandon = may_abandon

    def check(self, work: int) -> bool:
        """Return True if a run that has done this work must stop.  Call this between events."""
        if self.is_reached or work == self.work:  # a repetition knows only the work, so only the first check at each amount may stop
            return self.is_reached
        self.work = work
        if self.limit is not None and self.limit.is_reached():
            self.stop = work
        self.is_reached = work >= self.stop
        return self.is_reached


class Shortener:
    """The cutoffs of one search in one process.

    Attributes:
        limit: The search's limit.  If it is infinite, nothing is shortened.
        stops: The `Cutoff.stop` of each live run, by the number of its schedule.
        is_suspected: Returns True while a violation is being confirmed.  Abandoning that run would lose it.
    """

    def __init__(self, limit: TimeLimit, is_suspected: Callable[[], bool] = lambda: False) -> None:
        self.limit = limit
        self.is_suspected = is_suspected
        self.stops: dict[int, tuple[float, ...]] = {}
        self._known: tuple[float, ...] = ()
        self._cutoffs: list[Cutoff] = []
        self._reported = self._cuts = 0
        self._most_work = inf

    @contextmanager
    def draw(self, number: int) -> Iterator[None]:
        """Give a cutoff to each live run that begins inside the block."""
        if self.limit.seconds == inf:
            yield
            return
        self._known, self._cutoffs, self._reported = self.stops.get(number, ()), [], 0
        self._cuts, self._most_work = 0, inf
        token = _drawing.set(self)
        try:
            yield
        finally:
            _drawing.reset(token)
            stops = tuple(cutoff.stop for cutoff in self._cutoffs)
            self.stops[number] = stops + self._known[len(stops) :]

    def start(self, *, is_long: bool) -> Cutoff:
        """Return the cutoff of the next live run."""
        place = len(self._cutoffs)
        if place < len(self._known):
            cutoff = Cutoff(None, self._known[place])
        elif not self.stops and not is_long:  # a system that is slow to start must get one whole schedule, or nothing is checked
            cutoff = Cutoff(None)
        else:
            limit = self.limit.start_another(max(_PART * self.limit.left, LEAST_SECONDS))
            cutoff = Cutoff(limit, self._most_work, lambda: self._cuts < _MOST_CUTS and not self.is_suspected())
        self._cutoffs.append(cutoff)
        return cutoff

    def retry[T](self, draw: Callable[[], T]) -> T:
        """Call `draw` until none of its runs is abandoned."""
        first = len(self._cutoffs)
        while True:
            try:
                return draw()
            except _Overrun:
                self._cuts += 1
                self._most_work = self._cutoffs[-1].work // _CUT
                del self._cutoffs[first:]

    def take_shortened(self) -> bool:
        """Return True if a run of the latest block was shortened since the last call."""
        fresh, self._reported = self._cutoffs[self._reported :], len(self._cutoffs)
        return any(cutoff.is_reached for cutoff in fresh)


_drawing: ContextVar[Shortener | None] = ContextVar("drawing", default=None)


def start_cutoff(*, is_long: bool = False) -> Cutoff | None:
    """Return the cutoff of a live run that begins now, or None outside a search with a time limit.  A measurement must not ask for one."""
    shortener = _drawing.get()
    return None if shortener is None else shortener.start(is_long=is_long)


def draw_in_time[T](draw: Callable[[], T]) -> T:
    """Return the result of `draw`, which is called again after `abandon_overrun` has ended one of its runs."""
    shortener = _drawing.get()
    return draw() if shortener is None else shortener.retry(draw)


@contextmanager
def abandon_overrun(cutoff: Cutoff | None) -> Iterator[None]:
    """Abandon the run of a cutoff at its next event if it goes on long after its time.  Use this only within `draw_in_time`."""
    if cutoff is None or cutoff.limit is None:
        yield
        return
    is_abandoned = False

    def abandon() -> None:
        nonlocal is_abandoned
        world = cutoff.world
        if world is not None and world.drive.is_entered and not world.stopped and cutoff.may_abandon():
            is_abandoned = True
            world.drive.abort(_Overrun())

    with call_when_reached(cutoff.limit.start_another(_OVERRUN * cutoff.limit.seconds), abandon):
        yield
    if is_abandoned:  # the run has left its drive at that very moment, and its record may lack a part
        raise _Overrun
