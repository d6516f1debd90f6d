"""The kernel of one machine: its ports, its connections, and the way of segments from and to the network."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable
from errno import EADDRINUSE, EADDRNOTAVAIL, ECONNREFUSED, ECONNRESET, ENETUNREACH, ETIMEDOUT
from functools import partial
from typing import TYPE_CHECKING

from .address import ANYWHERE, Endpoint, addresses_of, is_loopback, machine_at, source_for
from .ports import conflict
from .segment import ACK, DATAGRAM, RST, SYN, UNREACHABLE, Segment
from .tcp import Connection, Listener

if TYPE_CHECKING:
    from ..machine import Delivery, Machine
    from .socket import SimSocket

__all__ = ["DATAGRAM_BUFFER", "LOOPBACK", "Stack"]

FIRST_EPHEMERAL, LAST_EPHEMERAL = 32768, 60999
"""The ports that Linux hands out."""

FIRST_DESCRIPTOR = 1_000_000
"""Descriptors of simulated sockets begin far above real ones."""

LOOPBACK = 0.000_02
"""After how many seconds a task hears of what its machine has sent itself."""

DATAGRAM_BUFFER = 212_992
"""Bytes of datagrams that wait to be received; more are dropped."""


class Stack:
    """The network part of a machine's kernel."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.world = machine.world
        self.network = machine.world.network
        self.connections: dict[tuple[Endpoint, Endpoint], Connection] = {}
        self.listeners: dict[int, list[Listener]] = {}
        self.datagrams: dict[int, list[SimSocket]] = {}
        self.sockets: dict[int, SimSocket] = {}
        self.looped: deque[Delivery] = deque()
        """What the machine has sent itself and not yet taken."""
        self._next_port = FIRST_EPHEMERAL
        self._descriptors = FIRST_DESCRIPTOR

    # -- ports ------------------------------------------------------------------------------------

    def register(self, socket: SimSocket) -> int:
        """Give a socket a descriptor."""
        self._descriptors += 1
        self.sockets[self._descriptors] = socket
        return self._descriptors

    def local_address(self, address: str) -> None:
        """Check that an address is this machine's.

        Raises:
            OSError: it is not.
        """
        if address not in ANYWHERE and not is_loopback(address) and address not in addresses_of(self.machine.index):
            self.raise_error(EADDRNOTAVAIL)

    def claim(self, socket: SimSocket, address: str, port: int) -> int:
        """The port to bind to: the one that is wanted, or a free one for 0.

        Raises:
            OSError: another socket has it.
        """
        if port:
            if any(conflict(socket, other, address, port) for other in self.sockets.values()):
                self.raise_error(EADDRINUSE)
            return port
        for _ in range(FIRST_EPHEMERAL, LAST_EPHEMERAL):
            port = self._next_port
            self._next_port = port + 1 if port < LAST_EPHEMERAL else FIRST_EPHEMERAL
            if not any(other.bound is not None and other.bound[1] == port for other in self.sockets.values()):
                return port
        self.raise_error(EADDRINUSE)
        raise AssertionError("unreachable")

    def listen(self, listener: Listener, port: int) -> None:
        """Accept connections on a port from now on."""
        self.listeners.setdefault(port, []).append(listener)

    def unlisten(self, listener: Listener, port: int) -> None:
        """Accept no more; whoever is still in the queue is reset."""
        self.listeners[port].remove(listener)
        if not self.listeners[port]:
            del self.listeners[port]
        for connection in listener.queue:
            connection.abort()
        for connection in [connection for connection in self.connections.values() if connection.listener is listener]:
            self.forget(connection)

    def connect(self, socket: SimSocket, local: Endpoint, remote: Endpoint) -> Connection:
        """Begin a connection.

        Raises:
            OSError: nobody has such an address, or there is a connection between these two ports already.
        """
        if machine_at(self.world, self.machine, remote[0]) is None:
            self.raise_error(ENETUNREACH)
        if (local, remote) in self.connections:
            self.raise_error(EADDRNOTAVAIL)
        connection = Connection(self, local, remote)
        connection.socket = socket
        self.connections[local, remote] = connection
        connection.connect()
        return connection

    def forget(self, connection: Connection) -> None:
        """A connection is over; there may be another one between the same ports by now."""
        if self.connections.get((connection.local, connection.remote)) is connection:
            del self.connections[connection.local, connection.remote]

    # -- the network ------------------------------------------------------------------------------

    @property
    def powered(self) -> bool:
        """False once the machine has lost power: this kernel is no more."""
        return self.machine.stack is self

    def hears(self, other: Stack) -> bool:
        """True if news from another kernel can come now."""
        return other.powered and not self.network.is_cut(other.machine.name, self.machine.name)

    def reaches(self, machine: Machine) -> bool:
        """True if a segment to a machine would be answered now."""
        here, there = self.machine.name, machine.name
        return machine.powered and not self.network.is_cut(here, there) and not self.network.is_cut(there, here)

    def crosses(self, address: str) -> bool:
        """A program is about to send something there, which is a boundary.  False if it has not survived that, so that nothing is sent."""
        machine = self.machine
        if machine.armed:
            handle = machine.handle
            target = machine_at(self.world, machine, address)
            machine.addressee = "" if target is None else target.name
            self.world.targeting.cross(machine, "send")
            return machine.handle is handle
        return True

    def transmit(self, segment: Segment, target: Machine | None = None) -> None:
        """Put a segment on its link to a machine, by default the one that has its address."""
        machine = self.machine
        if machine.stack is not self:
            return
        machine.sends += 1
        segment.sent = self.world.now
        if target is None:
            target = machine_at(self.world, machine, segment.target[0])
            assert target is not None, "checked before something is sent there"
        self.network.carry(machine, target, segment)

    def arrive(self, segment: Segment) -> None:
        """A segment has come in."""
        kind = segment.kind
        if kind == DATAGRAM:
            self._datagram(segment)
            return
        if kind == UNREACHABLE:
            self._unreachable(segment)
            return
        connection = self.connections.get((segment.target, segment.source))
        if kind == RST:
            if connection is not None and connection is segment.about:
                connection.arrive(segment)
        elif kind == SYN:
            self._called(segment, connection)
        elif connection is None:
            if not self._late(segment):
                self.refuse(segment)
        elif connection.listener is None:
            connection.arrive(segment)
        elif segment.origin is not None and segment.origin is connection.other:
            if segment.origin.other is connection:
                self._admit(connection, connection.listener, segment)
            elif not self._late(segment):  # an old SYN has opened this end, and the segment acknowledges an earlier one
                self.refuse(segment)

    def refuse(self, segment: Segment) -> None:
        """There is no such connection here, or nobody who would read what has come: reset the one that it was sent from."""
        self.transmit(Segment(RST, segment.target, segment.source, self, about=segment.origin))

    def _late(self, segment: Segment) -> bool:
        """True for what comes once more, or late, to a connection that both sides have ended: TIME_WAIT is there to take it."""
        here = segment.origin.other if segment.origin is not None else None
        return here is not None and here.other is segment.origin and here.stack is self and here.ended and here.finished and not here.reset

    def _called(self, segment: Segment, connection: Connection | None) -> None:
        """A SYN has come: of somebody who calls, or has called long ago, and perhaps where there is a connection already."""
        caller = segment.origin
        assert caller is not None
        if connection is None:
            self._handshake(segment)
        elif connection.attempting:
            connection.arrive(segment)
        elif connection.listener is not None:
            if connection.other is caller:
                connection.answer(segment)
            else:  # that one has never become a connection
                self.forget(connection)
                self._handshake(segment)
        elif connection.other is not caller and caller.attempting:
            # The peer has lost power and uses its port again.  It will say that it knows nothing of this connection, and call again.
            self.transmit(Segment(ACK, segment.target, segment.source, self, origin=connection, about=connection.other))

    def _handshake(self, segment: Segment) -> None:
        address, port = segment.target
        listener = self._listener(address, port)
        if listener is None:
            self.refuse(segment)
        elif listener.full:
            self.lost(segment)
        else:
            connection = Connection(self, segment.target, segment.source)
            connection.listener = listener
            connection.other = segment.origin
            self.connections[segment.target, segment.source] = connection
            connection.answer(segment)

    def _admit(self, connection: Connection, listener: Listener, segment: Segment) -> None:
        """Whoever called knows that there is a connection, so the program may have it."""
        if listener.full:
            self.lost(segment)
            return
        connection.accepted()
        listener.queue.append(connection)
        if segment.kind != ACK:
            connection.arrive(segment)
        listener.socket.wake(readers=True, writers=False)

    def _listener(self, address: str, port: int) -> Listener | None:
        """The listener for an address: one that is bound to it before one that is bound to any, and IPv4 ones before dual ones."""
        v6 = ":" in address
        some = [item for item in self.listeners.get(port, ()) if item.address == address]
        some += [item for item in self.listeners.get(port, ()) if item.address == ANYWHERE[v6]]
        some += [item for item in self.listeners.get(port, ()) if not v6 and item.address == "::" and not item.v6_only]
        return some[0] if some else None

    def lost(self, segment: Segment) -> None:
        """The network lost a segment, or the peer's kernel did not take it: whoever sent it will send it again."""
        if segment.origin is not None and segment.stack.powered:
            segment.origin.lost(segment)

    def catch_up(self, *, at_once: bool) -> None:
        """A program looks at its sockets without waiting: what the machine has sent itself has arrived by now.

        That is what is due after the time for which the program has blocked; or all of it, since on Linux a machine's way to itself takes
        no time.  Tasks that wait are woken later nevertheless, so that two that talk to each other let time pass.
        """
        now = self.world.now + self.machine.clock.blocked
        while self.looped and self.powered and (at_once or self.looped[0].sent + LOOPBACK <= now):
            self.network.take(self.looped[0], self.machine)

    def later(self, seconds: float, call: Callable[[], None]) -> None:
        """Do something later, unless power is lost before."""
        self.world.schedule_timer(self.world.now + seconds, self.machine, partial(self._later, call))

    def _later(self, call: Callable[[], None]) -> None:
        if self.powered:
            call()

    # -- keep-alive -------------------------------------------------------------------------------

    def keep_alive(self, connection: Connection) -> None:
        """Ask a silent peer now and then whether it is still there, if the program wants that."""
        if connection.idle is not None and not connection.reset:
            connection.watch += 1
            watch = connection.watch
            wait = max(connection.heard + connection.idle[0] - self.world.now, 0.001)
            self.later(wait, lambda: self._ask(connection, watch, 0))

    def _ask(self, connection: Connection, watch: int, unanswered: int) -> None:
        if connection.reset or connection.closed or connection.idle is None or connection.watch != watch:
            return
        after, every, most = connection.idle
        other = connection.other
        if self.world.now - connection.heard < after and not unanswered:
            self.keep_alive(connection)
        elif other is not None and self.reaches(other.stack.machine):
            if not other.stack.powered or other.reset:
                connection.fail(ECONNRESET)
                return
            connection.heard = self.world.now
            self.keep_alive(connection)
        elif unanswered >= most:
            connection.fail(ETIMEDOUT)
        else:
            self.later(every, lambda: self._ask(connection, watch, unanswered + 1))

    # -- datagrams --------------------------------------------------------------------------------

    def send_datagram(self, source: Endpoint, target: Endpoint, data: bytes) -> None:
        """Send one.

        Raises:
            OSError: nobody has such an address.
        """
        if machine_at(self.world, self.machine, target[0]) is None:
            self.raise_error(ENETUNREACH)
        if self.crosses(target[0]):
            self.transmit(Segment(DATAGRAM, source, target, self, 0, data))

    def _datagram(self, segment: Segment) -> None:
        address, port = segment.target
        sockets = [socket for socket in self.datagrams.get(port, ()) if socket.takes(address, segment.source)]
        if sockets:
            sockets[-1].datagram(segment.source, segment.data)
        else:
            self.transmit(Segment(UNREACHABLE, segment.target, segment.source, self))

    def _unreachable(self, segment: Segment) -> None:
        for socket in self.datagrams.get(segment.target[1], ()):
            if socket.peer == segment.source:
                socket.fail(ECONNREFUSED)

    def source_endpoint(self, bound: Endpoint, target: str) -> Endpoint:
        """The endpoint that something sent from a bound socket comes from."""
        address, port = bound
        return (source_for(self.machine, target) if address in ANYWHERE else address), port

    # -- the end ----------------------------------------------------------------------------------

    def process_killed(self) -> None:
        """The process is gone: its sockets are closed, as by itself, in the order in which they were made."""
        for socket in list(self.sockets.values()):
            socket.release()
        self._empty()

    def process_ended(self) -> None:
        """The process has ended by itself: the same, and it learns of it."""
        for socket in list(self.sockets.values()):
            socket.close()
        self._empty()

    def _empty(self) -> None:
        self.listeners.clear()
        self.datagrams.clear()
        self.sockets.clear()

    @staticmethod
    def raise_error(error: int) -> None:
        """Raise an error as the operating system does."""
        raise OSError(error, os.strerror(error))
