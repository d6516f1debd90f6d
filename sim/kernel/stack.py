"""The network stack of one machine: its ports and connections, and the routing of segments to them."""

from collections import deque
from collections.abc import Callable
from errno import EADDRINUSE, EADDRNOTAVAIL, ECONNREFUSED, ENETUNREACH
from functools import partial
from socket import getdefaulttimeout
from typing import TYPE_CHECKING, Any

from .address import ANYWHERE, Endpoint, find_own_addresses, is_loopback, machine_at, source_for
from .descriptors import FIRST_DESCRIPTOR, DescriptorTable
from .errors import check_socket_timeout, raise_errno
from .localhost import FIRST_EPHEMERAL, LAST_EPHEMERAL, TCP, UDP, is_local
from .options import DATAGRAM_BUFFER
from .ports import conflict, share_port
from .segment import ACK, DATAGRAM, RST, SYN, SYN_ACK, UNREACHABLE, Segment
from .tcp import TcpConnection, TcpListener

if TYPE_CHECKING:
    from .datagram_socket import DatagramSocket
    from .interface import KernelHost
    from .socket import SimSocket

__all__ = ["DATAGRAM_BUFFER", "FIRST_DESCRIPTOR", "LOOPBACK", "NetworkStack"]

LOOPBACK = 0.000_02
"""The latency of the loopback interface, in seconds."""

_FIRST_TWIN_PORT = (FIRST_EPHEMERAL + LAST_EPHEMERAL) // 2
"""A twin has the address of its original, so only their ports distinguish their connections."""


class NetworkStack:
    """The network part of a machine's kernel."""

    def __init__(self, machine: KernelHost) -> None:
        self.machine = machine
        self.world = machine.world
        self.network = machine.world.network
        self.localhost = self.network.localhost
        self.connections: dict[tuple[Endpoint, Endpoint], TcpConnection] = {}
        self.listeners: dict[int, list[TcpListener]] = {}
        self.datagrams: dict[int, list[DatagramSocket]] = {}
        self.bound: dict[SimSocket, None] = {}
        """The sockets that have a port."""
        self.descriptors = DescriptorTable(self._count_files, lambda: not machine.disk.legacy)
        self.sockets = self.descriptors.open
        self.limits: dict[int, tuple[int, int]] = {}
        """The resource limits that the running process has set, other than the one on descriptors."""
        self.looped: deque[Any] = deque()
        """Loopback segments that have been sent but not yet received."""
        self.connected = self.refused = 0
        """How many of this machine's connection attempts have succeeded, and how many were refused."""
        self.attempted = 0
        self.last_attempt = "", 0
        """The host and the port of the latest connection attempt."""
        self.created = 0
        """The number of connections so far, in both directions."""
        self.accepted_in = -1
        """The number of the machine's latest slice that has accepted a connection."""
        self.next_port = FIRST_EPHEMERAL if machine.identity is machine else _FIRST_TWIN_PORT
        self.ephemeral: set[int] = set()
        """The ports that this kernel has chosen."""
        self.default_timeout = getdefaulttimeout()
        """The timeout of the running process's new sockets, in seconds."""

    def set_default_timeout(self, seconds: float | None) -> None:
        """Simulate `socket.setdefaulttimeout`."""
        self.default_timeout = check_socket_timeout(seconds)

    def _count_files(self) -> int:
        files = self.machine.files
        return len(files.open) if files is not None and files.alive else 0

    # -- ports ------------------------------------------------------------------------------------

    def local_address(self, address: str) -> None:
        """Check that an address belongs to this machine.

        Raises:
            OSError: The address is not local.
        """
        if address not in ANYWHERE and not is_loopback(address) and address not in find_own_addresses(self.machine):
            raise_errno(EADDRNOTAVAIL)

    def claim(self, socket: SimSocket, address: str, port: int) -> int:
        """Return the port to bind to: `port` itself, or a free ephemeral port if it is 0.

        Raises:
            OSError: The port is in use.
        """
        if not port:
            port = self._find_free_port()
        elif any(conflict(socket, other, address, port) for other in self.bound):
            raise_errno(EADDRINUSE)
        self.bound[socket] = None
        return port

    def _find_free_port(self) -> int:
        # On a shared localhost, only the port distinguishes the sockets of two hosts.
        counter = self.localhost if self.localhost.shared else self
        stacks = [self]
        if self.localhost.shared:
            stacks = [machine.stack for machine in self.world.machines.values() if machine.stack is not None]
        for _ in range(FIRST_EPHEMERAL, LAST_EPHEMERAL):
            port = counter.next_port
            counter.next_port = port + 1 if port < LAST_EPHEMERAL else FIRST_EPHEMERAL
            if not any(other.bound is not None and other.bound[1] == port for stack in stacks for other in stack.bound):
                self.ephemeral.add(port)
                self.localhost.ephemeral.add(port)
                return port
        return raise_errno(EADDRINUSE)

    def listen(self, listener: TcpListener, port: int) -> None:
        """Accept connections on a port from now on."""
        self.listeners.setdefault(port, []).append(listener)
        self.localhost.add_listener(TCP, listener.socket)

    def is_listening(self, protocol: str, port: int) -> bool:
        """Return True if a socket receives connections or datagrams on a port."""
        return bool(self.listeners.get(port) if protocol == TCP else self.datagrams.get(port))

    def unlisten(self, listener: TcpListener, port: int) -> None:
        """Stop listening, and reset the connections that were not accepted yet."""
        self.listeners[port].remove(listener)
        if not self.listeners[port]:
            del self.listeners[port]
        for connection in listener.queue:
            connection.abort()
        for connection in [connection for connection in self.connections.values() if connection.listener is listener]:
            self.forget(connection)

    def connect(self, socket: SimSocket, local: Endpoint, remote: Endpoint) -> TcpConnection:
        """Start a connection attempt.

        Raises:
            OSError: No host has the address, or these two endpoints are already connected.
        """
        target = self._route(TCP, remote)
        if (local, remote) in self.connections:
            raise_errno(EADDRNOTAVAIL)
        connection = TcpConnection(self, local, remote, target)
        connection.socket = socket
        self.connections[local, remote] = connection
        self.attempted += 1
        self.last_attempt = target.name, remote[1]
        connection.connect()
        return connection

    def forget(self, connection: TcpConnection) -> None:
        """Unregister a connection, unless a newer one between the same endpoints has replaced it."""
        if self.connections.get((connection.local, connection.remote)) is connection:
            del self.connections[connection.local, connection.remote]

    # -- the network ------------------------------------------------------------------------------

    @property
    def powered(self) -> bool:
        """False once the machine has lost power.  A reboot creates a new stack."""
        return self.machine.stack is self

    def hears(self, other: NetworkStack) -> bool:
        """Return True if a segment from `other` could reach this machine now."""
        return other.machine.stack is other and not self.network.is_cut(other.machine.name, self.machine.name)

    def reaches(self, machine: KernelHost) -> bool:
        """Return True if `machine` has power and the links in both directions are intact."""
        here, there = self.machine.name, machine.name
        return machine.powered and not self.network.is_cut(here, there) and not self.network.is_cut(there, here)

    def _route(self, protocol: str, target: Endpoint) -> KernelHost:
        """Return the machine that gets a connection attempt or a datagram, or raise ENETUNREACH."""
        owner = self._find_owner(protocol, target)
        if self.network.twins is None:
            return owner
        return self.network.twins.route_packet(self.machine, owner, target[1], is_datagram=protocol == UDP)

    def _find_owner(self, protocol: str, target: Endpoint) -> KernelHost:
        if self.localhost.shared and is_local(target[0]):
            owner = self.localhost.find_owner(protocol, target)
            if owner is not None:
                return self.world.machines[owner]
        return machine_at(self.world, self.machine, target[0]) or raise_errno(ENETUNREACH)

    def _route_answer(self, segment: Segment) -> KernelHost:
        """Return the machine that gets the kernel's answer to a segment."""
        if self.localhost.shared or not is_local(segment.source[0]):
            return segment.stack.machine
        return self.machine

    def leaves_host(self, target: KernelHost, data: object) -> bool:
        """Pass the `send` boundary for a send to `target`.  Return False if a fault killed the program there.

        `data` is None if it is encrypted, because it then differs from run to run.
        """
        machine = self.machine
        if machine.armed:
            handle = machine.handle
            machine.addressee = target.identity.name
            self.world.targeting.hit(machine, "send", peer=machine.addressee, body=data)
            return machine.handle is handle
        return True

    def transmit(self, segment: Segment, target: KernelHost) -> None:
        """Send a segment to `target`."""
        machine = self.machine
        if machine.stack is not self:
            return
        machine.sends += 1
        segment.sent = self.world.now
        self.network.carry(machine, target, segment)

    def arrive(self, segment: Segment) -> None:
        """Handle an incoming segment."""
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
            self._on_syn(segment, connection)
        elif connection is None:
            if not self._is_time_wait(segment):
                self.refuse(segment)
        elif connection.listener is None:
            connection.arrive(segment)
        elif segment.origin is not None and segment.origin is connection.other:
            if segment.origin.other is connection:
                self._admit(connection, connection.listener, segment)
            elif not self._is_time_wait(segment):  # an old SYN has opened this end, and the segment acknowledges an earlier one
                self.refuse(segment)

    def refuse(self, segment: Segment) -> None:
        """Answer a segment with a reset."""
        answers = None if segment.kind == ACK else segment  # TCP never retransmits a bare acknowledgement
        self.transmit(
            Segment(RST, segment.target, segment.source, self, about=segment.origin, answers=answers), self._route_answer(segment)
        )

    def _is_time_wait(self, segment: Segment) -> bool:
        """Return True for a late or duplicate segment of a cleanly closed connection, which TIME_WAIT would absorb."""
        here = segment.origin.other if segment.origin is not None else None
        return here is not None and here.other is segment.origin and here.stack is self and here.ended and here.finished and not here.reset

    def _on_syn(self, segment: Segment, connection: TcpConnection | None) -> None:
        """Handle a SYN.  It may be a stale duplicate, and `connection` may already use the same endpoints."""
        caller = segment.origin
        assert caller is not None
        if connection is None:
            self._handshake(segment)
        elif connection.attempting:
            connection.arrive(segment)
        elif connection.listener is not None:
            if connection.other is caller:
                connection.answer(segment)
            else:  # the earlier handshake never completed
                self.forget(connection)
                self._handshake(segment)
        elif connection.other is not caller and caller.attempting:
            # The peer has rebooted and reused its port.  It will answer this ACK with a reset and then retry.
            connection.is_dropped = False  # the SYN has opened the path between these ports again
            answer = Segment(ACK, segment.target, segment.source, self, origin=connection, about=connection.other, answers=segment)
            self.transmit(answer, self._route_answer(segment))

    def _handshake(self, segment: Segment) -> None:
        listener = self._find_listener(segment.target, segment.source)
        self._note_attempt(TCP, segment, has_socket=listener is not None)
        if listener is None:
            self.refuse(segment)
        elif listener.full:
            self.lost(segment)
        else:
            connection = TcpConnection(self, segment.target, segment.source, self._route_answer(segment))
            connection.listener = listener
            connection.other = segment.origin
            self.connections[segment.target, segment.source] = connection
            caller = segment.origin
            if caller is not None and caller.socket is not None:
                connection.capacity = listener.socket.options.capacity_to(caller.socket.options)
                caller.capacity = caller.socket.options.capacity_to(listener.socket.options)
            connection.answer(segment)

    def _note_attempt(self, protocol: str, segment: Segment, *, has_socket: bool) -> None:
        sender, receiver = segment.stack.machine.identity.name, self.machine.identity.name
        if has_socket:
            self.localhost.note_reached(sender, receiver, protocol, segment.target[1])
        else:
            self.localhost.note_refused(sender, receiver, protocol, segment.target)

    def _admit(self, connection: TcpConnection, listener: TcpListener, segment: Segment) -> None:
        """Complete a passive handshake and queue the connection for `accept`."""
        if listener.full:
            self.lost(segment)
            return
        connection.accepted()
        listener.queue.append(connection)
        if segment.kind != ACK:
            connection.arrive(segment)
        listener.socket.wake(readers=True, writers=False)

    def _find_listener(self, target: Endpoint, source: Endpoint) -> TcpListener | None:
        """Return the listener for an address.  An exact match beats a wildcard, and an IPv4 wildcard beats a dual-stack one."""
        address, port = target
        v6 = ":" in address
        listeners = self.listeners.get(port, ())
        for wanted in (address, ANYWHERE[v6]):
            matching = [item for item in listeners if item.address == wanted]
            if matching:
                return share_port(matching, source)
        if v6:
            return None
        dual_stack = [item for item in listeners if item.address == "::" and not item.v6_only]
        if not dual_stack:
            return None
        return share_port(dual_stack, source)

    def lost(self, segment: Segment) -> None:
        """Report a dropped segment to its sender, which will retransmit it.  If it is an answer, the segment that it answers is lost."""
        if segment.answers is not None:
            self.lost(segment.answers)
        elif segment.origin is not None and (segment.stack.powered or segment.kind == SYN_ACK):
            segment.origin.lost(segment)

    def catch_up(self, *, at_once: bool) -> None:
        """Deliver pending loopback segments before a program polls its sockets.

        With `at_once`, deliver all of them, because loopback is synchronous on Linux.  Otherwise deliver those that became due while the
        program was blocked.  Waiting tasks are still woken with a delay, so that two tasks talking to each other advance time.
        """
        now = self.world.now + self.machine.clock.blocked
        while self.looped and self.powered and (at_once or self.looped[0].sent + LOOPBACK <= now):
            self.network.take(self.looped[0], self.machine)

    def later(self, seconds: float, call: Callable[[], None]) -> None:
        """Schedule `call` after `seconds`.  A power loss cancels it."""
        self.world.schedule_timer(self.world.now + seconds, self.machine, partial(self._later, call))

    def _later(self, call: Callable[[], None]) -> None:
        if self.powered:
            call()

    # -- datagrams --------------------------------------------------------------------------------

    def send_datagram(self, source: Endpoint, target: Endpoint, data: bytes) -> None:
        """Send a datagram.

        Raises:
            OSError: No host has the target address.
        """
        receiver = self._route(UDP, target)
        if self.leaves_host(receiver, data):
            self.transmit(Segment(DATAGRAM, source, target, self, 0, data), receiver)

    def _datagram(self, segment: Segment) -> None:
        address, port = segment.target
        sockets = [socket for socket in self.datagrams.get(port, ()) if socket.takes(address, segment.source)]
        self._note_attempt(UDP, segment, has_socket=bool(sockets))
        if not sockets:
            self.transmit(Segment(UNREACHABLE, segment.target, segment.source, self), self._route_answer(segment))
            return
        sockets = [socket for socket in sockets if socket.peer is not None] or sockets
        receiver = sockets[-1]
        if receiver.options.reuse_port:
            receiver = share_port([socket for socket in sockets if socket.bound == receiver.bound], segment.source)
        receiver.datagram(segment.source, segment.data, segment.stack.machine)

    def _unreachable(self, segment: Segment) -> None:
        for socket in self.datagrams.get(segment.target[1], ()):
            if socket.peer == segment.source:
                socket.fail(ECONNREFUSED)

    def source_endpoint(self, bound: Endpoint, target: str) -> Endpoint:
        """Return the source endpoint for a send from `bound` to `target`."""
        address, port = bound
        return (source_for(self.machine, target) if address in ANYWHERE else address), port

    # -- process exit -----------------------------------------------------------------------------

    def mark_streams_cut(self) -> None:
        """Record that a process is ending, so the streams that are still open may lack their end."""
        for connection in self.connections.values():
            if not connection.finished:
                connection.is_cut = True

    def process_killed(self) -> None:
        """Release the sockets of a killed process, in order of creation."""
        self.mark_streams_cut()
        for description in list(self.descriptors.live):
            description.release()
        self._empty()

    def process_ended(self) -> None:
        """Close the sockets of a process that exited by itself."""
        self.mark_streams_cut()
        live = self.descriptors.live
        for description in live:
            description.fence()  # closing delivers loopback segments, which must not wake the threads of the dead process
        while live:
            description = next(iter(live))
            self.catch_up(at_once=not description.awaited)
            if description in live:  # a fault at a delivery may have released everything
                del live[description]
                description.release()
        self._empty()

    def _empty(self) -> None:
        self.listeners.clear()
        self.datagrams.clear()
        self.bound.clear()
        self.limits.clear()
        self.descriptors.clear()
        self.default_timeout = getdefaulttimeout()
