"""Semaphore sets, as in semop(2) and semctl(2)."""

import os
import struct
from collections.abc import Mapping
from errno import EACCES, EAGAIN, EFBIG, EINVAL, ERANGE

from .objects import IPC_NOWAIT, READ, WAITS, WRITE, Call, IpcObject

__all__ = ["SemaphoreSet"]

_COUNT_SEMAPHORES = -1
_GETPID, _GETVAL, _GETALL, _GETNCNT, _GETZCNT, _SETVAL, _SETALL = range(11, 18)
_SEM_UNDO = 0x1000
_MOST_SEMAPHORES, _HIGHEST = 32_000, 32_767
_OPERATION = struct.Struct("Hhh")


def _alters(call: Call) -> bool:
    return any(change for _, change, _ in _OPERATION.iter_unpack(call.data))


class SemaphoreSet(IpcObject):
    """A set of `size` semaphores.  `adjustments` has, by process, its latest call with SEM_UNDO and the changes that its end makes."""

    LISTING_COMMANDS = 3, 18, 19, 20

    def __init__(self, call: Call) -> None:
        super().__init__(call)
        self.adjustments: dict[int, tuple[Call, dict[int, int]]] = {}
        self._values = [0] * self.size
        self._pids = [0] * self.size
        self._operated = 0
        self._blockers: dict[int, tuple[int, int]] = {}
        """By thread, the semaphore at which it has last waited, and the command that counts such a wait."""

    @staticmethod
    def allows_size(size: int, *, is_new: bool) -> bool:
        """Return True for a valid number of semaphores.  Only an existing set can be found with 0."""
        return int(is_new) <= size <= _MOST_SEMAPHORES

    def pack_status(self) -> bytes:
        """Return the rest of `struct semid_ds`."""
        layout = "q8xq8xq16x" if os.uname().machine == "x86_64" else "3q16x"
        return struct.pack(layout, self._operated, self.changed, self.size)

    def list_waiters(self) -> list[Call]:
        """Return first the calls that only wait for zero, so that they notice even a brief one."""
        return sorted(super().list_waiters(), key=_alters)

    def operate(self, call: Call) -> int:
        """Handle `semop`."""
        if any(number >= self.size for number, _, _ in _OPERATION.iter_unpack(call.data)):
            return -EFBIG
        if not self.allows(call, WRITE if _alters(call) else READ):
            return -EACCES
        return self.begin(call, self._attempt)

    def _attempt(self, call: Call) -> int:
        """Apply all operations of a call, or none."""
        values: dict[int, int] = {}
        undo = dict(self.adjustments[call.process][1]) if call.process in self.adjustments else {}
        for number, change, flags in _OPERATION.iter_unpack(call.data):
            value = values[number] = values.get(number, self._values[number]) + change
            must_wait = value < 0 if change else value != 0
            if must_wait:
                self._blockers[call.thread] = number, _GETNCNT if change else _GETZCNT
                return -EAGAIN if flags & IPC_NOWAIT else WAITS
            if value > _HIGHEST:
                return -ERANGE
            if flags & _SEM_UNDO:
                undo[number] = undo.get(number, 0) - change
                if not -_HIGHEST - 1 <= undo[number] <= _HIGHEST:
                    return -ERANGE
        if undo:
            self.adjustments[call.process] = call, undo
        self._store(call, values)
        self._operated = call.now
        return 0

    def _store(self, call: Call, values: Mapping[int, int]) -> None:
        for number, value in values.items():
            self._values[number], self._pids[number] = value, call.pid

    def undo(self, process: int) -> None:
        """Apply the adjustments of a process that has ended."""
        if process not in self.adjustments:
            return
        call, undo = self.adjustments.pop(process)
        for number, change in undo.items():
            if change:
                self._store(call, {number: min(max(self._values[number] + change, 0), _HIGHEST)})
        self._operated = call.now
        self.serve_waiters()

    def control(self, call: Call) -> int:
        """Handle `semctl`."""
        _, command, number, value = call.arguments
        if command == _COUNT_SEMAPHORES:
            return self.size
        if not _GETPID <= command <= _SETALL:
            return super().control(call)
        if not self.allows(call, WRITE if command in (_SETVAL, _SETALL) else READ):
            return -EACCES
        if command == _GETALL:
            call.output = struct.pack(f"{self.size}H", *self._values)
            return 0
        if command == _SETALL:
            return self._set(call, dict(enumerate(memoryview(call.data).cast("H"))))
        if not 0 <= number < self.size:
            return -EINVAL
        if command == _SETVAL:
            return self._set(call, {number: value})
        return self._read(command, number)

    def _read(self, command: int, number: int) -> int:
        if command == _GETVAL:
            return self._values[number]
        if command == _GETPID:
            return self._pids[number]
        return sum(self._blockers[waiter.thread] == (number, command) for waiter in self.list_waiters())

    def _set(self, call: Call, values: Mapping[int, int]) -> int:
        if not all(0 <= value <= _HIGHEST for value in values.values()):
            return -ERANGE
        for _, undo in self.adjustments.values():
            for number in values:
                undo.pop(number, None)
        self._store(call, values)
        self.changed = call.now
        self.serve_waiters()
        return 0
