"""Give each incarnation of a host its own logging handlers, initially none.

Loggers are shared by the whole process.  Otherwise one host's `FileHandler` would receive the records of other hosts and of later runs.  A
program that checks for existing handlers before adding its own would also find another host's.  So while a world is driven,
`Logger.handlers` depends on the running host.  The root logger also has a hidden handler, with which the world captures records.

Levels are shared by the hosts of a world and restored when the world ends.
"""

import logging
from collections.abc import Callable, Iterator, MutableMapping
from functools import wraps
from typing import TYPE_CHECKING, Any
from weakref import WeakValueDictionary
from zlib import crc32

from ...engines.patches import Patch, for_hosts
from ...threaded import blocking as threads
from .. import current as running
from . import logged_errors

if TYPE_CHECKING:
    from ...machine import Machine, MachineWorld

__all__ = ["PATCHES", "HostHandlers", "Loggers", "forget", "state_of"]

type Loggers = "tuple[object, dict[object, Any]]"
"""The handle of an incarnation, and its logging state."""

_set_level = logging.Logger.setLevel


class _RootHandlers(list[logging.Handler]):
    """A host's handlers on the root logger.  Iteration yields the world's hidden listener first."""

    def __init__(self, listener: logging.Handler) -> None:
        super().__init__()
        self._listener = listener

    def __iter__(self) -> Iterator[logging.Handler]:
        yield self._listener
        yield from super().__iter__()


class HostHandlers:
    """A descriptor that replaces `Logger.handlers` while a world is driven."""

    def __get__(self, logger: logging.Logger | None, _owner: type | None = None) -> Any:
        if logger is None:
            return self
        machine = running.machine()
        if machine is None:
            return logger.__dict__["handlers"]
        own = state_of(machine)
        if logger.name not in own:
            own[logger.name] = _RootHandlers(machine.world.drive.listener) if logger is logging.root else []
        return own[logger.name]

    def __set__(self, logger: logging.Logger, handlers: Any) -> None:
        machine = running.machine()
        if machine is None:
            logger.__dict__["handlers"] = handlers
            return
        logger.__dict__.setdefault("handlers", [])  # for a logger that is being created
        if logger is logging.root:
            handlers, given = _RootHandlers(machine.world.drive.listener), handlers
            handlers.extend(given)
        state_of(machine)[logger.name] = handlers


class _NamedHandlers(MutableMapping[str, logging.Handler]):
    """The registry behind `logging.getHandlerByName` and `dictConfig`.  Each incarnation starts with a copy of the real one."""

    def __init__(self, real: MutableMapping[str, logging.Handler]) -> None:
        self._real = real

    def _select(self) -> MutableMapping[str, logging.Handler]:
        machine = running.machine()
        if machine is None:
            return self._real
        own = state_of(machine)
        if _NamedHandlers not in own:
            own[_NamedHandlers] = WeakValueDictionary(self._real)
        handlers: MutableMapping[str, logging.Handler] = own[_NamedHandlers]
        return handlers

    def __getitem__(self, name: str) -> logging.Handler:
        return self._select()[name]

    def __setitem__(self, name: str, handler: logging.Handler) -> None:
        self._select()[name] = handler

    def __delitem__(self, name: str) -> None:
        del self._select()[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._select())

    def __len__(self) -> int:
        return len(self._select())


def state_of(machine: Machine) -> dict[object, Any]:
    """Return the logging state of the running incarnation.  The key of a logger's handlers is its name."""
    loggers: Loggers | None = machine.loggers
    if loggers is None or loggers[0] is not machine.handle:
        loggers = machine.loggers = machine.handle, {}
    return loggers[1]


def _wrap_set_level(real: Callable[..., None]) -> Callable[..., None]:
    def either(logger: logging.Logger, level: int | str) -> None:
        machine = running.machine()
        if machine is not None and logger is not logging.root:  # `Drive` restores the root logger's level
            machine.world.drive.levels.setdefault(logger, logger.level)
        real(logger, level)

    return either


def _wrap_record_init(real: Callable[..., None]) -> Callable[..., None]:
    """Wrap `LogRecord.__init__` so that `relativeCreated` and `thread` describe the host and not the real process."""

    @wraps(real)
    def begin(record: logging.LogRecord, *args: Any, **kwargs: Any) -> None:
        real(record, *args, **kwargs)
        machine = running.machine()
        if machine is not None:
            logged_errors.note_record(machine, record)
            record.relativeCreated = round((record.created - machine.began) * 1000, 3)
            # Real threads are reused, so derive the id from the thread's name.  The main thread gets the process id.
            record.thread = record.process if threads.in_main_thread() else crc32((record.threadName or "").encode())

    return begin


def _shut_down(_machine: Machine, *_: Any) -> None:
    """Ignore `logging.shutdown`, which would close the handlers of all hosts."""


PATCHES = (
    Patch(logging.Logger, "handlers", HostHandlers()),
    Patch(logging.Logger, "setLevel", _wrap_set_level(_set_level)),
    Patch(logging.LogRecord, "__init__", _wrap_record_init(logging.LogRecord.__init__)),
    Patch(logging, "_handlers", _NamedHandlers(vars(logging)["_handlers"])),
    Patch(logging, "shutdown", _shut_down, for_hosts),
)


def forget(world: MachineWorld) -> None:
    """Restore the logger levels that the hosts of `world` changed."""
    levels = world.drive.levels
    while levels:
        logger, level = levels.popitem()
        _set_level(logger, level)
