"""Decode the calls of `library/ipc.c`, and pass each to its semaphore set or message queue."""

import os
import struct
from collections.abc import Callable, Sequence
from errno import EINTR
from functools import partial

from ..lockstep import Lockstep
from ..protocol import Message
from .objects import WAITS, Call, Table
from .queues import MessageQueue
from .semaphores import SemaphoreSet

__all__ = ["Ipc"]

_RESUME, _WITHDRAW = 7, 8
_REQUEST, _REPLY = struct.Struct("7q"), struct.Struct("2q")


class Ipc:
    """The semaphore sets and message queues of one machine.  They outlive its processes."""

    def __init__(self) -> None:
        sets, queues = Table(SemaphoreSet), Table(MessageQueue)
        self._sets = sets.objects
        self._handlers: Sequence[Callable[[Call], int]] = (
            sets.get,
            sets.control,
            partial(sets.apply, SemaphoreSet.operate),
            queues.get,
            queues.control,
            partial(queues.apply, MessageQueue.send),
            partial(queues.apply, MessageQueue.receive),
        )
        self._blocked: dict[int, Call] = {}
        """The latest call of each thread that had to wait."""

    def answer(self, message: Message, lockstep: Lockstep) -> bytes:
        """Begin or resume a call of the running thread.  The message has the host's shared memory, and the place of the data there."""
        [memory], offset = message.descriptors, message.second
        thread, pid, user, *arguments = _REQUEST.unpack_from(message.payload)
        try:
            if message.first in (_RESUME, _WITHDRAW):
                call = self._blocked[thread]
            else:
                groups = memoryview(message.payload)[_REQUEST.size :].cast("I")
                data = os.pread(memory, message.third, offset)
                call = Call(lockstep, lockstep.running.number, thread, pid, user, groups, arguments, data)
                call.result = self._handlers[message.first](call)
            if call.output:
                os.pwrite(memory, call.output, offset)
        finally:
            os.close(memory)
        if call.result == WAITS:
            self._blocked[thread] = call
            if message.first == _WITHDRAW:
                call.result = -EINTR
        return _REPLY.pack(call.result, len(call.output))

    def end_process(self, number: int) -> None:
        """Undo the operations with SEM_UNDO of a process whose threads have ended."""
        for semaphores in self._sets.values():
            semaphores.undo(number)

    def end_all(self) -> None:
        """Act as `end_process` for each process of a host that has ended."""
        self._blocked.clear()
        for semaphores in self._sets.values():
            for number in sorted(semaphores.adjustments):
                semaphores.undo(number)
