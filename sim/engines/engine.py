"""The interface of an engine, which runs one incarnation of a host's program, and what an engine needs from its surroundings.

Programs wait in three ways, and each needs its own engine.  A trio task yields to its loop (`trio_engine/`), a thread blocks with its whole
stack (`threaded/`), and a process blocks in a system call (`processes/`).  The world treats them alike.  It calls `slice`, which runs the
program until all of it waits, and learns when the next slice is due.  An engine never advances virtual time itself, because another host
may have an earlier event.

Deadlines are given by the host's clock, not the world's.  A fault can change that clock's rate, so the world converts them.

Stopping a program takes two calls.  `poison` ends a slice in which the host was killed, and frees nothing.  `tear_down` comes after the
verdict, because freeing a frame runs its cleanup code.

`LockstepEngine` implements only `Engine`, because its program cannot call into this interpreter.  `TrioEngine` and `ThreadEngine` implement
`InProcessEngine`.  The host interface and the client loop are written once, as coroutines that wait only through that protocol.

`World` and `Machine` import the engines, so the engines see them through the protocols `EngineWorld` and `EngineHost`.
"""

# ruff: noqa: D102  # the classes that implement these protocols document their members

import logging
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from types import TracebackType

    from ..base.frames import CrashFrame
    from ..devices.clock import MachineClock
    from ..noise import NoiseSource
    from ..recording.outcomes import Handling
    from .cancellations import HandlerCancellations
    from .delays import DelaySource
    from .finalizers import FinalizerTracker
    from .task_stack import TaskStack
    from .waits import Wait
    from .world_config import WorldConfig

__all__ = [
    "TIMED_OUT",
    "AppState",
    "Driver",
    "Engine",
    "EngineHost",
    "EngineWorld",
    "ErrorCounter",
    "InProcessEngine",
    "LivelockError",
    "TaskOrder",
    "TimeLimiter",
    "Waiter",
    "Watch",
    "Watched",
]


TIMED_OUT: object = sentinel("TIMED_OUT")
"""The result of a wait whose time has passed."""

type TimeLimiter = Callable[[float], AbstractAsyncContextManager[object]]
"""Takes seconds, and returns a block that raises a timeout error after that time."""


class LivelockError(Exception):
    """A host kept running at one virtual instant, without waiting for time or a message."""


class Waiter(Protocol):
    """One wait of the task or thread that created it.  Drop it after the wait, because the engine may use it again."""

    def wait(self, seconds: float | None = None) -> Awaitable[Any]:
        """Wait for `give` and return its value.  Return `TIMED_OUT` if `seconds` pass first by the host's clock."""

    def give(self, value: object) -> bool:
        """End the wait.  Return False if it was cancelled.  The caller must run the host afterwards, unless it is running."""

    def is_waiting(self) -> bool:
        """Return False once the wait has ended or was cancelled."""


class Watch:
    """A poller's entry in a socket's `watches`.  At its next event the socket calls `wake`, and sets it to None."""

    __slots__ = ("wake",)

    def __init__(self, wake: Callable[[None], object] | None = None) -> None:
        self.wake = wake


class Watched(Protocol):
    """A socket or a lock that pollers can watch."""

    watches: list[Watch]


class Engine(Protocol):
    """The tasks, threads or processes of one incarnation, as the world sees them.

    Attributes:
        halted: Whether the host was stopped during its slice.
        poisoned: Whether that stop is permanent.
        finished: Whether the program has ended, or continues on another engine.
    """

    halted: bool
    poisoned: bool
    finished: bool

    def slice(self) -> float | None:
        """Run the host until nothing is runnable.  Return a lower bound on `next_deadline`, or None if it is `halted` or `finished`.

        A lower bound is enough, because the world asks for the exact deadline before it wakes the host.  Most timeouts have been cancelled
        by then, so finding the exact one after every slice would be wasted work.

        Raises:
            LivelockError: The host is still busy after 100,000 rounds at one virtual instant.  No timeout could end such a loop.  The
                limit counts rounds, not seconds, so that the failure replays.
        """

    def next_deadline(self) -> float:
        """Return when the next slice is due by the host's clock, or `-inf` if something is runnable now."""

    def list_timers(self) -> list[float]:
        """Return the seconds until each pending sleep or timeout of the program ends.  This may be called during a slice."""

    def suspend(self) -> None:
        """End the current slice early.  Whatever is runnable waits for the next one."""

    def poison(self) -> None:
        """End the current slice, and never run the program again."""

    def error(self) -> BaseException | None:
        """Return the uncaught exception that ended the program, or None."""

    def where(self) -> str:
        """Return `file:line in function` for a busy task or thread, to report a livelock or a flood."""

    def list_stacks(self) -> list[TaskStack]:
        """Return the stack of each task and thread that runs the program's code, the oldest first."""

    def list_waits(self) -> list[Wait]:
        """Return what each task and thread waits for, the oldest first."""

    def check_deadlocks(self) -> None:
        """Report a cycle of waits that has outlasted the run, once."""

    def tear_down(self) -> None:
        """Free the program's frames.  This runs their cleanup code, so the caller must first fence the host and silence warnings."""


class InProcessEngine(Engine, Protocol):
    """An engine whose tasks or threads run in this interpreter.  The host's own calls reach it through the host's handle.

    Attributes:
        hands_over: Whether a woken waiter is certain to get its value.  An asyncio task can still be cancelled.
    """

    hands_over: bool

    def interrupt_main(self, handler: Callable[[], None]) -> None:
        """Call a signal handler in the main thread, in the next slice."""

    def call[T](self, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """Return the coroutine to a task, which awaits it.  In a plain thread, run it and return its result."""

    def call_at_once(self, coroutine: Coroutine[Any, Any, None]) -> Coroutine[Any, Any, None]:
        """Return an awaitable.  Only a trio task must await it; elsewhere the coroutine has run already."""

    def create_waiter(self) -> Waiter:
        """Return a waiter for the calling task or thread."""

    def create_limiter(self) -> TimeLimiter:
        """Return the time limiter for the consecutive operations of the calling task."""

    def create_timeout(self, message: str) -> Exception:
        """Return the exception for a request that got no reply."""

    def checkpoint(self) -> Awaitable[None]:
        """Let other tasks run, if the engine's calls that need not wait still do so."""

    def halt(self, *, forever: bool) -> Awaitable[None]:
        """Stop the caller at an injection point where its host was just paused, or killed if `forever`."""

    def skip_turn(self) -> bool:
        """Return True if yielding would change nothing, and go on as if the caller had yielded."""


class AppState(Protocol):
    """The interpreter state of an in-process app, which an engine swaps in while the host runs.  See `apps/interpreter_state.py`."""

    def enter(self) -> None:
        """Swap the state in."""

    def leave(self) -> None:
        """Swap the state out."""


class Driver(Protocol):
    """The switch of the interpreter into a world.  See `activation/drive.py`."""

    root_level: int

    @property
    def listener(self) -> logging.Handler:
        """The handler that captures the hosts' log records."""

    @property
    def levels(self) -> dict[logging.Logger, int]:
        """The original levels of the loggers that hosts have changed."""

    @property
    def streams(self) -> Mapping[str, object]:
        """The objects that capture the hosts' output, by their name in `sys`."""

    @property
    def is_entered(self) -> bool:
        """Whether a `with` block is open."""

    def __enter__(self) -> None: ...
    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> bool: ...

    def check(self) -> bool:
        """Return True if the watchdog interrupted the last slice."""

    def renew_streams(self) -> None:
        """Give a script that starts the captured streams."""

    def use_threads(self) -> None:
        """Install the patches for simulated threads."""

    def abort(self, error: BaseException) -> None:
        """Stop the run, and raise `error` where the host cannot catch it."""


class ErrorCounter(Protocol):
    """The part of `ErrorLog` that counts the exceptions which a program survives."""

    def count(self, handling: Handling, error: BaseException) -> None: ...
    def count_refusal(self, handling: Handling, call: str, where: str, error: Exception) -> None: ...


class TaskOrder(Protocol):
    """The source of the order in which runnable tasks or threads take their turns."""

    order: Callable[[list[Any]], None]
    """Arranges a batch in place, without looking at its items.  The last item runs first."""


class EngineWorld(Protocol):
    """The members of `World` that engines use.  `World` documents them."""

    now: float
    slices: int
    stopped: bool
    config: WorldConfig
    system: tuple[str, ...]
    clients: tuple[str, ...]
    noise: NoiseSource
    finalizers: FinalizerTracker

    @property
    def errors(self) -> ErrorCounter: ...
    @property
    def trap(self) -> TaskOrder: ...
    @property
    def running(self) -> EngineHost | None: ...
    @property
    def drive(self) -> Driver: ...
    def crash(
        self,
        machine: Any,
        error: str,
        message: str,
        where: str,
        lines: Sequence[str],
        frames: Sequence[CrashFrame] = (),
        *,
        advice: str = "",
    ) -> None: ...
    def give_up(self, name: str, reason: str) -> None: ...


class _Handle(Protocol):
    engine: InProcessEngine


class EngineHost(Protocol):
    """The members of `Machine` that engines use.  `Machine` documents them."""

    name: str
    role: str
    is_single_client: bool
    incarnation: int
    clock: MachineClock
    engine: Engine | None
    delays: DelaySource | None
    cancellations: HandlerCancellations | None
    signals: Any

    @property
    def pid(self) -> int: ...

    @property
    def world(self) -> EngineWorld: ...
    @property
    def handle(self) -> _Handle | None: ...
    @property
    def alive(self) -> bool: ...
    def has_ready_threads(self) -> bool: ...
    def is_normal_end(self, error: BaseException | None) -> bool: ...
