"""Know for which call or request the running task works.

- A client works for its open call.  Any other task works for the last message that it took, or else for the start of its host.
- A task that takes an answer works for the cause of its request again.
- New tasks and threads inherit the cause.  An item of a queue has the cause of its producer, unless it comes from a pool.
- A read from a socket takes the write of its last byte.  So do the asyncio tasks that the reading callback starts or wakes.

The tracer reports the calls of a few functions of the simulator and the standard library.  Nothing is patched, so a search pays nothing.
"""

import asyncio
import inspect
import queue
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import defaultdict, deque
from collections.abc import Callable
from concurrent.futures.thread import _WorkItem
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from types import CodeType, FrameType
from typing import Any

import trio

from ....properties.history import THIEF
from ....report.segments import segment_of
from ....sim.cpython.bytecode import is_return
from ....sim.interpose.threaded.asyncio_iterations import call_soon
from ....sim.kernel.datagram_socket import DatagramSocket
from ....sim.kernel.tcp import TcpConnection
from ....sim.machine import Delivery, SimHost
from ....sim.net.network import Network
from ....sim.recording.payload import REPLY, REQUEST
from ....sim.recording.trace import TRACED_BYTES, TraceEvent
from ....sim.threaded import SimThread, here, locks
from ....sim.trio_engine import resolve_channel
from ..changes.places import Scope
from ..changes.tracer import Hook, Tracer
from .events import Event, Misread, Span, Table
from .messages import Streams, is_answer_to, pair

__all__ = ["Causes"]

_LONGEST_CHAIN = 20
"""The requests that may be nested.  A token that circles for ever then begins a new tree."""
_SIMPLE_QUEUE = vars(queue)["_PySimpleQueue"]
_PUTS = (queue.Queue.put, _SIMPLE_QUEUE.put, locks.put_item, asyncio.Queue.put_nowait, trio.MemorySendChannel.send_nowait)
_GETS: tuple[Any, ...] = (queue.Queue.get, _SIMPLE_QUEUE.get, locks.get_item, asyncio.Queue.get_nowait)
_GETS += (trio.MemoryReceiveChannel.receive_nowait, trio.MemoryReceiveChannel.receive)


def _find_code(function: Any) -> CodeType:
    code: CodeType = inspect.unwrap(function).__code__
    return code


class Causes:
    """Adds the calls, starts and messages of one run to a `table`.  `attach` puts an event of the running task into its request tree."""

    def __init__(self, tracer: Tracer, table: Table, attach: Callable[[Event], None]) -> None:
        self._tracer, self._table, self._attach = tracer, table, attach
        self._numbers: dict[Span, int] = {}
        # Tasks and callbacks copy their context, and so inherit the variable.  It holds a number, because a context may outlive the run.
        self._current: ContextVar[int | None] = ContextVar("cause", default=None)
        self._threads: dict[int, Span] = {}
        self._jobs: dict[int, Span] = {}
        self._callbacks: dict[int, Span] = {}
        """The cause of the data that the running callback of each thread's event loop has read."""
        self._starts: dict[str, Span] = {}
        self._open_calls: dict[str, Span] = {}
        self._calls: dict[int | None, Span] = {}
        self._requests: dict[tuple[str, int], Span] = {}
        self._unanswered: defaultdict[str, list[Span]] = defaultdict(list)
        self._datagrams: dict[tuple[str | None, bytes], Span] = {}
        self._items: defaultdict[tuple[int, int], deque[Span]] = defaultdict(deque)
        self._fetched: set[tuple[int, Span]] = set()
        """Each cause that a queue has passed to a task, with that queue."""
        self._sending: list[Any] = []
        """The form and the request number of the message that the network is about to send."""
        self._streams = Streams()
        self._last_read: Any = None
        self._readers: dict[int, Any] = {}
        self._scopes: dict[CodeType, Scope] = {}
        self._getters = frozenset(map(_find_code, _GETS))
        tracer.add_hooks({_find_code(function): hook for function, hook in self._list_hooks().items()})

    def _list_hooks(self) -> dict[Any, Hook]:
        reader, loop = vars(asyncio.StreamReader), vars(asyncio.BaseEventLoop)
        return {
            Network.send: self._on_send,
            Network.carry: self._on_segment,
            TcpConnection._write: self._on_write,
            SimHost._receive: self._on_wait,
            TcpConnection.receive: partial(self._await_result, self._on_read),
            DatagramSocket.receive_message: partial(self._await_result, self._on_datagram),
            SimThread.__init__: self._on_new_thread,
            # A pool's thread takes jobs with `SimpleQueue.get_nowait`, which has no frame.
            _WorkItem.__init__: self._on_new_job,
            _WorkItem.run: self._on_job,
            asyncio.Handle._run: self._on_callback,
            loop["_call_soon"]: self._on_call_soon,
            call_soon: self._on_call_soon,
            reader["feed_data"]: self._on_feed,
            reader["_maybe_resume_transport"]: self._on_buffered_read,
            **dict.fromkeys(_PUTS, self._on_put),
            **dict.fromkeys(_GETS, partial(self._await_result, self._on_get)),
        }

    def find_current(self) -> Span:
        """Return the cause of the running task."""
        host = self._tracer.world.running.name
        if host in self._open_calls:
            return self._open_calls[host]
        number = self._current.get()
        cause = self._threads.get(id(here.thread)) if number is None else self._table.causes[number]
        if host == THIEF and cause is not None and cause.kind == "call":  # unlike a client, the thief works on between its operations
            cause = None
        return cause if cause is not None and cause.host == host else self._find_start(host)

    def _find_start(self, host: str) -> Span:
        if host not in self._starts:  # the first starts come before the tracing
            self._starts[host] = self._add_cause(Span("start", host=host))
        return self._starts[host]

    def note_event(self, event: TraceEvent) -> None:
        """Record the start of a host, the start and the end of a call, a message or a delivery."""
        host = str(event.host)
        if event.kind in ("start", "restart"):
            self._starts[host] = self._add_cause(Span("start", host=host, time=event.time, index=event.index, event=event))
            self._open_calls.pop(host, None)
            self._unanswered.pop(host, None)
        elif event.kind == "invoke":
            self._open_calls[host] = self._calls[event.index] = self._add_cause(
                Span("call", host=host, time=event.time, index=event.index, event=event)
            )
        elif event.kind == "complete" and event.cause in self._calls:
            if self._open_calls.get(host) is self._calls[event.cause]:
                del self._open_calls[host]
        elif event.kind == "send" and self._sending:
            self._note_send(event, *self._sending)
            self._sending = []
        elif event.kind == "deliver" and event.cause in self._table.messages:
            self._note_delivery(event, self._table.messages[event.cause])

    def _note_delivery(self, event: TraceEvent, message: Span) -> None:
        segment = segment_of(event.detail)
        if segment is not None and segment.kind == "datagram":
            self._datagrams[event.host, segment.data[:TRACED_BYTES]] = message
        is_process = self._tracer.world.machines[message.host].processes is not None
        if is_process and message.kind == "request" and message not in self._unanswered[message.host]:
            self._unanswered[message.host].append(message)

    def _add_cause(self, span: Span) -> Span:
        self._numbers[span] = len(self._table.causes)
        self._table.causes.append(span)
        self._table.add(span)
        return span

    # -- sending ----------------------------------------------------------------------------------

    def find_cause(self, sender: str, previous: Span | None = None) -> Span:
        """Return the cause of what a host does now.  For a message, `previous` is the last one on its connection.

        The tasks of a process host are not visible.  Its connection stays with a request until that is answered.
        """
        if self._is_running(sender):
            return self.find_current()
        waiting = self._unanswered[sender] = [each for each in self._unanswered[sender] if each.answer is None]
        if previous is not None and previous.cause in waiting:
            return previous.cause
        idle = [each for each in waiting if not each.children]
        return next(iter(idle or waiting[::-1]), self._find_start(sender))

    def _is_running(self, host: str) -> bool:
        return self._tracer.is_live() and self._tracer.world.running.name == host

    def _add_message(self, sender: str, receiver: str, cause: Span, answers: Span | None) -> Span:
        world = self._tracer.world
        message = Span("request", host=receiver, time=world.now, index=world.event_log.index + 1, cause=cause, sender=sender)
        if answers is not None:
            pair(answers, message)
            self._table.add(message)
        else:
            self._add_cause(message)
        if len(cause.list_causes()) > _LONGEST_CHAIN:
            message.cause = None
        elif self._is_running(sender):
            self._attach(message)
        elif answers is not None:
            message.cause = answers
            answers.children.append(message)
        else:
            cause.children.append(message)
        return message

    def _on_send(self, frame: FrameType) -> None:
        self._sending = self._read(frame, "form", "request")  # the network may still refuse the message

    def _note_send(self, event: TraceEvent, form: int, number: int) -> None:
        sender, receiver = str(event.host), str(event.detail["to"])
        cause = self.find_cause(sender)
        answers = None
        if form == REPLY:
            answers = self._requests.get((receiver, number))
        elif form != REQUEST and is_answer_to(cause, receiver):
            answers = cause
        if answers is not None and answers.answer is not None:  # the request was duplicated, and its sender takes the first reply
            answers = None
        message = self._add_message(sender, receiver, cause, answers)
        message.index = event.index
        self._add_send(message, event.index)
        if form == REQUEST:
            self._requests[sender, number] = message
            message.expects_answer = True

    def _add_send(self, message: Span, index: int) -> None:
        message.sends.append(index)
        self._table.messages[index] = message

    def _on_write(self, frame: FrameType) -> None:
        [connection] = self._read(frame, "self")
        sender, receiver = connection.stack.machine.name, connection.peer_name
        previous = self._streams.find_written(connection, connection.sent)
        read = self._streams.find_read(*self._streams.locate_read(connection))
        cause = self.find_cause(sender, previous)
        is_traced = self._is_running(sender)
        if previous is not None and self._continues(previous, read, cause if is_traced else previous.cause):
            return
        answers = None
        if is_traced and is_answer_to(cause, receiver):
            answers = cause
        elif read is not None and read.kind == "request" and read.answer is None and not connection.is_caller:
            answers = read
        message = self._add_message(sender, receiver, cause, answers)
        message.expects_answer = connection.is_caller
        self._streams.add(connection, message)

    def _continues(self, previous: Span, read: Span | None, cause: Span | None) -> bool:
        """Return True if a write is a further part of the previous message, as a body is after its header."""
        if previous.cause is not cause:
            return False
        if previous.kind == "answer" and previous.request is read:
            return True
        is_interrupted = read is not None and read.index > previous.index
        return previous.time == self._tracer.world.now and not is_interrupted

    def _on_segment(self, frame: FrameType) -> None:
        machine, target, segment = self._read(frame, "machine", "target", "segment")
        index = self._tracer.world.event_log.index + 1
        self._sending = []
        if segment.kind == "datagram":
            cause = self.find_cause(machine.name)
            self._add_send(self._add_message(machine.name, target.name, cause, cause if is_answer_to(cause, target.name) else None), index)
        elif segment.kind == "data":
            # Noise may have merged several writes.
            ends = segment.sequence + len(segment.data), segment.sequence + 1
            for message in dict.fromkeys(self._streams.find_written(segment.origin, end) for end in ends):
                if message is not None:
                    self._add_send(message, index)

    # -- taking -----------------------------------------------------------------------------------

    def _take(self, message: Span | None) -> None:
        """Let the running task work for a message."""
        if message is None:
            return
        cause = message if message.request is None else message.request.cause
        current = self.find_current()
        if current is self._open_calls.get(current.host) and cause is not current and message.request is not None:
            world = self._tracer.world
            read = Misread(message, host=current.host, time=world.now, index=world.event_log.index, cause=current)
            self._table.add(read)
            self._attach(read)
        elif cause is not None:
            self._work_for(cause)

    def _work_for(self, cause: Span) -> None:
        self._current.set(self._numbers[cause])

    def _on_wait(self, frame: FrameType) -> Any:
        if self._tracer.is_live() and self.find_current().answer is not None:  # the timers of a main loop are no part of its last request
            self._work_for(self._find_start(self._tracer.world.running.name))
        return self._await_result(self._on_message, frame)

    def _on_message(self, _frame: FrameType, message: Delivery) -> None:
        # A message from `world.tell` has no send, and is no part of the request before it.
        self._take(self._table.messages.get(message.index) or self._find_start(message.to))

    def _on_read(self, frame: FrameType, data: bytes | None) -> None:
        connection, is_peek = self._read(frame, "self", "peek")
        if data and not is_peek:
            self._last_read = self._streams.locate_read(connection)
            self._take_from_socket(self._streams.find_read(*self._last_read))

    def _on_datagram(self, _frame: FrameType, message: Any) -> None:
        self._take_from_socket(self._datagrams.get((self._tracer.world.running.name, bytes(message[0][:TRACED_BYTES]))))

    def _take_from_socket(self, message: Span | None) -> None:
        self._take(message)
        loop = asyncio._get_running_loop()
        if loop is not None and asyncio.current_task(loop) is None:
            self._callbacks[id(here.thread)] = self.find_current()

    def _on_callback(self, _frame: FrameType) -> None:
        self._callbacks.pop(id(here.thread), None)

    def _on_call_soon(self, frame: FrameType) -> None:
        cause = self._callbacks.get(id(here.thread))
        if cause is None:
            return
        [context] = self._read(frame, "context")
        if context is not None:
            with suppress(RuntimeError):  # it is the running context, which has the cause
                context.run(self._work_for, cause)

    def _on_feed(self, frame: FrameType) -> None:
        self._readers[id(*self._read(frame, "self"))] = self._last_read

    def _on_buffered_read(self, frame: FrameType) -> None:
        [reader] = self._read(frame, "self")
        if self._tracer.is_live() and self._readers.get(id(reader)):
            stream, end = self._readers[id(reader)]
            self._take(self._streams.find_read(stream, end - len(reader._buffer)))

    def _on_new_thread(self, frame: FrameType) -> None:
        address = id(*self._read(frame, "self"))
        self._threads.pop(address, None)
        if self._tracer.is_live():
            self._threads[address] = self.find_current()

    def _on_new_job(self, frame: FrameType) -> None:
        if self._tracer.is_live():
            self._jobs[id(*self._read(frame, "self"))] = self.find_current()

    def _on_job(self, frame: FrameType) -> None:
        cause = self._jobs.pop(id(*self._read(frame, "self")), None)
        if cause is not None:
            self._work_for(cause)

    def _on_put(self, frame: FrameType) -> Any:
        """Note the producer of an item at once, because a consumer may take the item before a blocking `put` returns."""
        if not self._tracer.is_live():
            return None
        [item] = self._read(frame, "item" if "item" in frame.f_code.co_varnames else "value")
        key, producer = (self._identify_queue(frame), id(item)), self.find_current()
        self._items[key].append(producer)
        return partial(self._see_put, key, producer)

    def _see_put(self, key: tuple[int, int], producer: Span, frame: FrameType, event: str, _result: object) -> Any:
        """Forget the producer if the queue refuses its item."""
        if event == "return" and not is_return(frame.f_code, frame.f_lasti) and producer in self._items.get(key, ()):
            self._items[key].remove(producer)
        return partial(self._see_put, key, producer)

    def _on_get(self, frame: FrameType, item: object) -> None:
        if frame.f_back is not None and frame.f_back.f_code in self._getters:  # the caller returns the same item
            return
        address = self._identify_queue(frame)
        producers = self._items.get((address, id(item)))
        if not producers:
            return
        producer = producers.popleft()
        if not producers:
            del self._items[address, id(item)]
        if not self._is_borrowing(address, producer):
            self._fetched.add((address, producer))
            self._work_for(producer)

    def _is_borrowing(self, address: int, producer: Span) -> bool:
        """Return True if a task that still owes an answer takes an older item from another queue, such as a pool of connections."""
        current = self.find_current()
        is_open = current.expects_answer and current.answer is None
        return is_open and producer.index < current.index and (address, current) not in self._fetched

    def _identify_queue(self, frame: FrameType) -> int:
        [end] = self._read(frame, "fifo" if "fifo" in frame.f_code.co_varnames else "self")
        return id(resolve_channel(end))

    # -- frames -----------------------------------------------------------------------------------

    def _read(self, frame: FrameType, *names: str) -> list[Any]:
        code = frame.f_code
        if code not in self._scopes:
            self._scopes[code] = Scope(code, self._tracer.layouts)
        return [self._scopes[code].find(frame, (name,)).value for name in names]

    def _await_result(self, receive: Callable[[FrameType, Any], None], _frame: FrameType) -> Any:
        """Return a trace function that passes a frame's result to `receive`."""
        return partial(self._see_result, receive)

    def _see_result(self, receive: Callable[[FrameType, Any], None], frame: FrameType, event: str, result: object) -> Any:
        if event == "return" and self._tracer.is_live() and is_return(frame.f_code, frame.f_lasti):
            self._tracer.guard(receive, frame, result)
        return partial(self._see_result, receive)
