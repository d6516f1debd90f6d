"""The call stacks of a host's tasks, reduced to the frames of its program.

The stacks refer to live frames.  They are valid only until the world takes its next step.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from itertools import takewhile
from types import FrameType, TracebackType
from typing import TYPE_CHECKING, NamedTuple

from ..base.frames import await_chain, is_program
from ..threaded.context import here
from ..threaded.engine import ThreadEngine
from . import host_threads as threads
from .debugging import call_as_debugger
from .trio_driver import Engine

if TYPE_CHECKING:
    from trio.lowlevel import Task

    from ..machine import Machine

__all__ = ["StackEntry", "TaskStack", "exception_stack", "running_stack", "task_stacks"]


class StackEntry(NamedTuple):
    """A frame with its current instruction and line."""

    frame: FrameType
    instruction: int
    line: int

    @classmethod
    def of(cls, frame: FrameType) -> StackEntry:
        """Return the entry for the present position of `frame`."""
        return cls(frame, frame.f_lasti, frame.f_lineno or frame.f_code.co_firstlineno)

    def __str__(self) -> str:
        return f"{self.frame.f_code.co_filename}:{self.line} in {self.frame.f_code.co_qualname}"


class TaskStack(NamedTuple):
    """A task's name and its frames, the outermost first."""

    name: str
    entries: tuple[StackEntry, ...]
    kind: str = "task"
    """`task` or `thread`."""

    def traceback(self) -> TracebackType | None:
        """Return the frames as a traceback, which is what post-mortem debuggers take."""
        found = None
        for entry in reversed(self.entries):
            found = TracebackType(found, *entry)
        return found


def task_stacks(machine: Machine) -> list[TaskStack]:
    """Return the stack of each task of a host, the oldest task first.  Tasks that run none of the program's code are left out."""
    if isinstance(machine.engine, ThreadEngine):
        return _thread_stacks(machine.engine)
    stacks = []
    for task in machine.engine.tasks() if machine.engine is not None else ():
        entries = tuple(StackEntry.of(frame) for frame in _task_frames(task) if is_program(frame.f_code.co_filename))
        if entries:
            stacks.append(TaskStack(_name_task(task.name, entries[0].frame), entries))
    return stacks


def _name_task(given: str, outermost: FrameType) -> str:
    """Return the name to show for a task that trio calls `given`."""
    # The simulator starts clients and some programs, and trio names those tasks after the simulator's functions.
    if given.startswith(("killpoint.sim.", "<")):
        return outermost.f_code.co_qualname
    # trio unwraps only one `partial`, and Python does not always flatten nested ones.  The repr contains an address.
    if given.startswith("functools.partial("):
        return f"{outermost.f_globals.get('__name__')}.{outermost.f_code.co_qualname}"
    return given


def _thread_stacks(engine: ThreadEngine) -> list[TaskStack]:
    """Return the stacks of a threaded host: its threads, and then its suspended asyncio tasks."""
    stacks = []
    for thread in engine.threads:
        if entries := _program_entries(_running_frames() if thread is here.thread else thread.frames()):
            named = thread.public is not None or thread is engine.main  # the simulator starts an unnamed thread for each operation
            stacks.append(TaskStack(thread.name if named else entries[0].frame.f_code.co_qualname, entries, "thread"))
    for task in list(engine.asyncio_tasks.values()):
        if not task.done() and not getattr(task.get_coro(), "cr_running", False):
            frames = [getattr(part, "cr_frame", None) or getattr(part, "gi_frame", None) for part in await_chain(task.get_coro())]
            if entries := _program_entries(frames):
                stacks.append(TaskStack(task.get_name(), entries))
    return stacks


def _program_entries(frames: Iterable[FrameType | None]) -> tuple[StackEntry, ...]:
    return tuple(StackEntry.of(frame) for frame in frames if frame is not None and is_program(frame.f_code.co_filename))


def running_stack() -> TaskStack | None:
    """Return the stack of the host's code that called into the simulator, or None if no host is executing."""
    entries = tuple(StackEntry.of(frame) for frame in _running_frames() if is_program(frame.f_code.co_filename))
    return TaskStack(entries[0].frame.f_code.co_qualname, entries) if entries else None


def exception_stack(error: BaseException) -> TaskStack | None:
    """Return the program's frames in the traceback of `error`, or of the first exception in a group.  Return None if there are none."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    entries = []
    step = error.__traceback__
    while step is not None:
        if is_program(step.tb_frame.f_code.co_filename):
            entries.append(StackEntry(step.tb_frame, step.tb_lasti, step.tb_lineno))
        step = step.tb_next
    return TaskStack(entries[0].frame.f_code.co_qualname, tuple(entries)) if entries else None


def _task_frames(task: Task) -> Iterator[FrameType]:
    if getattr(task.coro, "cr_running", False):
        yield from _running_frames()
        return
    for frame, _line in task.iter_await_frames():
        yield frame
        yield from threads.frames_awaited_by(frame)


def _running_frames() -> list[FrameType]:
    """Return this thread's frames between the start of the current slice and the debugger, the outermost first."""
    frames = []
    frame = sys._getframe().f_back
    while frame is not None and frame.f_code is not Engine.slice.__code__:
        frames.append(frame)
        frame = frame.f_back
    if frame is None and threads.current() is None:
        return []
    return list(takewhile(_is_below_debugger, reversed(frames)))


def _is_below_debugger(frame: FrameType) -> bool:
    return frame.f_code is not call_as_debugger.__code__ and frame.f_globals.get("__name__") != "bdb"
