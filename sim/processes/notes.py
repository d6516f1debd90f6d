"""Act on the notes of a host's processes.  A note is a kind, a space and a text."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from errno import EACCES, ENOSYS
from pathlib import Path
from typing import TYPE_CHECKING

from ..base.decisions import CodeUse
from ..base.frames import is_installed, is_program
from ..recording.outcomes import Handling
from ..runtime.host_errors import Crash
from .instance import Instance
from .protocol import HOME

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["Notes"]

_Frame = tuple[str, int, str, str]
"""A file, a line number, a function and the line's text."""

_THREAD = re.compile(r"(?m)^(?:Current thread|Thread|Stack) .*$")
_FRAME = re.compile(r'File "(.*)", line (\d+) in (.*)')
_SHOWN_FRAMES = 6
_OPTIONAL = ("/__pycache__", "/dev/tty", "/var/lib/libuuid/")
"""Parts of paths that libraries try to write, and that most servers refuse too."""


class Notes:
    """The notes of one start of a host.

    Attributes:
        crash: The exception that has ended the first process, if any.
        list_real_paths: Returns the real paths that a path of the host may stand for.
    """

    def __init__(self, machine: Machine, instance: Instance) -> None:
        self.crash: Crash | None = None
        self.list_real_paths: Callable[[str], Iterable[str]] = lambda _path: ()
        self._machine = machine
        self._instance = instance
        self._refusals: list[str] = []

    def handle(self, note: str) -> None:
        """Act on one note.  The program can write to the pipe too, so a malformed note is ignored."""
        kind, _, text = note.partition(" ")
        world = self._machine.world
        if kind == "write" and any(part in text for part in _OPTIONAL):
            return
        if kind == "write":
            self._refuse(f"writing {text}", f"{self._machine.name}, outside its own folder", text, EACCES)
        elif kind == "socket":
            self._refuse(f"the Unix socket {text}", f"{self._machine.name}, outside its own folder", text, EACCES)
        elif kind == "missing":
            self._refuse(text, self._machine.name, text, ENOSYS)
        elif kind == "sync":
            self._instance.unmodelled_sync = text
        elif kind == "uvloop":
            world.noise.threaded_code.add((CodeUse.UVLOOP, self._machine.name))
        elif kind in ("logged", "crash"):
            with suppress(ValueError, TypeError):
                self._handle_error(kind, *json.loads(text))
        elif self._instance.notes is not None:
            self._instance.notes[kind, text] = None

    def _refuse(self, call: str, where: str, subject: str, error: int) -> None:
        self._refusals.append(subject)
        self._machine.world.errors.count_refusal(Handling.REFUSED, call, where, OSError(error, call))

    def _handle_error(self, kind: str, error: str, message: str, stack: list[_Frame], level: str) -> None:
        frames = [(self._locate(file), line, function, code) for file, line, function, code in stack]
        frames = [frame for frame in frames if is_program(frame[0])] or frames[-1:]
        world = self._machine.world
        if kind == "logged":
            own = [frame for frame in frames if not is_installed(frame[0])] or frames
            if error:
                world.errors.counts[Handling.LOGGED, error, _format_place(own)] += 1
            world.event_log.log(level, message)
            return
        lines = [f'  File "{file}", line {line}, in {function}\n    {code}'.rstrip() for file, line, function, code in frames]
        refusal = next((subject for subject in self._refusals if subject in message), None)
        if refusal is not None:
            world.errors.has_died_of_refusal = True
            message += f" (a host writes only to its own folder; name the place in `files`, or use a path below {HOME} or /tmp)"
        self.crash = Crash(error, message, _format_place(frames) or "nowhere", (*lines, f"{error}: {message}"))

    def _locate(self, file: str) -> str:
        """Return the real path of a file that was imported through the working directory."""
        return next((path for path in self.list_real_paths(file) if Path(path).exists()), file)

    def format_stacks(self, dump: str, name: str) -> Iterator[str]:
        """Yield the lines of a report for the output of `faulthandler` in the process `name`."""
        threads = reversed(_THREAD.split(dump)[1:])
        for number, thread in enumerate(threads):
            frames = [(self._locate(file), line, function) for file, line, function in _FRAME.findall(thread)]
            shown = [frame for frame in frames if is_program(frame[0])] or frames[:1]
            if shown:
                yield f"{name}, thread {number + 1}, waits in {frames[0][2]}" if number else f"{name} waits in {frames[0][2]}"
                yield from (f"    at {file}:{line} in {function}" for file, line, function in shown[:_SHOWN_FRAMES])


def _format_place(frames: list[_Frame]) -> str:
    return f"{frames[-1][0]}:{frames[-1][1]} in {frames[-1][2]}" if frames else ""
