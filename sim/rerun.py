"""Run a schedule again and look inside the hosts at chosen points, without changing the run."""

from collections.abc import Callable
from contextlib import closing
from heapq import heappush
from math import inf, nextafter

from msgspec.structs import replace

from .base.run_options import FULL, RunOptions
from .engines.debugging import call_as_debugger
from .engines.watchdog import THREAD_YIELDS
from .processes import PROCESS_YIELDS, SERVER_YIELDS
from .record import Record
from .recording.trace import TraceEvent
from .recovery.horizon import UNJUDGED, limit_run
from .scenario import Scenario
from .schedule import Schedule
from .session import open_session
from .threaded.spinning import HOST_WAITS
from .workload.set_ups import run_set_ups
from .world import World

__all__ = ["ObservedTrace", "Observer", "describe_mismatch", "find_limit", "is_limit", "look_before", "rerun"]


def is_limit(name: str, kind: str) -> bool:
    """Return True for the signature of a verdict that a limit of the real machine gives, such as one on real time."""
    return name in (PROCESS_YIELDS, SERVER_YIELDS, THREAD_YIELDS, HOST_WAITS) or kind == "crash:NeverYields"


def find_limit(record: Record | None) -> str | None:
    """Return the reason if such a limit has ended a run.  Another digest then does not show that the run differs."""
    verdicts = () if record is None else record.verdicts
    return next((verdict.reason for verdict in verdicts if is_limit(*verdict.signature)), None)


def describe_mismatch(again: Record | None, otherwise: str = "differed") -> str:
    """Return a predicate for a rerun with another digest: the limit that has ended it, or `otherwise`."""
    reason = find_limit(again)
    return otherwise if reason is None else f"was stopped by a limit ({reason})"


class Observer:
    """The callbacks of `rerun`.  They run like a debugger: outside every host, and with the watchdog waiting."""

    def begin(self, world: World) -> None:
        """Prepare for the run.  No virtual time has passed yet."""

    def event(self, world: World, event: TraceEvent) -> None:
        """Look at an event at the moment it happens.  If a host's code caused it, that code is still on the stack."""

    def end(self, world: World) -> None:
        """Look at the world after the last event, before its hosts are freed."""


class ObservedTrace(list[TraceEvent]):
    """A trace that passes each new event to an observer."""

    def __init__(self, world: World, observer: Observer) -> None:
        super().__init__()
        self._world = world
        self._observer = observer

    def append(self, event: TraceEvent) -> None:
        """Add an event, and notify the observer."""
        super().append(event)
        _notify(self._world, self._observer.event, event)


def _notify(world: World, callback: Callable[..., None], *arguments: object) -> None:
    try:
        call_as_debugger(callback, world, *arguments)
    except BaseException as error:  # noqa: BLE001  # raised here, it would be a crash of the running host
        world.drive.abort(error)


def look_before(world: World, time: float, callback: Callable[[World], None]) -> None:
    """Call `callback` like a method of an observer, after all events before the future `time` and before those at it."""
    heappush(world.heap, (nextafter(time, -inf), -1, -1, world.event_log.index, lambda _: _notify(world, callback), None))


def rerun(schedule: Schedule, scenario: type[Scenario], observer: Observer, options: RunOptions = FULL) -> Record:
    """Run a schedule with the full trace and call `observer` on the way.  An exception of the observer ends the run and is raised.

    Without `probes` in the options, the trace and the digest are the same, but the record lacks the verdict of `NoHang`.  A run that its
    `horizon` has ended before its probes has no digest.
    """
    horizon = options.horizon
    with closing(open_session(schedule, scenario, options.replace(trace=True, start=False))) as session:
        world = session.world
        session._clients.start()  # the set-ups come later, so that the observer sees them
        world.event_log.trace_to(ObservedTrace(world, observer))
        if horizon is not None:
            horizon.ended = None
        with world.drive:
            _notify(world, observer.begin)
            run_set_ups(world, session.scenario)
            if horizon is not None and world.clients and not schedule.until_return:  # other runs may last until no event is left
                limit_run(horizon, world)
            for action in schedule.actions:
                session.apply(action)
            session.calm()
            _notify(world, observer.end)
        if horizon is None:
            return session.finish()
        if horizon.ended is not None:
            return replace(session.finish(), digest="")
        is_over = horizon.until is not None and horizon.until < world.now
        if is_over and options.probes and session._may_hang():
            record = session.conclude()  # the probes would come after the period
            return replace(record, doubts=(*record.doubts, UNJUDGED))
        return session.finish()
