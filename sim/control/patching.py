"""Replace attributes of standard modules while a world is driven."""

from __future__ import annotations

import builtins
import fcntl
import glob
import io
import logging
import mmap
import os
import platform
import queue
import random
import select
import socket
import sys
import tempfile
import threading
import uuid
from abc import ABCMeta
from collections.abc import Callable, Iterator
from functools import partial, wraps
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import TYPE_CHECKING, Any

from ..interpose import (
    c_calls,
    escapes,
    exit_hooks,
    files,
    foreign,
    host_signals,
    interpreter,
    libpq,
    logs,
    memory_maps,
    mutexes,
    object_hashes,
    object_ids,
    polling,
    posix,
    procfs,
    randomness,
    real_files,
    resource_limits,
    shared_generators,
    socket_class,
    socket_descriptors,
    system_info,
    temporary,
    times,
)
from ..interpose import current as running
from ..interpose import dns as names
from ..interpose import file_locks as locks
from ..interpose import unsupported as refusals
from ..interpose.imported_names import Replacements, restore_originals, search_modules
from ..interpose.numpy_files import adapt_numpy, restore_numpy
from ..interpose.psutil_calls import adapt_psutil, restore_psutil
from ..interpose.signals import Handlers
from ..interpose.threaded.threading_api import IDENTITY
from ..runtime import finalizers, trio_scopes
from ..runtime.trio_parts import SLEEPING
from ..sqlite import interception

if TYPE_CHECKING:
    from ..machine import Machine
    from .interface import ControlledWorld

__all__ = ["Interposition", "rebind_imported_names"]


def _bind_like(real: Callable[..., Any], replacement: Callable[..., Any]) -> Callable[..., Any]:
    """Keep the replacement of a built-in function from becoming a method, as in `class Map: lock_class = threading.Lock`."""
    return staticmethod(replacement) if isinstance(real, BuiltinFunctionType | type) else replacement


def _dispatch(real: Callable[..., Any], simulated: Callable[..., Any]) -> Callable[..., Any]:
    """Return a wrapper that calls `simulated(machine, ...)` for hosts and `real` for other callers."""

    @wraps(real)
    def either(*args: Any, **kwargs: Any) -> Any:
        machine: Machine | None = running.machine()
        return real(*args, **kwargs) if machine is None else simulated(machine, *args, **kwargs)

    return _bind_like(real, either)


def _dispatch_with_real(real: Callable[..., Any], simulated: Callable[..., Any]) -> Callable[..., Any]:
    """Return a wrapper like `_dispatch`, which also passes `real` to `simulated`."""

    @wraps(real)
    def either(*args: Any, **kwargs: Any) -> Any:
        machine: Machine | None = running.machine()
        return real(*args, **kwargs) if machine is None else simulated(machine, real, *args, **kwargs)

    return _bind_like(real, either)


def _dispatch_class(real: type, simulated: Callable[..., Any], made: type) -> type:
    """Return a replacement for a class.  Calling it gives hosts an instance of `made`, and others a real one.  Its subclasses are real."""

    class Dispatch(ABCMeta):  # so that a subclass may also derive from an abstract class
        def __call__(cls, *args: Any, **kwargs: Any) -> Any:
            return create(*args, **kwargs) if cls is stand_in else super().__call__(*args, **kwargs)

        def __instancecheck__(cls, instance: object) -> bool:
            return isinstance(instance, (real, made)) if cls is stand_in else super().__instancecheck__(instance)

        def __subclasscheck__(cls, kind: type) -> bool:
            return issubclass(kind, (real, made)) if cls is stand_in else super().__subclasscheck__(kind)

    create = _dispatch_with_real(real, simulated)
    stand_in = Dispatch(real.__name__, (real,), {"__module__": real.__module__, "__doc__": real.__doc__})
    return stand_in


_NOT_THERE: tuple[tuple[Any, str, Callable[..., Any]], ...] = (
    *refusals.REFUSED,
    *refusals.IGNORED,
    *interpreter.FUNCTIONS,
    *exit_hooks.FUNCTIONS,
    *logs.REFUSED,
    *(entry for entry in mutexes.REPLACED if not isinstance(getattr(*entry[:2]), type)),
    *host_signals.REPLACED,
    *socket_class.SIMULATED,
    *resource_limits.SIMULATED,
    *polling.DEFAULT_SELECTOR,
)

_OS = {
    name: _dispatch_with_real(getattr(os, name), simulated)
    for name, simulated in socket_descriptors.extend(posix.FUNCTIONS | locks.OS_FUNCTIONS).items()
    if hasattr(os, name)
}

_FCNTL = socket_descriptors.extend(locks.FUNCTIONS)

_SUPPORTS = {
    name: getattr(os, name) | {either for function, either in _OS.items() if getattr(os, function) in getattr(os, name)}
    for name in ("supports_dir_fd", "supports_effective_ids", "supports_fd", "supports_follow_symlinks")
}
"""`shutil` and others look functions up in these sets of `os` before they pass an option."""


def _list_captured_functions() -> Iterator[tuple[Any, str, Any]]:
    """Yield replacements for the functions of `os` that classes of the standard library captured at import."""
    closer = tempfile._TemporaryFileCloser  # type: ignore[attr-defined]
    for name, method in vars(closer).items():
        if os.unlink in (getattr(method, "__defaults__", None) or ()):
            defaults = tuple(_OS["unlink"] if value is os.unlink else value for value in method.__defaults__)
            yield closer, name, FunctionType(method.__code__, method.__globals__, name, defaults, method.__closure__)
    for globber in (kind for kind in vars(glob).values() if isinstance(kind, type)):
        for name in ("scandir", "lstat"):
            # Python 3.14 has its own methods here, which look up the function of `os` on each call.
            if getattr(vars(globber).get(name), "__func__", None) is getattr(os, name):
                yield globber, name, _OS[name]


_REPLACED: tuple[tuple[Any, str, Any], ...] = (
    *_list_captured_functions(),
    *randomness.REPLACED,
    *object_ids.REPLACED,
    *socket_class.REPLACED,
    *((socket, name, _dispatch(getattr(socket, name), getattr(names, name))) for name in names.__all__),
    *((random, name, _dispatch(getattr(random, name), partial(randomness.call_function, name))) for name in randomness.FUNCTIONS),
    *((module, "open", _dispatch_with_real(open, files.open_file)) for module in (builtins, io)),
    (io, "FileIO", _dispatch_class(io.FileIO, files.open_raw, files.HostFile)),
    (queue, "SimpleQueue", _dispatch_class(queue.SimpleQueue, mutexes.simple_queue, queue._PySimpleQueue)),  # type: ignore[attr-defined]
    (mmap, "mmap", _dispatch_class(mmap.mmap, memory_maps.map_file, memory_maps.HostMap)),
    *((os, name, replacement) for name, replacement in (_OS | _SUPPORTS).items()),
    *foreign.REPLACED,
    *system_info.REPLACED,
    *c_calls.REPLACED,
    *libpq.REPLACED,
    *((module, name, _dispatch(getattr(module, name), simulated)) for module, name, simulated in _NOT_THERE),
    *((fcntl, name, _dispatch_with_real(getattr(fcntl, name), simulated)) for name, simulated in _FCNTL.items()),
    (os, "_exit", _dispatch(os._exit, refusals.exit_now)),
    (os, "abort", _dispatch(os.abort, host_signals.abort)),
    *temporary.REPLACED,
    *((module, name, _dispatch_with_real(getattr(module, name), simulated)) for module, name, simulated in SLEEPING),
    *((select, name, _dispatch(getattr(select, name), simulated)) for name, simulated in polling.FUNCTIONS.items()),
    *((kind, at, staticmethod(_dispatch(getattr(select, name), polling.FUNCTIONS[name]))) for kind, at, name in polling.SELECTORS),
    *(((threading, "Lock", mutexes.LockClass),) if isinstance(threading.Lock, type) else ()),
    *logs.REPLACED,
    *IDENTITY,
    *finalizers.REPLACED,
    *trio_scopes.REPLACED,
    (platform, "node", _dispatch(platform.node, lambda machine: machine.name)),
    (uuid, "uuid1", _dispatch(uuid.uuid1, randomness.uuid1)),
    (uuid, "getnode", _dispatch(uuid.getnode, randomness.getnode)),
)
"""All replacements, as (owner, name, replacement).  They are built once, because driving starts and stops often."""

_OF_CLASSES = tuple((owner, name, replacement) for owner, name, replacement in _REPLACED if isinstance(owner, type))


def _of_modules() -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
    """Yield each module's namespace with its replacements.  One `dict.update` is ten times as fast as many `setattr` calls."""
    replaced: dict[ModuleType, dict[str, Any]] = {}
    for owner, name, replacement in _REPLACED:
        if not isinstance(owner, type):
            replaced.setdefault(owner, {})[name] = replacement
    for module, replacements in replaced.items():
        yield vars(module), replacements


_OF_MODULES = tuple(_of_modules())


platform.uname()  # `platform` caches this, so fill the cache with real values

_NATIVES: tuple[Any, ...] = (
    *times.NATIVES,
    *randomness.NATIVES,
    *host_signals.NATIVES,
    *interception.NATIVES,
    *real_files.NATIVES,
    c_calls.HOOKS,
)
_NATIVES += (*procfs.NATIVES, shared_generators.STORED_METHODS)

_IMPORTED = Replacements(_REPLACED)
_seen: set[str] = set()


def rebind_imported_names() -> None:
    """Prepare the modules that were imported since the last call: find their references to functions that hosts must not reach."""
    search_modules()
    if len(sys.modules) == len(_seen) and next(reversed(sys.modules)) in _seen:  # the count alone misses a module that replaces another
        return
    dated = has_programs = False
    for name in [name for name in sys.modules if name not in _seen]:
        _seen.add(name)
        top = name.partition(".")[0]
        if top in sys.stdlib_module_names or top in ("killpoint", "trio"):
            continue
        has_programs = True
        names = getattr(sys.modules[name], "__dict__", None)
        if type(names) is dict:
            dated = dated or any(value is times.DATETIME or value is times.DATETIME.datetime for value in names.values())
            foreign.guard_all(list(names.values()))
            c_calls.guard_cffi(names)
    if dated:
        times.rebind()
    if has_programs:
        shared_generators.redirect_unseeded()


class Interposition:
    """A context manager that redirects the standard library to `world` for its hosts."""

    __slots__ = ("_handlers", "_logs", "_of_classes", "_of_modules", "_settings", "_world", "_zone")

    def __init__(self, world: ControlledWorld) -> None:
        self._world = world
        self._settings = interpreter.SharedSettings()

    def __enter__(self) -> None:
        escapes.watch()
        object_hashes.watch_classes()
        rebind_imported_names()
        self._zone = times.Zone()
        self._zone.__enter__()
        self._settings.apply()
        running.begin(self._world)
        self._handlers = Handlers()
        self._handlers.__enter__()
        self._logs = "handlers" not in vars(logging.Logger)
        if self._logs:
            logging.Logger.handlers = logs.HostHandlers()  # type: ignore[assignment]  # until `__exit__`
        self._of_modules = [tuple(map(present.__getitem__, replaced)) for present, replaced in _OF_MODULES]
        for present, replaced in _OF_MODULES:
            present.update(replaced)
        self._of_classes = [vars(kind)[name] for kind, name, _ in _OF_CLASSES]
        for kind, name, replacement in _OF_CLASSES:
            setattr(kind, name, replacement)
        for native in _NATIVES:
            native.replace()
        if not running.nested():
            _IMPORTED.install()
            adapt_numpy(files.HostFile)
            adapt_psutil()

    def __exit__(self, *_: object) -> None:
        self._handlers.__exit__()
        # A nested world leaves the outer world's patches in place.
        if not running.nested():
            for native in _NATIVES:
                native.restore()
            restore_originals()
            restore_numpy()
            restore_psutil()
        for (present, replaced), before in zip(_OF_MODULES, self._of_modules, strict=True):
            present.update(zip(replaced, before, strict=True))
        for (kind, name, _), value in zip(_OF_CLASSES, self._of_classes, strict=True):
            setattr(kind, name, value)
        if self._logs:
            del logging.Logger.handlers
        running.end()
        self._settings.undo()
        self._zone.__exit__()
