"""Track the state of each host through a trace: whether it is up, its role, and its partitions.

The table of host states (`states_at`) and the colouring of lanes (`spans`) use the same fold over the events, so they agree.  It uses only
the hosts' own observations and the effects of faults.  A partition concerns several hosts, so `cuts` reports partitions separately, with
their two sides and their direction.
"""

from collections.abc import Iterable, Sequence

import msgspec

from ..properties.history import Value
from ..sim.recording.trace import TraceEvent
from .formatting import link_pairs, value_text

__all__ = ["LEADING_ROLES", "TERMS", "Cut", "LaneSpan", "TracedHostState", "cuts", "spans", "states_at"]

LEADING_ROLES = ("leader", "primary", "master", "coordinator", "sequencer")
"""The roles that a protocol usually gives to one host in each term."""
TERMS = ("term", "view", "epoch", "ballot")
"""The names under which protocols report a leadership term."""


class TracedHostState(msgspec.Struct):
    """The state of one host at one time.  `status` is up, down, paused, crashed, exited or absent (not yet started).

    `observed` merges the observations of the current incarnation.  `cut_to` and `cut_from` count the active cuts on the links to and from
    each peer.  A link works again when its count is zero.
    """

    host: str
    status: str = "absent"
    incarnation: int = 0
    observed: dict[str, Value] = {}
    cut_to: dict[str, int] = {}
    cut_from: dict[str, int] = {}

    @property
    def role(self) -> str:
        """The last observed role, or an empty string."""
        return value_text(self.observed.get("role", ""), 24)

    @property
    def term(self) -> str:
        """The last observed term, view, epoch or ballot with its name, such as `term 3`, or an empty string."""
        return next((f"{key} {value_text(self.observed[key], 24)}" for key in TERMS if key in self.observed), "")

    @property
    def cut(self) -> str:
        """A description of the host's cut links, or an empty string."""
        both = [peer for peer in self.cut_to if peer in self.cut_from]
        to = [peer for peer in self.cut_to if peer not in self.cut_from]
        back = [peer for peer in self.cut_from if peer not in self.cut_to]
        parts = ((both, "from"), (to, "towards"), (back, "against"))
        words = " and ".join(f"{preposition} {' '.join(peers)}" for peers, preposition in parts if peers)
        return f"cut {words}" if words else ""

    def describe(self) -> str:
        """Describe the state without the host's name: `up  incarnation 2  role=leader  term=3`."""
        words = [self.status, *([f"incarnation {self.incarnation}"] if self.incarnation > 1 else [])]
        words += [f"{key}={value_text(value, 80)}" for key, value in self.observed.items()]
        return "  ".join([*words, *([self.cut] if self.cut else [])])


_STATUS = {"start": "up", "restart": "up", "resume": "up", "pause": "paused", "kill": "down", "power-loss": "down"}
_STATUS |= {"crash": "crashed", "exit": "exited"}


class _Fold:
    """The states of all hosts after the events applied so far."""

    def __init__(self, hosts: Iterable[str]) -> None:
        self.states = {host: TracedHostState(host) for host in hosts}

    def state(self, host: str) -> TracedHostState:
        return self.states.setdefault(host, TracedHostState(host))

    def apply(self, event: TraceEvent) -> list[TracedHostState]:
        """Apply the next event, and return the states that it may have changed."""
        if event.kind in ("cut", "heal"):
            return self._links(event)
        if event.kind == "calm":
            return self._heal_all()
        if event.host is None:
            return []
        state = self.state(event.host)
        if event.kind == "observe":
            state.observed.update(event.detail)
        elif event.kind in _STATUS:
            state.status = _STATUS[event.kind]
            if event.kind in ("start", "restart"):
                incarnation = event.detail.get("incarnation")
                state.incarnation = incarnation if isinstance(incarnation, int) else state.incarnation + 1
                state.observed = {}
        else:
            return []
        return [state]

    def _links(self, event: TraceEvent) -> list[TracedHostState]:
        touched: dict[str, TracedHostState] = {}
        for sender, to in link_pairs(event.detail):
            source, target = self.state(sender), self.state(to)
            for links, peer in ((source.cut_to, to), (target.cut_from, sender)):
                count = links.pop(peer, 0) + (1 if event.kind == "cut" else -1)
                if count > 0:
                    links[peer] = count
            touched[sender], touched[to] = source, target
        return list(touched.values())

    def _heal_all(self) -> list[TracedHostState]:
        for state in self.states.values():
            state.cut_to, state.cut_from = {}, {}
        return list(self.states.values())


def states_at(events: Iterable[TraceEvent], hosts: Iterable[str], at: float) -> dict[str, TracedHostState]:
    """Return the state of every host after all events up to and including virtual time `at`.  Cost: one pass."""
    fold = _Fold(hosts)
    for event in events:
        if event.time > at:
            break
        fold.apply(event)
    return fold.states


class LaneSpan(msgspec.Struct, frozen=True):
    """A section of one lane, from event position `top` to `bottom`.  `bottom` is the number of events if it lasts to the end.

    `kind` is `role` (running, with the observed `role` and `term`), `down` or `paused`, and `label` is its caption.  A term includes its
    name: `term 3`, `view 7`.
    """

    host: str
    kind: str
    top: int
    bottom: int
    label: str = ""
    role: str = ""
    term: str = ""


def spans(events: Sequence[TraceEvent], hosts: Iterable[str]) -> list[LaneSpan]:
    """Return the spans of all lanes, in the order in which they end.  Cost: one pass."""
    fold = _Fold(hosts)
    found: list[LaneSpan] = []
    current: dict[tuple[str, str], LaneSpan] = {}

    def change(track: str, span: LaneSpan | None, host: str, place: int) -> None:
        old = current.get((host, track))
        if old is not None and span is not None and msgspec.structs.replace(span, top=old.top, bottom=old.bottom) == old:
            return
        if old is not None and place > old.top:
            found.append(msgspec.structs.replace(old, bottom=place))
        if span is None:
            current.pop((host, track), None)
        else:
            current[host, track] = span

    for place, event in enumerate(events):
        for state in fold.apply(event):
            for track, span in _tracks(state, place):
                change(track, span, state.host, place)
    for host, track in list(current):
        change(track, None, host, len(events))
    return found


def _tracks(state: TracedHostState, top: int) -> list[tuple[str, LaneSpan | None]]:
    """Return the spans that this state starts on a lane's two tracks: its role, and whether it is down or paused."""
    host = state.host
    alive = state.status in ("up", "paused")
    role = LaneSpan(host, "role", top, top, role=state.role, term=state.term) if alive else None
    halt = None
    if state.status == "paused":
        halt = LaneSpan(host, "paused", top, top, "paused")
    elif state.status in ("down", "crashed", "exited"):
        halt = LaneSpan(host, "down", top, top, state.status)
    return [("role", role), ("halt", halt)]


class Cut(msgspec.Struct, frozen=True):
    """A partition between `inside` (the isolated hosts) and `outside`, from event position `top` to `bottom`.

    `way` is the blocked direction: `both`, `out` (from inside) or `in` (to inside).
    """

    top: int
    bottom: int
    inside: tuple[str, ...]
    outside: tuple[str, ...]
    way: str

    def describe(self) -> str:
        """Describe the partition: `nothing from n1 reaches n2 n3`, or `no messages between n1 and n2 n3`."""
        inside, outside = " ".join(self.inside), " ".join(self.outside)
        if self.way == "both":
            return f"no messages between {inside} and {outside}"
        return f"nothing from {inside} reaches {outside}" if self.way == "out" else f"nothing from {outside} reaches {inside}"


def cuts(events: Sequence[TraceEvent]) -> list[Cut]:
    """Return the partitions of a trace, in the order in which they start.  A cut without links is ignored."""
    found: list[Cut] = []
    links: list[list[tuple[str, str]]] = []
    for place, event in enumerate(events):
        pairs = link_pairs(event.detail) if event.kind in ("cut", "heal") else []
        if event.kind == "cut" and pairs:
            found.append(_cut(place, len(events), pairs, event.detail.get("inside")))
            links.append(pairs)
        for number, cut in enumerate(found):
            healed = event.kind == "calm" or (event.kind == "heal" and links[number] == pairs)
            if healed and cut.bottom == len(events):
                found[number] = msgspec.structs.replace(cut, bottom=place)
                if event.kind == "heal":
                    break
    return found


def _cut(top: int, bottom: int, pairs: Sequence[tuple[str, str]], named: Value) -> Cut:
    """Derive a partition's sides and direction from its links.  Hosts that are not `named` as inside are outside.

    If none is named, the hosts with the same peers as the first sender form one side, and the smaller side is inside.
    """
    peers: dict[str, set[str]] = {}
    for sender, receiver in pairs:
        peers.setdefault(sender, set()).add(receiver)
        peers.setdefault(receiver, set()).add(sender)
    inside = []
    if isinstance(named, (tuple, list)):
        inside = [name for name in peers if name in named]
    if not inside:
        first_sender = pairs[0][0]
        inside = [name for name in peers if peers[name] == peers[first_sender]]
        others = [name for name in peers if name not in inside]
        if 0 < len(others) < len(inside):
            inside = others
    outside = [name for name in peers if name not in inside]
    outward = any(sender in inside for sender, _ in pairs)
    inward = any(receiver in inside for _, receiver in pairs)
    if outward == inward:
        return Cut(top, bottom, tuple(inside), tuple(outside), "both")
    return Cut(top, bottom, tuple(inside), tuple(outside), "out" if outward else "in")
