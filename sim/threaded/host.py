"""The host interface for threads and asyncio.

A method that trio programs await is an ordinary blocking call in a thread, and is awaited in an asyncio task.  `killpoint` is always an
ordinary call, which may also be awaited.  The mixins have no state, so a handle can change its class when its program turns out to use
trio.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from math import inf
from typing import Any

import trio

from ..recording.payload import REPLY, REQUEST
from .waiter import Waiter, call_or_await, calling_thread

__all__ = ["RequestTimeoutError", "use_threads", "use_trio"]

_DISK_METHODS = ("read", "write", "append", "truncate", "fsync", "fsync_directory", "rename", "remove", "exists", "list")


class RequestTimeoutError(TimeoutError, trio.TooSlowError):
    """`host.request` got no reply in time.  The request may have been applied."""


class _Passed:
    def __await__(self) -> Iterator[None]:
        return iter(())


class _ThreadedHost:
    __slots__ = ()

    def receive(self: Any) -> Any:
        """Wait for the next message."""
        return call_or_await(self._receive())

    async def _receive(self: Any) -> Any:
        waiters = calling_thread().engine.waiters.setdefault("inbox", [])
        while not self._inbox or self.fenced:
            waiters.append(waiter := Waiter())
            try:
                await waiter.wait()
            finally:
                waiters.remove(waiter)
        return self._inbox.popleft()

    def request(self: Any, to: str, body: Any, *, timeout: float) -> Any:
        """Send a message and wait for the reply."""
        if not timeout >= 0:
            raise ValueError("timeout must be non-negative")
        return call_or_await(self._request(to, body, timeout))

    async def _request(self: Any, to: str, body: Any, timeout: float) -> Any:
        self._requests += 1
        number = self._requests
        waiter = self._replies[number] = Waiter()
        try:
            self.transmit(to, body, REQUEST, number)
            if not await waiter.wait(None if timeout == inf else timeout):
                raise RequestTimeoutError(f"{to} did not reply within {timeout:g} s")
            return waiter.value
        finally:
            self._replies.pop(number, None)

    def arrive(self: Any, message: Any) -> bool:
        """Deliver a message.  Return True if a thread or task was waiting for it."""
        message.receiver = self
        if message.form == REPLY:
            waiter = self._replies.pop(message.request, None)
            if waiter is not None:
                waiter.give(message.body)
            return waiter is not None
        self._inbox.append(message)
        # Wake all receivers.  If only the first were woken, its cancellation would leave the message unread.
        waiters = [waiter for waiter in self._machine.engine.waiters.get("inbox", ()) if not waiter.given]
        for waiter in waiters:
            waiter.give(None)
        return bool(waiters)

    def killpoint(self: Any, name: str) -> _Passed:
        """Pass a named injection point."""
        machine = self._machine
        if machine.handle is self:
            machine.count(name)
            machine.world.event_log.passed_killpoint(machine, name)
            if machine.armed:
                machine.world.targeting.cross(machine, name)
        return _Passed()


class _ThreadedDisk:
    __slots__ = ()

    async def _cross(self: Any, operation: str, path: str, data: bytes = b"", offset: int = 0) -> int:
        if not self._host.fenced and (latency := self.latency()) > 0.0:
            await Waiter().wait(latency)
        self._boundary(operation)
        if self._host.fenced:
            calling_thread().leave()  # raises, because only teardown runs a dead host
        return int(self._attempt(operation, path, data, offset))


def _blocking(method: Callable[..., Any]) -> Callable[..., Any]:
    return lambda *args, **kwargs: call_or_await(method(*args, **kwargs))


@cache
def _mix(mixin: type, kind: type) -> type:
    methods = {name: _blocking(getattr(kind, name)) for name in _DISK_METHODS} if mixin is _ThreadedDisk else {}
    return type(kind.__name__, (mixin, kind), {"__slots__": (), **methods})


def use_threads(handle: Any) -> None:
    """Give a host's handle the methods for threads and asyncio."""
    handle.__class__ = _mix(_ThreadedHost, handle.__class__)
    handle.disk.__class__ = _mix(_ThreadedDisk, handle.disk.__class__)


def use_trio(handle: Any) -> None:
    """Undo `use_threads`."""
    for each in (handle, handle.disk):
        each.__class__ = type(each).__bases__[1]
