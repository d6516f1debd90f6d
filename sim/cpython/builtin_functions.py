"""Make a built-in function call a Python function, so that every reference to it is affected.

The function object points to a `PyMethodDef` with the C code, and to the first argument of that code, usually its module.  The code is
replaced by one of CPython's generic call functions, such as `PyObject_Call`, and the first argument by the Python function.

Exceptions such as Ctrl-C and the watchdog's therefore propagate normally.  A `ctypes` callback would swallow them and return garbage.
"""

import ctypes
from collections.abc import Callable
from inspect import isbuiltin
from types import ModuleType
from typing import Any

from .objects import keep_forever, locate_fields

__all__ = ["Redirection", "can_redirect", "takes_arguments"]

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


_new_function = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.py_object, ctypes.c_void_p)(
    ("PyCFunction_NewEx", ctypes.pythonapi)
)


def can_redirect(function: Any) -> bool:
    """Return True if the built-in function has a calling convention that `Redirection` supports."""
    return _read_convention(function) in _CALLS


def takes_arguments(function: Any) -> bool:
    """Return False if CPython itself refuses all arguments of the built-in function."""
    return not isbuiltin(function) or _read_convention(function) != _NOARGS


def _read_convention(function: Any) -> int:
    definition = _MethodDef.from_address(_Target.from_address(locate_fields(function)).definition)
    return int(definition.flags) & ~_CLASS


def _disguise_as_module(function: Callable[..., Any]) -> Any:
    """Return a callable module.  With any other first argument, a built-in function takes itself for a method, in its name and its pickle."""
    return type("Replacement", (ModuleType,), {"__call__": staticmethod(function)})(__name__)


class Redirection:
    """A patch that makes `function` call `replacement`.  `real` is a copy of the original function."""

    __slots__ = ("_definition", "_function", "_ours", "_place", "_real", "real")

    def __init__(self, function: Any, replacement: Callable[..., Any]) -> None:
        assert type(function).__name__ == "builtin_function_or_method", f"{function!r} is not a built-in function"
        self._function = function
        target = _Target.from_address(locate_fields(function))
        self._place = memoryview(target).cast("B")
        self._real = bytes(self._place)
        definition = _MethodDef.from_address(target.definition)
        call = ctypes.cast(getattr(ctypes.pythonapi, _CALLS[definition.flags & ~_CLASS]), ctypes.c_void_p).value
        self._definition = _MethodDef(definition.name, call, definition.flags, definition.doc)
        self.real = _new_function(target.definition, function.__self__, None)
        if isinstance(function.__self__, ModuleType):
            replacement = _disguise_as_module(replacement)
        keep_forever(replacement)  # the function object's reference, kept even while unpatched
        self._ours = bytes(_Target(ctypes.addressof(self._definition), id(replacement)))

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
