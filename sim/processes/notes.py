"""Act on the notes of a host's processes.  A note is a kind, a space and a text."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from errno import EACCES, ENOSYS
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from ..base.decisions import CodeUse
from ..base.frames import is_program
from ..recording.outcomes import Handling
from .failures import Failures, GuestError
from .instance import Instance

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["Notes"]

_THREAD = re.compile(r"(?m)^(?:Current thread|Thread|Stack) .*$")
_FRAME = re.compile(r'File "(.*)", line (\d+) in (.*)')
_SHOWN_FRAMES = 6
_LINKED = "the project's folders are links in the working directory, which find, os.walk and rglob do not enter"
_OPTIONAL = ("/__pycache__", "/dev/tty", "/var/lib/libuuid/")
"""Parts of paths that libraries try to write, and that most servers refuse too."""


class Notes:
    """The notes of one start of a host.

    Attributes:
        failures: The exceptions of the processes.
        list_real_paths: Returns the real paths that a path of the host may stand for.
    """

    def __init__(self, machine: Machine, instance: Instance, first_pid: int) -> None:
        self.failures = Failures(machine, first_pid, self._locate)
        self.list_real_paths: Callable[[str], Iterable[str]] = lambda _path: ()
        self._machine = machine
        self._instance = instance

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
        elif kind == "differs":
            world.errors.counts[Handling.DIFFERS, text, self._machine.name] += 1
        elif kind in ("link-seen", "link-read"):
            self._count_link(is_read=kind == "link-read")
        elif kind == "uvloop":
            world.noise.threaded_code.add((CodeUse.UVLOOP, self._machine.name))
        elif kind == "unwatched":
            world.noise.threaded_code.add((CodeUse.UNWATCHED_PYTHON, self._machine.name))
        elif kind == "logged":
            level, _, message = text.partition("\n")
            world.event_log.log(level, message)
        elif kind == "error":
            with suppress(msgspec.DecodeError):
                self.failures.add(msgspec.json.decode(text, type=GuestError))
        elif kind == "retrieved":
            self.failures.mark_retrieved(text)
        elif self._instance.notes is not None:
            self._instance.notes[kind, text] = None

    def _count_link(self, *, is_read: bool) -> None:
        """Count the looks at a link to the project after which the link was not read.  See `library/project_links.c`."""
        counts = self._machine.world.errors.counts
        key = Handling.DIFFERS, _LINKED, self._machine.name
        counts[key] += -1 if is_read else 1
        if counts[key] <= 0:
            del counts[key]

    def _refuse(self, call: str, where: str, subject: str, error: int) -> None:
        self.failures.refusals.append(subject)
        self._machine.world.errors.count_refusal(Handling.REFUSED, call, where, OSError(error, call))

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
