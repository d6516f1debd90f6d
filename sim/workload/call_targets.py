"""Find out from a trace which hosts each client call contacted.

An operation may pick its server at random, so its arguments do not show the server.  A message belongs to the operation that
is open on its host.  While the calls of clients with shared memory overlap, their messages are attributed to none of them.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from ..recording.trace import TracedSegment, TraceEvent
from ..schedule import Action, Call, Load

__all__ = ["ClientSendTrace", "find_call_targets"]


class ClientSendTrace(list[TraceEvent]):
    """A trace that keeps only the events that `find_call_targets` needs, so that a long run takes little memory."""

    def __init__(self) -> None:
        super().__init__()
        self._clients: set[str | None] = set()

    def append(self, event: TraceEvent) -> None:
        """Keep the event if it is an invocation, a completion or a client's send."""
        if event.kind == "invoke":
            self._clients.add(event.host)
        if event.kind in ("invoke", "complete") or (event.kind == "send" and event.host in self._clients):
            super().append(event)


def find_call_targets(
    actions: Sequence[Action],
    missed: Mapping[int, str],
    trace: Iterable[TraceEvent],
    system: Collection[str],
    loads: Mapping[int, Sequence[int]] | None = None,
) -> dict[int, tuple[str, ...]]:
    """Map the position of each call to the `system` hosts that it contacted, in order of first contact.

    `missed` holds the positions of calls that never started.  `loads` is as in `Record`.  The result is empty for a system with one
    host, and if the calls of loads cannot be told from the others.
    """
    if len(system) < 2:
        return {}
    if loads is None and any(isinstance(action, Load) for action in actions):
        return {}
    repeated = {operation for started in (loads or {}).values() for operation in started}
    begun: dict[str, list[int]] = {}
    for place in reversed(range(len(actions))):
        action = actions[place]
        if isinstance(action, Call) and not isinstance(action, Load) and place not in missed:
            begun.setdefault(action.client, []).append(place)
    found: dict[int, dict[str, None]] = {}
    now: dict[str | None, dict[int | None, dict[str, None]]] = {}  # by host, and then by the index of the invocation
    segments: set[tuple[str | None, str, TracedSegment]] = set()
    for event in trace:
        if event.kind == "invoke":
            left = begun.get(str(event.detail["process"]).partition(".")[0])
            if repeated and event.detail["operation"] in repeated:
                left = None
            calls = now.setdefault(event.host, {})
            calls[event.index] = found.setdefault(left.pop(), {}) if left else {}  # final operations are not in the schedule
        elif event.kind == "complete":
            now.get(event.host, {}).pop(event.cause, None)
        elif event.kind == "send" and now.get(event.host):
            to = str(event.detail["to"])
            if to in system and _is_new_request(event, to, segments) and len(now[event.host]) == 1:
                [contacted] = now[event.host].values()
                contacted[to] = None
    return {place: tuple(hosts) for place, hosts in found.items() if hosts}


def _is_new_request(send: TraceEvent, to: str, known: set[tuple[str | None, str, TracedSegment]]) -> bool:
    """Return True for a message or datagram, or for a SYN or data segment that is not a known retransmission."""
    segment = send.detail.get("segment")
    if not isinstance(segment, TracedSegment) or segment.kind == "datagram":
        return True
    if segment.kind not in ("syn", "data"):
        return False
    if segment.encrypted:
        return True
    again = (send.host, to, segment) in known
    known.add((send.host, to, segment))
    return not again
