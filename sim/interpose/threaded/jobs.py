"""Let the jobs of `ThreadPoolExecutor` and of anyio's worker threads take virtual time.  `engines/delays.py` makes the decisions.

A job waits in its own worker thread, so a pool with one worker still runs its jobs in order.
"""

import asyncio
import sys
from collections.abc import Callable
from concurrent.futures import _base
from functools import partial
from math import inf
from typing import Any, NamedTuple

from ...engines.deadlines import Deadline, describe_deadline, locate_caller
from ...engines.delays import DelaySource
from ...threaded.context import here
from ...threaded.thread import SimThread
from .asyncio_delays import identify_task, list_loop_deadlines, list_main_sleep, wait_out

__all__ = ["slow_job"]


_LONGEST_ITERATION = 0.001
"""The seconds after which a job begins although its iteration has not ended.  The loop may be blocked until the job is done."""


class _Origin(NamedTuple):
    """The number of the task that has submitted a job, and the iteration whose end the job must wait for."""

    task: object
    poll: int | None


def slow_job(submitter: SimThread, function: Callable[..., Any]) -> Callable[..., Any]:
    """Return `function` with the delays of a job that the calling thread submits."""
    loop = asyncio._get_running_loop()
    task = None if loop is None else asyncio.current_task(loop)
    delays = submitter.engine.machine.delays
    poll = delays.steps.polls if task is not None and delays is not None and delays.starts_jobs_late else None
    return partial(
        _run_job, submitter, loop, locate_caller(sys._getframe(1)), _Origin(None if task is None else identify_task(task), poll), function
    )


def _take_time(thread: SimThread, delays: DelaySource, where: str, task: object, *, has_run: bool) -> None:
    seconds, steps = delays.choose_job_delay(where, task, has_run=has_run)
    if not steps:
        wait_out(thread, delays, seconds)
        return
    with delays.steps.waking_after(steps, thread.wake):
        thread.park(thread.engine.now() + seconds)


def _run_job(
    submitter: SimThread, loop: object, where: str, origin: _Origin, function: Callable[..., Any], /, *args: Any, **kwargs: Any
) -> Any:
    __tracebackhide__ = True
    thread = here.thread
    delays = None if thread is None else thread.engine.machine.delays
    if thread is None or delays is None or thread.unwinds:
        return function(*args, **kwargs)
    if origin.poll == delays.steps.polls:
        with delays.steps.waking_after(0, thread.wake):
            thread.park(thread.engine.now() + _LONGEST_ITERATION)
    _take_time(thread, delays, where, origin.task, has_run=False)
    wait_out(thread, delays, delays.choose_overrun(thread.engine.clock.monotonic(), partial(_list_deadlines, submitter, loop)))
    try:
        return function(*args, **kwargs)
    finally:
        if not thread.unwinds:
            _take_time(thread, delays, where, origin.task, has_run=True)


def _list_deadlines(submitter: SimThread, loop: object) -> list[Deadline]:
    """Return the timers that may be waiting for a job."""
    if isinstance(loop, asyncio.BaseEventLoop):
        return list_loop_deadlines(loop) + list_main_sleep(submitter)
    return _list_future_timeout(submitter) + list_main_sleep(submitter)


def _list_future_timeout(thread: SimThread) -> list[Deadline]:
    """Return the timeout with which a thread waits in `concurrent.futures`, or nothing."""
    if not thread.parked or thread.deadline == inf:
        return []
    engine = thread.engine
    for frame in thread.frames():
        if frame.f_code.co_filename == _base.__file__ and isinstance(seconds := frame.f_locals.get("timeout"), int | float):
            end = engine.clock.monotonic() + thread.deadline - engine.now()
            return [describe_deadline("timeout", end - seconds, end, frame, in_main=thread is engine.main, iteration=0)]
    return []
