"""Read and change the parts of objects that Python does not expose."""

from __future__ import annotations

import ctypes
import gc
from typing import Any

__all__ = ["TypeMethods", "is_immutable"]

_IMMUTABLE_TYPE = 1 << 8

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
