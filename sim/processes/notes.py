"""Act on the notes of a host's processes.  A note is a kind, a space and a text."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from errno import EACCES, ENOSYS
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from ..base.decisions import CodeUse
from ..recording.outcomes import Handling
from .call_tracing import TracedHost
from .edits import record_mark
from .failures import Failures, GuestError
from .instance import Instance
from .runtimes import RuntimeWatch
from .stacks import Frame, is_dump, parse_dump
from .traps import name_system_call

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["Notes"]

_LINKED = "the project's folders are links in the working directory, which find, os.walk and rglob do not enter"
_OPTIONAL = ("/__pycache__", "/dev/tty", "/var/lib/libuuid/")
"""Parts of paths that libraries try to write, and that most servers refuse too."""


class Notes:
    """The notes of one start of a host.

    Attributes:
        failures: The exceptions of the processes.
        list_real_paths: Returns the real paths that a path of the host may stand for.
        on_dump: Receives the stacks that a process writes when it is killed at a scheduling point.
        on_read: Receives each path that a process has looked for.
        tracer: Receives the events that a question asks about.
    """

    def __init__(self, machine: Machine, instance: Instance, first_pid: int, runtimes: RuntimeWatch) -> None:
        self.failures = Failures(machine, first_pid, self.locate)
        self.list_real_paths: Callable[[str], Iterable[str]] = lambda _path: ()
        self.on_dump: Callable[[str], None] = lambda _dump: None
        self.on_read: Callable[[str], None] = lambda _path: None
        self.tracer: TracedHost | None = None
        self._machine = machine
        self._instance = instance
        self._runtimes = runtimes

    def handle(self, note: str) -> None:
        """Act on one note.  The program can write to the pipe too, so a malformed note is ignored."""
        kind, _, text = note.partition(" ")
        world = self._machine.world
        if kind == "write" and any(part in text for part in _OPTIONAL):
            return
        if kind in ("path", "program"):
            self.on_read(text)
        if kind == "traced" and self.tracer is not None:
            self.tracer.receive(text)
        elif kind == "write":
            self.failures.refuse(f"writing {text}", f"{self._machine.name}, outside its own folder", text, EACCES)
        elif kind == "socket":
            self.failures.refuse(f"the Unix socket {text}", f"{self._machine.name}, outside its own folder", text, EACCES)
        elif kind == "missing":
            self.failures.refuse(text, self._machine.name, text, ENOSYS)
        elif kind == "call" and text.isdecimal():
            self.failures.refuse(name_system_call(text), self._machine.name, name_system_call(text), ENOSYS)
        elif kind == "absent" and text.isdecimal():
            self.failures.absent_call = text
        elif kind == "executes":
            self._runtimes.check_start(text)
        elif kind == "user" and text.isdecimal() and self._instance.shadow is not None:
            self._instance.shadow.admit_user(int(text))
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
        elif kind == "mark" and text.isdecimal():
            record_mark(self._machine, int(text))
        elif kind == "retrieved":
            self.failures.mark_retrieved(text)
        elif is_dump(note):
            self.on_dump(note)
        elif note and self._instance.notes is not None:
            self._instance.notes[kind, text] = None

    def _count_link(self, *, is_read: bool) -> None:
        """Count the looks at a link to the project after which the link was not read.  See `library/project_links.c`."""
        counts = self._machine.world.errors.counts
        key = Handling.DIFFERS, _LINKED, self._machine.name
        counts[key] += -1 if is_read else 1
        if counts[key] <= 0:
            del counts[key]

    def locate(self, file: str) -> str:
        """Return the real path of a file that was imported through the working directory."""
        return next((path for path in self.list_real_paths(file) if Path(path).exists()), file)

    def read_stacks(self, dump: str) -> list[list[Frame]]:
        """Return the stacks in the output of `faulthandler`."""
        return parse_dump(dump, self.locate)
