"""Count the calls that the simulator refuses, so that the summary can name them if the program catches the exception."""

import sys
from errno import EBADF
from typing import NoReturn

from ..base.frames import locate_own_code
from ..recording.outcomes import Handling
from . import driving as running
from .process_state import state_of

__all__ = ["advise_host", "make_descriptor_error", "note_refusal", "refuse_blocking"]


def note_refusal[Error: Exception](error: Error, call: str) -> Error:
    """Count the refusal of `call` at the program's current line, and return `error` for the caller to raise."""
    machine = running.machine()
    if machine is not None and machine.alive:
        machine.world.errors.count_refusal(Handling.REFUSED, call, locate_own_code(sys._getframe(1)), error)
    return error


def advise_host(advice: str, *, for_test: str = "run this test without the marker") -> str:
    """Return advice that needs an app or a host's program, or `for_test` in a marked test, which has neither."""
    machine = running.machine()
    if machine is not None and state_of(machine).identity is not None:
        return for_test
    return advice


def refuse_blocking(call: str) -> NoReturn:
    """Refuse a call that waits in trio's event loop.  On a real machine it would stall only its own process."""
    advice = "run it in trio.to_thread.run_sync, or " + advise_host("run the program with killpoint.app(..., process=True)")
    raise note_refusal(RuntimeError(f"{call} in trio's event loop would block the whole simulation: {advice}"), call)


def make_descriptor_error(message: str, *, is_real: bool) -> OSError:
    """Return EBADF for a descriptor that the host lacks.  A closed simulated descriptor is the program's bug, and not a refusal."""
    if not is_real:
        return OSError(EBADF, message)
    return note_refusal(OSError(EBADF, f"{message}; open it in the host's program"), "using a real descriptor")
