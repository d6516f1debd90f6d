"""Make asyncio's tasks and futures repeatable.

asyncio keeps them in sets, and `asyncio.run` cancels tasks in set order.  The C classes hash by address, so loops create subclasses that
hash by age.  Tasks are also numbered per incarnation.  The order of ready callbacks is never shuffled, because asyncio promises it.
"""

import asyncio
import sys
from contextvars import copy_context
from functools import partial
from itertools import count
from typing import Any

from ...engines.patches import Patch, Toggle, patch_each
from ...engines.unawaited import excuse_held_coroutines
from ...threaded.carriers import GreenletCarrier
from ...threaded.context import for_threads, here
from ...threaded.thread import SimThread
from ..current import machine_of
from ..process.lifetimes import Life, note_task_end
from .asyncio_delays import adjust_next_poll, describe_timer
from .asyncio_handlers import note_new_task, run_iteration_and_cancel
from .asyncio_iterations import has_plain_handles, run_iteration, run_stock_iteration
from .threading_api import hash_by_age

__all__ = ["Future", "Task", "TimerHandle", "create_future", "patch_tasks", "run_once"]


class _WatchedMethod:
    """A method whose lookup notes the end of its task.  A wrapper would add a frame to tracebacks, and a property forbids assignment."""

    def __init__(self, method: Any) -> None:
        self._method = method

    def __get__(self, task: object, owner: type | None = None) -> Any:
        note_task_end(task)
        return self._method.__get__(task, owner)


class Task(asyncio.Task[Any]):
    """An asyncio task that its incarnation names, hashes and keeps track of."""

    __hash__ = hash_by_age
    _killpoint_life: Life | None = None
    # A task whose exception is retrieved never reaches the loop's handler.
    exception: Any = _WatchedMethod(asyncio.Task.exception)
    result: Any = _WatchedMethod(asyncio.Task.result)

    def __init__(self, coro: Any, *, name: str | None = None, **options: Any) -> None:
        thread = here.thread
        if thread is not None:
            number = self._killpoint_number = thread.engine.count("task")
            thread.engine.asyncio_tasks[number] = self
            name = f"Task-{number}" if name is None else name
            machine = machine_of(thread.engine)
            self._killpoint_life = machine.world.lifetimes.add_task(machine, self, coro)
            faults = machine.cancellations
            if faults is not None and faults.waiting and (loop := asyncio._get_running_loop()) is not None:
                note_new_task(faults, self, coro, loop)
        try:
            super().__init__(coro, name=name, **options)
        except BaseException:
            if thread is not None and getattr(self, "_coro", None) is None:  # `get_coro` would crash the interpreter
                thread.engine.asyncio_tasks.pop(self._killpoint_number, None)
            raise

    def cancel(self, msg: Any = None) -> bool:
        """Cancel the task, which may then never reach the awaits of the coroutines that it holds."""
        if not self.done():
            excuse_held_coroutines(self.get_coro())
        return super().cancel(msg)


def patch_tasks() -> list[Patch | Toggle]:
    """Return the patches that make the eager factories create a `Task`, and that let other threads see the current one."""
    cells = asyncio.eager_task_factory.__closure__ or ()
    setters = [partial(setattr, cell, "cell_contents") for cell in cells if cell.cell_contents is asyncio.Task]
    toggles = [Toggle(partial(assign, Task), partial(assign, asyncio.Task)) for assign in setters]
    functions = {"create_eager_task_factory": _create_eager_factory, "current_task": _find_current_task}
    return [*toggles, *patch_each(asyncio, for_threads, functions)]


def _create_eager_factory(_thread: SimThread, custom_task_constructor: Any) -> Any:
    return asyncio.tasks.create_eager_task_factory(Task if custom_task_constructor is Task.__base__ else custom_task_constructor)


def _find_current_task(thread: SimThread, loop: asyncio.AbstractEventLoop | None = None) -> Any:
    """Simulate `asyncio.current_task`.  The task of a suspended greenlet is not in the interpreter's state."""
    task = asyncio.tasks.current_task(loop)
    if task is not None or loop is None:
        return task
    carriers = (each.carrier for each in thread.engine.threads if each is not thread)
    return next(filter(None, (each.find_task(loop) for each in carriers if isinstance(each, GreenletCarrier))), None)


class Future(asyncio.Future[Any]):
    """An asyncio future that is hashed by age."""

    __hash__ = hash_by_age


_timer_numbers = count()  # only the order of the numbers matters


class TimerHandle(asyncio.TimerHandle):
    """A timer that expires after the older timers with the same deadline.

    A real clock advances between two calls of `sleep`.  The virtual clock does not, and the loop's heap would shuffle equal deadlines.
    Only a run with timing noise sets `description` and `delivery`.
    """

    __slots__ = ("_number", "delivery", "description")
    _when: float

    def __init__(self, when: float, callback: Any, args: Any, loop: Any, context: Any = None) -> None:
        if has_plain_handles(loop):
            self._loop, self._context = loop, copy_context() if context is None else context
            self._when, self._callback, self._args = when, callback, args
            self._source_traceback = self._repr = None
            self._cancelled = self._scheduled = False
        else:
            super().__init__(when, callback, args, loop, context)
        self._number = next(_timer_numbers)
        thread = here.thread
        if thread is not None and (delays := thread.engine.machine.delays) is not None:
            self.description, self.delivery = describe_timer(thread, delays, when, callback)

    def cancel(self) -> None:
        """Cancel the timer.  For a marked test, this shows where a guard ends."""
        delivery = getattr(self, "delivery", None)
        if delivery is not None:
            delivery.note_withdrawn(self, sys.exception())
        super().cancel()

    def __lt__(self, other: Any) -> bool:
        if self._when == other._when:
            return self._number < getattr(other, "_number", 0)
        return self._when < other._when  # type: ignore[no-any-return]


# A loop calls these functions for every message, so they do without the generic `for_threads`.


def create_future(loop: asyncio.AbstractEventLoop) -> asyncio.Future[Any]:
    """Replace `loop.create_future`."""
    return asyncio.Future(loop=loop) if here.thread is None else Future(loop=loop)


def run_once(loop: asyncio.AbstractEventLoop) -> None:
    """Replace one iteration of a loop, to collect lost tasks before it, to add timing noise and to cancel handlers."""
    thread = here.thread
    if thread is None:
        run_stock_iteration(loop)
        return
    engine = thread.engine
    machine, world = engine.machine, engine.world
    if world.now + engine.clock.ahead >= engine.task_collector.due:
        engine.task_collector.collect(engine)
    if world.noise.observer is not None:
        world.noise.observer.on_switch(engine)
    adjusts_poll = machine.delays is not None or world.config.exact_timers
    if adjusts_poll:
        adjust_next_poll(thread, machine.delays, loop)
    if machine.cancellations is not None and machine.cancellations.waiting:
        run_iteration_and_cancel(machine, machine.cancellations, loop, run_stock_iteration)
    elif adjusts_poll:
        run_stock_iteration(loop)
    else:
        run_iteration(thread, loop)
