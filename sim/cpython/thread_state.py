"""Change the pending exception of a thread, and locate the per-thread data that greenlets share.

greenlet switches stacks, exceptions and context variables.  It does not switch the data of `threading.local`, the async generator hooks
or the lazy imports in progress, which are pointers in `PyThreadState`.  Their offsets are private, so they are found by setting them in a
fresh thread.  Only words that were seen to hold these objects are ever written.
"""

import builtins
import ctypes
import gc
import sys
import threading
from typing import Any

__all__ = ["clear_error", "find_slots", "locate_state_finder", "raise_in", "raise_pending", "release", "state_words"]

_state = ctypes.PYFUNCTYPE(ctypes.c_size_t)(("PyThreadState_Get", ctypes.pythonapi))
_state_dict = ctypes.PYFUNCTYPE(ctypes.c_size_t)(("PyThreadState_GetDict", ctypes.pythonapi))

release = ctypes.PYFUNCTYPE(None, ctypes.c_size_t)(("Py_DecRef", ctypes.pythonapi))
"""Drop the reference that a saved word holds."""
raise_in = ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.c_ulong, ctypes.py_object)(("PyThreadState_SetAsyncExc", ctypes.pythonapi))
"""Takes a thread's identifier and an exception class, which that thread raises at its next check for signals."""
raise_pending = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyErr_Occurred", ctypes.pythonapi))
"""Raise the exception that C code had already set when it called back, if any.  No Python code can run while one is set."""
clear_error = ctypes.PYFUNCTYPE(None)(("PyErr_Clear", ctypes.pythonapi))
"""Discard such an exception."""

_WORDS = 48
"""The number of 64-bit words at the start of a thread state that are searched."""
_MOST_WORDS = 256
"""The limit of the search for the lazy imports, which are at the end of the state."""


def locate_state_finder() -> int:
    """Return the address of the C function that returns the calling thread's state, or NULL.  It needs no GIL."""
    return ctypes.cast(ctypes.pythonapi.PyGILState_GetThisThreadState, ctypes.c_void_p).value or 0


def state_words(count: int) -> Any:
    """Return a writable view of the start of the calling OS thread's state."""
    return memoryview((ctypes.c_uint64 * count).from_address(_state())).cast("B").cast("Q")


def find_slots() -> tuple[int, ...]:
    """Return the indices of the words to switch, or an empty tuple if the layout is not as expected.

    There are six: the thread's dictionary, the two hooks, two for `threading.local`, and the lazy imports.
    """
    found: list[int] = []

    def probe() -> None:
        sys.settrace(None)  # a tracer may use `threading.local` itself
        words = state_words(_WORDS)
        hooks = (lambda _: None), (lambda _: None)
        sys.set_asyncgen_hooks(*hooks)
        known = _state_dict(), *map(id, hooks)
        before = words.tolist()
        if all(before.count(address) == 1 for address in known):
            local = threading.local()
            local.value = None
            added = [index for index, word in enumerate(words.tolist()) if word and not before[index]]
            lazy = _find_lazy_slot()
            found.extend([*map(before.index, known), *added, lazy] if len(added) == 2 and lazy is not None else ())
        done.release()

    # `threading.Thread` would use `threading.local` before the probe does.
    done = threading.Lock()
    done.acquire()
    sys.modules["_thread"].start_new_thread(probe, ())
    return tuple(found) if done.acquire(timeout=10) else ()


def _find_lazy_slot() -> int | None:
    """Return the index of the word with the lazy imports that the calling thread is resolving.  Call this in a new thread."""
    holders: list[object] = []

    def note_holders(*_: object) -> object:
        holders.extend(each for each in gc.get_referrers(namespace["anything"]) if type(each) in (set, list))
        return sys

    namespace: dict[str, Any] = {"__name__": __name__, "__builtins__": {**vars(builtins), "__import__": note_holders}}
    exec("lazy import sys as anything\nanything", namespace)  # noqa: S102
    if len(holders) != 1:
        return None
    # One word at a time, so that nothing beyond the state is read.
    return next((index for index in range(_MOST_WORDS) if state_words(index + 1)[index] == id(holders[0])), None)
