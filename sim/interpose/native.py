"""Patch a built-in function in place, so that every reference to it is affected.

Replacing `time.monotonic` in its module misses code that ran `from time import monotonic`.  So the function object itself is changed while
a world is driven.  That object points to a `PyMethodDef` with the C code, and to the first argument of that code, usually its module.  The
code is replaced by one of CPython's generic call functions, such as `PyObject_Call`, and the first argument by a Python wrapper.

Exceptions such as Ctrl-C and the watchdog's therefore propagate normally.  A `ctypes` callback would swallow them and return garbage.

Cost: 0.2 microseconds per call while a world is driven.
"""

from __future__ import annotations

import ctypes
from collections.abc import Callable
from typing import Any

from ..runtime.patches import Toggle
from . import current as running

__all__ = ["Native", "in_place"]

_VARARGS, _KEYWORDS, _NOARGS, _ONE, _FAST = 0x01, 0x02, 0x04, 0x08, 0x80
_CLASS = 0x10

_CALLS = {
    _NOARGS: "PyObject_CallObject",
    _VARARGS: "PyObject_CallObject",
    _VARARGS | _KEYWORDS: "PyObject_Call",
    _ONE: "PyObject_CallOneArg",
    _FAST | _KEYWORDS: "PyObject_Vectorcall",
}
"""For each calling convention, the C API function that takes its arguments in the same form."""


class _MethodDef(ctypes.Structure):
    _fields_ = (("name", ctypes.c_char_p), ("code", ctypes.c_void_p), ("flags", ctypes.c_int), ("doc", ctypes.c_char_p))


class _Target(ctypes.Structure):
    """The two fields of a built-in function object that are patched."""

    _fields_ = (("definition", ctypes.c_void_p), ("first", ctypes.c_void_p))


_BEFORE_TARGET = object.__basicsize__

_new_function = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.py_object, ctypes.c_void_p)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)


class Native:
    """A patch for one built-in function.

    Hosts get `simulated(machine, real, *arguments)`, where `real` is the original function.  `caller` returns the calling machine, or None
    outside hosts.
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

        def dispatch(*args: Any, **kwargs: Any) -> Any:
            machine = caller()
            return real(*args, **kwargs) if machine is None else simulated(machine, real, *args, **kwargs)

        ctypes.pythonapi.Py_IncRef(ctypes.py_object(dispatch))  # the function object's reference, kept even while unpatched
        self._ours = bytes(_Target(ctypes.addressof(self._definition), id(dispatch)))

    @property
    def is_applied(self) -> bool:
        """True between `replace` and `restore`."""
        return self._place == self._ours

    def replace(self) -> None:
        """Apply the patch."""
        self._place[:] = self._ours  # one write, so that no thread sees half of it

    def restore(self) -> None:
        """Remove the patch."""
        self._place[:] = self._real


def in_place(real: Any, simulated: Callable[..., Any]) -> Toggle:
    """Return a `Native` as a toggle.  This is the kind of patch for a built-in function that no reference may reach."""
    native = Native(real, simulated)
    return Toggle(native.replace, native.restore)
