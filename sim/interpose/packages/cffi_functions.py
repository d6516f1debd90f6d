"""Redirect the C functions that cffi has looked up before a run.  `c_code/c_calls.py` has the hooks, and handles later lookups."""

import sys
from typing import Any

from ..c_code.c_calls import HOOKS, hook_for_cffi

__all__ = ["guard_cffi"]


def guard_cffi(namespace: dict[str, Any]) -> None:
    """Hook the functions in a module's globals and in its `ffi.dlopen` libraries."""
    cffi = sys.modules.get("_cffi_backend")
    if cffi is None or not HOOKS.enabled:
        return
    for name, value in list(namespace.items()):
        if type(value).__module__ == "cffi.api" and type(value).__name__ == "FFILibrary":
            guard_cffi(vars(value))
        elif issubclass(type(value), cffi._CDataBase) and cffi.typeof(value).kind == "function":
            address = int(cffi.cast(cffi.new_primitive_type("uintptr_t"), value))
            if (hook := hook_for_cffi(address)) != address:
                namespace[name] = cffi.cast(cffi.typeof(value), hook)
