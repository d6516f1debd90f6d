"""Find the line of the program that has called into the simulator."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING

from ...report.crash_report import Source
from ...sim.frames import is_program
from ...sim.interpose import threads
from ...sim.stacks import running_stack

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["calling_frames", "current_source"]

_INSTALLED = re.compile(r".*/(?:site|dist)-packages/")
_ROOTS = Path(__file__).parents[2], Path(__file__).resolve().parents[2]
_OURS = tuple(f"{root.as_posix()}/{name}/" for root in _ROOTS for name in ("explore", "properties", "report", "testing"))
"""Killpoint's folders that `is_program` accepts.  The bundled systems are not among them, because they are programs under test."""


def calling_frames() -> Iterator[FrameType]:
    """Yield the frames of this thread, the innermost first."""
    frame = sys._getframe().f_back
    while frame is not None:
        yield frame
        frame = frame.f_back


def current_source(machine: Machine, folder: str) -> Source | None:
    """Return the innermost line of the running host that is outside Killpoint and the standard library.  Paths are relative to `folder`."""
    if machine.world.running is not machine:
        return None
    stack = running_stack()
    frames = [*_waiting_frames(machine), *(entry.frame for entry in (stack.entries if stack else ()))]
    frames = [frame for frame in frames if is_program(frame.f_code.co_filename) and not frame.f_code.co_filename.startswith(_OURS)]
    if not frames:
        return None
    own = next((frame for frame in reversed(frames) if not _INSTALLED.match(frame.f_code.co_filename)), frames[-1])
    return _source(frames[-1], folder, None if own is frames[-1] else _source(own, folder))


def _waiting_frames(machine: Machine) -> list[FrameType]:
    """Return the frames of the task that waits for this thread.  A thread of `trio.Path`, for one, runs no line of the program."""
    if threads.current() is None or machine.engine is None:
        return []
    here = set(calling_frames())
    for task in machine.engine.tasks():
        frames = [frame for frame, _ in task.iter_await_frames()]
        if any(not here.isdisjoint(threads.frames_awaited_by(frame)) for frame in frames):
            return frames
    return []


def _source(frame: FrameType, folder: str, caller: Source | None = None) -> Source:
    name = frame.f_code.co_filename
    if installed := _INSTALLED.match(name):
        name = name[installed.end() :]
    elif name.startswith(bundled := f"{_ROOTS[0].as_posix()}/model/"):
        name = f"killpoint/model/{name.removeprefix(bundled)}"
    return Source(name.removeprefix(f"{folder}/"), frame.f_lineno, frame.f_code.co_name, caller)
