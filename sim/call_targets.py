"""Whom each call asked: an operation may draw its server itself, and then no argument says which it was.

A trace has what clients sent.  What a client sends between the beginning and the end of an operation belongs to that one, since it does one
thing at a time.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from .schedule import Action, Call
from .trace import TraceEvent

__all__ = ["Sendings", "asked"]

_SEGMENT = re.compile(r"(syn-ack|syn|ack|data|fin|rst|unreachable) \d+ > \d+(, encrypted)?")
"""How a trace writes what a connection sends."""


class Sendings(list[TraceEvent]):
    """A trace that keeps only what `asked` looks at, so that a long run takes little memory."""

    def __init__(self) -> None:
        super().__init__()
        self._clients: set[str | None] = set()

    def append(self, event: TraceEvent) -> None:
        """Keep the event if it is the beginning or the end of an operation, or something that a client sends."""
        if event.kind == "invoke":
            self._clients.add(event.host)
        if event.kind in ("invoke", "complete") or (event.kind == "send" and event.host in self._clients):
            super().append(event)


def asked(
    actions: Sequence[Action], missed: Mapping[int, str], trace: Iterable[TraceEvent], system: Collection[str]
) -> dict[int, tuple[str, ...]]:
    """The hosts of the `system` that each call sent something to, by the call's position, in the order of the first sending to each.

    `missed` has the positions of calls that did not begin.  Nothing is told of a system of one host.
    """
    if len(system) < 2:
        return {}
    begun: dict[str, list[int]] = {}
    for place in reversed(range(len(actions))):
        action = actions[place]
        if isinstance(action, Call) and place not in missed:
            begun.setdefault(action.client, []).append(place)
    found: dict[int, dict[str, None]] = {}
    now: dict[str | None, dict[str, None]] = {}
    segments: set[tuple[str | None, str, str]] = set()
    for event in trace:
        if event.kind == "invoke":
            left = begun.get(event.host or "")
            now[event.host] = found.setdefault(left.pop(), {}) if left else {}  # the final operations are no calls of the schedule
        elif event.kind == "complete":
            now.pop(event.host, None)
        elif event.kind == "send" and event.host in now:
            to, body = str(event.detail["to"]), event.detail["body"]
            if to in system and (not isinstance(body, str) or _asks(body, event.host, to, segments)):
                now[event.host][to] = None
    return {place: tuple(hosts) for place, hosts in found.items() if hosts}


def _asks(body: str, client: str | None, to: str, known: set[tuple[str | None, str, str]]) -> bool:
    """Whether this is a message, or a segment that begins a connection or brings data, and does so for the first time."""
    segment = _SEGMENT.match(body)
    if segment is None:
        return True
    if segment[1] not in ("syn", "data"):
        return False
    if segment[2]:
        return True
    again = (client, to, body) in known
    known.add((client, to, body))
    return not again
