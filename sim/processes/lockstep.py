"""Run the threads of a process host one at a time.  `library/turns.c` is the other side.

A parked thread becomes runnable when its deadline passes, when a descriptor in its poller is ready, or when another thread wakes or signals
it.  It then runs until it would wait again.  Only one thread runs, so the kernel's state between two turns depends on nothing else.

This module uses the real operating system, so a host must call it inside `outside`.

Cost: three system calls for each message, and one more after each turn.  A run can have 100,000 turns, so their path avoids Python calls.
"""

import _socket
import errno
import os
import select
import socket
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

from .fork_server import HostGroup
from .protocol import ATTACHED_SIZE, DUMP_STACKS, HEADER, MESSAGE_SIZE, NEVER, RUN, RUN_COMMAND, Answer, Message, Report
from .stuck import PATIENCE, TurnWatch, await_end

__all__ = ["Lockstep", "Process"]

_PARKED, _THREAD_ENDED, _WOKE, _SIGNALLED, _EXECUTED, _STARTED, _KILLED = map(int, list(Report)[:7])
_OF_THREADS = frozenset(map(int, (*list(Report)[:7], Report.TICKS, Report.DEATH_SIGNAL)))
"""The kinds of messages that this module handles itself."""
_NO_SIGNAL = int(getattr(socket, "MSG_NOSIGNAL", 0))  # older versions of macOS lack it
_CLOSE_ON_EXEC = int(getattr(socket, "MSG_CMSG_CLOEXEC", 0))
_LOST_DESCRIPTORS = int(socket.MSG_CTRUNC)
_CHUNK = 1 << 16
_PATIENCE_MS = round(PATIENCE * 1000)
_poll = type(select.poll()).poll
"""The real method.  Its replacement during a run costs more than the system call."""


@dataclass(eq=False, slots=True)
class Process:
    """One process.  `number` is its first thread's number, and `pid` is its real id.  `threads` has the main thread first.

    `stubs` are the real ids that it had before each takeover (see `library/takeover.c`), the latest first.  `is_killed` is set
    once a fault has chosen it, so that it makes no further call.  It gets `death_signal` when its parent ends.
    """

    number: int
    pid: int
    parent: Process | None
    threads: list[_Thread] = field(default_factory=list)
    stubs: list[int] = field(default_factory=list)
    death_signal: int = 0
    is_killed: bool = False


@dataclass(eq=False, slots=True)
class _Thread:
    """One thread.  `inbox` polls its channel, and `signal` is sent to its process at its next turn."""

    number: int
    process: Process
    channel: _socket.socket
    poller: int
    inbox: select.poll
    signal: int = 0
    follows_wall: bool = False


def _pack(answer: Answer) -> bytes:
    if isinstance(answer, bytes):
        return HEADER.pack(0, 0, len(answer), 0) + answer
    return HEADER.pack(0, answer, 0, 0)


class Lockstep:
    """One start of a host.

    Args:
        group: The host's first process, which has not had a turn yet.
        watch: Decides when a turn has taken too much real time.

    Attributes:
        processes: The live processes by number, the oldest first.  The host ends with process 0.
        running: The process that has the turn, or had the latest one.
        starts: The number of processes and programs that have started.
        answer: Answers the questions that are not about threads.
        choose_order: Takes the number of runnable threads, and returns their order or None for oldest first.
        on_end: Takes the real id of a process that has become a zombie, and whether it is the first process.
        on_removed: Then takes the number of that process, once its threads are gone.
        is_halted: Set it to end a batch after the current turn.
        has_changed: A callback sets it if it has read or closed a descriptor, which may have made a thread runnable.
        wall: The wall clock at the latest `set_time`, in nanoseconds.
        ticks: The nanoseconds by which readings have advanced the wall clock since `set_time`.
        is_querying: True during `query`.
    """

    def __init__(self, group: HostGroup, watch: TurnWatch) -> None:
        self.running = Process(0, group.pid, None)
        self.processes = {0: self.running}
        self.starts = 0
        self.answer: Callable[[Message], Answer] = lambda _message: 0
        self.choose_order: Callable[[int], Sequence[int] | None] = lambda _count: None
        self.on_end: Callable[[int, bool], None] = lambda _pid, _is_first: None
        self.on_removed: Callable[[int], None] = lambda _number: None
        self.is_halted = self.is_querying = self.has_changed = False
        self.runnable: dict[int, _Thread] = {}
        self._group = group
        self._watch = watch
        self._threads: dict[int, _Thread] = {}
        self._deadlines: dict[_Thread, int] = {}
        """The threads that wake by themselves, with their times in nanoseconds on the monotonic clock."""
        self._poller = select.poll()
        self._callbacks: dict[int, Callable[[int], None]] = {}
        self._marked: dict[int, int] = {}
        self.wall = self._monotonic = self.ticks = 0
        self._is_frozen = False
        self._latest = 0
        """The number of the thread that had the latest turn."""

    def begin(self) -> None:
        """Wait until the first process is parked."""
        self._add_thread(0, self.running, self._group.channel, self._group.poller)

    @property
    def deadline(self) -> int:
        """The earliest time at which a thread wakes by itself, in nanoseconds on the monotonic clock, or `NEVER`."""
        return min(self._deadlines.values()) if self._deadlines else NEVER

    def list_deadlines(self) -> list[int]:
        """Return the time at which each thread wakes by itself, in the unit of `deadline`."""
        return list(self._deadlines.values())

    @property
    def is_concurrent(self) -> bool:
        """Whether the host has several threads or processes now."""
        return len(self._threads) > 1

    def set_time(self, wall: int, monotonic: int, *, is_frozen: bool) -> None:
        """Set the clocks, in nanoseconds.  Readings do not advance a frozen wall clock."""
        self.ticks, self._is_frozen = 0, is_frozen
        self.wall, self._monotonic = wall, monotonic
        for thread, deadline in self._deadlines.items():
            if deadline <= monotonic:
                self.runnable[thread.number] = thread

    def expire_wall_waits(self) -> bool:
        """Let the next `set_time` wake the threads that wait for a time on the wall clock.  Return True if there are any."""
        due = {thread: self._monotonic for thread in self._threads.values() if thread.follows_wall}
        self._deadlines.update(due)
        return bool(due)

    def has_thread(self, number: int) -> bool:
        """Return True if a thread has not ended."""
        return number in self._threads

    def wake_thread(self, number: int) -> None:
        """Make a thread runnable, unless it has ended."""
        if number in self._threads:
            self.runnable[number] = self._threads[number]

    def send_signal(self, process: Process, number: int) -> None:
        """Send a signal to a process, at the beginning of its next turn."""
        main = self.runnable[process.threads[0].number] = process.threads[0]
        main.signal = number

    # -- descriptors ------------------------------------------------------------------------------

    def watch(self, descriptor: int, callback: Callable[[int], None], events: int = select.POLLIN) -> None:
        """Call `callback` with the events of a descriptor whenever it has any after a turn."""
        self._callbacks[descriptor] = callback
        self._poller.register(descriptor, events)

    def unwatch(self, descriptor: int) -> None:
        """Stop watching a descriptor."""
        if self._callbacks.pop(descriptor, None) is not None:
            self._poller.unregister(descriptor)
            self.has_changed = True

    def mark_readable(self, descriptor: int) -> None:
        """Let the next `poll` treat a descriptor as readable, although its data has been taken."""
        self._marked[descriptor] = select.POLLIN

    def _add_marked(self, ready: list[tuple[int, int]]) -> list[tuple[int, int]]:
        events = self._marked | dict(ready)
        self._marked.clear()
        return [(descriptor, events[descriptor]) for descriptor in self._callbacks if descriptor in events]

    def poll(self) -> None:
        """Call the callbacks of the ready descriptors, in the order in which they were first watched."""
        callbacks = self._callbacks
        self.has_changed = True
        while self.has_changed:
            self.has_changed = False
            ready = _poll(self._poller, 0)
            if self._marked:
                ready = self._add_marked(ready)
            for descriptor, events in ready:
                callback = callbacks.get(descriptor)
                if callback is not None:
                    callback(events)

    def query(self, folder: Path, name: str, request: bytes) -> bytes:
        """Send a request to the Unix socket `name` in a folder, and return what is answered without any time passing."""
        reply = b""
        with closing(self.connect(folder, name)) as connection, suppress(OSError):
            connection.send(request, _NO_SIGNAL)
            self.is_querying = True
            try:
                self.poll()
                while self.runnable:
                    self.run_batch()
            finally:
                self.is_querying = False
            while data := connection.recv(_CHUNK):
                reply += data
        return reply

    @staticmethod
    def connect(folder: Path, name: str) -> _socket.socket:
        """Return a non-blocking connection to a Unix socket.  If nothing listens there, its first use raises `OSError`."""
        connection = _socket.socket(socket.AF_UNIX)
        connection.setblocking(False)
        descriptor = os.open(folder, os.O_PATH)  # the full path may be too long for a socket
        connection.connect_ex(f"/proc/self/fd/{descriptor}/{name}")
        os.close(descriptor)
        return connection

    # -- turns ------------------------------------------------------------------------------------

    def run_batch(self) -> None:
        """Give a turn to each thread that is runnable now.

        Raises:
            StuckError: A turn took too much real time.
        """
        runnable = self.runnable
        batch = sorted(runnable)
        if len(batch) > 1 and (order := self.choose_order(len(batch))):
            batch = [batch[place] for place in order]
        for number in batch:
            thread = runnable.get(number)
            if thread is not None:
                self._run(thread)
            if self.is_halted:
                return

    def _run(self, thread: _Thread) -> None:
        del self.runnable[thread.number]
        self.running, self._latest = thread.process, thread.number
        number, thread.signal = thread.signal, 0
        self._command(thread, RUN_COMMAND.pack(RUN, self.wall + self.ticks, self._monotonic, number, self._is_frozen))
        if 0 in self.processes:  # otherwise the engine polls, once it knows the exit status
            self.poll()

    def dump_stacks(self, process: Process) -> None:
        """Let a Python process write the stacks of its threads to the notes.  This does not change the run."""
        self._command(process.threads[0], HEADER.pack(DUMP_STACKS, 0, 0, 0))

    def dump_busy_stacks(self) -> None:
        """Act as `dump_stacks` in the thread that had the latest turn, and in each runnable one."""
        for number in sorted({self._latest, *self.runnable} & self._threads.keys()):
            self._command(self._threads[number], HEADER.pack(DUMP_STACKS, 0, 0, 0))

    def _command(self, thread: _Thread, command: bytes) -> None:
        """Send a command, unless it is empty, and handle the thread's messages until it is parked or has ended."""
        channel, is_first = thread.channel, True
        while True:
            if command:
                try:  # noqa: SIM105  # `suppress` would make three calls
                    channel.send(command, _NO_SIGNAL)
                except ConnectionError:
                    pass
            # A socket's own timeout would start again after each signal, and a search samples itself with SIGALRM.
            looks = 0
            while not _poll(thread.inbox, _PATIENCE_MS):
                looks += 1
                self._watch.check(thread.process.pid, looks)
            try:
                data, attached, flags, _ = channel.recvmsg(MESSAGE_SIZE, ATTACHED_SIZE, _CLOSE_ON_EXEC)
            except ConnectionError:
                data = b""
            if not data:
                self._remove_process(thread.process)
                return
            kind, first, second, third = HEADER.unpack_from(data)
            if kind == _PARKED:
                thread.follows_wall = second != 0
                if first == NEVER:
                    self._deadlines.pop(thread, None)
                else:
                    self._deadlines[thread] = first
                return
            if kind == _THREAD_ENDED:
                self._end_thread(thread, first)
                return
            descriptors = tuple(memoryview(attached[0][2]).cast("i")) if attached else ()
            if flags & _LOST_DESCRIPTORS:
                for descriptor in descriptors:
                    os.close(descriptor)
                raise OSError(errno.EMFILE, "a descriptor could not be received")
            message = Message(kind, first, second, third, data[HEADER.size :], descriptors)
            command = self._handle(thread, message) if kind in _OF_THREADS else _pack(self.answer(message))
            self._watch.check_busy(thread.process.pid, message, is_first=is_first)
            is_first = False

    def _handle(self, thread: _Thread, message: Message) -> bytes:
        """Act on a message about threads, and return the answer or b"" if it needs none."""
        kind = message.kind
        if kind == _WOKE:
            self.wake_thread(message.first)
            return b""
        if kind == _SIGNALLED:
            if message.first in self.processes:
                threads = self.processes[message.first].threads
                self._wake(threads if message.second else threads[:1])
            return b""
        if kind == _EXECUTED and message.first:
            thread.process.stubs.insert(0, thread.process.pid)
            thread.process.pid = message.first
            return b""
        if kind == _EXECUTED:
            self.starts += 1
            for other in [other for other in thread.process.threads if other is not thread]:
                self._remove_thread(other)
            return b""
        answer = 0
        if kind == _STARTED:
            self._start(thread.process, message)
        elif kind == _KILLED:
            if message.first in self.processes:
                self._remove_process(self.processes[message.first])
        elif kind == Report.TICKS:
            self.ticks += message.first
        elif kind == Report.DEATH_SIGNAL:
            answer = thread.process.death_signal
            if message.first >= 0:
                thread.process.death_signal = message.first
        return _pack(answer)

    def _wake(self, threads: Sequence[_Thread]) -> None:
        for thread in threads:
            self.runnable[thread.number] = thread

    # -- starting and ending ----------------------------------------------------------------------

    def _start(self, creator: Process, message: Message) -> None:
        process = creator
        if message.third:
            self.starts += 1
            process = self.processes[message.second] = Process(message.second, message.third, creator)
        channel, poller = message.descriptors
        self._add_thread(message.first, process, _socket.socket(fileno=channel), poller)

    def _add_thread(self, number: int, process: Process, channel: _socket.socket, poller: int) -> None:
        channel.setblocking(True)  # whatever the default timeout is
        thread = self._threads[number] = self.runnable[number] = _Thread(number, process, channel, poller, select.poll())
        thread.inbox.register(channel, select.POLLIN)
        process.threads.append(thread)
        self.watch(poller, lambda _events: self.runnable.__setitem__(number, thread))
        self._command(thread, b"")

    def _end_thread(self, thread: _Thread, real_id: int) -> None:
        process = thread.process
        if len(process.threads) == 1:
            self._remove_process(process)
            return
        await_end(process.pid, real_id, self._watch)
        self._remove_thread(thread)

    def _remove_thread(self, thread: _Thread) -> None:
        del self._threads[thread.number]
        self.runnable.pop(thread.number, None)
        self._deadlines.pop(thread, None)
        thread.process.threads.remove(thread)
        self.unwatch(thread.poller)
        thread.channel.close()
        os.close(thread.poller)

    def _remove_process(self, process: Process) -> None:
        """Wait until a process is a zombie.  Only then are its descriptors closed, and its parent's SIGCHLD pending."""
        for pid in (process.pid, *process.stubs):
            await_end(pid, None, self._watch)
        self.on_end(process.pid, process.number == 0)
        del self.processes[process.number]
        for thread in process.threads[:]:
            self._remove_thread(thread)
        self.on_removed(process.number)
        for child in self.processes.values():
            if child.parent is process and child.death_signal:
                self.send_signal(child, child.death_signal)
        if process.number == 0:
            self.is_halted = True
        elif process.parent is not None:
            self._wake(process.parent.threads)

    def close(self) -> None:
        """End all processes at once, without any of their cleanup code."""
        self._group.close()
        for thread in list(self._threads.values()):
            self._remove_thread(thread)
        self.processes.clear()
        self._callbacks.clear()
        self.answer = lambda _message: 0
        self.choose_order = lambda _count: None
