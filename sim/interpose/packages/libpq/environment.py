"""Keep the real `PGHOST` and its relatives from a host's driver.

An app has an environment of its own.  Other programs see the real `os.environ`, which must not affect their connections.  psycopg 3 reads
some of libpq's variables in Python, so those reads are filtered too.
"""

import ctypes
import os
import sys
from functools import wraps
from types import FrameType
from typing import TYPE_CHECKING, Any

from ....engines.patches import Patch
from ... import current as running
from .hooks import Call, Simulated
from .state import keep_string

if TYPE_CHECKING:
    from ....machine import Machine

__all__ = ["PATCHES"]

_ENVIRON: Any = type(os.environ)
_real_getitem = _ENVIRON.__getitem__


def _has_own_environment(machine: Machine) -> bool:
    return machine.files is not None and machine.files.is_app


def _getenv(call: Call, name: int) -> int:
    if not _has_own_environment(call.machine):
        return 0
    value = os.environb.get(ctypes.string_at(name))
    return 0 if value is None else keep_string(call.machine, value)


def _is_psycopg(frame: FrameType | None) -> bool:
    while frame is not None and frame.f_globals.get("__name__") in ("os", "collections.abc"):  # the methods of `os.environ`
        frame = frame.f_back
    return frame is not None and frame.f_globals.get("__package__") == "psycopg"


@wraps(_real_getitem)
def _getitem(environ: object, name: object) -> Any:
    if isinstance(name, str) and name.startswith("PG") and _is_psycopg(sys._getframe(1)):
        machine = running.machine()
        if machine is not None and not _has_own_environment(machine):
            raise KeyError(name)
    return _real_getitem(environ, name)


FUNCTIONS = {"getenv": Simulated(_getenv, "p", failure=0)}

PATCHES = (Patch(_ENVIRON, "__getitem__", _getitem),)
