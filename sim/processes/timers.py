"""Run the timerfd timers of a process host in virtual time.  `library/timers.c` is the other side.

The processes have the reading end of a pipe, so they can poll, duplicate and inherit a timer.  The pipe holds one byte while an expiration
is unread.  As on Linux, a periodic timer costs nothing until it is read, and the read counts the periods that have passed.

This module uses the real operating system, so a host must call it inside `outside`.
"""

import os
import struct
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum, IntFlag
from errno import ECANCELED, EINVAL
from typing import TYPE_CHECKING

from .protocol import NEVER, Answer, Message

if TYPE_CHECKING:
    from .lockstep import Lockstep

__all__ = ["Timers"]

_SETTING = struct.Struct("2q")
"""The interval and the value, in nanoseconds."""
_ARGUMENTS = struct.Struct("3q")
"""A setting and its flags."""
_RECHECK = 100_000_000
"""The most nanoseconds until a timer notices a change of the wall clock.  Clock faults do not wake a host for it."""


class _Call(IntEnum):
    """The subjects of a `Report.TIMER`.  They must match `library/timers.c`."""

    CREATE, CREATE_WALL, SET, GET, READ = range(5)


class _Flag(IntFlag):
    """The flags of timerfd_settime(2)."""

    ABSOLUTE, CANCEL_ON_SET = 1, 2


@dataclass(slots=True)
class _Timer:
    """One timer.  `end` is its first unread expiration, in nanoseconds on the wall clock if `follows_wall`, and else on the monotonic one."""

    pipe: int
    has_wall_clock: bool
    end: int = NEVER
    interval: int = 0
    follows_wall: bool = False
    is_cancelable: bool = False
    is_canceled: bool = False
    is_readable: bool = False


class Timers:
    """The timers of one start of a host."""

    def __init__(self, lockstep: Lockstep) -> None:
        self._lockstep = lockstep
        self._timers: dict[int, _Timer] = {}
        """By the inode of the pipe."""
        self._wall = self._monotonic = 0
        self._offset = 0.0
        self._is_frozen = False

    @property
    def deadline(self) -> int:
        """The earliest time at which `set_time` must be called, in nanoseconds on the monotonic clock, or `NEVER`."""
        return min(map(self._find_deadline, self._timers.values()), default=NEVER)

    def _find_deadline(self, timer: _Timer) -> int:
        if timer.is_readable or timer.end == NEVER:
            return NEVER
        if not timer.follows_wall:
            return timer.end
        left = _RECHECK if self._is_frozen else min(timer.end - self._wall, _RECHECK)
        return self._monotonic + left

    def set_time(self, wall: int, monotonic: int, offset: float, *, is_frozen: bool) -> None:
        """Set the clocks, in nanoseconds, and wake the threads whose timers have expired.  A new `offset` means that the clock was set."""
        was_set = offset != self._offset or (self._is_frozen and not is_frozen)
        self._wall, self._monotonic, self._offset, self._is_frozen = wall, monotonic, offset, is_frozen
        has_news = False
        for timer in self._timers.values():
            timer.is_canceled |= was_set and timer.is_cancelable
            has_news |= self._expire(timer)
        if has_news:
            self._lockstep.poll()

    def _read_clock(self, timer: _Timer) -> int:
        return self._wall if timer.follows_wall else self._monotonic

    def _expire(self, timer: _Timer) -> bool:
        """Make a timer readable if it is due.  Return True if that is a change."""
        is_due = timer.is_canceled or timer.end <= self._read_clock(timer)
        if timer.is_readable or not is_due:
            return False
        timer.is_readable = True
        with suppress(BrokenPipeError):  # the processes have just closed it
            os.write(timer.pipe, b"\0")
        return True

    def close(self) -> None:
        """Close all timers."""
        for inode in list(self._timers):
            self._remove(inode)

    def _remove(self, inode: int) -> None:
        pipe = self._timers.pop(inode).pipe
        self._lockstep.unwatch(pipe)
        os.close(pipe)

    # -- the calls of the processes ---------------------------------------------------------------

    def answer(self, message: Message) -> Answer:
        """Make a call of the running process.  Its message has the call, the inode, and the wall clock that readings have advanced."""
        call, inode, self._wall = message.first, message.second, message.third
        if call in (_Call.CREATE, _Call.CREATE_WALL):
            self._timers[inode] = _Timer(message.descriptors[0], call == _Call.CREATE_WALL)
            self._lockstep.watch(message.descriptors[0], lambda _events: self._remove(inode), 0)  # the last close gives POLLERR
            return 0
        timer = self._timers.get(inode)
        answer: Answer
        if timer is None:
            answer = -EINVAL
        elif call == _Call.READ:
            answer = self._read(timer)
        else:
            answer = _SETTING.pack(timer.interval, self._find_left(timer))
            if call == _Call.SET:
                self._set(timer, *_ARGUMENTS.unpack(message.payload))
        for each in self._timers.values():
            self._expire(each)
        return answer

    def _find_left(self, timer: _Timer) -> int:
        """Return the nanoseconds until the next expiration, or 0 if there is none."""
        if timer.end == NEVER:
            return 0
        left = timer.end - self._read_clock(timer)
        if left <= 0 and timer.interval:
            return left % timer.interval or timer.interval
        return max(left, 0)

    def _set(self, timer: _Timer, interval: int, value: int, flags: int) -> None:
        """Replace the setting.  The process has emptied the pipe."""
        is_absolute = bool(flags & _Flag.ABSOLUTE)
        timer.follows_wall = timer.has_wall_clock and is_absolute  # POSIX keeps relative timers apart from changes of the clock
        timer.is_cancelable = timer.follows_wall and bool(flags & _Flag.CANCEL_ON_SET)
        timer.is_readable = timer.is_canceled = False
        timer.interval = interval
        origin = 0 if is_absolute else self._monotonic
        timer.end = min(origin + value, NEVER) if value else NEVER

    def _read(self, timer: _Timer) -> int:
        """Take the expirations, and return their number.  The process has emptied the pipe."""
        timer.is_readable = False
        if timer.is_canceled:
            timer.is_canceled = False
            return -ECANCELED
        if not timer.interval:
            timer.end = NEVER
            return 1
        late = max(self._read_clock(timer) - timer.end, 0)  # the wall clock may have been set back
        count = 1 + late // timer.interval
        timer.end = min(timer.end + count * timer.interval, NEVER)
        return count
