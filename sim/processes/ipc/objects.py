"""The keys, permissions and waiting calls that semaphore sets and message queues have in common.

A method for a system call returns a result or a negative errno.
"""

import struct
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from errno import EACCES, EEXIST, EIDRM, EINPROGRESS, EINVAL, ENOENT, ENOSPC, ENOSYS, EPERM
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..lockstep import Lockstep

__all__ = ["IPC_NOWAIT", "READ", "WAITS", "WRITE", "Call", "IpcObject", "Table"]

WAITS = -EINPROGRESS
"""The result of a call that has not ended."""
IPC_NOWAIT = 0o4000
READ, WRITE = 4, 2

_IPC_PRIVATE, _IPC_CREAT, _IPC_EXCL = 0, 0o1000, 0o2000
_IPC_RMID, _IPC_SET, _IPC_STAT = range(3)
_MOST_OBJECTS = 32_000
_PERMISSIONS = struct.Struct("i5I24x")


@dataclass(eq=False, slots=True)
class Call:
    """One system call.  `process` and `thread` are numbers in `lockstep`.  `groups` ends with the effective group."""

    lockstep: Lockstep
    process: int
    thread: int
    pid: int
    user: int
    groups: Sequence[int]
    arguments: Sequence[int]
    data: bytes
    result: int = WAITS
    output: bytes = b""

    @property
    def is_waiting(self) -> bool:
        """True until the call or its thread has ended."""
        return self.result == WAITS and self.lockstep.has_thread(self.thread)

    @property
    def now(self) -> int:
        """The host's Unix time in whole seconds."""
        return self.lockstep.wall // 10**9

    def complete(self, result: int) -> None:
        """End a waiting call, and wake its thread."""
        self.result = result
        self.lockstep.wake_thread(self.thread)


class IpcObject(ABC):
    """A semaphore set or a message queue, created by a call of `semget` or `msgget`."""

    LISTING_COMMANDS: tuple[int, ...]
    """The commands with which `ipcs` lists the objects and limits.  They are refused."""

    def __init__(self, call: Call) -> None:
        self.key, flags, self.size, _ = call.arguments
        self.changed = call.now
        self._mode = flags & 0o777
        self._user = self._creator = call.user
        self._group = self._creator_group = call.groups[-1]
        self._waiters: dict[Call, Callable[[Call], int]] = {}

    @staticmethod
    def allows_size(size: int, *, is_new: bool) -> bool:  # noqa: ARG004  # only a semaphore set has a size
        """Return True if a call may ask for an object of this size."""
        return True

    @abstractmethod
    def pack_status(self) -> bytes:
        """Return the part of the result of IPC_STAT that follows the permissions."""

    def allows(self, call: Call, rights: int) -> bool:
        """Return True if the caller has all these rights, such as `READ`."""
        granted = self._mode
        if call.user in (self._user, self._creator):
            granted >>= 6
        elif self._group in call.groups or self._creator_group in call.groups:
            granted >>= 3
        return call.user == 0 or not rights & ~granted

    def is_owner(self, call: Call) -> bool:
        """Return True if the caller may change or remove the object."""
        return call.user in (0, self._user, self._creator)

    def control(self, call: Call) -> int:
        """Handle IPC_STAT or IPC_SET."""
        command = call.arguments[1]
        if command == _IPC_SET:
            return self.set_status(call) if self.is_owner(call) else -EPERM
        if command != _IPC_STAT:
            return -EINVAL
        if not self.allows(call, READ):
            return -EACCES
        permissions = _PERMISSIONS.pack(self.key, self._user, self._group, self._creator, self._creator_group, self._mode)
        call.output = permissions + self.pack_status()
        return 0

    def set_status(self, call: Call) -> int:
        """Handle IPC_SET for an owner."""
        _, self._user, self._group, _, _, mode = _PERMISSIONS.unpack_from(call.data)
        self._mode, self.changed = mode & 0o777, call.now
        return 0

    def list_waiters(self) -> list[Call]:
        """Return the waiting calls, in the order in which they are served."""
        self._waiters = {call: attempt for call, attempt in self._waiters.items() if call.is_waiting}
        return list(self._waiters)

    def begin(self, call: Call, attempt: Callable[[Call], int]) -> int:
        """Attempt a call, and queue it if it must wait."""
        result = attempt(call)
        if result == WAITS:
            self.list_waiters()  # drops the calls that have timed out
            self._waiters[call] = attempt
        else:
            self.serve_waiters()
        return result

    def serve_waiters(self) -> None:
        """Complete the calls that can end now.  As on Linux, no later call can overtake them.  Cost: quadratic in the waiting calls."""
        while True:
            for call in self.list_waiters():
                result = self._waiters[call](call)
                if result != WAITS:
                    call.complete(result)
                    break
            else:
                return


class Table[Object: IpcObject]:
    """The objects of one kind, by id.  An id is never reused."""

    def __init__(self, kind: type[Object]) -> None:
        self.objects: dict[int, Object] = {}
        self._kind = kind
        self._ids: dict[int, int] = {}
        self._latest = 0

    def get(self, call: Call) -> int:
        """Handle `semget` or `msgget`."""
        key, flags, size, _ = call.arguments
        if not self._kind.allows_size(size, is_new=False):
            return -EINVAL
        if key == _IPC_PRIVATE:
            return self._create(call)
        if key not in self._ids:
            return self._create(call) if flags & _IPC_CREAT else -ENOENT
        if flags & _IPC_CREAT and flags & _IPC_EXCL:
            return -EEXIST
        found = self.objects[self._ids[key]]
        if size > found.size:
            return -EINVAL
        rights = (flags >> 6 | flags >> 3 | flags) & 0o7
        return self._ids[key] if found.allows(call, rights) else -EACCES

    def _create(self, call: Call) -> int:
        key, _, size, _ = call.arguments
        if not self._kind.allows_size(size, is_new=True):
            return -EINVAL
        if len(self.objects) == _MOST_OBJECTS:
            return -ENOSPC
        self._latest += 1
        self.objects[self._latest] = self._kind(call)
        self._ids[key] = self._latest
        return self._latest

    def apply(self, method: Callable[[Object, Call], int], call: Call) -> int:
        """Call a method of the object whose id is the call's first argument."""
        found = self.objects.get(call.arguments[0])
        return -EINVAL if found is None else method(found, call)

    def control(self, call: Call) -> int:
        """Handle `semctl` or `msgctl`."""
        command = call.arguments[1]
        if command in self._kind.LISTING_COMMANDS:
            return -ENOSYS
        if command == _IPC_RMID:
            return self.apply(self._remove, call)
        return self.apply(self._kind.control, call)

    def _remove(self, found: Object, call: Call) -> int:
        if not found.is_owner(call):
            return -EPERM
        del self.objects[call.arguments[0]]
        self._ids.pop(found.key, None)
        for waiter in found.list_waiters():
            waiter.complete(-EIDRM)
        return 0
