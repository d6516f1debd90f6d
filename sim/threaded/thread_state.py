"""Locate the per-thread data of CPython that greenlets share.

greenlet switches stacks, exceptions and context variables.  It does not switch the data of `threading.local` or the async generator hooks,
which are pointers in `PyThreadState`.  Their offsets are private, so they are found by setting them in a fresh thread.  Nothing is read on
an unknown version of Python, and only words that were seen to hold these objects are ever written.
"""

from __future__ import annotations

import ctypes
import sys
import sysconfig
import threading
from typing import Any

__all__ = ["find_slots", "release", "state_words"]

_state = ctypes.PYFUNCTYPE(ctypes.c_size_t)(("PyThreadState_Get", ctypes.pythonapi))
_state_dict = ctypes.PYFUNCTYPE(ctypes.c_size_t)(("PyThreadState_GetDict", ctypes.pythonapi))

release = ctypes.PYFUNCTYPE(None, ctypes.c_size_t)(("Py_DecRef", ctypes.pythonapi))
"""Drop the reference that a saved word holds."""

_WORDS = {(3, 11): 33, (3, 12): 38 if sys.version_info >= (3, 12, 5) else 33, (3, 13): 38, (3, 14): 48}.get(sys.version_info[:2], 0)
"""The number of 64-bit words at the start of a thread state that are searched."""


def state_words() -> Any:
    """Return a writable view of the calling OS thread's state."""
    return memoryview((ctypes.c_uint64 * _WORDS).from_address(_state())).cast("B").cast("Q")


def find_slots() -> tuple[int, ...]:
    """Return the indices of the words to switch, or an empty tuple if the layout is not as expected.

    There are three: the thread's dictionary and the two hooks.  Newer versions keep `threading.local` in two more.
    """
    supported = sys.implementation.name == "cpython" and ctypes.sizeof(ctypes.c_void_p) == ctypes.sizeof(ctypes.c_uint64)
    if not _WORDS or not supported or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return ()
    found: list[int] = []

    def probe() -> None:
        sys.settrace(None)  # a tracer may use `threading.local` itself
        words = state_words()
        hooks = (lambda _: None), (lambda _: None)
        sys.set_asyncgen_hooks(*hooks)
        known = _state_dict(), *map(id, hooks)
        before = words.tolist()
        if all(before.count(address) == 1 for address in known):
            local = threading.local()
            local.value = None
            added = [index for index, word in enumerate(words.tolist()) if word and not before[index]]
            found.extend([*map(before.index, known), *added] if len(added) in (0, 2) else ())
        done.release()

    # `threading.Thread` would use `threading.local` before the probe does.
    done = threading.Lock()
    done.acquire()
    sys.modules["_thread"].start_new_thread(probe, ())
    return tuple(found) if done.acquire(timeout=10) else ()
