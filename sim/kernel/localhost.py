"""The ports of all hosts: route `localhost:PORT` between hosts, and find the attempts that failed for lack of that routing.

Routing chooses only the machine.  Segments keep their loopback addresses, and travel over the link between the two hosts.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from ..recording.outcomes import Contact, Obstacle, Unreached
from .address import ANYWHERE, Endpoint, is_loopback

if TYPE_CHECKING:
    from .socket import SimSocket

__all__ = ["FIRST_EPHEMERAL", "LAST_EPHEMERAL", "TCP", "UDP", "Localhost", "is_local"]

TCP, UDP = "TCP", "UDP"

FIRST_EPHEMERAL, LAST_EPHEMERAL = 32768, 60999
"""Linux's range of ephemeral ports."""


def is_local(address: str) -> bool:
    """Return True if a destination address means the sender's own machine."""
    return is_loopback(address) or address in ANYWHERE


class _Binding(NamedTuple):
    host: str
    address: str
    v6_only: bool

    def accepts(self, address: str) -> bool:
        if self.address not in ANYWHERE:
            return address == self.address
        if ":" in address:
            return self.address == "::"
        return self.address != "::" or not self.v6_only


class Localhost:
    """The ports on which the hosts of one world listen, or have listened.

    Attributes:
        shared: The scenario's `shared_localhost`.
        next_port: The next ephemeral port of any host, if `shared`.
        ephemeral: The ports that kernels have chosen.
    """

    def __init__(self, *, shared: bool | None) -> None:
        self.shared = shared
        self.next_port = FIRST_EPHEMERAL
        self.ephemeral: set[int] = set()
        self._bindings: dict[tuple[str, int], dict[_Binding, None]] = {}  # the latest is last
        self._contested: set[tuple[str, int]] = set()
        self._refused: dict[tuple[Contact, str, str], None] = {}
        self._reached: set[tuple[str, str, int]] = set()

    def add_listener(self, protocol: str, socket: SimSocket) -> None:
        """Record that a socket now receives connections or datagrams."""
        assert socket.bound is not None
        address, port = socket.bound
        new = _Binding(socket.machine.identity.name, address, socket.options.v6_only)
        bindings = self._bindings.setdefault((protocol, port), {})
        bindings.pop(new, None)
        for old in bindings:
            stack = socket.stack.world.machines[old.host].stack
            if old.host == new.host or stack is None or not stack.is_listening(protocol, port):
                continue
            if old.accepts(new.address) or new.accepts(old.address):
                self._contested.add((protocol, port))
        bindings[new] = None

    def find_owner(self, protocol: str, target: Endpoint) -> str | None:
        """Return the host that last listened on an endpoint, even if it is down.  Return None if there is none, or several did at once."""
        if (protocol, target[1]) in self._contested:
            return None
        owners = self._list_owners(protocol, target)
        return owners[-1] if owners else None

    def _list_owners(self, protocol: str, target: Endpoint) -> list[str]:
        address, port = target
        return [binding.host for binding in self._bindings.get((protocol, port), ()) if binding.accepts(address)]

    def note_reached(self, sender: str, receiver: str, protocol: str, port: int) -> None:
        """Record that a connection attempt or a datagram found a socket."""
        if sender != receiver:
            self._reached.add((sender, protocol, port))

    def note_refused(self, sender: str, receiver: str, protocol: str, target: Endpoint) -> None:
        """Record that a connection attempt or a datagram found no socket."""
        address, port = target
        self._refused[Contact(sender, protocol, port), receiver, address] = None

    def list_reached(self) -> tuple[Contact, ...]:
        """Return the fixed ports that hosts reached on other hosts, and those of their own that they had tried too early."""
        reached = {Contact(*contact) for contact in self._reached}
        early = {contact for contact, _, address in self._refused if self._is_own(contact, address)}
        reached |= early - {attempt.contact for attempt in self.list_unreached()}
        return tuple(sorted(contact for contact in reached if contact.port not in self.ephemeral))

    def _is_own(self, contact: Contact, address: str) -> bool:
        return is_local(address) and contact.host in self._list_owners(contact.protocol, (address, contact.port))

    def list_unreached(self) -> Iterator[Unreached]:
        """Yield the attempts that could not reach a listening host.  A port on which no host listens is an absent service."""
        if self.shared is False:
            return
        # `localhost` has two addresses, and it is enough that one of them fits.
        fitting = {contact for contact, _, address in self._refused if self._list_owners(contact.protocol, (address, contact.port))}
        for contact, receiver, address in self._refused:
            if contact in self._reached or self._is_own(contact, address):
                continue
            key = contact.protocol, contact.port
            if not is_local(address):
                bound = [binding.address for binding in self._bindings.get(key, ()) if binding.host == receiver]
                if receiver != contact.host and bound and all(map(is_loopback, bound)):
                    yield Unreached(contact, receiver, Obstacle.LOOPBACK_ONLY)
            elif owners := self._list_owners(contact.protocol, (address, contact.port)):
                if key in self._contested:
                    yield Unreached(contact, min(owners), Obstacle.SEVERAL_LISTENERS)
                elif not self.shared:
                    yield Unreached(contact, owners[-1], Obstacle.NOT_SHARED)
            elif contact not in fitting and contact.port not in self.ephemeral:
                hosts = [binding.host for binding in self._bindings.get(key, ())]
                if hosts and contact.host not in hosts:
                    yield Unreached(contact, min(hosts), Obstacle.OTHER_ADDRESS)
