"""Redirect the standard library for simulated threads.

These patches go on top of those of `control/patching.py`, and only in a world that has a threaded host.  trio worlds do not pay for them.
Each replacement calls the function that it replaced unless the caller is a simulated thread.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import ctypes
import gc
import select
import selectors
import ssl
import threading
from collections.abc import Callable, Iterator
from functools import cache
from typing import Any

import trio

from ...threaded import deadlocks, locks
from ...threaded.context import dispatch
from ..imported_names import Replacements
from ..uvloop_guard import UvloopGuard
from . import asyncio_api, background_errors, loggers, pipes, real_pollers, threading_api
from .epoll import ThreadEpoll
from .tls import TlsSocket
from .trio_run import run_trio

__all__ = ["ThreadPatches"]

_ABSENT = object()


def _list_replacements() -> Iterator[tuple[Any, str, object]]:
    functions: tuple[tuple[Any, str, Callable[..., Any]], ...] = (
        *threading_api.METHODS,
        *pipes.FUNCTIONS,
        (select, "epoll", ThreadEpoll),
        (trio, "run", run_trio),
        (ssl.SSLContext, "wrap_socket", lambda _thread, *args, **kwargs: TlsSocket(*args, **kwargs)),
    )
    for owner, name, function in functions:
        if hasattr(owner, name):
            yield owner, name, dispatch(getattr(owner, name), function)
    if (selector := getattr(selectors, "EpollSelector", None)) is not None:
        yield selector, "_selector_cls", staticmethod(dispatch(selector._selector_cls, ThreadEpoll))
    yield from loggers.REPLACED
    yield from background_errors.REPLACED
    yield asyncio.BaseEventLoop, "create_future", asyncio_api.create_future
    yield asyncio.BaseEventLoop, "time", asyncio_api.loop_time
    yield asyncio.BaseEventLoop, "_run_once", asyncio_api.run_once
    yield asyncio.events, "TimerHandle", asyncio_api.TimerHandle
    yield asyncio.tasks, "Task", asyncio_api.Task
    for kind in (threading.Thread, concurrent.futures.Future, asyncio.tasks._GatheringFuture):  # type: ignore[attr-defined]
        yield kind, "__hash__", threading_api.hash_by_age
    for name, method in deadlocks.ASYNCIO_LOCK_METHODS.items():
        yield asyncio.Lock, name, method
    for name, replacement in locks.CONDITION_PROPERTIES.items():
        yield threading.Condition, name, replacement


@cache
def _replacements() -> tuple[tuple[Any, str, object], ...]:
    """Return the (owner, name, replacement) triples.  The first call must be made while the ordinary patches are in place."""
    return tuple(_list_replacements())


@cache
def _imported() -> Replacements:
    """Return the replacements for names that modules have imported.  They stay in place until the ordinary patches are removed."""
    return Replacements(_replacements())


_C_METHODS = locks.C_METHODS | real_pollers.C_METHODS
_TYPE_DICTS = {kind: next(each for each in gc.get_referents(vars(kind)) if isinstance(each, dict)) for kind in _C_METHODS}
"""The writable namespaces of the C types."""


def _set_methods(kind: type, methods: dict[str, Any]) -> dict[str, Any]:
    """Replace methods of a C type, and return the previous ones."""
    namespace = _TYPE_DICTS[kind]
    before = {name: namespace[name] for name in methods}
    namespace.update(methods)
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(kind))
    return before


class ThreadPatches:
    """The installed patches.  Creating this object installs them, and `restore` removes them."""

    def __init__(self) -> None:
        _imported().install()
        self._before = [(owner, name, vars(owner).get(name, _ABSENT)) for owner, name, _ in _replacements()]
        for owner, name, replacement in _replacements():
            setattr(owner, name, replacement)
        self._methods = {kind: _set_methods(kind, methods) for kind, methods in _C_METHODS.items()}
        self._uvloop = UvloopGuard()

    def restore(self) -> None:
        """Put back everything that was replaced."""
        self._uvloop.restore()
        for kind, methods in self._methods.items():
            _set_methods(kind, methods)
        for owner, name, before in self._before:
            if before is _ABSENT:
                delattr(owner, name)
            else:
                setattr(owner, name, before)
