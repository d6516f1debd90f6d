"""Turn the simulation of a C function into a hook that C code can call.

No exception can pass through C, and Python runs no signal handler inside C code.  Both are *deferred*: a profile function delivers them
when the Python code that called the driver resumes.  After an exception, all calls but those that clean up fail, so the driver returns soon.

Cost: about 3 microseconds per call while a world is driven.
"""

import ctypes
import errno
import sys
from collections.abc import Callable
from functools import cache
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

from ....base.c_library import BuildError, build_library
from ....threaded.context import as_real_thread, here
from ... import current as running
from ... import escapes

if TYPE_CHECKING:
    from ....machine import Machine
    from ....threaded.thread import SimThread

__all__ = ["Call", "Simulated", "find_build_error", "make_hook", "write_memory"]

_Function = ctypes.CFUNCTYPE(ctypes.c_ssize_t, *[ctypes.c_ssize_t] * 6, use_errno=True)
_AddHook = ctypes.PYFUNCTYPE(ctypes.c_size_t, ctypes.py_object, ctypes.py_object, ctypes.c_size_t, ctypes.c_ssize_t)

_FORWARD = ()
"""The answer that makes the trampoline call the real function."""


class Simulated(NamedTuple):
    """The simulation of one C function.

    Attributes:
        serve: Takes a `Call` and the arguments.  It returns the result, or None to call the real function.  An `OSError` sets errno.
        parameters: A letter for each argument that `serve` takes: `i` for an int, and `p` for a pointer or a size.
        failure: The result that means failure.
        always: Whether it is also served for a dead host and after an exception.  Such a function never waits for the network.
        interruptible: Whether signal handlers run while it waits.
    """

    serve: Callable[..., int | None]
    parameters: str
    failure: int = -1
    always: bool = False
    interruptible: bool = False


class Call(NamedTuple):
    """One call by a host.  `caller` is the Python frame that has called the driver, and `real` is the address of the real function."""

    machine: Machine
    name: str
    real: int
    caller: FrameType

    def call_real(self, *arguments: int) -> int:
        """Call the real function, and return the whole register of its result.

        If a hook inside it defers an exception, that goes to `caller`.  Raising it here would lose a result that the driver must free.
        """
        frame = sys._getframe()
        result: int = _Function(self.real)(*arguments, *[0] * (6 - len(arguments)))
        error = _take_deferred(frame)
        del frame  # a reference cycle
        if error is not None:
            sys.setprofile(_Deferred(self.caller, error, None))
        return result

    def report_escape(self, advice: str) -> None:
        """Crash the host and raise `EscapeError`, unless escapes are allowed."""
        error = escapes.crash_host(self.machine, f"libpq: {self.name}", "", advice, self.caller)
        if error is not None:
            raise error


def write_memory(address: int, data: bytes) -> int:
    """Copy `data` to `address`, and return its length."""
    ctypes.memmove(address, data, len(data))
    return len(data)


class _Deferred:
    """A profile function that raises `error`, or else runs the signal handlers of `thread`, at the next call or return of `caller`."""

    def __init__(self, caller: FrameType, error: BaseException | None, thread: SimThread | None) -> None:
        self.caller, self.error, self._thread = caller, error, thread
        self._previous = sys.getprofile()

    def __call__(self, frame: FrameType, event: str, _argument: object) -> None:
        if frame is not self.caller and not (event == "call" and self._may_interrupt(frame)):
            return
        self.remove()
        if self.error is not None:
            raise self.error
        if self._thread is not None:
            sys.call_tracing(self._thread.handle_signals, ())  # or the handlers would pass for a debugger

    def _may_interrupt(self, callee: FrameType) -> bool:
        """Return False for a hook and a finalizer, which would lose an exception, and for a constructor, whose finalizer would fail."""
        return callee.f_back is self.caller and callee.f_globals is not globals() and callee.f_code.co_name not in ("__init__", "__del__")

    def remove(self) -> None:
        """Restore the previous profile function."""
        sys.setprofile(self._previous if callable(self._previous) else None)


def _take_deferred(caller: FrameType) -> BaseException | None:
    """Remove the profile function of `caller`, because other threads would share it during a wait.  Return its exception."""
    deferred = sys.getprofile()
    if type(deferred) is not _Deferred or deferred.caller is not caller:
        return None
    deferred.remove()
    return deferred.error


def _defer_exception(error: BaseException) -> None:
    """Raise `error` once the C code has returned.  The trampoline calls this."""
    caller = sys._getframe().f_back
    if caller is not None:
        first = _take_deferred(caller) or error
        sys.setprofile(_Deferred(caller, first, None))


def _convert(parameters: str, words: tuple[int, ...]) -> list[int]:
    """Return the arguments.  The upper half of a register that holds an int is arbitrary."""
    return [ctypes.c_int(word).value if kind == "i" else word for kind, word in zip(parameters, words, strict=False)]


def _simulate(function: Simulated, call: Call, words: tuple[int, ...]) -> tuple[int, ...]:
    """Return the answer for the trampoline."""
    thread = here.thread
    if not function.always and not call.machine.alive:
        if thread is not None and thread.unwinds and call.name in ("socket", "poll"):
            thread.spin()  # raises, or a loop that reconnects would never end
        return function.failure, errno.EIO
    masked = None if function.interruptible else thread
    if masked is not None:
        masked.masked += 1
    try:
        result = function.serve(call, *_convert(function.parameters, words))
    except OSError as error:
        if error.errno is None:
            raise
        return function.failure, error.errno
    finally:
        if masked is not None:
            masked.masked -= 1
    return _FORWARD if result is None else (result, 0)


def _make_server(name: str, function: Simulated, real: int) -> Callable[..., tuple[int, ...]]:
    def serve(*words: int) -> tuple[int, ...]:
        machine, caller = running.machine(), sys._getframe().f_back
        if machine is None or caller is None:
            return _FORWARD
        error = _take_deferred(caller)
        try:
            if error is not None and not function.always:
                return function.failure, errno.EIO
            return _simulate(function, Call(machine, name, real, caller), words)
        finally:
            thread = here.thread
            if error is not None or (thread is not None and thread.interrupts and machine.alive):
                sys.setprofile(_Deferred(caller, error, thread))

    return serve


@cache
def _load_trampoline() -> Any:
    """Return the C function that creates hooks, or the message that explains why it cannot be built."""
    with as_real_thread(), running.outside():
        try:
            library = build_library(Path(__file__).with_name("trampoline.c"), "psycopg inside a host")
            return _AddHook(("killpoint_add_hook", ctypes.PyDLL(str(library))))
        except (BuildError, OSError) as error:
            return str(error)


def find_build_error() -> str | None:
    """Return the reason why this machine cannot have the hooks, or None if it can."""
    loaded = _load_trampoline()
    return loaded if isinstance(loaded, str) else None


@cache
def make_hook(name: str, function: Simulated, real: int) -> int:
    """Return the address of a C function that calls `function` for hosts, and the function at `real` for other callers."""
    address: int = _load_trampoline()(_make_server(name, function, real), _defer_exception, real, function.failure)
    if not address:
        raise RuntimeError("this process has loaded too many copies of libpq and its drivers; import each driver once")
    return address
