"""Simulated `select.select`, `select.poll` and `select.epoll`, on which `selectors` builds.

A call returns at once if a descriptor is ready.  Otherwise a host thread waits while the rest of its host runs.  In the event loop the
whole host pauses for the timeout, as in `time.sleep`.  Simulated files are always ready.
"""

from __future__ import annotations

import os
import select
import selectors
from collections.abc import Callable, Iterable
from errno import EBADF, EEXIST, ENOENT, EPERM
from typing import TYPE_CHECKING, Any, Self, TypeVar

from ..threaded.context import here
from . import threads

if TYPE_CHECKING:
    from ..kernel.socket import SimSocket
    from ..machine import Machine

__all__ = ["ALWAYS", "DEFAULT_SELECTOR", "FUNCTIONS", "SELECTORS", "Epoll", "descriptor_of"]

ALWAYS = select.POLLERR | select.POLLHUP | select.POLLNVAL
_FILE = select.POLLIN | select.POLLOUT
_READ = select.POLLIN | select.POLLHUP | select.POLLERR
_WRITE = select.POLLOUT | select.POLLERR

_Found = TypeVar("_Found")


def descriptor_of(file: Any) -> int:
    """Return the descriptor of an integer or of an object with `fileno`."""
    number = file if isinstance(file, int) else getattr(file, "fileno", lambda: None)()
    if not isinstance(number, int):
        raise TypeError("argument must be an int, or have a fileno() method.")
    if number < 0:
        raise ValueError(f"file descriptor cannot be a negative integer ({number})")
    return number


def _is_file(machine: Machine, number: int) -> bool:
    return machine.files is not None and number in machine.files.open


def _events(machine: Machine, number: int) -> int:
    sock = machine.kernel().sockets.get(number)
    if sock is not None:
        return sock.events
    return _FILE if _is_file(machine, number) else select.POLLNVAL


def _wait_for(machine: Machine, numbers: Iterable[int], look: Callable[[], _Found], seconds: float | None) -> _Found:
    """Call `look` until its result is true or `seconds` have passed, and return the last result."""
    kernel = machine.kernel()
    kernel.catch_up(at_once=True)
    found = look()
    if here.thread is not None and (here.thread.unwinds or (seconds == 0 and not found)):
        here.thread.spin()
    if found or seconds == 0:
        return found
    thread = threads.current()
    if thread is not None:
        sockets: list[SimSocket] = [kernel.sockets[number] for number in numbers if number in kernel.sockets]
        thread.wait_until(lambda: bool(look()), [sock.waiting for sock in sockets], seconds)
    elif seconds is None:
        raise RuntimeError("polling without a time-out would block the whole simulation: use trio, or run it in trio.to_thread.run_sync")
    else:
        machine.clock.block(seconds)
    return look()


class _Poll:
    """A simulated `select.poll` object."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._wanted: dict[int, int] = {}

    def register(self, fd: Any, eventmask: int = select.POLLIN | select.POLLPRI | select.POLLOUT, /) -> None:
        """Start polling `fd`."""
        self._wanted[descriptor_of(fd)] = eventmask

    def modify(self, fd: Any, eventmask: int, /) -> None:
        """Change the events that `fd` is polled for.

        Raises:
            FileNotFoundError: The descriptor is not registered.
        """
        number = descriptor_of(fd)
        if number not in self._wanted:
            raise OSError(ENOENT, os.strerror(ENOENT))
        self._wanted[number] = eventmask

    def unregister(self, fd: Any, /) -> None:
        """Stop polling `fd`.

        Raises:
            KeyError: The descriptor is not registered.
        """
        del self._wanted[descriptor_of(fd)]

    def poll(self, timeout: float | None = None, /) -> list[tuple[int, int]]:
        """Return the ready (descriptor, events) pairs.  `timeout` is in milliseconds, and None or a negative value means no limit."""
        return _wait_for(self._machine, self._wanted, self._ready, None if timeout is None or timeout < 0 else timeout / 1000)

    def _ready(self) -> list[tuple[int, int]]:
        found = [(number, _events(self._machine, number) & (wanted | ALWAYS)) for number, wanted in self._wanted.items()]
        return [(number, events) for number, events in found if events]


class Epoll(_Poll):
    """A simulated `select.epoll` object.  It is always level-triggered, and supports EPOLLONESHOT."""

    def __init__(self, machine: Machine, sizehint: int = -1, flags: int = 0) -> None:
        super().__init__(machine)
        self.closed = False

    def register(self, fd: Any, eventmask: int = select.POLLIN | select.POLLPRI | select.POLLOUT) -> None:
        """Start polling `fd`.

        Raises:
            OSError: The descriptor is already registered or is not a socket.
        """
        number = descriptor_of(fd)
        if number not in self._machine.kernel().sockets:
            wrong = EPERM if _is_file(self._machine, number) else EBADF
            raise OSError(wrong, os.strerror(wrong))
        if number in self._wanted:
            raise OSError(EEXIST, os.strerror(EEXIST))
        self._wanted[number] = eventmask

    def unregister(self, fd: Any) -> None:
        """Stop polling `fd`.

        Raises:
            FileNotFoundError: The descriptor is not registered.
        """
        if self._wanted.pop(descriptor_of(fd), None) is None:
            raise OSError(ENOENT, os.strerror(ENOENT))

    def poll(self, timeout: float | None = None, maxevents: int = -1) -> list[tuple[int, int]]:
        """Return the ready (descriptor, events) pairs.  `timeout` is in seconds."""
        found = _wait_for(self._machine, self._wanted, self._ready, None if timeout is None or timeout < 0 else timeout)
        found = found[:maxevents] if maxevents > 0 else found
        for number, _ in found:
            if self._wanted[number] & select.EPOLLONESHOT:
                self._wanted[number] = 0
        return found

    def _ready(self) -> list[tuple[int, int]]:
        for number in [number for number in self._wanted if number not in self._machine.kernel().sockets]:
            del self._wanted[number]  # the kernel unregisters closed descriptors
        return [(number, events) for number, events in super()._ready() if self._wanted[number]]

    def fileno(self) -> int:
        """Return -1, because a simulated epoll object has no descriptor."""
        return -1

    def close(self) -> None:
        """Stop polling all descriptors."""
        self.closed = True
        self._wanted.clear()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _select(
    machine: Machine, rlist: Iterable[Any], wlist: Iterable[Any], xlist: Iterable[Any], timeout: float | None = None, /
) -> tuple[list[Any], list[Any], list[Any]]:
    """Simulate `select.select`."""
    if timeout is not None and timeout < 0:
        raise ValueError("timeout must be non-negative")
    readers, writers = [(item, descriptor_of(item)) for item in rlist], [(item, descriptor_of(item)) for item in wlist]
    numbers = [number for _, number in (*readers, *writers, *((item, descriptor_of(item)) for item in xlist))]
    if any(_events(machine, number) & select.POLLNVAL for number in numbers):
        raise OSError(EBADF, os.strerror(EBADF))

    def look() -> tuple[list[Any], list[Any]] | None:
        reads = [item for item, number in readers if _events(machine, number) & _READ]
        writes = [item for item, number in writers if _events(machine, number) & _WRITE]
        return (reads, writes) if reads or writes else None

    reads, writes = _wait_for(machine, numbers, look, timeout) or ([], [])
    return reads, writes, []


def _refuse_kqueue(_machine: Machine) -> None:
    raise RuntimeError("a simulated host has no kqueue: use selectors.DefaultSelector, select.poll or select.select")


_SIMULATED: dict[str, Callable[..., Any]] = {"select": _select, "poll": _Poll, "epoll": Epoll, "kqueue": _refuse_kqueue}
FUNCTIONS = {name: function for name, function in _SIMULATED.items() if hasattr(select, name)}
"""The replacements for the functions of `select` that this platform has, by name."""

DEFAULT_SELECTOR = () if "epoll" in FUNCTIONS else ((selectors, "DefaultSelector", lambda _machine: selectors.PollSelector()),)
"""On macOS the default selector uses kqueue, so hosts get the one that uses poll."""

SELECTORS = tuple(
    (kind, name, function)
    for kind, name, function in (
        (selectors.SelectSelector, "_select", "select"),
        (selectors.PollSelector, "_selector_cls", "poll"),
        (getattr(selectors, "EpollSelector", object), "_selector_cls", "epoll"),
    )
    if name in vars(kind)
)
"""The references to `select` functions that `selectors` keeps, as (class, attribute, function name)."""
