"""Let the jobs of `ThreadPoolExecutor` and of anyio's worker threads take virtual time.  `engines/delays.py` makes the decisions.

A job waits in its own worker thread, so a pool with one worker still runs its jobs in order.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable
from concurrent.futures import _base
from functools import partial
from math import inf
from typing import Any

from ...engines.deadlines import Deadline, describe_deadline, locate_caller
from ...threaded.context import here
from ...threaded.thread import SimThread
from .asyncio_delays import list_loop_deadlines, list_main_sleep, wait_out

__all__ = ["slow_job"]


def slow_job(submitter: SimThread, function: Callable[..., Any]) -> Callable[..., Any]:
    """Return `function` with the delays of a job that the calling thread submits."""
    return partial(_run_job, submitter, asyncio._get_running_loop(), locate_caller(sys._getframe(1)), function)


def _run_job(submitter: SimThread, loop: object, where: str, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    __tracebackhide__ = True
    thread = here.thread
    delays = None if thread is None else thread.engine.machine.delays
    if thread is None or delays is None or thread.unwinds:
        return function(*args, **kwargs)
    wait_out(thread, delays, delays.choose_duration(where))
    wait_out(thread, delays, delays.choose_overrun(thread.engine.clock.monotonic(), partial(_list_deadlines, submitter, loop)))
    try:
        return function(*args, **kwargs)
    finally:
        if not thread.unwinds:
            wait_out(thread, delays, delays.choose_duration(where))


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
