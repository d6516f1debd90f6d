"""Find the line of the program that has called into the simulator."""

import inspect
import sys
from itertools import takewhile
from types import FrameType
from typing import TYPE_CHECKING

import trio

from ...report.failures.crash_report import SourceLine
from ...sim.base.frames import is_installed, strip_site_packages, walk_frames
from ...sim.base.origins import find_origin
from ...sim.engines.stacks import running_stack
from ...sim.threaded import find_host_thread
from ...sim.trio_engine import TrioEngine
from .races.files import is_observed

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["current_source"]

_RUN_SYNC = inspect.unwrap(trio.to_thread.run_sync).__code__


def current_source(machine: Machine, folder: str, driver: int) -> SourceLine | None:
    """Return the innermost line of the running host that is outside Killpoint and the standard library.

    Paths are relative to `folder`.  `driver` identifies the thread that drives the world.
    """
    if machine.world.running is not machine or machine.processes is not None:
        return None
    stack = running_stack()
    frames = [*_waiting_frames(machine, driver), *(entry.frame for entry in (stack.entries if stack else ()))]
    frames = [frame for frame in frames if is_observed(frame.f_code.co_filename)]
    if not frames:
        return None
    own = next((frame for frame in reversed(frames) if not is_installed(frame.f_code.co_filename)), frames[-1])
    return _make_source_line(frames[-1], folder, None if own is frames[-1] else _make_source_line(own, folder))


def _waiting_frames(machine: Machine, driver: int) -> list[FrameType]:
    """Return the frames of the task that waits for this thread.  Some threads, such as `trio.Path`'s, run no line of the program."""
    if find_host_thread() is None or not isinstance(machine.engine, TrioEngine):
        return []
    # Until the thread first blocks, its task is still on the stack of the thread that drives the world.
    driving = walk_frames(sys._current_frames()[driver])
    stacks = [list(takewhile(lambda frame: frame.f_code is not TrioEngine.slice.__code__, driving))[::-1]]
    if not any(is_observed(frame.f_code.co_filename) for frame in stacks[0]):
        stacks = [[frame for frame, _ in task.iter_await_frames()] for task in machine.engine.tasks()]
        stacks = [frames for frames in stacks if any(frame.f_code is _RUN_SYNC for frame in frames)]
    return stacks[0] if len(stacks) == 1 else []


def _make_source_line(frame: FrameType, folder: str, caller: SourceLine | None = None) -> SourceLine:
    name = frame.f_code.co_filename
    origin = find_origin(name)
    name = origin.path if origin.is_in("killpoint.model") else strip_site_packages(name)
    return SourceLine(name.removeprefix(f"{folder}/"), frame.f_lineno, frame.f_code.co_name, caller)
