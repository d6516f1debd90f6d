"""The network: directed links with a base latency, noise and cuts.

A message's latency, loss and duplication are decided when it is sent.  Its arrival is then an event in the world's heap.  A **cut** is
directed and reference-counted, so overlapping partitions end independently.  A message is lost if its link is cut when it is sent or when
it arrives.  Faults can also delay, drop, duplicate or hold the messages of a link (see `link_effects.py`).
`twins.py` decides which copy of a host that runs twice gets a message.

Without noise or faults, every link has the same latency, loses nothing and preserves order.
"""

from bisect import bisect
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from errno import errorcode
from heapq import heappush
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol
from weakref import proxy

from ...properties.history import Value
from ...properties.values import CopyError, restore
from ..kernel.address import has_left
from ..kernel.localhost import Localhost
from ..kernel.segment import DATA, DATAGRAM, FIN, UNREACHABLE, Segment
from ..kernel.stack import LOOPBACK
from ..machine import Delivery, MachineWorld, UnknownHost
from ..noise import LATENCY, LEAST_REORDERING, keyed_integer
from ..recording.digest import Tag
from ..recording.payload import REQUEST, SEGMENT, capture, describe_unfit, encode_immutable
from ..recording.plaintext import Ciphertext
from ..recording.trace import TRACED_BYTES, ServerSegment, TracedEnding, TracedSegment
from . import broadcasts
from .corruption import corrupt_value
from .cuts import Cuts, Link, LinkSet
from .link_effects import ActiveLinkEffects, LinkEffect
from .twins import Pair, TwinRoutes

if TYPE_CHECKING:
    from ..kernel.tcp import TcpConnection
    from ..machine import Machine

__all__ = ["ARRIVAL", "LATENCY", "Network"]

ARRIVAL = 2
"""The rank of message arrivals among the kinds of event (see `sim/world.py`)."""

_BUS_OFFSET = 10_000
"""The distance from the port of a node of Redis Cluster to the port of its bus."""


class _World(MachineWorld, Protocol):
    heap: list[Any]

    @property
    def note(self) -> Callable[[tuple[object, ...]], None]: ...
    def schedule_delivery(self, time: float, source: int, sequence: float, message: Delivery, target: Machine) -> None: ...


class _Undecided(NamedTuple):
    """A message that may be part of a partial broadcast.

    `receivers` holds every host that the sender addressed at that instant, and is complete only afterwards.  `sends` is the sender's send
    count, and `longest` is the longest delay in seconds.
    """

    message: Delivery
    target: Machine
    receivers: Mapping[str, int]
    sends: int
    rate: float
    longest: float


class Network:
    """All links between the machines of one world.  A link has a direction, and is a pair of host names: `(sender, receiver)`."""

    def __init__(self, world: _World) -> None:
        self._world = world
        self._arrive = self.arrive  # bound once, and not for every message
        self._cuts = Cuts()
        self._cut_senders = self._cuts.receivers  # a dictionary, because each message tests it
        self._troubles: dict[Link, ActiveLinkEffects] = {}
        self._affected: Counter[tuple[str, str, str]] = Counter()
        self._dropped_ends: list[TcpConnection] = []
        self.traps: list[Callable[[TcpConnection], str]] = []
        """The faults that wait for a data segment.  Each gets its sending end, and may return a reason to drop it."""
        self._is_uncut: Callable[[str, str, int], bool] | None = None
        self.twins: TwinRoutes | None = None
        """None until the first twin, so that other runs pay nothing."""
        self.latency = LATENCY
        self.localhost = Localhost(shared=world.config.shared_localhost)
        self.sent = 0
        self.delivered = 0
        self.dropped = 0

    def dissolve(self) -> None:
        """Break the reference cycles to itself and its world.  See `World.dissolve`."""
        self._world = proxy(self._world)
        del self._arrive
        self.traps.clear()
        self.twins = None
        self._dropped_ends.clear()

    def count_affected(self, how: str, links: Iterable[Link]) -> int:
        """Return how many messages on these links were affected so far.

        `how` is the reason for a drop, such as `cut` or `lost`.  On a link with an active fault it can also be `sent`, `duplicated`,
        `late`, `corrupt` or `partial broadcast`.
        """
        if isinstance(links, LinkSet):  # most links of a large partition carry nothing
            return sum(count for (why, sender, to), count in self._affected.items() if why == how and (sender, to) in links)
        return sum(self._affected[how, sender, to] for sender, to in links)

    def _note_affected(self, how: str, message: Delivery) -> None:
        self._affected[how, *self._name_link(message.sender, message.to)] += 1

    # -- twins ------------------------------------------------------------------------------------

    def route_twin(self, twin: Machine) -> Pair:
        """Return the pair of a twin and its original, whose sides decide the routes to them."""
        if self.twins is None:
            self.twins = TwinRoutes(self._world.machines)
        return self.twins.find_pair(twin)

    def send_to_copies(self, machine: Machine, to: str, body: Value, form: int, request: int) -> None:
        """Send a message to each copy of the host called `to` that it should reach."""
        assert self.twins is not None
        first, *others = self.twins.list_receivers(machine, to, form)
        self.send(machine, first, body, form, request)
        for other in others:
            machine.sends += 1  # each arrival needs a key of its own
            self.send(machine, other, body, form, request)

    def _name_link(self, sender: str, to: str) -> Link:
        """Return the link whose faults apply between two hosts.  A twin has the links of its original."""
        if self.twins is None:
            return sender, to
        return self.twins.name_identity(sender), self.twins.name_identity(to)

    def _name_peer(self, message: Delivery) -> str:
        return self._name_link(message.sender, message.to)[0]

    # -- cuts -------------------------------------------------------------------------------------

    def cut(self, links: Iterable[Link]) -> None:
        """Add one cut to each directed link."""
        self._cuts.add(links)

    def heal(self, links: Iterable[Link]) -> None:
        """End one cut of each link."""
        self._cuts.remove(links)

    def heal_all(self) -> None:
        """End every cut."""
        self._cuts.clear()

    def is_cut(self, sender: str, to: str) -> bool:
        """Return True if the link from `sender` to `to` is cut."""
        if self.twins is None:
            return self._cuts.has(sender, to)
        return self._cuts.has(*self._name_link(sender, to)) or self.twins.separates(sender, to)

    def find_separated(self, host: str) -> frozenset[str]:
        """Return the hosts whose link from or to `host` is cut."""
        return self._cuts.find_separated(host)

    @property
    def cuts(self) -> tuple[Link, ...]:
        """The links that are cut now, sorted."""
        return self._cuts.list_links()

    # -- link faults ------------------------------------------------------------------------------

    def trouble(self, links: Iterable[Link], trouble: LinkEffect) -> None:
        """Apply the effect of a fault to directed links."""
        for link in links:
            self._troubles.setdefault(link, ActiveLinkEffects(self._world.noise.amount)).add(trouble)

    def calm(self, links: Iterable[Link], trouble: LinkEffect) -> None:
        """Remove the effect of a fault from directed links.  Held messages are released in the order of sending."""
        for link in links:
            troubled = self._troubles[link]
            troubled.remove(trouble)
            if not troubled.hold:
                for message, target, sender, count in troubled.held:
                    self._world.schedule_delivery(self._world.now + self.latency, sender, count, message, target)
                troubled.held.clear()
            if not troubled:
                del self._troubles[link]

    # -- connection faults ------------------------------------------------------------------------

    def drop_connection(self, *ends: TcpConnection) -> None:
        """Drop all segments of the connection with these ends from now on, including those in flight."""
        for end in ends:
            end.drop()
        self._dropped_ends += ends

    def list_dropped_ends(self) -> list[TcpConnection]:
        """Return the ends of dropped connections that a program still takes for open."""
        return [end for end in self._dropped_ends if end.stack.powered and not (end.closed or end.reset)]

    def _intercept(self, message: Delivery) -> bool:
        """Drop an arriving segment if its connection is dropped, or if a fault has waited for it.  Return True if it is gone."""
        segment: Segment = message.body
        if segment.is_dropped:
            self._drop(message, "connection-drop")
            return True
        if segment.origin is None or not segment.data:
            return False
        for trap in self.traps:
            if why := trap(segment.origin):
                self._drop(message, why)
                return True
        return False

    # -- messages ---------------------------------------------------------------------------------

    def send(self, machine: Machine, to: str, body: Value, form: int, request: int) -> None:
        """Send a message from `machine` to the host called `to`."""
        world = self._world
        target = world.machines.get(to)
        if target is None:
            raise UnknownHost(f"{machine.name} sends to {to!r}, but this world has only {', '.join(world.machines)}")
        log = world.event_log
        payload = None if type(body) is dict else encode_immutable(body)
        is_snapshot = payload is None
        if payload is None:
            try:
                body, payload = capture(body)
            except CopyError as error:
                log.fail(describe_unfit(f"{machine.name} sends {to} the message", body, error))
                return
        self.sent += 1
        now = world.now
        log.index = index = log.index + 1
        world.note((Tag.SEND, now, machine.index, target.index, machine.sends, form, payload))
        message = Delivery(machine.name, to, body, form, request, index, now, is_snapshot)
        if form == REQUEST:
            machine.asked_at = now
        if log.trace is not None:
            log.traced(index, "send", machine.name, None, {"to": to, "body": body, "boundary": machine.sends})
        if self._cut_senders or self._troubles or not world.noise.quiet or machine.clock.send_delay or self.twins:
            self._route(machine, target, message, len(payload))
        else:  # the common case: no fault or noise can affect it
            heappush(world.heap, (now + self.latency, ARRIVAL, machine.index, machine.sends, self._arrive, (message, target)))

    def carry(self, machine: Machine, target: Machine, segment: Segment) -> None:
        """Send a TCP segment or UDP datagram from `machine` to `target`."""
        world = self._world
        self.sent += 1
        log = world.event_log
        log.index = index = log.index + 1
        world.note((Tag.SEND, world.now, machine.index, target.index, machine.sends, SEGMENT, segment.recorded()))
        message = Delivery(machine.name, target.name, segment, SEGMENT, 0, index, world.now)
        if machine.asked_at < world.now:
            if segment.kind == DATA:
                machine.asked_before, machine.asked_at = machine.asked_at, world.now
        elif _ends_conversation(segment):  # the data was a goodbye, such as that of TLS, which needs no reply
            machine.asked_at = machine.asked_before
        if log.trace is not None:
            log.traced(index, "send", machine.name, None, {"to": target.name, **self._describe_segment(message), "boundary": machine.sends})
        if machine is target:
            machine.kernel().looped.append(message)
            world.schedule_delivery(world.now + LOOPBACK, machine.index, machine.sends, message, target)
        else:
            self._route(machine, target, message, segment.size)

    def _route(self, machine: Machine, target: Machine, message: Delivery, size: int) -> None:
        """Apply cuts, link faults and noise to a message, and schedule its arrival unless it is lost or held."""
        world, to, now = self._world, target.name, message.sent
        if (self._cut_senders or self.twins) and self.is_cut(machine.name, to):
            self._drop_at_cut(message)
            return
        noise = world.noise
        troubled = self._troubles.get(self._name_link(machine.name, to)) if self._troubles else None
        leaves = now + machine.clock.send_delay
        if troubled is None and noise.quiet:
            heappush(world.heap, (leaves + self.latency, ARRIVAL, machine.index, machine.sends, self.arrive, (message, target)))
            return
        if troubled is not None:
            self._note_affected("sent", message)
            if troubled.hold:
                troubled.held.append((message, target, machine.index, machine.sends))
                return
        if machine.send_time != now:
            machine.send_time = now
            machine.send_ordinals = {to: 1}
            ordinal = 0
        else:
            ordinal = machine.send_ordinals.get(to, 0)
            machine.send_ordinals[to] = ordinal + 1
        amount = noise.amount if troubled is None else troubled.noise
        delay, drop, duplicate = noise.message(machine.name, to, machine.incarnation, now, ordinal, self.latency, amount)
        if drop:
            self._drop(message, "lost")
            return
        arrives = leaves + self.latency + delay
        if troubled is not None:
            arrives += troubled.lag(now, size)
            if troubled.stragglers and self._is_late(message, ordinal, troubled.stragglers):
                arrives += troubled.straggler_delay
                self._note_affected("late", message)
            elif delay >= LEAST_REORDERING * self.latency:
                self._note_affected("late", message)
            if duplicate is not None:
                duplicate += troubled.copy_delay
                self._note_affected("duplicated", message)
            if troubled.corrupt and not self._corrupt(message, ordinal, troubled.corrupt):
                return
        if troubled is not None and troubled.partial and target.role == "system":
            undecided = _Undecided(message, target, machine.send_ordinals, machine.sends, troubled.partial, troubled.broadcast_delay)
            heappush(world.heap, (arrives, ARRIVAL, machine.index, machine.sends, self._decide_broadcast, undecided))
        else:
            heappush(world.heap, (arrives, ARRIVAL, machine.index, machine.sends, self.arrive, (message, target)))
        if duplicate is not None:
            copy = Delivery(machine.name, to, message.body, message.form, message.request, message.index, now, message.is_snapshot)
            # Adding 0.5 keeps the key unique, and puts the copy second if both arrive at once.
            world.schedule_delivery(arrives + duplicate, machine.index, machine.sends + 0.5, copy, target)

    def _decide_broadcast(self, undecided: _Undecided) -> None:
        """Drop, delay or deliver part of a broadcast.  This is decided on arrival, when all its receivers are known."""
        world, message = self._world, undecided.message
        sender = world.machines[message.sender]
        receivers = [name for name in undecided.receivers if world.machines[name].role == "system"]
        member = sender.role == "system"
        missed, lateness = broadcasts.decide_broadcast(world.seed, sender.name, message.sent, receivers, member=member, rate=undecided.rate)
        if message.to in missed:
            self._drop(message, "partial broadcast")
        elif delay := lateness * undecided.longest:
            self._note_affected("partial broadcast", message)
            world.schedule_delivery(world.now + delay, sender.index, undecided.sends, message, undecided.target)
        else:
            self.arrive((message, undecided.target))

    def _is_late(self, message: Delivery, ordinal: int, rate: float) -> bool:
        """Return True if the message is in the fraction `rate` that is delayed."""
        return keyed_integer(self._world.seed, "straggle", message.sender, message.to, message.sent, ordinal) & 0xFFFF_FFFF < rate * 2**32

    def _corrupt(self, message: Delivery, ordinal: int, rate: float) -> bool:
        """Corrupt the message with probability `rate`.  Return False if it is a segment, which its checksum causes to be dropped."""
        number = keyed_integer(self._world.seed, "corrupt", message.sender, message.to, message.sent, ordinal)
        if (number & 0xFFFF_FFFF) >= rate * 2**32:
            return True
        if message.form == SEGMENT:
            self._drop(message, "corrupt")
            return False
        message.body = corrupt_value(message.body, number >> 32)
        self._note_affected("corrupt", message)
        return True

    def arrive(self, item: tuple[Delivery, Machine], *, held: bool = False) -> None:
        """Deliver a message.  Drop it if its link is cut or the receiver is dead, and queue it if the receiver is paused.

        `held` marks a queued message that is delivered on resume.  It has already crossed its link.
        """
        message, target = item
        if (self._cut_senders or self.twins) and not held and self.is_cut(message.sender, message.to):
            self._drop_at_cut(message)
            return
        world = self._world
        if message.form == SEGMENT:
            self._on_segment(message, target)
            return
        handle = target.handle
        if handle is None:
            self._drop(message, "dead")
            return
        if target.paused:
            target.held.append(message)
            target.affected["delayed"] += 1
            return
        target.deliveries += 1
        if target.armed:
            world.targeting.hit(target, "deliver", peer=self._name_peer(message), body=message.body)
            if target.handle is not handle:
                self._drop(message, "dead")
                return
        self.delivered += 1
        if message.sender != message.to:
            target.heard_at = world.now
            sender = world.machines.get(message.sender)
            if sender is not None and sender.clock.highest_lead:
                target.clock.keep_causal_order(sender.clock, world.now - message.sent)
        log = world.event_log
        log.index = index = log.index + 1
        world.note((Tag.DELIVER, world.now, message.index - bisect(log.unhashed, message.index), target.index))
        if log.trace is not None:
            detail = {"sender": message.sender, "body": message.body, "sent": message.sent, "boundary": target.deliveries}
            log.traced(index, "deliver", message.to, message.cause, detail)
        if self.twins is not None:
            self.twins.count_traffic(message)
            message = self.twins.disguise(message)
        if message.is_snapshot:
            message.body = restore(message.body)
        if handle.arrive(message):
            world.run(target)

    def _on_segment(self, message: Delivery, target: Machine) -> None:
        """Deliver a segment, unless it is a loopback segment that `take` has delivered early."""
        if message.sender != message.to:
            self._deliver_segment(message, target)
        elif message.body.stack.looped and message.body.stack.looped[0] is message:  # loopback preserves order
            self.take(message, target)

    def take(self, message: Delivery, target: Machine) -> None:
        """Deliver the oldest pending loopback segment of `target`."""
        message.body.stack.looped.popleft()
        self._deliver_segment(message, target)

    def _deliver_segment(self, message: Delivery, target: Machine) -> None:
        """Pass a segment to the kernel of `target`, or drop it if the machine has no power."""
        world, segment = self._world, message.body
        if self._dropped_ends and segment.is_dropped:  # it never reaches the host, so it is not an injection point
            self._drop(message, "connection-drop")
            return
        if has_left(target, segment.target[0]):
            self._drop(message, "moved")
            return
        target.deliveries += 1
        if target.armed and target.alive:
            world.targeting.hit(target, "deliver", peer=self._name_peer(message), body=None if segment.secret else segment.data or None)
        if (self.traps or self._dropped_ends) and self._intercept(message):
            return
        if not target.powered:
            self._drop(message, "dead")
            return
        self.delivered += 1
        if segment.data and message.sender != message.to:
            target.heard_at = world.now
            sender = world.machines.get(message.sender)
            if sender is not None and sender.clock.highest_lead:
                target.clock.keep_causal_order(sender.clock, world.now - message.sent)
        log = world.event_log
        log.index = index = log.index + 1
        world.note((Tag.DELIVER, world.now, message.index - bisect(log.unhashed, message.index), target.index))
        if log.trace is not None:
            detail = {"sender": message.sender, **self._describe_segment(message), "sent": message.sent, "boundary": target.deliveries}
            log.traced(index, "deliver", message.to, message.cause, detail)
        if self.twins is not None and segment.data:
            self.twins.count_traffic(message)
        target.kernel().arrive(segment)

    def _drop_at_cut(self, message: Delivery) -> None:
        """Drop a message that has no link, because of a partition or else because a twin is apart."""
        is_partitioned = self._cuts.has(*self._name_link(message.sender, message.to))
        self._drop(message, "cut" if is_partitioned else "apart")

    def _drop(self, message: Delivery, why: str) -> None:
        world = self._world
        self.dropped += 1
        self._note_affected(why, message)
        log = world.event_log
        log.index = index = log.index + 1
        world.note((Tag.DROP, world.now, message.index - bisect(log.unhashed, message.index), why))
        if log.trace is not None:
            content = self._describe_segment(message) if message.form == SEGMENT else {"body": message.body}
            log.traced(index, "drop", message.to, message.cause, {"sender": message.sender, **content, "why": why})
        if message.form == SEGMENT:
            message.body.stack.lost(message.body)

    def trace_ending(self, end: TcpConnection, error: int) -> None:
        """Add a `TracedEnding` to the last send of a connection's end.  An event of its own would change the indices and the digest."""
        log = self._world.event_log
        if log.trace is None:
            return
        route = end.stack.machine.name, end.local[1], end.remote[1]
        for event in reversed(log.trace):
            segment = event.detail.get("segment") if event.kind == "send" else None
            if isinstance(segment, TracedSegment) and (event.host, segment.source, segment.target) == route:
                unread = None if end.secret and end.buffer else len(end.buffer)
                log.amend(event.index, {"ending": TracedEnding(log.index, self._world.now, errorcode.get(error, ""), unread)})
                return

    def trace_uncut(self, includes: Callable[[str, str, int], bool]) -> None:
        """Keep all the data of a segment in the trace if `includes` accepts its sender, receiver and size in bytes."""
        self._is_uncut = includes

    def _describe_segment(self, message: Delivery) -> dict[str, Value]:
        """Return the details of a trace event that describe a segment.  The data of a database server is kept in full."""
        segment: Segment = message.body
        source, target = segment.source[1], segment.target[1]
        kept = None if self._is_uncut is not None and self._is_uncut(message.sender, message.to, len(segment.data)) else TRACED_BYTES
        if segment.secret:
            return {"body": repr(segment), "segment": self._trace_encrypted(segment, kept)}
        if segment.kind in (DATAGRAM, UNREACHABLE):
            return _segment_detail(segment, kept)
        sender, receiver = self._world.machines[message.sender].program, self._world.machines[message.to].program
        directions = (True, receiver, target, sender, segment.source[0]), (False, sender, source, receiver, segment.target[0])
        for to_server, server, port, client, address in directions:
            if protocol := _find_protocol(server, port, client):
                data = bytes(segment.data)
                ends = protocol, to_server, _name_server(server), _name_server(client), address
                traced = ServerSegment(segment.kind, source, target, segment.sequence, len(data), data, False, *ends)
                return {"body": repr(traced), "segment": traced}
        return _segment_detail(segment, kept)

    def _trace_encrypted(self, segment: Segment, kept: int | None) -> TracedSegment:
        opaque = TracedSegment(segment.kind, segment.source[1], segment.target[1], encrypted=True)
        if not segment.data or segment.origin is None or segment.origin.tls is None:
            return opaque
        log, tls = self._world.event_log, segment.origin.tls
        of_client, of_server = log.plaintext.find_streams(tls.hello)
        stream = of_client if tls.is_client else of_server
        start = segment.sequence - tls.offset
        return stream.add_segment(Ciphertext(log.index, opaque, tls.offset, start, start + len(segment.data), kept))


def _find_protocol(server: object, port: int, client: object) -> str:
    """Return the protocol that the program `server` speaks on a port, or "" if it is not a database server's port."""
    protocol: str = getattr(server, "wire_protocol", "")
    if getattr(server, "port", None) == port:
        return protocol
    if _name_server(server) == _name_server(client) == "redis" and getattr(server, "port", None) == port - _BUS_OFFSET:
        return "redis-bus"
    return ""


def _name_server(program: object) -> str:
    return type(program).__name__.lower() if hasattr(program, "wire_protocol") else ""


def _segment_detail(segment: Segment, kept: int | None) -> dict[str, Value]:
    """Return the details of a trace event that describe a segment."""
    source, target = segment.source[1], segment.target[1]
    traced = TracedSegment(segment.kind, source, target, segment.sequence, len(segment.data), bytes(segment.data[:kept]))
    return {"body": repr(segment), "segment": traced}


def _ends_conversation(segment: Segment) -> bool:
    """Return True for a FIN whose sender has also stopped reading."""
    if segment.kind != FIN or segment.origin is None:
        return False
    return segment.origin.closed or segment.origin.deaf
