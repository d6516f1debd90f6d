"""Turn the messages of a trace into arrows, and classify each as routine or irregular.

A message between two hosts of the system is *routine* if it repeats the previous message on its link and the sender has heard from no
client since.  One integer may differ, unless it is a term.  An answer to a new message is never routine.  This finds heartbeats, their
replies and idle polling without knowing the protocol, so the diagram can dim and fold them.

A TCP segment or UDP datagram is compared by its content (`payloads.py`) with the previous message of the same type on its link.  Timestamps
may differ too.  A repeat that keeps a steady period is routine even if the sender has heard from a client.  The set-up of a
database connection is always routine, and so is most traffic between servers (`wire/`).

A delivery is *irregular* if it is a duplicate, if the receiver was paused during its flight, or if it is late.  Late means that a later
message on the same link arrived first, or that the flight took far longer than usual for the run.  A routine message can be delivered
irregularly, and many bugs depend on that.

A body without a type name, such as a number, is labelled as the reply to the last named message in the opposite direction,
unless a client has sent it.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from operator import ne
from statistics import median

import msgspec

from ..properties.history import Value
from ..properties.values.kinds import get_class
from ..sim.noise import LATENCY
from ..sim.recording.trace import ServerSegment, TraceEvent
from ..sim.schedule import MessageNoise, Override
from .formatting import NAMELESS, clean, duration, message_name, value_text
from .hosts import TERMS
from .segments import is_bare, read_messages, segment_of
lazy from .payloads import Payload

__all__ = ["Arrow", "arrows", "find_overridden_sends", "message_types"]

_TIMESTAMPS = frozenset({"at", "now", "sent", "sent_at", "time", "timestamp", "ts"})
"""Names of integer fields that differ in every heartbeat."""
_COUNTER_BYTES = 2
"""The most bytes in which a binary message may differ from the one that it repeats."""
_PERIOD_TOLERANCE = 0.25
"""The share by which two intervals may differ and still come from one timer."""
_DEVIATIONS = 10
"""A flight is late if it exceeds the median of the run by this many median absolute deviations."""
_SLOW = 20 * LATENCY
"""The cap on the median flight time, in seconds.  A higher median is caused by a fault and must not make slow flights look normal."""


class Arrow(msgspec.Struct, frozen=True):
    """One flight of one message.

    Attributes:
        start: The position of the send in the events.
        end: The position of the delivery or drop, or None if the message is still in flight.
        routine: Whether the content is routine.  The timing does not affect this.
        copy: True for the second and later deliveries of one send.
        why: The reason why the message was dropped, or an empty string.
        irregular: The kind of irregularity and the time of flight, such as `late: 0.4 s`, or an empty string.
    """

    start: int
    end: int | None
    sender: str
    to: str
    type: str
    routine: bool
    copy: bool
    why: str
    irregular: str = ""

    def describe_irregular(self) -> str:
        """Return a phrase such as `late: 0.4 s after it was sent`, or "" for a regular delivery."""
        return self.irregular and f"{self.irregular} after it was sent"


def arrows(events: Sequence[TraceEvent]) -> list[Arrow]:
    """Return all flights in send order.  Cost: one pass, with one comparison of bodies per message."""
    position = {event.index: place for place, event in enumerate(events) if event.kind == "send"}
    ends: dict[int, list[int]] = {}
    for place, event in enumerate(events):
        if event.kind in ("deliver", "drop") and event.cause in position:
            ends.setdefault(position[event.cause], []).append(place)
    previous: dict[tuple[str, str], tuple[int, Value]] = {}
    clients = {event.host for event in events if event.kind == "invoke"}
    asked: dict[tuple[str, str], str] = {}
    heard: dict[str | None, int] = {}
    irregular = _irregular_deliveries(events, position)
    messages = read_messages(events)
    series: defaultdict[tuple[str, str, str], _Series] = defaultdict(_Series)
    news: set[int] = set()
    owed: set[tuple[str | None, str | None]] = set()  # the links on which the next message answers a new one
    found: list[Arrow] = []
    for place, event in enumerate(events):
        if event.kind == "deliver" and event.detail.get("sender") in clients:
            heard[event.host] = place
        if event.kind == "deliver" and event.cause in position and position[event.cause] in news:
            owed.add((event.host, events[position[event.cause]].host))
        if event.kind != "send" or event.host is None:
            continue
        to, body = value_text(event.detail.get("to")), event.detail.get("body")
        link = (event.host, to)
        segment = segment_of(event.detail)
        if segment is None:
            last, before = previous.get(link, (-1, None))
            repeats = _repeats(before, body)
            routine = repeats and heard.get(event.host, -1) < last
            previous[link] = place, body
            name = message_name(body)
            is_type = name in NAMELESS and name == get_class(body).__name__  # the command "list" is a name
            nameless = is_type or isinstance(body, dict)  # its text has its name already
        else:
            start, payload = messages[place]
            repeats, routine = series[*link, payload.name].add(start, event.time, payload, heard.get(event.host, -1), link in owed)
            name = clean(payload.name) or segment.kind
            nameless = not payload.name
        routine = routine and clients.isdisjoint(link) and (segment is not None or link not in owed)
        if segment is None or not is_bare(segment):
            owed.discard(link)
            if not repeats:
                news.add(place)
        if isinstance(segment, ServerSegment) and (segment.setup or (segment.client_kind and is_bare(segment))):
            routine = True
        if nameless:
            name = f"{asked[to, event.host]} reply" if (to, event.host) in asked and event.host not in clients else name
        elif segment is None or not is_bare(segment):
            asked[link] = name
        for copy, end in enumerate(ends.get(place, [None])):
            why = value_text(events[end].detail.get("why", "")) if end is not None and events[end].kind == "drop" else ""
            dropped = why or ("lost" if end is not None and events[end].kind == "drop" else "")
            found.append(Arrow(place, end, event.host, to, name, routine, copy > 0, dropped, irregular.get(end, "")))
    return found


class _Series:
    """The TCP or UDP messages of one type on one link."""

    def __init__(self) -> None:
        self._start = -1
        self._payload: Payload | None = None
        self._time = 0.0
        self._interval = 0.0
        self._repeats = self._routine = False

    def add(self, start: int, time: float, payload: Payload, heard: int, answers_news: bool) -> tuple[bool, bool]:
        """Add a segment.  Return whether its message repeats the previous one, and whether it is routine.

        `start` is the position of the message's first segment, and `heard` is the position of the sender's last delivery from a client.
        """
        if start != self._start:
            interval = time - self._time
            periodic = abs(interval - self._interval) < _PERIOD_TOLERANCE * interval
            self._repeats = self._payload is not None and _repeats_payload(self._payload, payload)
            self._routine = self._repeats and not answers_news and (periodic or heard < self._start)
            self._start, self._payload, self._time, self._interval = start, payload, time, interval
        return self._repeats, self._routine


def _repeats_payload(before: Payload, payload: Payload) -> bool:
    """Return True if the payloads are equal, except for timestamps and at most one counter that is not a term."""
    if len(before.fields) != len(payload.fields):
        return False
    counters = 0
    for (old_name, old), (name, new) in zip(before.fields, payload.fields, strict=True):
        if old_name != name:
            return False
        if old == new or name in _TIMESTAMPS or type(old) is type(new) is float:
            continue
        if name in TERMS or not _is_counter(old, new):
            return False
        counters += 1
    return counters <= 1


def _is_counter(old: Value, new: Value) -> bool:
    """Return True if two different values may be two readings of a counter."""
    if isinstance(old, bytes) and isinstance(new, bytes) and len(old) == len(new):
        return old[:1] == new[:1] and sum(map(ne, old, new, strict=False)) <= _COUNTER_BYTES
    return type(old) is type(new) is int


def _irregular_deliveries(events: Sequence[TraceEvent], position: Mapping[int, int]) -> dict[int | None, str]:
    """Return a description of each irregular delivery, by its position."""
    sends = {
        place: position[event.cause]
        for place, event in enumerate(events)
        if event.kind == "deliver" and event.cause is not None and event.cause in position
    }
    flights = {place: events[place].time - events[start].time for place, start in sends.items()}
    # Noise stops in the recovery phase, so its flights would make ordinary jitter look late.
    calm = next((place for place, event in enumerate(events) if event.kind == "calm"), len(events))
    remote = [place for place, start in sends.items() if events[place].host != events[start].host]
    late_after = _compute_late_threshold([flights[place] for place in [place for place in remote if place < calm] or remote])
    paused: set[str | None] = set()
    resumed: dict[str | None, int] = {}
    newest: dict[tuple[str | None, str | None], float] = {}
    delivered: set[int] = set()
    found: dict[int | None, str] = {}
    for place, event in enumerate(events):
        if event.kind == "pause":
            paused.add(event.host)
        elif event.kind in ("resume", "kill", "power-loss") and event.host in paused:
            paused.remove(event.host)
            resumed[event.host] = place if event.kind == "resume" else -1
        elif place in sends:
            start = sends[place]
            send = events[start]
            link = send.host, event.host
            if start in delivered:
                how = "duplicate"
            elif event.host in paused or resumed.get(event.host, -1) > start:
                # The kernel takes a segment at once, and the program reads it later.
                how = "while it is paused" if event.host in paused and segment_of(send.detail) else "across a pause"
            elif flights[place] > late_after:
                how = "late"
            else:
                how = "overtaken" if newest.get(link, send.time) > send.time else ""
            delivered.add(start)
            newest[link] = max(send.time, newest.get(link, send.time))
            if how:
                found[place] = f"{how}: {duration(flights[place])}"
    return found


def _compute_late_threshold(flights: Sequence[float]) -> float:
    """Return the seconds of flight after which a message of this run is late."""
    if not flights:
        return _SLOW
    usual = median(flights)
    jitter = _DEVIATIONS * median(abs(flight - usual) for flight in flights)
    return min(usual, _SLOW) + jitter + 1e-6


def _repeats(before: Value, body: Value) -> bool:
    """Return True if the bodies are equal, except for at most one integer that is not a term."""
    if type(before) is not type(body) or before == body:
        return before == body
    if isinstance(body, msgspec.Struct):
        pairs = [(name, getattr(before, name), getattr(body, name)) for name in body.__struct_fields__]
    elif isinstance(before, dict) and isinstance(body, dict) and before.keys() == body.keys():
        pairs = [(name, before[name], item) for name, item in body.items()]
    elif isinstance(before, tuple) and isinstance(body, tuple) and len(before) == len(body):
        pairs = [("", old, new) for old, new in zip(before, body, strict=True)]
    else:
        return False
    changed = [(name, old, new) for name, old, new in pairs if old != new]
    return len(changed) == 1 and changed[0][0] not in TERMS and type(changed[0][1]) is type(changed[0][2]) is int


def find_overridden_sends(overrides: Iterable[Override], events: Sequence[TraceEvent]) -> dict[Override, int]:
    """Return the index of the send that each override of a message names."""
    wanted = {(each.sender, each.to, each.time, each.ordinal): each for each in overrides if isinstance(each, MessageNoise)}
    sends: defaultdict[tuple[str, str, float], list[int]] = defaultdict(list)
    for event in events:
        if wanted and event.kind == "send":
            sends[str(event.host), str(event.detail["to"]), event.time].append(event.index)
    return {each: sends[key[:3]][each.ordinal] for key, each in wanted.items() if each.ordinal < len(sends[key[:3]])}


def message_types(flights: Sequence[Arrow]) -> list[tuple[str, int]]:
    """Return each message type with its count, rarest first."""
    counts = Counter(arrow.type for arrow in flights if not arrow.copy)
    return sorted(counts.items(), key=lambda item: (item[1], item[0]))
