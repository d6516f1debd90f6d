"""Faults that break TCP connections while both hosts stay up, as a proxy, a load balancer or a NAT does.

A connection that serves one request is open for milliseconds, so a fault at a fixed time would seldom meet it.  These faults can therefore
wait for a segment.  Their `duration` bounds that wait, and not the damage: a broken connection never works again.

They do not count against the budget, because new connections work at once.  The connections of a twin count as its original's too.
"""

from collections.abc import Callable, Collection
from functools import partial
from random import Random
from typing import Self

import msgspec

from ..base.limits import Hosts
from ..fault import Cast, Fault, FaultMix, FaultOutcome, duration_of, target_of
lazy from ..kernel.tcp import TcpConnection
lazy from ..machine import Machine
lazy from ..world import World

__all__ = ["ConnectionDrop", "ConnectionReset", "connections"]


class _Connections(Fault, frozen=True):
    """The base class of faults that break the target's connections to other hosts."""

    target: str
    connection: int = 0
    segment: int = 0

    def __post_init__(self) -> None:
        if self.connection < 0 or self.segment < 0:
            raise ValueError(f"connection is {self.connection!r} and segment is {self.segment!r}: neither may be negative")
        if self.connection and self.segment:
            raise ValueError("both connection and segment choose the connection to break: set only one of them")

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw mostly faults that wait for an early segment.  The others hit one or all open connections, which may be idle."""
        target = target_of(random, cast)
        if cast.outsiders and random.random() < 0.25:  # clients may talk to an outsider directly
            target = random.choice(cast.outsiders)
        chance = random.random()
        if chance < 0.2:
            return cls(target=target)
        if chance < 0.35:
            return cls(target=target, connection=random.randint(1, 12))
        segment = 1 + int(random.expovariate(random.choice([0.7, 0.15])))
        return cls(target=target, segment=segment, duration=duration_of(random, least=0.5, most=5.0))

    def describe(self) -> str:
        """Return the kind, the target and the choice of connections."""
        if self.segment:
            return f"{self.kind()} {self.target}, at its data segment {self.segment}"
        if self.connection:
            return f"{self.kind()} {self.target}, its open connection {self.connection}"
        return f"{self.kind()} {self.target}, all its open connections"

    def strike(self, world: World) -> FaultOutcome:
        """Break the chosen connections now, or begin to wait for the segment."""
        machines = world.resolve_several(self.target, world.strike_action)
        if not machines:
            return FaultOutcome("nothing")
        names = tuple(machine.name for machine in machines)
        hit = partial(self._kp_hit, world, world.strike_action, world.strike_index)
        if self.segment:
            world.fault_ends.mark_ineffective(world.strike_action)
            trap = _Trap(names, self.segment, self.kind(), hit)
            world.network.traps.append(trap.catch)
            world.end_later(self.duration, partial(world.network.traps.remove, trap.catch))
            return FaultOutcome("struck", names)
        twins = [machine for machine in world.machines.values() if machine.original in machines]
        ends = _list_open([*machines, *twins])
        if not ends:
            return FaultOutcome("nothing", detail="the host has no open connection to another host")
        if self.connection:
            ends = [ends[(self.connection - 1) % len(ends)]]
        for end in ends:
            hit(end)
        return FaultOutcome("struck", names)

    def _kp_hit(self, world: World, action: int, cause: int | None, end: TcpConnection) -> None:
        """Break the connection that has this end, and record that."""
        client, server = _order_ends(end)
        world.fault_ends.mark_effective(action)
        self._kp_break(world, cause, client, server)

    def _kp_break(self, world: World, cause: int | None, client: TcpConnection, server: TcpConnection) -> None:
        raise NotImplementedError


class ConnectionReset(_Connections, frozen=True):
    """TCP connections are reset while both hosts stay up (a restarted proxy, a moved address).

    Both ends can read the data that has arrived, and then get ECONNRESET.  Data in flight is lost, so a request may or may not have been
    executed.  With `half_open`, only the end that connected gets the reset.  The other end still receives the data in flight, and gets
    its reset when it next sends or probes.

    By default the fault hits every connection that is open between the target and another host.  `connection=n` selects the n-th oldest,
    and wraps around.  `segment=n` instead waits for the n-th segment with data to or from the target, for at most `duration` seconds.  That
    segment is lost, and its connection is hit.  Messages of `host.send` use no connection.
    """

    half_open: bool = False

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw the choice of connections.  One reset in four is half-open."""
        return msgspec.structs.replace(super().draw(random, cast), half_open=random.random() < 0.25)

    def describe(self) -> str:
        """Return the kind, the target, the choice of connections, and whether they stay half-open."""
        return super().describe() + (", half-open" if self.half_open else "")

    def _kp_break(self, world: World, cause: int | None, client: TcpConnection, server: TcpConnection) -> None:
        _record(world, "connection-reset", cause, client, server, half_open=self.half_open)
        client.interrupt()
        if not self.half_open:
            server.interrupt()


class ConnectionDrop(_Connections, frozen=True):
    """The packets of TCP connections vanish for good, while new connections work (a NAT or a firewall that has lost its entry).

    Neither end is notified, not even when the other closes.  An end that sends gets ETIMEDOUT after about 925 seconds.  An end that only
    receives waits for ever, unless it has keep-alive or a timeout.  The recovery phase does not repair the connection.

    `connection`, `segment` and `duration` select the connections as for `ConnectionReset`.
    """

    def _kp_break(self, world: World, cause: int | None, client: TcpConnection, server: TcpConnection) -> None:
        _record(world, "connection-drop", cause, client, server)
        world.network.drop_connection(client, server)


class _Trap:
    """Counts the data segments of some hosts, and calls `hit` once, with the sending end of segment number `remaining`."""

    def __init__(self, hosts: Collection[str], remaining: int, kind: str, hit: Callable[[TcpConnection], None]) -> None:
        self._hosts = hosts
        self._remaining = remaining
        self._kind = kind
        self._hit = hit

    def catch(self, end: TcpConnection) -> str:
        """Count an arriving segment.  Return the reason for its loss, or "" if it passes."""
        if not self._remaining or not _is_open(end):
            return ""
        machines = [each.stack.machine for each in _order_ends(end)]
        if not any(machine.name in self._hosts or machine.identity.name in self._hosts for machine in machines):
            return ""
        self._remaining -= 1
        if self._remaining:
            return ""
        self._hit(end)
        return self._kind


def _is_open(end: TcpConnection) -> bool:
    """Return True if an end belongs to a connection between two hosts that no reset, fault or power loss has broken."""
    other = end.other
    if other is None or other.other is not end or other.stack.machine is end.stack.machine:
        return False
    if not (end.opened or other.opened) or (end.closed and other.closed):
        return False
    return all(each.stack.powered and not (each.over or each.is_broken) for each in (end, other))


def _order_ends(end: TcpConnection) -> tuple[TcpConnection, TcpConnection]:
    """Return both ends of a connection, first the one that connected."""
    assert end.other is not None
    return (end, end.other) if end.is_caller else (end.other, end)


def _list_open(machines: Collection[Machine]) -> list[TcpConnection]:
    """Return one end of each open connection of these machines, by machine and then the oldest first."""
    ends: dict[TcpConnection, None] = {}
    for machine in machines:
        if machine.stack is None:
            continue
        for end in machine.stack.connections.values():
            if _is_open(end) and end.other not in ends:
                ends[end] = None
    return list(ends)


def _record(world: World, kind: str, cause: int | None, client: TcpConnection, server: TcpConnection, **detail: bool) -> None:
    """Record the incident at the host that connected."""
    host, peer = client.stack.machine.name, server.stack.machine.name
    world.incident(kind, host, cause, peer=peer, port=server.local[1], from_port=client.local[1], **detail)


def connections(*, hosts: Hosts = None, longest: float | None = None) -> FaultMix:
    """Return a mix of `ConnectionReset` and `ConnectionDrop` faults.  `--faults all` leaves it out.

    Args:
        hosts: Break only connections that have an end on one of these hosts.
        longest: The most seconds for which a fault waits for its segment.  A dropped connection stays dead, whatever this limit is.
    """
    return (ConnectionReset.mix() | ConnectionDrop.mix()).limit(hosts=hosts, longest=longest)
