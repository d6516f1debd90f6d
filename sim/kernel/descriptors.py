"""The descriptors of a process's sockets, pipes and epoll objects, and the limit that they share with its files."""

from collections.abc import Awaitable, Callable
from errno import EBADF, EMFILE
from heapq import heappop, heappush
from typing import TYPE_CHECKING

from .errors import raise_errno, refuse

if TYPE_CHECKING:
    from .description import Description

__all__ = ["FIRST_DESCRIPTOR", "OPEN_FILES", "DescriptorTable", "check_room"]

FIRST_DESCRIPTOR = 1_000_000
"""Descriptors of simulated sockets begin far above real ones."""

OPEN_FILES = (1024, 524_288)
"""The soft and hard value of RLIMIT_NOFILE with which systemd starts a service."""

_STANDARD_STREAMS = 3
_FD_SETSIZE = 1024


def check_room(used: int, limit: int = OPEN_FILES[0]) -> None:
    """Raise EMFILE if a process with `used` descriptors, besides its standard streams, cannot have another one."""
    if _STANDARD_STREAMS + used >= limit:
        raise_errno(EMFILE)


class DescriptorTable:
    """The descriptors of the running process, except for its open files.

    A new descriptor gets the lowest free number.  A process starts above the numbers that the host's earlier processes used.  Their
    objects are still in the interpreter, and their finalizers must not close a descriptor of this process.

    Attributes:
        open: The description of each open descriptor.
        live: The descriptions that have a descriptor or a blocked call, in order of creation.
        limit: The soft and hard value of RLIMIT_NOFILE.
        too_large: The descriptors that would be above 1023 on Linux, so that `select` rejects them.
    """

    def __init__(self, count_files: Callable[[], int], reuses_numbers: Callable[[], bool]) -> None:
        self.open: dict[int, Description] = {}
        self.live: dict[Description, None] = {}
        self.inheritable: set[int] = set()
        self.too_large: set[int] = set()
        self.limit = OPEN_FILES
        self._count_files = count_files
        self._reuses_numbers = reuses_numbers
        self._first = FIRST_DESCRIPTOR + 1
        self._last = self._last_inode = FIRST_DESCRIPTOR
        self._gaps: list[int] = []

    def check_room(self, count: int = 1) -> None:
        """Raise EMFILE unless the process can have `count` more descriptors."""
        check_room(len(self.open) + self._count_files() + count - 1, self.limit[0])

    def add(self, description: Description) -> int:
        """Return a new descriptor for `description`.  The caller has checked that there is room."""
        self._last_inode += 1
        description.inode = description.inode or self._last_inode
        number = self._take_number()
        self._install(number, description)
        return number

    def _take_number(self) -> int:
        while self._gaps:
            number = heappop(self._gaps)
            if number not in self.open:  # `dup2` may have filled the gap
                return number
        self._last += 1
        return self._last

    def _install(self, number: int, description: Description) -> None:
        slot = min(number - self._first, len(self.open))
        if _STANDARD_STREAMS + self._count_files() + slot >= _FD_SETSIZE:
            self.too_large.add(number)
        self.open[number] = description
        self.live[description] = None
        description.references += 1

    def find(self, number: int) -> Description:
        """Return the description of a descriptor, or raise EBADF."""
        return self.open.get(number) or raise_errno(EBADF)

    def duplicate(self, number: int) -> int:
        """Return a second descriptor for the same description."""
        description = self.find(number)
        self.check_room()
        return self.add(description)

    def duplicate_to(self, number: int, target: int) -> None:
        """Make `target` a descriptor for the same description as `number`.  Close it first if it is open."""
        description = self.find(number)
        if not FIRST_DESCRIPTOR < target <= self._last:
            refuse("os.dup2 from a socket or a pipe to a descriptor of another kind", "use os.dup")
        if target == number:
            return
        if target in self.open:
            self.close(target)
        self._install(target, description)

    def set_inheritable(self, number: int, inheritable: bool) -> None:
        """Store the flag.  It has no effect, because a host has no child processes."""
        if inheritable:
            self.inheritable.add(number)
        else:
            self.inheritable.discard(number)

    def close(self, number: int) -> None:
        """Close a descriptor, and its description if this was the last reference."""
        description = self.find(number)
        del self.open[number]
        if number >= self._first and self._reuses_numbers():
            heappush(self._gaps, number)
        self.inheritable.discard(number)
        self.too_large.discard(number)
        description.drop()

    def clear(self) -> None:
        """Forget everything, because the process has ended."""
        for collection in (self.open, self.live, self.inheritable, self.too_large, self._gaps):
            collection.clear()
        self._first = self._last + 1
        self.limit = OPEN_FILES

    # -- called by trio's I/O manager -------------------------------------------------------------

    def wait(self, number: int, direction: str) -> Awaitable[object] | None:
        """Wait until a descriptor is ready to "read" or to "write".  Return None for a real descriptor.

        Raises:
            OSError: The descriptor is closed.
        """
        description = self.open.get(number)
        if description is not None:
            return description.wait_until_ready(direction)
        if 0 <= number < FIRST_DESCRIPTOR:
            return None
        return raise_errno(EBADF)

    def interrupt(self, number: int) -> None:
        """Fail the tasks that wait for a descriptor, because it is about to be closed."""
        if number in self.open:
            self.open[number].waiting.interrupt()
