"""Read the variables and the value stack of a running frame from the interpreter's memory.

Python has no interface for the value stack.  `frame.f_locals` is no substitute: it keeps objects alive, and on Python 3.11 it writes stale
values back to shared cells when a trace function returns.
"""

from __future__ import annotations

import ctypes
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from types import FrameType

__all__ = ["EMPTY", "is_borrowed", "read_slot", "read_variables", "write_back_locals"]


EMPTY = object()
"""The content of a slot that holds no object."""

_WORD = ctypes.sizeof(ctypes.c_void_p)
_DATA = 3 * _WORD
"""The offset of `f_frame` in a `PyFrameObject`."""
_CODE = 4 * _WORD if sys.version_info < (3, 12) else 0
"""The offset of the code object in a `_PyInterpreterFrame`."""
_SLOTS = 9 * _WORD if sys.version_info < (3, 14) else 10 * _WORD
"""The offset of `localsplus` in a `_PyInterpreterFrame`."""
_TAGS = 3
"""From Python 3.14 on, the low bits of a slot mark a borrowed reference (1) or a small integer (3)."""

_word_at = ctypes.c_size_t.from_address
_write_locals = None
if sys.version_info < (3, 12):
    _write_locals = ctypes.PYFUNCTYPE(None, ctypes.py_object, ctypes.c_int)(("PyFrame_LocalsToFast", ctypes.pythonapi))


def read_slot(frame: FrameType, slot: int) -> object:
    """Return the object in a slot of a frame that a trace function has stopped.  The slot must be below the top of the value stack."""
    if slot < 0:
        return EMPTY
    data = _word_at(id(frame) + _DATA).value
    if _word_at(data + _CODE).value & ~_TAGS != id(frame.f_code):  # this build has another layout
        return EMPTY
    word = ctypes.c_size_t(_word_at(data + _SLOTS + slot * _WORD).value)
    if word.value <= _TAGS or word.value & _TAGS == _TAGS:
        return EMPTY
    word.value &= ~_TAGS
    return ctypes.py_object.from_buffer(word).value


def is_borrowed(frame: FrameType, slot: int) -> bool:
    """Return True if the reference count of the object in a slot leaves that slot out, as it may for an argument from Python 3.14 on."""
    if read_slot(frame, slot) is EMPTY:
        return False
    data = _word_at(id(frame) + _DATA).value
    return bool(_word_at(data + _SLOTS + slot * _WORD).value & _TAGS)


def read_variables(frame: FrameType) -> list[object]:
    """Return the local variables and cells of a running or suspended frame, and the globals that its code names."""
    code = frame.f_code
    count = len({*code.co_varnames, *code.co_cellvars}) + len(code.co_freevars)
    return [*(read_slot(frame, slot) for slot in range(count)), *map(frame.f_globals.get, code.co_names)]


def write_back_locals(frame: FrameType) -> None:
    """Make Python 3.11 write its copy of `f_locals` back now, and not when the trace function returns."""
    if _write_locals is not None:
        _write_locals(frame, 1)
