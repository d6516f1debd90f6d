"""What a suspended thread or task waits for.

The synchronization primitives of `threading`, `queue`, asyncio and trio are written in Python.  A waiter's stack therefore shows which one
it has called, and nothing needs to be recorded while the program runs.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from types import FrameType
from typing import Any, NamedTuple, Protocol

from ..base.frames import is_program

__all__ = [
    "FUTURE",
    "FUTURES",
    "IDLE",
    "JOIN",
    "RUNNABLE",
    "SIMPLE_QUEUE",
    "SLEEP",
    "SLEEP_FOREVER",
    "UNKNOWN",
    "Call",
    "Goal",
    "Wait",
    "find_call",
    "has_signal_handlers",
    "identify_frame",
    "list_library_frames",
]


class Goal(NamedTuple):
    """The purpose of a wait.

    Attributes:
        kind: The type of the awaited object, such as `asyncio.Event`.
        phrase: The predicate of a sentence about the waiter.  `{}` stands for the awaited object.
        wakers: The methods of that object that can end the wait.
    """

    kind: str
    phrase: str
    wakers: tuple[str, ...] = ()


UNKNOWN = Goal("", "waits")
RUNNABLE = Goal("", "is ready to run")
SLEEP = Goal("", "sleeps")
SLEEP_FOREVER = Goal("", "sleeps until it is cancelled")
JOIN = Goal("", "waits for {blockers} to end")
_CONNECTIONS = Goal("", "waits for connections")
_MESSAGE = Goal("", "waits for a message")
IDLE = (SLEEP, SLEEP_FOREVER, _CONNECTIONS, _MESSAGE)
"""The goals of waiters that usually have nothing to do."""


@dataclass(slots=True)
class Wait:
    """A thread or task, and what keeps it from running.  It is valid only until the world advances.

    Attributes:
        waiter: The thread or task.
        name: Its name in reports, such as `thread worker`.
        frames: Its stack, the outermost frame first.
        goal: The purpose of the wait.
        resource: The awaited lock, event, queue or future, if there is one.
        blockers: The waiters that hold the resource or would complete it.
        note: Further facts about the resource, as the end of a sentence.
        needs: Groups of waiters.  The wait can end only after one member of each group has gone on.  Empty if that is not known.
        is_timed: Whether a timer will end the wait.
        is_certain: Whether no third party can end the wait, for example by a cancellation.
        is_users: Whether the program started the waiter, even if none of the frames is the program's.
        resolve: Maps each end of a resource that has several, such as a channel, to the same object.
    """

    waiter: Any
    name: str
    frames: Sequence[FrameType]
    goal: Goal = UNKNOWN
    resource: Any = None
    blockers: Sequence[Any] = ()
    note: str = ""
    needs: Sequence[Sequence[Any]] = ()
    is_timed: bool = False
    is_certain: bool = False
    is_users: bool = False
    resolve: Callable[[object], object] = lambda value: value

    def wait_for_all(self, goal: Goal, blockers: Sequence[Any]) -> None:
        """Record that the waiter cannot go on before each of `blockers` does."""
        self.goal, self.blockers = goal, blockers
        self.needs = [[blocker] for blocker in blockers]


def _event(kind: str) -> Goal:
    return Goal(kind, "waits for {} to be set", ("set",))


def _condition(kind: str) -> Goal:
    return Goal(kind, "waits for {} to be notified", ("notify", "notify_all"))


def _semaphore(kind: str) -> Goal:
    return Goal(kind, "waits for {} to be released", ("release", "__exit__"))


def _barrier(kind: str) -> Goal:
    return Goal(kind, "waits at {}", ("wait", "abort"))


def _item(kind: str) -> Goal:
    return Goal(kind, "waits for an item from {}", ("put", "put_nowait", "send", "send_nowait"))


def _room(kind: str) -> Goal:
    return Goal(kind, "waits for room in {}", ("get", "get_nowait", "receive", "receive_nowait"))


def _tasks_done(kind: str) -> Goal:
    return Goal(kind, "waits until all items of {} are done", ("task_done",))


SIMPLE_QUEUE = _item("SimpleQueue")
FUTURE = Goal("Future", "waits for the result of {}", ("set_result", "set_exception"))
FUTURES = Goal("", "waits for several futures")

_GOALS: dict[tuple[str, str], Goal] = {
    ("threading", "Event.wait"): _event("Event"),
    ("threading", "Condition.wait"): _condition("Condition"),
    ("threading", "Semaphore.acquire"): _semaphore("Semaphore"),
    ("threading", "Barrier.wait"): _barrier("Barrier"),
    ("queue", "Queue.get"): _item("Queue"),
    ("queue", "Queue.put"): _room("Queue"),
    ("queue", "Queue.join"): _tasks_done("Queue"),
    ("queue", "_PySimpleQueue.get"): SIMPLE_QUEUE,
    ("concurrent.futures._base", "Future.result"): FUTURE,
    ("concurrent.futures._base", "Future.exception"): FUTURE,
    ("concurrent.futures._base", "wait"): FUTURES,
    ("concurrent.futures._base", "as_completed"): FUTURES,
    ("asyncio.locks", "Event.wait"): _event("asyncio.Event"),
    ("asyncio.locks", "Condition.wait"): _condition("asyncio.Condition"),
    ("asyncio.locks", "Semaphore.acquire"): _semaphore("asyncio.Semaphore"),
    ("asyncio.locks", "Barrier.wait"): _barrier("asyncio.Barrier"),
    ("asyncio.queues", "Queue.get"): _item("asyncio.Queue"),
    ("asyncio.queues", "Queue.put"): _room("asyncio.Queue"),
    ("asyncio.queues", "Queue.join"): _tasks_done("asyncio.Queue"),
    ("asyncio.tasks", "sleep"): SLEEP,
    ("asyncio.streams", "StreamReader._wait_for_data"): Goal("asyncio.StreamReader", "waits for data from {}"),
    ("asyncio.base_events", "Server.serve_forever"): _CONNECTIONS,
    ("trio", "Event.wait"): _event("trio.Event"),
    ("trio", "Condition.wait"): _condition("trio.Condition"),
    ("trio", "Semaphore.acquire"): _semaphore("trio.Semaphore"),
    ("trio", "CapacityLimiter.acquire_on_behalf_of"): _semaphore("trio.CapacityLimiter"),
    ("trio", "MemoryReceiveChannel.receive"): _item("memory channel"),
    ("trio", "MemorySendChannel.send"): _room("memory channel"),
    ("trio", "sleep_until"): SLEEP,
    ("trio", "sleep_forever"): SLEEP_FOREVER,
    ("trio", "to_thread_run_sync"): Goal("", "waits for a call in a worker thread"),
    ("killpoint", "sleep_until"): SLEEP,
    ("killpoint", "SimThread.sleep"): SLEEP,
    ("killpoint", "HostThread.sleep"): SLEEP,
    ("killpoint", "SimHost._receive"): _MESSAGE,
    ("killpoint", "SimHost._request"): Goal("", "waits for a reply"),
}
"""The functions that wait, by module and qualified name."""


class Call(NamedTuple):
    """The frame of a library function that waits, and its purpose."""

    frame: FrameType
    goal: Goal

    def apply_to(self, wait: Wait) -> None:
        """Fill in the goal and the resource of a wait."""
        wait.goal = self.goal
        if self.goal.kind:
            wait.resource = self.frame.f_locals["self"]
        if self.goal.kind.endswith("Barrier"):
            wait.note = f", which {wait.resource.n_waiting} of {wait.resource.parties} parties have reached"


def identify_frame(frame: FrameType) -> tuple[str, str]:
    """Return the module and the qualified name of a frame's function.  The modules of trio and Killpoint count as one each."""
    module = str(frame.f_globals.get("__name__"))
    package = module.partition(".")[0]
    return package if package in ("trio", "killpoint") else module, frame.f_code.co_qualname


def list_library_frames(frames: Sequence[FrameType]) -> Sequence[FrameType]:
    """Return the frames that the program's innermost frame has called."""
    start = len(frames)
    while start and not is_program(frames[start - 1].f_code.co_filename):
        start -= 1
    return frames[start:]


def find_call(frames: Sequence[FrameType]) -> Call | None:
    """Return the waiting function that the program has called, or None.  It is the outermost one, as `Queue.get` calls `Condition.wait`."""
    for frame in list_library_frames(frames):
        goal = _GOALS.get(identify_frame(frame))
        if goal is not None:
            return Call(frame, goal)
    return None


class _Signals(Protocol):
    @property
    def handlers(self) -> Mapping[int, object]: ...


class _Host(Protocol):
    @property
    def signals(self) -> _Signals | None: ...


def has_signal_handlers(machine: _Host) -> bool:
    """Return True if the program has a signal handler, which can end a wait or raise in the main thread."""
    signals = machine.signals
    return signals is not None and any(hasattr(each, "__code__") for each in signals.handlers.values())
