"""An `epoll` for simulated threads that looks only at sockets which have changed, so idle connections cost nothing."""

from functools import partial
from select import POLLIN
from typing import Any

from ...engines.engine import Watch
from ...threaded.context import here
from ...threaded.thread import SimThread
from ..current import machine_of
from ..network.polling import ALWAYS, Epoll

__all__ = ["ThreadEpoll"]

_READ_EVENTS = POLLIN | ALWAYS


class ThreadEpoll(Epoll):
    """A `select.epoll`.  `_changed` holds the descriptors that had an event since the last poll, or were ready in it."""

    def __init__(self, thread: SimThread, sizehint: int = -1, flags: int = 0) -> None:
        super().__init__(machine_of(thread.engine), sizehint, flags)
        self._changed: dict[int, object] = {}
        self._watches: dict[int, tuple[Watch, Any]] = {}
        self._inodes: dict[int, int] = {}
        self._pollers: list[SimThread] = []

    def _note_change(self, number: int) -> None:
        if number not in self._watches:
            description = self._interests[number].description
            if self._inodes.get(number) != description.inode:
                self._changed.pop(number, None)  # a reused number does not inherit a place in the order of events
                self._inodes[number] = description.inode
            watch = Watch()
            description.waiting.watches.append(watch)
            self._watches[number] = watch, partial(self._mark, number)
        self._mark(number)

    def _remove(self, number: int) -> None:
        watch, _ = self._watches.pop(number)
        self._interests.pop(number).description.waiting.watches.remove(watch)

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
            thread.leave()  # before the check, because this object may be closed
        return self.wait(thread, self._check_poll(timeout, maxevents), maxevents)

    def wait(self, thread: SimThread, seconds: float | None, maxevents: int) -> list[tuple[int, int]]:
        """Poll with arguments that are known to be valid."""
        if thread.unwinds:
            thread.leave()  # dead sockets are always ready, so the cleanup of `asyncio.run` would spin
        deadline = None
        while True:
            if self._kernel.looped:
                self._kernel.catch_up(at_once=True)
            if self._changed and (found := self._collect(maxevents)):
                return found
            if seconds == 0:
                thread.spin()
                return []
            if deadline is None:
                deadline = thread.deadline_after(seconds)
            elif thread.engine.now() >= deadline:
                return []
            self._pollers.append(thread)
            try:
                thread.park(deadline)
            finally:
                self._pollers.remove(thread)

    def _collect(self, maxevents: int) -> list[tuple[int, int]]:
        found, interests = [], self._interests
        still_ready: dict[int, object] = {}
        may_disarm = False
        for number in self._changed:
            interest = interests.get(number)
            if interest is None:
                continue
            watch, mark = self._watches[number]
            watch.wake = mark
            if interest.mask == POLLIN and interest.description.references:  # nearly every descriptor of an event loop
                events = interest.description.read_events & _READ_EVENTS
            else:
                events, may_disarm = interest.find_events(), True
            if events:
                found.append((number, events))
                still_ready[number] = None
        self._changed = still_ready
        if 0 < maxevents < len(found):
            self._changed = dict(found[maxevents:] + found[:maxevents])  # the others come first next time
            del found[maxevents:]
        if may_disarm:
            for number, _ in found:
                interests[number].note_report()
        return found
