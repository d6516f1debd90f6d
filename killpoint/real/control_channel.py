"""The channel on which a host's process reports events and injection points to the supervisor.

Each event is written before the program continues, so a later kill cannot lose it.  Timestamps come from the monotonic clock, which all
processes on a machine share.  The supervisor sorts by them.

An injection point (boundary) costs one emptiness test while no fault is armed.  If a fault is armed for it, the whole process blocks until
the supervisor has injected the fault, so a kill lands exactly there.
"""

import os
import time
import traceback
from collections.abc import Mapping
from socket import socket
from typing import Protocol

import msgspec

from ..properties.history import Value
from ..sim.base.frames import innermost_user_frame, list_crash_frames
from .wire import frame

__all__ = ["UNFIT_VALUE", "BoundaryHit", "ControlChannel", "HostEvent", "Key", "ProcessChannel", "crash_detail", "make_host_event"]

UNFIT_VALUE = "unfit-value"
"""The kind of the event that reports an object that is not a value.  The run then ends with an error, and without a verdict."""

type Key = tuple[str, int, int]
"""A message's identity across processes: sender, sender's incarnation and send count."""


class HostEvent(msgspec.Struct, frozen=True):
    """An event in a process.  `time` is in seconds on the monotonic clock.

    Other events refer to this one by putting its `key` in their `cause`.  `clean_exit` marks a crash that is only an exit with a status
    that is normal after SIGTERM.
    """

    time: float
    kind: str
    detail: Mapping[str, Value]
    key: Key | None = None
    cause: Key | None = None
    clean_exit: bool = False


class BoundaryHit(msgspec.Struct, frozen=True):
    """A report that the process is blocked at an injection point with these names, waiting for a one-byte reply."""

    boundaries: tuple[str, ...]


class ControlChannel(Protocol):
    """The channel on which a host reports its events."""

    def report_event(self, happening: HostEvent) -> None:
        """Report an event."""
        ...

    def hit(self, *boundaries: str) -> None:
        """Report an injection point, and return after any fault armed for it has been injected."""
        ...


class ProcessChannel:
    """A process's control channel over a blocking socket."""

    def __init__(self, supervisor: socket) -> None:
        self.armed: frozenset[str] = frozenset()
        """The injection points for which a fault is armed."""
        self._supervisor = supervisor

    def report_event(self, happening: HostEvent) -> None:
        """Send an event to the supervisor."""
        self._write(happening)

    def hit(self, *boundaries: str) -> None:
        """If a fault is armed for one of `boundaries`, block until the supervisor replies."""
        if self.armed and not self.armed.isdisjoint(boundaries):
            self._write(BoundaryHit(boundaries))
            if not self._supervisor.recv(1):
                os._exit(1)  # the supervisor has exited

    def _write(self, value: object) -> None:
        try:
            self._supervisor.sendall(frame(value))
        except OSError:  # the supervisor has exited, so the run is over
            os._exit(1)


def make_host_event(kind: str, detail: Mapping[str, Value], key: Key | None = None, cause: Key | None = None) -> HostEvent:
    """Return an event stamped with the current time."""
    return HostEvent(time.monotonic(), kind, detail, key, cause)


def crash_detail(error: BaseException) -> Mapping[str, Value]:
    """Describe an uncaught exception in the format of the simulator's crash events."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    frame = innermost_user_frame(error)
    where = f"{frame.filename}:{frame.lineno} in {frame.name}" if frame is not None else ""
    try:
        message = str(error)
        lines = "".join(traceback.format_exception(error)).splitlines()
    except Exception:  # noqa: BLE001  # the program's `__str__` may raise
        message, lines = f"a {type(error).__name__} whose text cannot be made", []
    frames = list_crash_frames(traceback.extract_tb(error.__traceback__))
    return {"error": type(error).__name__, "message": message, "where": where, "traceback": tuple(lines), "frames": frames}
