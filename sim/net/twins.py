"""Route the traffic of hosts that run twice.

Programs know both copies by the original's name and address.  Records call the second copy `n1-twin`.  Every other host is on the **side**
of one copy, and its traffic for the shared name goes as follows:

| traffic | reaches |
| --- | --- |
| a reply, or a packet for an ephemeral port | the copy that asked, or that has the port |
| the first datagram after one that was read | the copy that sent it, as if it were a reply |
| a plain message of a host that is not a client | both copies, so that each can collect votes |
| any other message, connection attempt or datagram | the copy of the sender's side |

Both copies share the cuts and link faults of the original.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace

from ..machine import Delivery, Machine
from ..recording.payload import REPLY, REQUEST

__all__ = ["Pair", "Sides", "TwinRoutes"]


class Sides(NamedTuple):
    """The hosts on the twin's side, and whether each system host has a link only to its own copy."""

    peers: frozenset[str]
    apart: bool


@dataclass
class Pair:
    """A host and its twin.

    Attributes:
        sides: The sides of each active fault by the position of its action.  The last apply, and the twin has ended if there are none.
        traffic: The number of messages and packets that have passed between the twin and other hosts.
        askers: The copy whose datagram a host has read and not yet answered, by that host's name and the copy's port.
    """

    original: Machine
    twin: Machine
    sides: dict[int, Sides] = field(default_factory=dict)
    traffic: int = 0
    askers: dict[tuple[str, int], Machine] = field(default_factory=dict)

    def choose(self, sender: Machine) -> Machine:
        """Return the copy on whose side `sender` is.  The twins of all hosts are on one side."""
        if not self.sides or sender is self.original:
            return self.original
        if sender.original is not None or sender.name in self._get_sides().peers:
            return self.twin
        return self.original

    def hides(self, copy: Machine, other: Machine) -> bool:
        """Return True if one of the two copies has no link to `other`."""
        if not self.sides or not self._get_sides().apart:
            return False
        return other.identity.role == "system" and self.choose(other) is not copy

    def _get_sides(self) -> Sides:
        return next(reversed(self.sides.values()))


class TwinRoutes:
    """The routes to all hosts that have or had a twin.  `machines` is the world's table."""

    def __init__(self, machines: Mapping[str, Machine]) -> None:
        self._machines = machines
        self._pairs: dict[str, Pair] = {}
        """Each pair under the names of both copies."""

    def find_pair(self, twin: Machine) -> Pair:
        """Return the pair of a twin, creating it on first use."""
        if twin.name not in self._pairs:
            self._pairs[twin.name] = self._pairs[twin.identity.name] = Pair(twin.identity, twin)
        return self._pairs[twin.name]

    def name_identity(self, name: str) -> str:
        """Return the name by which programs know a host."""
        pair = self._pairs.get(name)
        return name if pair is None else pair.original.name

    def separates(self, one: str, other: str) -> bool:
        """Return True if two hosts have no link, because one is a copy and the other is not on its side."""
        if one not in self._machines:  # a message of `World.tell`
            return False
        return self._hides(one, other) or self._hides(other, one)

    def _hides(self, copy: str, other: str) -> bool:
        pair = self._pairs.get(copy)
        return pair is not None and pair.hides(self._machines[copy], self._machines[other])

    def list_receivers(self, sender: Machine, to: str, form: int) -> list[str]:
        """Return the names of the machines that get a message for the name `to`, unless it answers a known copy."""
        pair = self._pairs.get(to)
        if pair is None or not pair.sides or form == REPLY:  # such a request came before the twin
            return [to]
        if form == REQUEST or sender.role == "client" or sender.identity is pair.original:
            return [pair.choose(sender).name]
        return [copy.name for copy in (pair.original, pair.twin) if not pair.hides(copy, sender)]

    def route_packet(self, sender: Machine, target: Machine, port: int, *, is_datagram: bool) -> Machine:
        """Return the machine that gets a connection attempt or a datagram for a port at the address of `target`."""
        pair = self._pairs.get(target.name)
        if pair is None:
            return target
        if sender.identity is pair.original:
            return sender
        for copy in (pair.original, pair.twin):
            if copy.stack is not None and port in copy.stack.ephemeral:
                return copy
        if is_datagram and (asker := pair.askers.pop((sender.name, port), None)):
            return asker
        return pair.choose(sender)

    def note_datagram_read(self, reader: Machine, sender: Machine, port: int) -> None:
        """Record that a program has read a datagram from a port of `sender`."""
        pair = self._pairs.get(sender.name)
        if pair is not None and pair.sides:
            pair.askers[reader.name, port] = sender

    def count_traffic(self, message: Delivery) -> None:
        """Count a delivery, if it is between a twin and another host."""
        for name, other in ((message.sender, message.to), (message.to, message.sender)):
            pair = self._pairs.get(name)
            if pair is not None and name == pair.twin.name and other != name:
                pair.traffic += 1

    def disguise(self, message: Delivery) -> Delivery:
        """Return a message with the names that programs know."""
        copy = message.sender if message.sender in self._pairs else ""
        return replace(message, sender=self.name_identity(message.sender), to=self.name_identity(message.to), sent_by=copy)
