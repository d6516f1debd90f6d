"""Describe the threads and tasks that a marked test leaves unfinished.  The rest of their code may never run."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures.thread import _threads_queues
from contextlib import contextmanager
from threading import Thread
from types import FrameType
from typing import TYPE_CHECKING, Any

from ...sim.base.frames import list_frames
from ...sim.threaded import classify, list_queued
from .overlap import select_program_frames

if TYPE_CHECKING:
    from ...sim.threaded import SimThread, ThreadEngine

__all__ = ["describe_unfinished", "noting_abandoned_tasks"]


def describe_unfinished(engine: ThreadEngine) -> Iterator[str]:
    """Yield a phrase such as `a thread in check (test_pool.py:12)` for each unfinished thread and task."""
    for thread in engine.threads:
        if thread is not engine.main:
            yield from _describe_thread(thread)
    yield from _describe_tasks(list(engine.asyncio_tasks.values()))


@contextmanager
def noting_abandoned_tasks(note: Callable[[str], None]) -> Iterator[None]:
    """Call `note` with a phrase for each task that `asyncio.run` has to cancel inside the block."""
    namespace = vars(asyncio.runners)
    cancel_all = namespace["_cancel_all_tasks"]

    def note_and_cancel(loop: asyncio.AbstractEventLoop) -> None:
        for phrase in _describe_tasks(asyncio.all_tasks(loop)):
            note(phrase)
        cancel_all(loop)

    namespace["_cancel_all_tasks"] = note_and_cancel
    try:
        yield
    finally:
        namespace["_cancel_all_tasks"] = cancel_all


def _describe_thread(thread: SimThread) -> Iterator[str]:
    if thread.is_idle_worker:
        return
    if own := select_program_frames(thread.frames()):
        yield f"a thread in {_name_function(own)}"
    elif thread.public is not None and thread.public in _threads_queues:
        if _has_queued_job(thread.public):
            yield "a job that had not started"
    elif thread.parked:  # otherwise it is about to end, like a cancelled `Timer`
        yield f"the thread {thread.name}"


def _has_queued_job(worker: Thread) -> bool:
    return any(not item.future.cancelled() for item in list_queued(_threads_queues[worker]))


def _describe_tasks(tasks: Iterable[asyncio.Task[Any]]) -> Iterator[str]:
    for task in tasks:
        if task.done() or task.cancelling():  # the test has meant to end it
            continue
        if own := select_program_frames(list_frames(task.get_coro())):
            yield f"a task in {_name_function(own)}"


def _name_function(frames: Sequence[FrameType]) -> str:
    """Name the outermost function of the user's own files, or else of a package."""
    codes = [frame.f_code for frame in frames]
    code = next((each for each in codes if classify(each.co_filename).is_own), codes[0])
    return f"{code.co_name} ({classify(code.co_filename).name}:{code.co_firstlineno})"
