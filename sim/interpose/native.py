"""Replacing what a built-in function does, for whoever holds it.

Replacing `time.monotonic` in its module does not reach a module that has said `from time import monotonic`.  So the function object
itself is changed while a world is driven: it points to a `PyMethodDef`, which holds the C code, and to the object that this code is given
first, commonly its module.  Both are replaced: the code by the function of CPython's own with which C calls any Python object, and the
object by the function that is to be called.  So a call of `monotonic()` is a call from Python to Python, and exceptions pass it as they
pass every other: of the watchdog, of Ctrl-C, of too deep a recursion.  (A callback of `ctypes` in place of the C code lets none pass: it
then returns whatever happens to be in memory.)

Cost: two tenths of a microsecond per call of such a function while a world is driven.
"""

from __future__ import annotations

import ctypes
from collections.abc import Callable
from typing import Any

from . import current as running

__all__ = ["Native"]

_VARARGS, _KEYWORDS, _NOARGS, _ONE, _FAST = 0x01, 0x02, 0x04, 0x08, 0x80
_CLASS = 0x10

_CALLS = {
    _NOARGS: "PyObject_CallObject",
    _VARARGS: "PyObject_CallObject",
    _VARARGS | _KEYWORDS: "PyObject_Call",
    _ONE: "PyObject_CallOneArg",
    _FAST | _KEYWORDS: "PyObject_Vectorcall",
}
"""What calls an object with arguments as a function of that convention is given them."""


class _MethodDef(ctypes.Structure):
    _fields_ = (("name", ctypes.c_char_p), ("code", ctypes.c_void_p), ("flags", ctypes.c_int), ("doc", ctypes.c_char_p))


class _Target(ctypes.Structure):
    """What a function object calls, and with what first."""

    _fields_ = (("definition", ctypes.c_void_p), ("first", ctypes.c_void_p))


_BEFORE_TARGET = object.__basicsize__

_new_function = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.py_object, ctypes.c_void_p)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)


class Native:
    """One built-in function, and what it does for hosts: `simulated(machine, real, *arguments)`, where `real` is the function as it was.

    `caller` gives the machine whose program calls, or None if it is no program of a host.
    """

    __slots__ = ("_definition", "_function", "_ours", "_place", "_real", "real")

    def __init__(self, function: Any, simulated: Callable[..., Any], caller: Callable[[], Any] = running.machine) -> None:
        assert type(function).__name__ == "builtin_function_or_method", f"{function!r} is not a built-in function"
        self._function = function
        target = _Target.from_address(id(function) + _BEFORE_TARGET)
        self._place = memoryview(target).cast("B")
        self._real = bytes(self._place)
        definition = _MethodDef.from_address(target.definition)
        call = ctypes.cast(getattr(ctypes.pythonapi, _CALLS[definition.flags & ~_CLASS]), ctypes.c_void_p).value
        self._definition = _MethodDef(definition.name, call, definition.flags, definition.doc)
        real = self.real = _new_function(target.definition, function.__self__, None)

        def either(*args: Any, **kwargs: Any) -> Any:
            machine = caller()
            return real(*args, **kwargs) if machine is None else simulated(machine, real, *args, **kwargs)

        ctypes.pythonapi.Py_IncRef(ctypes.py_object(either))  # the function object's reference, whether it has it now or not
        self._ours = bytes(_Target(ctypes.addressof(self._definition), id(either)))

    def replace(self) -> None:
        """From now on hosts get what is simulated."""
        self._place[:] = self._ours  # both halves at once: no other thread runs meanwhile

    def restore(self) -> None:
        """Everybody gets the real one again."""
        self._place[:] = self._real
