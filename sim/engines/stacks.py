"""Collect the call stacks of a host's tasks and threads, reduced to the frames of its program."""

import sys
from collections.abc import Iterable
from itertools import takewhile
from types import FrameType
from typing import TYPE_CHECKING

from ..base.frames import is_program, is_simulator, walk_frames
from .debugging import call_as_debugger
from .task_stack import StackEntry, TaskStack

if TYPE_CHECKING:
    from .engine import EngineHost

__all__ = ["StackEntry", "TaskStack", "exception_stack", "list_program_entries", "list_running_frames", "running_stack", "task_stacks"]

_ENTRY_POINTS = ("TrioEngine.slice", "HostThread._serve", "SimThread.run")
"""The functions that call a program's code.  The frames beyond them drive the world."""


def task_stacks(machine: EngineHost) -> list[TaskStack]:
    """Return the stack of each task and thread of a host.  See `Engine.list_stacks`."""
    return [] if machine.engine is None else machine.engine.list_stacks()


def list_program_entries(frames: Iterable[FrameType | None]) -> tuple[StackEntry, ...]:
    """Return the entries of the frames that belong to the program."""
    return tuple(StackEntry.of(frame) for frame in frames if frame is not None and is_program(frame.f_code.co_filename))


def running_stack() -> TaskStack | None:
    """Return the stack of the host's code that called into the simulator, or None if no host is executing."""
    entries = list_program_entries(list_running_frames())
    return TaskStack(entries[0].frame.f_code.co_qualname, entries) if entries else None


def exception_stack(error: BaseException) -> TaskStack | None:
    """Return the program's frames in the traceback of `error`, or of the first exception in a group.  Return None if there are none."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    entries = []
    link = error.__traceback__
    while link is not None:
        if is_program(link.tb_frame.f_code.co_filename):
            entries.append(StackEntry(link.tb_frame, link.tb_lasti, link.tb_lineno))
        link = link.tb_next
    return TaskStack(entries[0].frame.f_code.co_qualname, tuple(entries)) if entries else None


def list_running_frames() -> list[FrameType]:
    """Return the frames of the running task or thread of a host, up to the debugger, the outermost first."""
    frames: list[FrameType] = []
    for frame in walk_frames(sys._getframe().f_back):
        if frame.f_code.co_qualname in _ENTRY_POINTS and is_simulator(frame.f_code.co_filename):
            return list(takewhile(_is_below_debugger, reversed(frames)))
        frames.append(frame)
    return []


def _is_below_debugger(frame: FrameType) -> bool:
    return frame.f_code is not call_as_debugger.__code__ and frame.f_globals.get("__name__") != "bdb"
