"""The most frequent waits of a trio task: a sleep, a wait for a message, and the time limit of an operation.

trio would build each from a new cancel scope, and end it with an exception.  These use a `Timer`, which is cheaper.
"""

from collections.abc import Awaitable, Callable, Generator, Iterable
from math import inf, nextafter
from types import TracebackType, coroutine
from typing import Any

import msgspec
import trio
from trio import _timeouts
from trio._core._run import GLOBAL_RUN_CONTEXT, Runner, Task
from trio._core._traps import WaitTaskRescheduled
from trio.lowlevel import Abort

from ..engines.engine import TIMED_OUT
from ..engines.patches import Patch, for_hosts_with_real
from .thread_cache import host_threads
from .timers import DEADLINE_REASON, Timer, get_deadlines

__all__ = ["ENDLESS", "PATCHES", "ResumeValue", "SleepTimer", "TimeLimit", "TrioWaiter", "list_thread_timers", "move_timer"]

ENDLESS = nextafter(inf, 0.0)
"""The largest finite number of seconds, which means no timeout."""


class ResumeValue(msgspec.Struct):
    """A cheaper `outcome.Value` for resuming a task, without the check against unwrapping twice."""

    value: object

    def unwrap(self) -> object:
        """Return the value."""
        return self.value


_WOKEN = ResumeValue(None)


class SleepTimer(Timer):
    """An awaitable timer that implements sleeping without trio's cancel scope and exception."""

    __slots__ = ("_runner", "_task")

    def __init__(self, deadline: float) -> None:
        super().__init__()
        self._runner: Runner = GLOBAL_RUN_CONTEXT.runner
        self._task: Task | None = GLOBAL_RUN_CONTEXT.task
        get_deadlines(self._runner).set(self, deadline)

    def __await__(self) -> Generator[object, Any]:
        given = yield WaitTaskRescheduled(self._leave)
        if given is not _WOKEN:
            given.unwrap()  # raises, if the task was cancelled
            raise RuntimeError("a sleeping task was rescheduled before its deadline")

    def ring(self) -> None:
        """Wake the sleeping task."""
        assert self._task is not None
        self._runner.reschedule(self._task, _WOKEN)  # type: ignore[arg-type]  # it is unwrapped

    def _leave(self, _: object) -> Abort:
        """Stop the timer because the task was cancelled."""
        self._task = None
        self.silence()
        return Abort.SUCCEEDED


def list_thread_timers() -> list[SleepTimer | trio.CancelScope]:
    """Return the timers at which the waits of the host's threads end.  System tasks wait on behalf of those threads."""
    runner: Runner = GLOBAL_RUN_CONTEXT.runner
    found: dict[SleepTimer | trio.CancelScope, None] = {}
    heap: list[tuple[float, int, Any]] = runner.deadlines._heap
    for _, _, timer in heap:
        tasks: Iterable[Task | None] = ()
        if isinstance(timer, SleepTimer):
            tasks = [timer._task]
        elif isinstance(timer, trio.CancelScope) and timer._cancel_status is not None:
            tasks = timer._cancel_status._tasks
        if timer.deadline < inf and any(task is not None and task.parent_nursery is runner.system_nursery for task in tasks):
            found[timer] = None
    return list(found)


def move_timer(timer: SleepTimer | trio.CancelScope, deadline: float) -> None:
    """Give a result of `list_thread_timers` another deadline."""
    if isinstance(timer, SleepTimer):
        get_deadlines(GLOBAL_RUN_CONTEXT.runner).set(timer, deadline)
    else:
        timer.deadline = deadline


async def sleep_until(_machine: object, real: Callable[[float], Awaitable[None]], deadline: float) -> None:
    """Replace `trio.sleep_until` with a version that wakes at the same time and in the same order, at a third of the cost."""
    if not trio.current_time() < deadline < inf:
        await real(deadline)
        return
    task: Task = GLOBAL_RUN_CONTEXT.task
    await SleepTimer(deadline)
    if task._cancel_status.effectively_cancelled:  # cancelled at the instant of waking
        await trio.lowlevel.checkpoint_if_cancelled()


class TrioWaiter(Timer):
    """The `Waiter` of a trio task.  After a wait that was not cancelled it returns to `unused`, so most waits allocate nothing."""

    __slots__ = ("_clock", "_deadlines", "_message", "_reschedule", "_task", "_unused")

    def __init__(self, runner: Runner, reschedule: Callable[[Task, Any], None], unused: list[TrioWaiter]) -> None:
        super().__init__()
        self._clock: Any = runner.clock
        self._deadlines = get_deadlines(runner)
        self._reschedule = reschedule
        self._unused = unused
        self._message = WaitTaskRescheduled(self._leave)
        self._task: Task | None = None

    @coroutine
    def wait(self, seconds: float | None = None) -> Generator[object, Any, Any]:
        """Wait for `give`, or for `seconds`."""
        if seconds is not None and seconds < ENDLESS:
            clock = self._clock
            self._deadlines.set(self, clock.world.now + clock.clock.ahead + seconds)  # `current_time`, inlined
        self._task = host_threads.context["task"]
        given = yield self._message
        self.deadline, self._task = inf, None
        if type(given) is not ResumeValue:
            return given.unwrap()  # raises, if the task was cancelled
        self._unused.append(self)
        return given.value

    def give(self, value: object) -> bool:
        """Resume the waiting task.  Return False if no task is waiting."""
        task, self._task = self._task, None
        if task is None:
            return False
        self._reschedule(task, ResumeValue(value))
        return True

    def is_waiting(self) -> bool:
        """Return True while a task waits."""
        return self._task is not None

    def ring(self) -> None:
        """End the wait with `TIMED_OUT`."""
        self.give(TIMED_OUT)

    def _leave(self, _: object) -> Abort:
        """Forget the task because it was cancelled."""
        self.deadline, self._task = inf, None
        return Abort.SUCCEEDED


class TimeLimit(Timer):
    """A reusable `trio.fail_after` for the consecutive operations of one task: `async with limit(seconds):`.

    The operations share one cancel scope until one raises or times out, because a new scope costs a sixth of a short operation.  The scope
    has the deadline for `trio.current_effective_deadline`, but this timer cancels it.
    """

    __slots__ = ("_clock", "_deadlines", "_scope", "_seconds")

    def __init__(self) -> None:
        super().__init__()
        runner = GLOBAL_RUN_CONTEXT.runner
        self._clock: Any = runner.clock
        self._deadlines = get_deadlines(runner)
        self._scope: trio.CancelScope | None = None
        self._seconds = 0.0

    def __call__(self, seconds: float) -> TimeLimit:
        """Set how long the next `with` may take."""
        self._seconds = seconds
        return self

    async def __aenter__(self) -> None:
        scope = self._scope
        if scope is None:
            scope = self._scope = trio.CancelScope()
            scope.__enter__()
        clock = self._clock
        scope._deadline = deadline = clock.world.now + clock.clock.ahead + self._seconds
        self._deadlines.set(self, deadline)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        scope = self._scope
        assert scope is not None
        self.deadline = scope._deadline = inf
        if error is None and not scope._cancel_called:
            return
        self._scope = None
        scope.__exit__(kind, error, trace)
        if scope.cancelled_caught:
            raise trio.TooSlowError

    def ring(self) -> None:
        """Cancel the current operation."""
        assert self._scope is not None
        self._scope._cancel(DEADLINE_REASON)


PATCHES = (Patch(_timeouts, "sleep_until", sleep_until, for_hosts_with_real), Patch(trio, "sleep_until", sleep_until, for_hosts_with_real))
"""`trio.sleep` calls the first."""
