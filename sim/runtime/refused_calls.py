"""Count the calls that the simulator refuses, so that the summary can name them if the program catches the exception."""

from __future__ import annotations

import sys
from typing import TypeVar

from ..base.frames import locate_own_code
from ..recording.outcomes import Handling
from . import driving as running

__all__ = ["note_refusal"]

_Error = TypeVar("_Error", bound=Exception)


def note_refusal(error: _Error) -> _Error:
    """Count a refusal at the program's current line and return `error`, as in `raise note_refusal(OSError(...))`."""
    machine = running.machine()
    if machine is not None and machine.alive:
        machine.world.errors.counts[Handling.REFUSED, type(error).__name__, locate_own_code(sys._getframe(1))] += 1
    return error
