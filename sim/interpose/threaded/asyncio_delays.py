"""Stall an asyncio loop between its poll and its callbacks.  `engines/delays.py` makes the decisions."""

import asyncio
import sys
from builtins import id  # noqa: A004  # the replacement for hosts returns other numbers
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any

from ...engines.deadlines import MAX_PENDING, Deadline, Kind, describe_deadline, name_definition
from ...engines.delays import DelaySource
from ...engines.deliveries import Delivery
from ...threaded.context import here
from ...threaded.task_waits import is_main_task
from ...threaded.thread import SimThread

__all__ = ["CancellationInit", "adjust_next_poll", "describe_timer", "identify_task", "list_loop_deadlines", "list_main_sleep", "wait_out"]

_MILLISECOND, _ROUNDING_ERROR = 0.001, 1e-10
_RELEASE = 1e-6
"""The seconds for which a loop stalls, so that a job that has waited for its step ends before the next one."""
_CANCELLING = ("_release_waiter", "cancel")
"""The names of the callbacks of `wait` and of `call_later(seconds, task.cancel)`."""


def describe_timer(thread: SimThread, delays: DelaySource, when: float, callback: object) -> tuple[Deadline, Delivery | None]:
    """Return the description of a timer that the calling thread sets, and its delivery if it is a marked test's own timeout."""
    now = thread.engine.clock.monotonic()
    kind = _classify(callback)
    timer = describe_deadline(kind, now, when, sys._getframe(2), in_main=_in_main_task(thread), iteration=delays.iterations)
    if kind != "timeout" or delays.expiries is None:
        return timer, None
    task = _find_cancelled(callback)
    timer = timer._replace(cancelled=_locate_frame(task), setter=name_definition(sys._getframe(2)))
    if timer.cancelled is None:
        return timer, None
    delivery = Delivery(timer, task)
    delays.expiries.add_own_timer(delivery)
    return timer, delivery


class CancellationInit:
    """Stands for `CancelledError.__init__`, because asyncio's C code has no other place that shows when it creates a cancellation.

    A lookup returns the inherited method.  A function could not distinguish `super().__init__()` from `CancelledError.__init__(self)`,
    which call different methods if a subclass has a second base.
    """

    def __get__(self, error: asyncio.CancelledError | None, owner: Any) -> Any:
        if error is None:
            return super(asyncio.CancelledError, owner).__init__  # type: ignore[misc]
        thread = here.thread
        delays = None if thread is None else thread.engine.machine.delays
        if delays is not None and delays.expiries is not None:
            for delivery in delays.expiries.followed:
                delivery.note_created(error, asyncio._get_running_loop())
        return super(asyncio.CancelledError, error).__init__


def _list_due_deliveries(loop: Any, horizon: float) -> list[Delivery]:
    """Return the deliveries of the program's own timeouts that are due before `horizon`."""
    if not loop._scheduled or loop._scheduled[0].when() >= horizon:
        return []
    due = [handle for handle in islice(loop._scheduled, MAX_PENDING) if handle._when < horizon and not handle._cancelled]
    return [handle.delivery for handle in due if getattr(handle, "delivery", None) is not None]


def _find_cancelled(callback: object) -> object:
    """Return the task or future that a callback ends, or None.  asyncio's own timeouts turn their cancellation into `TimeoutError`."""
    task = getattr(callback, "__self__", None)
    if asyncio.isfuture(task):
        return task
    if str(getattr(callback, "__module__", "")).startswith("asyncio."):
        return None
    loop = asyncio._get_running_loop()
    return None if loop is None else asyncio.current_task(loop)


def _locate_frame(task: object) -> int | None:
    """Return the address of a task's outermost frame, or None if it has none."""
    coroutine = getattr(task, "get_coro", lambda: None)()
    frame = getattr(coroutine, "cr_frame", None)
    return None if frame is None else id(frame)


def _classify(callback: object) -> Kind:
    """Return the kind of a timer by the name of its callback.  asyncio, anyio, aiohttp and async-timeout all have `timeout` in it."""
    name: str = getattr(getattr(callback, "func", callback), "__qualname__", "")
    if name == "_set_result_unless_cancelled":
        return "sleep"
    if "timeout" in name.lower() or name.rpartition(".")[2] in _CANCELLING:
        return "timeout"
    return "timer"


def _in_main_task(thread: SimThread) -> bool:
    """Return True in the task that the main thread waits for in `run_until_complete`."""
    loop = asyncio._get_running_loop()
    task: Any = None if loop is None else asyncio.current_task(loop)
    if task is None or thread is not thread.engine.main:
        return False
    return is_main_task(task)


def identify_task(task: asyncio.Task[Any]) -> object:
    """Return the number of a task.  One that a package has built without the simulated class has only its name."""
    return getattr(task, "_killpoint_number", None) or task.get_name()


def list_loop_deadlines(loop: Any) -> list[Deadline]:
    """Return the pending timers of a loop.  Of very many, return the early ones."""
    found = (getattr(handle, "description", None) for handle in islice(loop._scheduled, MAX_PENDING) if not handle._cancelled)
    return [deadline for deadline in found if deadline is not None]


def list_main_sleep(thread: SimThread) -> list[Deadline]:
    """Return the rest of a `time.sleep` in the main thread as a timer, or nothing.  It is a test's margin for its other threads."""
    engine = thread.engine
    main = engine.main
    if not main.parked or not any(frame.f_code is SimThread.sleep.__code__ for frame in main.frames()):
        return []
    now = engine.clock.monotonic()
    return [Deadline("sleep", now, now + main.deadline - engine.now(), "", in_main=True, raises=False, iteration=0)]


def wait_out(thread: SimThread, delays: DelaySource, seconds: float) -> None:
    """Block the calling thread for a delay."""
    engine = thread.engine
    end = engine.now() + seconds
    while (until := delays.next_check(engine.now(), end)) is not None:
        thread.park(until)


def adjust_next_poll(thread: SimThread, delays: DelaySource | None, loop: Any) -> None:
    """Replace the loop's `select` for one call, which its next iteration makes."""
    selector = getattr(loop, "_selector", None)
    if hasattr(selector, "__dict__") and "select" not in vars(selector):  # a test may have put a mock there
        vars(selector)["select"] = partial(_poll_and_stall, thread, delays, loop)


def _poll_and_stall(thread: SimThread, delays: DelaySource | None, loop: Any, timeout: float | None) -> list[Any]:
    del loop._selector.select
    select: Callable[[float | None], list[Any]] = loop._selector.select
    if thread.engine.world.config.exact_timers and timeout is not None and timeout > _MILLISECOND:
        # A selector rounds up to milliseconds.  No time has passed since `sleep(0.005)`, so an error in the last digit would add a whole one.
        timeout -= _ROUNDING_ERROR
    if delays is None or thread.unwinds:
        return select(timeout)
    if delays.blocks and delays.cancel_block(loop):
        timeout = 0
    if delays.steps.release_jobs():
        wait_out(thread, delays, _RELEASE)
        timeout = 0
    events = select(timeout)
    if thread.unwinds:
        return events
    first = getattr(loop._scheduled[0], "description", None) if loop._scheduled else None
    now = thread.engine.clock.monotonic()
    seconds = delays.choose_stall(now, lambda: list_loop_deadlines(loop) + list_main_sleep(thread), first, woken=timeout != 0)
    if seconds:
        wait_out(thread, delays, seconds)
        events = select(0)  # a selector reports a socket for as long as it is ready
    engine, now = thread.engine, thread.engine.clock.monotonic()
    if loop._scheduled and loop._scheduled[0].when() < now + loop._clock_resolution:
        delays.note_expired(now, partial(list_loop_deadlines, loop), engine.next_deadline() - engine.now())
    if delays.expiries is not None:
        delays.expiries.begin_iteration(loop, _list_due_deliveries(loop, now + loop._clock_resolution))
    if len(events) > 1 and delays.reverses_sockets():
        events.reverse()
    if delays.steps.is_counting:
        owners = (getattr(handle._callback, "__self__", None) for handle in loop._ready)
        delays.steps.begin(engine.world.now, [identify_task(owner) for owner in owners if isinstance(owner, asyncio.Task)])
    return events
