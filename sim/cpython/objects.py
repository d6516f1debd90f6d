"""Read and change the parts of objects that Python does not expose."""

import ctypes
import gc
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from typing import Any

__all__ = [
    "FINALIZED",
    "TypeMethods",
    "clear_weak_reference",
    "find_gc_flags",
    "find_hash_slot",
    "is_heap_type",
    "is_immutable",
    "keep_forever",
]
__all__ += ["locate_buffer", "locate_fields", "read_item_addresses"]

_WORD = ctypes.sizeof(ctypes.c_void_p)
_BytePointer: Any = ctypes.POINTER(ctypes.c_char)
_IMMUTABLE_TYPE, _HEAP_TYPE = 1 << 8, 1 << 9
FINALIZED = 1
"""The flag of an object whose finalizer has run."""

clear_weak_reference = ctypes.PYFUNCTYPE(None, ctypes.c_size_t)(("_PyWeakref_ClearRef", ctypes.pythonapi))
"""Clear the weak reference at an address, without calling its callback."""
_get_buffer = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.py_object, ctypes.c_void_p, ctypes.c_int)(("PyObject_GetBuffer", ctypes.pythonapi))
_release_buffer = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyBuffer_Release", ctypes.pythonapi))
_type_modified = ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyType_Modified", ctypes.pythonapi))


class TypeMethods:
    """A patch for methods of a C type, which `setattr` refuses."""

    def __init__(self, kind: type, methods: dict[str, Any]) -> None:
        self._kind, self._ours = kind, methods
        self._namespace = next(each for each in gc.get_referents(vars(kind)) if isinstance(each, dict))
        self._real = {name: self._namespace[name] for name in methods}

    @property
    def is_applied(self) -> bool:
        """True between `replace` and `restore`."""
        return all(self._namespace[name] is method for name, method in self._ours.items())

    def replace(self) -> None:
        """Apply the patch."""
        self._namespace.update(self._ours)
        _type_modified(self._kind)

    def restore(self) -> None:
        """Remove the patch."""
        self._namespace.update(self._real)
        _type_modified(self._kind)


def is_immutable(kind: type) -> bool:
    """Return True for a C type whose methods only `TypeMethods` can replace."""
    return bool(kind.__flags__ & _IMMUTABLE_TYPE)


def is_heap_type(kind: type) -> bool:
    """Return True for a type that was created at run time and can be freed."""
    return bool(kind.__flags__ & _HEAP_TYPE)


def read_item_addresses(items: tuple[object, ...]) -> bytes:
    """Return the addresses of a tuple's items, one word each.  Comparing two results compares all items by identity at once."""
    start = _BytePointer.from_buffer(ctypes.c_void_p(id(items) + tuple.__basicsize__))
    return bytes(start[: len(items) * _WORD])


def keep_forever(thing: object) -> None:
    """Keep an object from being freed, even when the interpreter shuts down."""
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(thing))


def locate_fields(thing: object) -> int:
    """Return the address of the first field of a C object after its header."""
    return id(thing) + object.__basicsize__


def locate_buffer(thing: object) -> int:
    """Return the address of an object's bytes, even if they are read-only."""
    buffer = (ctypes.c_size_t * 17)()  # room for a `Py_buffer`, which starts with the address
    _get_buffer(thing, buffer, 0)
    address: int = buffer[0]
    _release_buffer(buffer)
    return address


def find_hash_slot(kind: type) -> ctypes.c_size_t:
    """Return a writable view of a type's `tp_hash`."""
    return ctypes.c_size_t.from_address(locate_fields(kind) + 13 * _WORD)


def find_gc_flags(thing: object) -> ctypes.c_size_t:
    """Return a writable view of the word with the flag `FINALIZED`.  The object's type must support garbage collection."""
    return ctypes.c_size_t.from_address(id(thing) - _WORD)
