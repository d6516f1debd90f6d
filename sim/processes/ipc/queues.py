"""Message queues, as in msgop(2) and msgctl(2)."""

import struct
from errno import E2BIG, EACCES, EAGAIN, EINVAL, ENOMSG, ENOSYS, EPERM

from .objects import IPC_NOWAIT, READ, WAITS, WRITE, Call, IpcObject

__all__ = ["MessageQueue"]

_MSG_NOERROR, _MSG_EXCEPT, _MSG_COPY = 0o10000, 0o20000, 0o40000
_DEFAULT_CAPACITY = 16_384
_TYPE = struct.Struct("q")
_CAPACITY = struct.Struct("88xQ")
"""The field `msg_qbytes` of `struct msqid_ds`."""


class MessageQueue(IpcObject):
    """A queue of messages, each with a type and a text."""

    LISTING_COMMANDS = 3, 11, 12, 13

    def __init__(self, call: Call) -> None:
        super().__init__(call)
        self._messages: list[tuple[int, bytes]] = []
        self._capacity = _DEFAULT_CAPACITY
        self._used = self._sent = self._received = self._sender = self._receiver = 0

    def pack_status(self) -> bytes:
        """Return the rest of `struct msqid_ds`."""
        times = self._sent, self._received, self.changed
        return struct.pack("5qQ2i16x", *times, self._used, len(self._messages), self._capacity, self._sender, self._receiver)

    def set_status(self, call: Call) -> int:
        """Handle IPC_SET, which also sets the capacity in bytes."""
        [capacity] = _CAPACITY.unpack_from(call.data)
        if capacity > _DEFAULT_CAPACITY and call.user != 0:
            return -EPERM
        self._capacity = capacity
        super().set_status(call)
        self.serve_waiters()
        return 0

    def send(self, call: Call) -> int:
        """Handle `msgsnd`."""
        return self.begin(call, self._attempt_send)

    def receive(self, call: Call) -> int:
        """Handle `msgrcv`."""
        return self.begin(call, self._attempt_receive)

    def _attempt_send(self, call: Call) -> int:
        [kind], text = _TYPE.unpack_from(call.data), call.data[_TYPE.size :]
        if kind < 1:
            return -EINVAL
        if not self.allows(call, WRITE):
            return -EACCES
        if max(self._used + len(text), len(self._messages) + 1) > self._capacity:
            return -EAGAIN if call.arguments[1] & IPC_NOWAIT else WAITS
        self._messages.append((kind, text))
        self._used += len(text)
        self._sent, self._sender = call.now, call.pid
        return 0

    def _attempt_receive(self, call: Call) -> int:
        _, flags, room, wanted = call.arguments
        if flags & _MSG_COPY:
            return -ENOSYS
        if not self.allows(call, READ):
            return -EACCES
        place = self._find(wanted, is_excluded=bool(flags & _MSG_EXCEPT))
        if place is None:
            return -ENOMSG if flags & IPC_NOWAIT else WAITS
        kind, text = self._messages[place]
        if len(text) > room and not flags & _MSG_NOERROR:
            return -E2BIG
        del self._messages[place]
        self._used -= len(text)
        self._received, self._receiver = call.now, call.pid
        call.output = _TYPE.pack(kind) + text[:room]
        return min(len(text), room)

    def _find(self, wanted: int, *, is_excluded: bool) -> int | None:
        """Return the position of the first matching message.  A negative type asks for the lowest type up to its absolute value."""
        if not self._messages:
            return None
        if wanted == 0:
            return 0
        if wanted < 0:
            lowest, place = min((kind, place) for place, (kind, _) in enumerate(self._messages))
            return place if lowest <= -wanted else None
        for place, (kind, _) in enumerate(self._messages):
            if (kind == wanted) != is_excluded:
                return place
        return None
