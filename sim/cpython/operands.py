"""Read the variables and the value stack of a running frame from the interpreter's memory.

Python has no interface for the value stack.  `frame.f_locals` is no substitute: it shows only the values of variables.
"""

import ctypes
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from types import FrameType

__all__ = ["EMPTY", "is_borrowed", "read_slot", "read_variables"]


EMPTY = sentinel("EMPTY")
"""The content of a slot that holds no object."""

_WORD = ctypes.sizeof(ctypes.c_void_p)
_DATA = 3 * _WORD
"""The offset of `f_frame` in a `PyFrameObject`."""
_SLOTS = 10 * _WORD
"""The offset of `localsplus` in a `_PyInterpreterFrame`, which begins with the code object."""
_TAGS = 3
"""The low bits of a slot mark a borrowed reference (1) or a small integer (3)."""

_word_at = ctypes.c_size_t.from_address


def read_slot(frame: FrameType, slot: int) -> object:
    """Return the object in a slot of a frame that a trace function has stopped.  The slot must be below the top of the value stack."""
    if slot < 0:
        return EMPTY
    data = _word_at(id(frame) + _DATA).value
    if _word_at(data).value & ~_TAGS != id(frame.f_code):  # this build has another layout
        return EMPTY
    word = ctypes.c_size_t(_word_at(data + _SLOTS + slot * _WORD).value)
    if word.value <= _TAGS or word.value & _TAGS == _TAGS:
        return EMPTY
    word.value &= ~_TAGS
    return ctypes.py_object.from_buffer(word).value


def is_borrowed(frame: FrameType, slot: int) -> bool:
    """Return True if the reference count of the object in a slot leaves that slot out, as it may for an argument."""
    if read_slot(frame, slot) is EMPTY:
        return False
    data = _word_at(id(frame) + _DATA).value
    return bool(_word_at(data + _SLOTS + slot * _WORD).value & _TAGS)


def read_variables(frame: FrameType) -> list[object]:
    """Return the local variables and cells of a running or suspended frame, and the globals that its code names."""
    code = frame.f_code
    count = len({*code.co_varnames, *code.co_cellvars}) + len(code.co_freevars)
    return [*(read_slot(frame, slot) for slot in range(count)), *map(frame.f_globals.get, code.co_names)]
