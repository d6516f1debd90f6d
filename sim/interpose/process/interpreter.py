"""The settings of the interpreter, as a host's program sees and changes them.

Settings that the simulator overrides anyway, such as the garbage collector's, are kept per process.  Settings that only work in the
real interpreter, such as the locale, are shared by the hosts of a world and are in force only while that world is driven.
"""

import _thread
import gc
import locale
import os
import signal
import sys
import tempfile
import threading
from collections.abc import Callable
from functools import partial
from operator import index
from typing import Any, NamedTuple

from ...engines.patches import Patch, for_hosts
from ...engines.process_state import Incarnation, state_of
from .. import escapes

__all__ = ["PATCHES", "SharedSettings"]

_SMALLEST_STACK = 32_768
_LARGEST_INT = 2**31 - 1
_get_real_limit, _set_real_limit = sys.getrecursionlimit, sys.setrecursionlimit
_register_at_fork = os.register_at_fork


class _Setting(NamedTuple):
    read: Callable[[], Any]
    write: Callable[[Any], object]


_TEMPORARY_FOLDER = _Setting(partial(getattr, tempfile, "tempdir"), partial(setattr, tempfile, "tempdir"))
_GC_CALLBACKS = _Setting(partial(getattr, gc, "callbacks"), partial(setattr, gc, "callbacks"))
"""Hosts get another list than the one that the interpreter calls, because most collections happen outside hosts or after the run."""

_SHARED: tuple[_Setting, ...] = (
    _TEMPORARY_FOLDER,
    _GC_CALLBACKS,
    _Setting(_get_real_limit, _set_real_limit),
    _Setting(sys.get_int_max_str_digits, sys.set_int_max_str_digits),
    _Setting(sys.getdlopenflags, sys.setdlopenflags),
    _Setting(gc.get_debug, gc.set_debug),
    _Setting(partial(locale.setlocale, locale.LC_ALL), partial(locale.setlocale, locale.LC_ALL)),
    _Setting(sys.get_lazy_imports, sys.set_lazy_imports),
    _Setting(sys.get_lazy_imports_filter, sys.set_lazy_imports_filter),
)


class SharedSettings:
    """The changes that the hosts of one world have made to the real interpreter.  Calls of `apply` and `undo` alternate."""

    def __init__(self) -> None:
        self._changes: dict[_Setting, Any] = {_TEMPORARY_FOLDER: None}  # `tempfile` may have cached a real folder
        self._changes[_GC_CALLBACKS] = []
        self._outside: list[Any] = []

    def apply(self) -> None:
        """Put the hosts' values in force."""
        self._outside = [setting.read() for setting in _SHARED]
        for setting, value in self._changes.items():
            setting.write(value)

    def undo(self) -> None:
        """Remember the hosts' values, and restore the process's values."""
        for setting, outside in zip(_SHARED, self._outside, strict=True):
            value = setting.read()
            if value != outside or setting in self._changes:
                self._changes[setting] = value
                setting.write(outside)


def _check_c_int(number: Any) -> int:
    if not -_LARGEST_INT - 1 <= index(number) <= _LARGEST_INT:
        raise OverflowError("Python int too large to convert to C int")
    return index(number)


def _set_collecting(machine: Incarnation, *, enabled: bool) -> None:
    state_of(machine).collects_garbage = enabled


def _set_thresholds(machine: Incarnation, *thresholds: int) -> None:
    if not 1 <= len(thresholds) <= 3:
        raise TypeError(f"gc.set_threshold takes 1 to 3 arguments ({len(thresholds)} given)")
    state = state_of(machine)
    state.thresholds = (*map(_check_c_int, thresholds), *state.thresholds[len(thresholds) :])


def _set_recursion_limit(machine: Incarnation, limit: int) -> None:
    """Raise the real limit if necessary.  It is never lowered, because the simulator's frames count too."""
    if _check_c_int(limit) < 1:
        raise ValueError("recursion limit must be greater or equal than 1")
    state_of(machine).recursion_limit = index(limit)
    _set_real_limit(max(limit, _get_real_limit()))


def _set_switch_interval(machine: Incarnation, interval: float) -> None:
    if interval <= 0:
        raise ValueError("switch interval must be strictly positive")
    state_of(machine).switch_interval = float(interval)


def _stack_size(machine: Incarnation, size: int = 0) -> int:
    if index(size) != 0 and size < _SMALLEST_STACK:
        raise ValueError(f"size not valid: {size} bytes")
    state = state_of(machine)
    before, state.stack_size = state.stack_size, index(size)
    return before


def _interrupt_main(_machine: Incarnation, signum: int = signal.SIGINT) -> None:
    """Simulate `_thread.interrupt_main`, which does nothing unless the signal has a handler in Python."""
    if callable(signal.getsignal(signum)):
        os.kill(os.getpid(), signum)


def _register_fork_hooks(_machine: Incarnation, **hooks: Callable[[], object]) -> None:
    """Drop the hooks, because a host cannot fork.  A module that stays loaded after the run keeps the hooks that its import registers."""
    if escapes.is_importing_shared_module(sys._getframe(2)):
        _register_at_fork(**hooks)


PATCHES = (
    Patch(gc, "enable", partial(_set_collecting, enabled=True), for_hosts),
    Patch(gc, "disable", partial(_set_collecting, enabled=False), for_hosts),
    Patch(gc, "isenabled", lambda machine: state_of(machine).collects_garbage, for_hosts),
    Patch(gc, "set_threshold", _set_thresholds, for_hosts),
    Patch(gc, "get_threshold", lambda machine: state_of(machine).thresholds, for_hosts),
    Patch(gc, "freeze", lambda _machine: None, for_hosts),
    Patch(gc, "unfreeze", lambda _machine: None, for_hosts),
    Patch(gc, "get_freeze_count", lambda _machine: 0, for_hosts),
    Patch(sys, "setrecursionlimit", _set_recursion_limit, for_hosts),
    Patch(sys, "getrecursionlimit", lambda machine: state_of(machine).recursion_limit or _get_real_limit(), for_hosts),
    Patch(sys, "setswitchinterval", _set_switch_interval, for_hosts),
    Patch(sys, "getswitchinterval", lambda machine: state_of(machine).switch_interval, for_hosts),
    Patch(threading, "stack_size", _stack_size, for_hosts),
    Patch(_thread, "stack_size", _stack_size, for_hosts),
    Patch(_thread, "interrupt_main", _interrupt_main, for_hosts),
    Patch(os, "register_at_fork", _register_fork_hooks, for_hosts),
)
