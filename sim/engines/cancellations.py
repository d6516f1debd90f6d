"""Count awaits for the `Cancellation` faults that wait, and recognize the requests among a task's arguments.

`trio_engine/handlers.py` and `interpose/threaded/asyncio_handlers.py` find and cancel the tasks that serve requests.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from types import FrameType, MethodType
from typing import Any

from ..base.frames import is_installed, is_program, list_frames
from ..recording.outcomes import CancelledAwait

__all__ = ["Countdown", "Countdowns", "HandlerCancellations", "find_anyio_handle", "find_connection"]
__all__ += ["is_accept_loop", "list_arguments", "locate_await", "waits_for_connection"]


@dataclass(eq=False)
class Countdown:
    """One waiting fault.  `record` takes the host and the await at which the fault is injected."""

    remaining: int
    after: float
    record: Callable[[str, CancelledAwait], None]
    due: bool = False


class Countdowns:
    """The faults that count the same awaits.  `waiting` holds those that have not been injected."""

    def __init__(self) -> None:
        self.waiting: list[Countdown] = []

    def count_await(self) -> Countdown | None:
        """Count one await.  Return the oldest fault that becomes due, if any."""
        for each in self.waiting:
            each.remaining -= 1
        found = next((each for each in self.waiting if each.remaining <= 0 and not each.due), None)
        if found is not None:
            found.due = True
        return found

    def inject(self, fault: Countdown, host: str, place: CancelledAwait) -> None:
        """Record that a fault has cancelled a task."""
        self.waiting.remove(fault)
        fault.record(host, place)


class HandlerCancellations(Countdowns):
    """The faults that wait for an await of a handler, on any system host.

    Args:
        is_request: Returns True for a message that asks a host to serve a caller.
        abandon_operations: Called when a handler's connection is about to break.
    """

    def __init__(self, is_request: Callable[[object], bool], abandon_operations: Callable[[], None]) -> None:
        super().__init__()
        self._is_request = is_request
        self.abandon_operations = abandon_operations

    def has_request(self, coroutine: object) -> bool:
        """Return True if an argument of a coroutine is a request, or a method of one."""
        return any(self._is_request(each.__self__ if type(each) is MethodType else each) for each in list_arguments(coroutine))

    @staticmethod
    def retry(fault: Countdown) -> None:
        """Let a fault whose handler has ended during its delay take the next await, at once."""
        fault.due, fault.after = False, 0.0


def locate_await(task: str, coroutine: object) -> CancelledAwait | None:
    """Return the innermost await in the user's own code, or else in an installed package, or else None."""
    frames = [frame for frame in list_frames(coroutine) if is_program(frame.f_code.co_filename)]
    own = [frame for frame in frames if not is_installed(frame.f_code.co_filename)]
    if not frames:
        return None
    frame = (own or frames)[-1]
    return CancelledAwait(task, frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name)


def find_anyio_handle(coroutine: object) -> Any:
    """Return the `TaskHandle` if this is the coroutine in which anyio wraps a task's coroutine, or None."""
    frame: FrameType | None = getattr(coroutine, "cr_frame", None)
    if frame is None or frame.f_code.co_qualname != "TaskHandle._run_coro":
        return None
    return frame.f_locals.get("self")


def list_arguments(coroutine: object) -> list[Any]:
    """Return the named arguments of a coroutine that has not ended, and the variables that it takes from enclosing functions."""
    handle = find_anyio_handle(coroutine)
    frame: FrameType | None = getattr(coroutine if handle is None else handle._coro, "cr_frame", None)
    if frame is None:
        return []
    code, values = frame.f_code, frame.f_locals
    names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount] + code.co_freevars
    return [values[name] for name in names if name in values]


def find_connection(coroutine: object) -> Any:
    """Return the first argument of a coroutine that is a connected socket, or a stream of trio or anyio, or None."""
    for argument in list_arguments(coroutine):
        kind = type(argument)
        if hasattr(kind, "receive_some") or hasattr(kind, "send_eof"):
            return argument
        if hasattr(kind, "getpeername"):
            with suppress(OSError):  # a listening socket has no peer
                argument.getpeername()
                return argument
    return None


def waits_for_connection(coroutine: object, connection: object) -> bool:
    """Return True if a handler awaits its own connection.  It may have answered already, and wait for the next request."""
    if connection is None:
        return False
    frames = list_frames(coroutine)
    if any(frame.f_locals.get("self") is connection for frame in frames):
        return True
    return any(frame.f_code.co_name.startswith("sock_") and frame.f_locals.get("sock") is connection for frame in frames)


def is_accept_loop(frame: FrameType | None) -> bool:
    """Return True if the innermost function of the program, or of a package, on this stack accepts connections."""
    while frame is not None:
        names = frame.f_code.co_names
        if is_program(frame.f_code.co_filename) and frame.f_code.co_name not in ("start_soon", "create_task", "_spawn"):
            return "accept" in names or "sock_accept" in names
        frame = frame.f_back
    return False
