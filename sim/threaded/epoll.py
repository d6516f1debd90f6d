"""An `epoll` for simulated threads that looks only at sockets which have changed, so idle connections cost nothing."""

from __future__ import annotations

import select
from functools import partial
from select import POLLIN
from typing import Any

from ..interpose.polling import ALWAYS, Epoll, descriptor_of
from .context import here
from .thread import SimThread, Watch

__all__ = ["ThreadEpoll"]

_ONESHOT = getattr(select, "EPOLLONESHOT", 0)


class ThreadEpoll(Epoll):
    """A level-triggered `select.epoll`.  `_changed` holds the descriptors that had an event since the last poll, or were ready in it."""

    def __init__(self, thread: SimThread, sizehint: int = -1, flags: int = 0) -> None:
        super().__init__(thread.engine.machine, sizehint, flags)
        self._kernel = thread.engine.machine.kernel()
        self._changed: dict[int, object] = {}
        self._watches: dict[int, tuple[Any, Watch, Any]] = {}
        self._pollers: list[SimThread] = []

    def register(self, fd: Any, eventmask: int = select.POLLIN | select.POLLPRI | select.POLLOUT) -> None:
        """Start polling `fd`."""
        super().register(fd, eventmask)
        number = descriptor_of(fd)
        sock, watch = self._kernel.sockets[number], Watch(None)
        sock.waiting.watches.append(watch)
        self._watches[number] = sock, watch, partial(self._mark, number)
        self._mark(number)

    def modify(self, fd: Any, eventmask: int) -> None:
        """Change the events that `fd` is polled for."""
        super().modify(fd, eventmask)
        self._mark(descriptor_of(fd))

    def unregister(self, fd: Any) -> None:
        """Stop polling `fd`."""
        super().unregister(fd)
        sock, watch, _ = self._watches.pop(descriptor_of(fd))
        sock.waiting.watches.remove(watch)

    def close(self) -> None:
        """Stop polling all descriptors."""
        for number in list(self._watches):
            self.unregister(number)
        super().close()

    def _mark(self, number: int, _value: object = None) -> None:
        self._changed[number] = None
        for thread in self._pollers:
            thread.wake()

    def poll(self, timeout: float | None = None, maxevents: int = -1) -> list[tuple[int, int]]:
        """Return the ready (descriptor, events) pairs.  `timeout` is in seconds."""
        thread = here.thread
        if thread is None:  # a finalizer during teardown
            return []
        if thread.unwinds:
            thread.leave()  # dead sockets are always ready, so the cleanup of `asyncio.run` would spin
        deadline = None
        while True:
            if self._kernel.looped:
                self._kernel.catch_up(at_once=True)
            if self._changed and (found := self._collect(maxevents)):
                return found
            if timeout == 0:
                thread.spin()
                return []
            if deadline is None:
                deadline = thread.deadline_after(None if timeout is None or timeout < 0 else timeout)
            elif thread.engine.now() >= deadline:
                return []
            self._pollers.append(thread)
            try:
                thread.park(deadline)
            finally:
                self._pollers.remove(thread)

    def _collect(self, maxevents: int) -> list[tuple[int, int]]:
        found, wanted, is_open = [], self._wanted, self._kernel.sockets
        for number in self._changed:
            mask = wanted.get(number)
            if mask and number in is_open:
                sock, watch, mark = self._watches[number]
                watch.task = mark
                if events := (sock.read_events if mask == POLLIN else sock.events) & (mask | ALWAYS):
                    found.append((number, events))
        self._changed = dict(found)
        if 0 < maxevents < len(found):
            del found[maxevents:]
        for number, _ in found:
            if wanted[number] & _ONESHOT:
                wanted[number] = 0
        return found
