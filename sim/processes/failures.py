"""Judge the exceptions of a host's processes, by the rules for a simulated host.  `guest/killpoint_errors.py` reports them.

A child process is judged like an executor job.  Its failed assertion is a crash, and any other exception is counted, because the parent may
expect it.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from enum import StrEnum, auto
from errno import EACCES, ENOSYS
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from ..base.frames import is_installed, is_program
from ..engines.host_errors import UNREACHABLE, Crash, is_among, list_attempts
from ..recording.outcomes import Handling
from .protocol import HOME
from .traps import name_system_call

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["Failures", "GuestError"]

_LAST_LINES = 50
"""The lines of output that hold the error of a failed program, with a stack after it."""


class _Origin(StrEnum):
    """Where an exception has ended.  `MAIN` is the main thread of a process, and `WORKER` is a `multiprocessing.Process`.

    A `FUTURE` has no job that raised the exception, or the program has cancelled it.
    """

    MAIN = auto()
    THREAD = auto()
    WORKER = auto()
    LOGGED = auto()
    FINALIZER = auto()
    LOOP = auto()
    TASK = auto()
    JOB = auto()
    FUTURE = auto()


_REMARKS = {
    _Origin.MAIN: "in a child process",
    _Origin.WORKER: "in a child process",
    _Origin.LOGGED: "caught and logged",
    _Origin.LOOP: "passed to asyncio's exception handler",
    _Origin.TASK: "in a task whose exception was never retrieved",
    _Origin.JOB: "in an executor job whose result was never retrieved",
    _Origin.FUTURE: "in an executor job whose result was never retrieved",
}


class _Frame(NamedTuple):
    file: str
    line: int
    function: str
    source: str

    def __str__(self) -> str:
        return f"{self.file}:{self.line} in {self.function}"


class _ErrorType(NamedTuple):
    """The classes of an exception, each as `module.name`, and its errno or 0."""

    bases: list[str]
    errno: int
    is_assertion: bool = False

    def is_among(self, kinds: Collection[type[BaseException] | str]) -> bool:
        names = set(self.bases)
        if self.errno in UNREACHABLE:
            names.add("builtins.ConnectionError")
        names |= {name.rpartition(".")[2] for name in names}
        wanted = [kind if isinstance(kind, str) else f"{kind.__module__}.{kind.__name__}" for kind in kinds]
        return not names.isdisjoint(wanted)


class GuestError(msgspec.Struct, frozen=True):
    """An exception in a process host.  `key` names its task or job, and `members` has one entry unless it is a group."""

    origin: _Origin
    key: str
    pid: int
    parent: int
    name: str
    message: str
    members: list[_ErrorType]
    frames: list[_Frame]
    cause_frames: list[_Frame]
    has_assertion: bool = False
    attempts: list[_ErrorType] = []
    """The connection attempts from whose errors an `OSError` was raised."""


@dataclass
class _Pending:
    """An exception that the program may still retrieve by one of `keys`.  An old one has existed since before the recovery phase."""

    keys: tuple[str, ...]
    error: GuestError
    is_old: bool = False


class Failures:
    """The exceptions of one start of a host.

    Args:
        machine: The host.
        first_pid: The id of its first process.
        locate: Returns the real path of a source file.

    Attributes:
        fatal: The exception that ends the host, if any.
        is_restartable: Whether a restart policy covers `fatal`.
        matches: Returns True if `fatal` has one of some types.
        refusals: The paths and calls that the host was refused, each with its errno.
        absent_call: The number of the latest system call that got ENOSYS, or "".  Most programs expect kernels without such a call.
        has_exited: Whether the host has ended by itself.
    """

    def __init__(self, machine: Machine, first_pid: int, locate: Callable[[str], str]) -> None:
        self.fatal: Crash | None = None
        self.is_restartable = False
        self.matches: Callable[[Any], bool] = lambda _kinds: False
        self.refusals: dict[str, int] = {}
        self.absent_call = ""
        self.has_exited = False
        self._machine = machine
        self._incarnation = machine.incarnation
        self._first_pid = first_pid
        self._locate = locate
        self._pending: list[_Pending] = []

    @property
    def _is_running(self) -> bool:
        return self._machine.alive and self._machine.incarnation == self._incarnation

    def add(self, error: GuestError) -> None:
        """Report or count an exception, or keep it until the end of the run."""
        if not self._is_running or self.fatal is not None:  # the process has only finished its turn
            return
        error = msgspec.structs.replace(error, frames=self._resolve(error.frames), cause_frames=self._resolve(error.cause_frames))
        match error.origin:
            case _Origin.THREAD if self._is_tolerated(error):
                self._count(Handling.TOLERATED, error)
            case _Origin.THREAD:
                self.fatal = self._describe(error)
            case _Origin.MAIN if error.pid == self._first_pid:
                self.fatal = self._describe(error)
                self.matches = lambda kinds: all(member.is_among(kinds) for member in error.members)
                self.is_restartable = not error.has_assertion and not self._machine.world.errors.has_died_of_refusal
            case _Origin.MAIN:
                self._keep(error, str(error.pid), str(error.parent))  # the parent may be the shell of a command
            case _Origin.TASK | _Origin.JOB | _Origin.FUTURE:
                self._keep(error, error.key)
            case _Origin.FINALIZER:
                self._count(Handling.LOGGED, error)
            case _:
                self._judge(error, Handling.LOGGED, is_abandoned=error.origin is _Origin.LOOP)

    def _is_tolerated(self, error: GuestError) -> bool:
        tolerated = self._machine.world.errors.tolerated
        merged = list_attempts(error.message) if error.name == "OSError" else []
        attempts = [is_among(attempt, tolerated) for attempt in merged] + [attempt.is_among(tolerated) for attempt in error.attempts]
        if attempts and all(attempts):
            return True
        return all(member.is_among(tolerated) for member in error.members)

    def _keep(self, error: GuestError, *keys: str) -> None:
        self._pending.append(_Pending(keys, error))
        self._machine.world.unretrieved.include(self)

    def mark_retrieved(self, key: str) -> None:
        """Forget the exception of a task or job.  A child process's exception is still counted, because it was printed."""
        for pending in [each for each in self._pending if key in each.keys]:
            self._pending.remove(pending)
            if pending.error.origin is _Origin.MAIN:
                self._count(Handling.LOGGED, pending.error)

    def begin_recovery(self) -> None:
        """Remember the exceptions so far."""
        for pending in self._pending:
            pending.is_old = True

    def check(self) -> None:
        """Report or count every exception that is still not retrieved."""
        was_killed = not self._is_running and not self.has_exited
        for pending in self._pending:
            error = pending.error
            if error.origin is not _Origin.MAIN:
                is_abandoned = error.origin is not _Origin.FUTURE and pending.is_old and self._is_running
                is_abandoned |= error.origin is _Origin.JOB and self.has_exited  # a task reports itself when it is freed
                self._judge(error, Handling.UNRETRIEVED, is_abandoned=is_abandoned)
            elif was_killed:  # the parent may have been about to read the status
                self._count(Handling.LOGGED, error)
            else:
                self._judge(error, Handling.LOGGED, is_abandoned=False)
        self._pending.clear()

    def _judge(self, error: GuestError, handling: Handling, *, is_abandoned: bool) -> None:
        """Report a failed assertion or an abandoned exception, unless it is tolerated.  Count any other under `handling`."""
        world = self._machine.world
        if world.stopped:
            return
        if self._is_tolerated(error):
            self._count(Handling.TOLERATED if error.origin in (_Origin.LOOP, _Origin.TASK) else handling, error)
        elif is_abandoned or any(member.is_assertion for member in error.members):
            world.crash(self._machine, *self._describe(error, _REMARKS[error.origin]))
        else:
            self._count(handling, error)

    def _count(self, handling: Handling, error: GuestError) -> None:
        """Count an exception at the innermost line of the user's code.  A framework may have wrapped the user's exception."""
        frames = [*error.cause_frames, *error.frames]
        own = [frame for frame in frames if is_program(frame.file) and not is_installed(frame.file)] or frames
        self._machine.world.errors.counts[handling, error.name, str(own[-1]) if own else ""] += 1

    def _resolve(self, stack: list[_Frame]) -> list[_Frame]:
        """Return the program's frames with their real paths, or else the innermost frame."""
        frames = [frame for frame in stack if is_program(frame.file)] or stack[-1:]
        return [frame._replace(file=self._locate(frame.file)) for frame in frames]

    def check_last_output(self) -> None:
        """Count the absent call as refused if the host has failed after printing its error."""
        lines = self._machine.world.event_log.logs[-_LAST_LINES:]
        output = " ".join(line.text for line in lines if line.host == self._machine.name).lower()
        if "function not implemented" in output or "enosys" in output:
            self._blame_absent_call()

    def _blame_absent_call(self) -> None:
        if not self.absent_call:
            return
        call, self.absent_call = name_system_call(self.absent_call), ""
        if call not in self.refusals:
            self.refuse(call, self._machine.name, call, ENOSYS)

    def refuse(self, call: str, where: str, subject: str, error: int) -> None:
        """Count a refused call.  `subject` is the part of it that the message of an exception would have."""
        self.refusals[subject] = error
        remedy = "use a path in its own folder" if error == EACCES else "turn off the feature that needs it"
        # An errno would mark ENOSYS as an error that programs must expect, although real kernels have these calls.
        self._machine.world.errors.count_refusal(Handling.REFUSED, call, where, OSError(f"a process host refuses {call}; {remedy}"))

    def _describe(self, error: GuestError, remark: str = "") -> Crash:
        message = error.message
        errors = [number for subject, number in self.refusals.items() if subject in message]
        if any(member.errno == ENOSYS for member in error.members):
            self._blame_absent_call()
        if EACCES in errors:
            self._machine.world.errors.has_died_of_refusal = True
            message += f" (a host writes only to its own folder; name the place in `files`, or use a path below {HOME} or /tmp)"
        lines = [f'  File "{file}", line {line}, in {function}\n    {source}'.rstrip() for file, line, function, source in error.frames]
        lines.append(f"{error.name}: {message}")
        if remark:
            message = f"{message} ({remark})".lstrip()
        frames = tuple((file, line, function, source) for file, line, function, source in error.frames)
        return Crash(error.name, message, str(error.frames[-1]) if error.frames else "nowhere", tuple(lines), frames)
