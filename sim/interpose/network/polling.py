"""Simulated `select.select`, `select.poll` and `select.epoll`, on which `selectors` builds.

A call returns at once if a descriptor is ready.  Otherwise a host thread waits while the rest of its host runs.  In the event loop the
whole host pauses for the timeout, as in `time.sleep`.  Simulated files are always ready.
"""

import os
import select
import selectors
from collections.abc import Callable, Iterable
from errno import EBADF, EEXIST, EINVAL, ENOENT, EPERM
from math import inf
from operator import index
from typing import TYPE_CHECKING, Any, Self

from ...engines.patches import Patch, for_hosts, patch_each
from ...engines.refused_calls import refuse_blocking
from ...kernel.description import Deadline, Description, Hold
from ...kernel.errors import INT_MAX, check_int, check_seconds, raise_errno, refuse
from ...threaded import blocking as threads
from ...threaded.context import here

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["ALWAYS", "PATCHES", "Epoll", "Interest", "Poll", "descriptor_of"]

ALWAYS = select.POLLERR | select.POLLHUP | select.POLLNVAL
_FILE = select.POLLIN | select.POLLOUT | select.POLLRDNORM | select.POLLWRNORM
_MILLISECOND = 0.001
"""The shortest wait of `poll` and `epoll`."""
_DEFAULT_EVENTS = select.POLLIN | select.POLLPRI | select.POLLOUT
_ONESHOT, _EDGE = getattr(select, "EPOLLONESHOT", 0), getattr(select, "EPOLLET", 0)
_WRITE_EVENTS = select.POLLOUT | select.POLLWRNORM
_READ = select.POLLIN | ALWAYS
_WRITE = select.POLLOUT | select.POLLERR | select.POLLNVAL


def descriptor_of(file: Any) -> int:
    """Return the descriptor of an integer or of an object with `fileno`."""
    if type(file) is int and 0 <= file <= INT_MAX:
        return file
    number = file if isinstance(file, int) else getattr(file, "fileno", lambda: None)()
    if not isinstance(number, int):
        raise TypeError("argument must be an int, or have a fileno() method.")
    if number < 0:
        raise ValueError(f"file descriptor cannot be a negative integer ({number})")
    return check_int(number)


def _check_poll_timeout(machine: Machine, timeout: Any, unit: float, most_milliseconds: float = inf) -> float | None:
    """Return the timeout of `poll` in seconds.  None and negative values mean no limit."""
    if timeout is None:
        return None
    seconds = check_seconds(timeout, unit)
    if abs(seconds) * 1000 > most_milliseconds:
        raise OverflowError("timeout is too large")
    if 0 < seconds < _MILLISECOND and machine.world.config.exact_timers:  # the saved schedules of other scenarios lack this rounding
        return _MILLISECOND
    return None if seconds < 0 else seconds


def _check_poll_events(eventmask: Any) -> int:
    mask = index(eventmask)
    if mask < 0:
        raise ValueError("value must be positive")
    if mask >= 2**16:
        raise OverflowError("Python int too large for C unsigned short")
    return mask


def _is_file(machine: Machine, number: int) -> bool:
    return machine.files is not None and number in machine.files.open


def _events(machine: Machine, number: int) -> int:
    sock = machine.kernel().sockets.get(number)
    if sock is not None:
        return sock.events
    return _FILE if _is_file(machine, number) else select.POLLNVAL


def _wait_for[Found](machine: Machine, watched: list[Description], look: Callable[[], Found], seconds: float | None) -> Found:
    """Call `look` until its result is true or `seconds` have passed, and return the last result.  Events on `watched` wake it."""
    kernel = machine.kernel()
    kernel.catch_up(at_once=True)
    found = look()
    if here.thread is not None and (here.thread.unwinds or (seconds == 0 and not found)):
        here.thread.spin()
    if found or seconds == 0:
        return found
    thread = threads.current()
    if thread is not None:
        thread.wait_until(lambda: bool(look()), [description.waiting for description in watched], seconds)
    elif seconds is None:
        refuse_blocking("polling without a time-out")
    else:
        machine.clock.block(seconds)
    return look()


def _hold_and_wait[Found](machine: Machine, numbers: Iterable[int], look: Callable[[], Found], seconds: float | None) -> Found:
    """Wait like `_wait_for`.  Unlike epoll, `select` and `poll` keep a socket open that another thread closes meanwhile."""
    table = machine.kernel().sockets
    watched = [table[number] for number in numbers if number in table]
    with Hold(watched):
        return _wait_for(machine, watched, look, seconds)


class Poll:
    """A simulated `select.poll` object."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._wanted: dict[int, int] = {}
        self._polling = False

    def register(self, fd: Any, eventmask: int = _DEFAULT_EVENTS, /) -> None:
        """Start polling `fd`."""
        self._wanted[descriptor_of(fd)] = _check_poll_events(eventmask)

    def modify(self, fd: Any, eventmask: int, /) -> None:
        """Change the events that `fd` is polled for.

        Raises:
            FileNotFoundError: The descriptor is not registered.
        """
        number = descriptor_of(fd)
        if number not in self._wanted:
            raise_errno(ENOENT)
        self._wanted[number] = _check_poll_events(eventmask)

    def unregister(self, fd: Any, /) -> None:
        """Stop polling `fd`.

        Raises:
            KeyError: The descriptor is not registered.
        """
        del self._wanted[descriptor_of(fd)]

    def poll(self, timeout: float | None = None, /) -> list[tuple[int, int]]:
        """Return the ready (descriptor, events) pairs.  `timeout` is in milliseconds, and None or a negative value means no limit."""
        seconds = _check_poll_timeout(self._machine, timeout, _MILLISECOND)
        if self._polling:
            raise RuntimeError("concurrent poll() invocation")
        machine, wanted = self._machine, dict(self._wanted)  # a blocked call does not see later registrations

        def look() -> list[tuple[int, int]]:
            found = [(number, _events(machine, number) & (mask | ALWAYS)) for number, mask in wanted.items()]
            return [(number, events) for number, events in found if events]

        self._polling = True
        try:
            return _hold_and_wait(machine, wanted, look, seconds)
        finally:
            self._polling = False


class _EpollDescription(Description):
    """The description behind `epoll.fileno()`.  It is woken when the set of polled descriptors changes."""

    mode = 0o600

    @property
    def events(self) -> int:
        """Refuse to be polled."""
        refuse("polling an epoll object", "poll its descriptors directly")


class Interest:
    """One descriptor in an epoll object.  As on Linux, it stays there until the last duplicate of the descriptor is closed.

    Attributes:
        mask: The events and flags.  It is None after a one-shot event.
        reported: With EPOLLET, the description's count of edges at the last report.
    """

    __slots__ = ("description", "mask", "reported")

    def __init__(self, description: Description, mask: int) -> None:
        self.description = description
        self.mask: int | None = mask
        self.reported = -1

    def find_events(self) -> int:
        """Return the events to report now."""
        description, mask = self.description, self.mask
        if mask is None or not description.references:
            return 0
        if mask == select.POLLIN:
            return description.read_events & (mask | ALWAYS)
        events = description.events & (mask | ALWAYS)
        if mask & _EDGE and self.reported == self._count_edges(mask):
            return 0
        return events

    def note_report(self) -> None:
        """Disarm a one-shot or edge-triggered interest after its events were reported."""
        mask = self.mask or 0
        if mask & _ONESHOT:
            self.mask = None
        elif mask & _EDGE:
            self.reported = self._count_edges(mask)

    def _count_edges(self, mask: int) -> int:
        description = self.description
        edges = description.write_edges if mask & _WRITE_EVENTS else 0
        if mask & ~(_WRITE_EVENTS | _EDGE) or description.events & ALWAYS:
            edges += description.read_edges
        return edges


class Epoll:
    """A simulated `select.epoll` object."""

    closed = True

    def __init__(self, machine: Machine, sizehint: int = -1, flags: int = 0) -> None:
        if check_int(sizehint) != -1 and sizehint <= 0:
            raise ValueError("negative sizehint")
        if check_int(flags) not in (0, os.O_CLOEXEC):  # Linux defines EPOLL_CLOEXEC as this flag
            raise OSError("invalid flags")
        self._machine = machine
        self._kernel = machine.kernel()
        self._interests: dict[int, Interest] = {}
        self._kernel.descriptors.check_room()
        self._description = _EpollDescription(self._kernel)
        self._descriptor = self._kernel.descriptors.add(self._description)
        self.closed = False

    def __del__(self) -> None:
        if not self.closed and self._description.collectable:
            self.close()

    def _check_open(self) -> None:
        if self.closed:
            raise ValueError("I/O operation on closed epoll object")

    def _find(self, number: int) -> Description:
        """Return the description of a descriptor that epoll can poll."""
        self._check_open()
        description = self._kernel.sockets.get(number)
        if description is None:
            raise_errno(EPERM if _is_file(self._machine, number) else EBADF)
        return description

    def register(self, fd: Any, eventmask: int = _DEFAULT_EVENTS) -> None:
        """Start polling `fd`.

        Raises:
            OSError: The descriptor is already registered, or is neither a socket nor a pipe.
        """
        number = descriptor_of(fd)
        description = self._find(number)
        if number in self._interests:
            if self._interests[number].description is description:
                raise_errno(EEXIST)
            self._remove(number)  # the number has been reused
        if description is self._description:
            raise_errno(EINVAL)
        if isinstance(description, _EpollDescription):
            refuse("polling an epoll object", "poll its descriptors directly")
        self._interests[number] = Interest(description, index(eventmask))
        self._note_change(number)

    def modify(self, fd: Any, eventmask: int) -> None:
        """Change the events that `fd` is polled for, and arm it again.

        Raises:
            FileNotFoundError: The descriptor is not registered.
        """
        number = descriptor_of(fd)
        description = self._find(number)
        if number not in self._interests or self._interests[number].description is not description:
            raise_errno(ENOENT)
        self._interests[number] = Interest(description, index(eventmask))
        self._note_change(number)

    def unregister(self, fd: Any) -> None:
        """Stop polling `fd`.

        Raises:
            OSError: The descriptor is closed or not registered.
        """
        number = descriptor_of(fd)
        interest = self._interests.get(number)
        if interest is not None and interest.description.fenced:  # the cleanup code of a dead program
            self._remove(number)
            return
        if interest is not None and not interest.description.references:
            self._remove(number)
        description = self._find(number)
        if interest is None or interest.description is not description:
            raise_errno(ENOENT)
        self._remove(number)

    def _remove(self, number: int) -> None:
        del self._interests[number]

    def _note_change(self, _number: int) -> None:
        self._description.wake(readers=True, writers=True, run=False)

    def _check_poll(self, timeout: Any, maxevents: int) -> float | None:
        """Check the arguments of `poll`, and return the timeout in seconds."""
        # An event loop polls twice for each message, always with such arguments.
        is_plain = type(timeout) in (int, float) and type(maxevents) is int
        if is_plain and 0 < maxevents <= INT_MAX and not self.closed:
            if timeout == -1:
                return None
            if timeout == 0 or _MILLISECOND <= timeout < INT_MAX // 1000:
                return float(timeout)
        self._check_open()
        if maxevents != -1 and check_int(maxevents) < 1:
            raise ValueError(f"maxevents must be greater than 0, got {maxevents}")
        return _check_poll_timeout(self._machine, timeout, 1.0, INT_MAX)

    def poll(self, timeout: float | None = None, maxevents: int = -1) -> list[tuple[int, int]]:
        """Return the ready (descriptor, events) pairs.  `timeout` is in seconds."""
        deadline = Deadline(self._check_poll(timeout, maxevents))
        found = self._poll_once(deadline)
        while found is None:
            found = self._poll_once(deadline)
        if 0 < maxevents < len(found):
            del found[maxevents:]
            for number, _ in found:  # the others come first next time
                self._interests[number] = self._interests.pop(number)
        for number, _ in found:
            self._interests[number].note_report()
        return found

    def _poll_once(self, deadline: Deadline) -> list[tuple[int, int]] | None:
        """Wait for events.  Return None if another thread changes the set of descriptors first."""
        own = self._description
        changes = own.read_edges
        watched = [own, *(interest.description for interest in self._interests.values())]
        seconds = deadline.remaining(self._machine.clock.monotonic())
        woken = _wait_for(self._machine, watched, lambda: bool(self._find_ready()) or own.read_edges != changes, seconds)
        found = self._find_ready()
        return None if woken and not found else found

    def _find_ready(self) -> list[tuple[int, int]]:
        found = [(number, interest.find_events()) for number, interest in self._interests.items()]
        return [(number, events) for number, events in found if events]

    def fileno(self) -> int:
        """Return the object's own descriptor."""
        self._check_open()
        return self._descriptor

    def close(self) -> None:
        """Stop polling all descriptors."""
        if self.closed:
            return
        self.closed = True
        for number in list(self._interests):
            self._remove(number)
        if not self._description.fenced and self._descriptor in self._kernel.sockets:
            self._kernel.descriptors.close(self._descriptor)

    def __enter__(self) -> Self:
        self._check_open()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _select(
    machine: Machine, rlist: Iterable[Any], wlist: Iterable[Any], xlist: Iterable[Any], timeout: float | None = None, /
) -> tuple[list[Any], list[Any], list[Any]]:
    """Simulate `select.select`."""
    seconds = None if timeout is None else check_seconds(timeout)
    if seconds is not None and seconds < 0:
        raise ValueError("timeout must be non-negative")
    readers, writers = [(item, descriptor_of(item)) for item in rlist], [(item, descriptor_of(item)) for item in wlist]
    numbers = [number for _, number in (*readers, *writers, *((item, descriptor_of(item)) for item in xlist))]
    if any(_events(machine, number) & select.POLLNVAL for number in numbers):
        raise_errno(EBADF)
    if not machine.kernel().descriptors.too_large.isdisjoint(numbers):
        raise ValueError("filedescriptor out of range in select()")

    def look() -> tuple[list[Any], list[Any]] | None:
        reads = [item for item, number in readers if _events(machine, number) & _READ]
        writes = [item for item, number in writers if _events(machine, number) & _WRITE]
        return (reads, writes) if reads or writes else None

    reads, writes = _hold_and_wait(machine, numbers, look, seconds) or ([], [])
    return reads, writes, []


PATCHES: tuple[Patch, ...] = (
    *patch_each(select, for_hosts, {"select": _select, "poll": Poll, "epoll": Epoll}),
    # `selectors` keeps its own references to these functions.
    Patch(selectors.SelectSelector, "_select", _select, for_hosts),
    Patch(selectors.PollSelector, "_selector_cls", Poll, for_hosts),
)
if hasattr(selectors, "EpollSelector"):
    PATCHES += (Patch(selectors.EpollSelector, "_selector_cls", Epoll, for_hosts),)
