"""Give a host's C code the host's wall clock, so that it agrees with Python about the date.

Other clocks stay real, because C code uses them for its own waits, which take real time.  A reading does not advance the clock, since
a library may make one only at its first call in the process.
"""

import ctypes
import sys
from collections.abc import Callable
from functools import cache, partial

from ...cpython.objects import keep_forever
from .. import current as running
from .. import escapes
from . import elf
from .gates import make_gate

__all__ = ["CLOCKS", "find_clock_hook"]

CLOCKS = ("clock_gettime", "gettimeofday", "time")

_Function = ctypes.PYFUNCTYPE(ctypes.c_ssize_t, ctypes.c_ssize_t, ctypes.c_ssize_t)


def find_clock_hook(library: str, name: str) -> int | None:
    """Return the address of the replacement for one of `CLOCKS`, or None if the library keeps the real clock."""
    if library == "cryptography":  # its OpenSSL judges certificates from outside the simulation, as `ssl` does
        return None
    return _make_hook(name)


@cache
def _make_hook(name: str) -> int | None:
    real = elf.address_of(name)
    if real is None:
        return None
    callback = _Function(partial(_read_clock, name, _Function(real)))
    keep_forever(callback)
    return make_gate(real, ctypes.cast(callback, ctypes.c_void_p).value or 0, takes_clock=name == "clock_gettime")


def _read_clock(name: str, real: Callable[[int, int], int], first: int, second: int) -> int:
    result, caller = real(first, second), sys._getframe().f_back
    if caller is None:
        return result
    try:
        machine = running.machine()
        return result if machine is None else _store(name, machine.clock.wall(), first, second)
    except BaseException as error:  # noqa: BLE001  # such as Ctrl-C: ctypes would drop it and return an arbitrary result
        escapes.raise_after_c_call(caller, error)
        return result


def _store(name: str, now: float, first: int, second: int) -> int:
    """Write a time through the function's pointer, and return the function's result."""
    seconds, microseconds = divmod(round(now * 10**6), 10**6)  # rounded as by `datetime.now`, whose readings must not lie ahead
    output, fields = {
        "clock_gettime": (second, (seconds, microseconds * 1000)),
        "gettimeofday": (first, (seconds, microseconds)),
        "time": (first, (seconds,)),
    }[name]
    if output:
        (ctypes.c_int64 * len(fields)).from_address(output)[:] = list(fields)
    return seconds if name == "time" else 0
