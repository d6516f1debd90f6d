"""Describe what the hosts of a stalled system do again and again."""

from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field

from ...properties.history import Event, Observe, render
from ..net.message_kinds import classify_message
from ..world import World

__all__ = ["StallCycle"]

_REPEATS = 3
"""The occurrences from which a kind of message counts as part of the cycle."""

_MOST_KINDS, _MOST_PEERS, _WIDTH = 8, 4, 70
"""The kinds of message that a report shows, the receivers of each, and the characters of its message.  That fits on one screen."""


@dataclass
class _MessageKind:
    """One kind of message from one host: an example, the times of the sends, and whether the link to each receiver is cut."""

    sender: str
    example: str
    times: list[float] = field(default_factory=list)
    peers: dict[str, bool] = field(default_factory=dict)

    def describe(self) -> str:
        peers = [f"{peer} (cut)" if is_cut else peer for peer, is_cut in sorted(self.peers.items())]
        if len(peers) > _MOST_PEERS:
            peers[_MOST_PEERS:] = [f"{len(peers) - _MOST_PEERS} more"]
        period = (self.times[-1] - self.times[0]) / (len(self.times) - 1)
        return f"every {period:.3g} s, {self.sender} sends to {', '.join(peers)}: {self.example}"


class StallCycle:
    """Collects the messages of system hosts, grouped by their sender and their kind."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._kinds: dict[Hashable, _MessageKind] = {}

    def add_send(self, sender: str, peer: str, body: object) -> None:
        """Count a message that is sent now.  A broadcast counts once."""
        key = sender, classify_message(body)
        if key not in self._kinds:
            self._kinds[key] = _MessageKind(sender, _quote(body))
        kind = self._kinds[key]
        kind.peers[peer] = self._world.network.is_cut(sender, peer)
        if kind.times[-1:] != [self._world.now]:
            kind.times.append(self._world.now)

    def describe(self, events: Iterable[Event]) -> list[str]:
        """Return lines for the repeated changes of role among `events`, and for the most frequent messages in their order."""
        repeated = [kind for kind in self._kinds.values() if len(kind.times) >= _REPEATS]
        frequent = sorted(repeated, key=lambda kind: -len(kind.times))[:_MOST_KINDS]
        lines = _describe_roles(events)[:_MOST_KINDS] + [kind.describe() for kind in repeated if kind in frequent]
        if not lines:
            return ["no cycle: the hosts repeat no message"]
        if len(repeated) > len(frequent):
            lines.append(f"and {len(repeated) - len(frequent)} more")
        return ["the cycle that repeats:", *(f"  {line}" for line in lines)]


def _quote(body: object) -> str:
    if isinstance(body, bytes | bytearray | memoryview):
        return f"{len(body)} bytes"  # the data of a connection may hold a password
    text = repr(body)
    return text if len(text) <= _WIDTH else f"{text[:_WIDTH]}..."


def _describe_roles(events: Iterable[Event]) -> list[str]:
    changes: dict[str, list[str]] = {}
    for event in events:
        if isinstance(event, Observe) and "role" in event.values:
            roles = changes.setdefault(event.host, [])
            role = render(event.values["role"])
            if roles[-1:] != [role]:
                roles.append(role)
    return [
        f"{host} changes its role {len(roles) - 1} times, between {' and '.join(dict.fromkeys(roles))}"
        for host, roles in sorted(changes.items())
        if len(roles) > _REPEATS
    ]
