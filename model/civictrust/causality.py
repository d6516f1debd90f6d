"""CivicTrust's property on the networkx history graph: no acceptance of a key has the key's revocation in its past.

`RevocationHolds` compares the log indices that the nodes report, so it misses a revocation with a wrong index.  This property uses only
the order in which the nodes applied entries.  The past of a ledger is narrower than Lamport's happened-before relation:

- It ends at a restart, because a node then applies its old entries again.
- It ignores messages, because a lagging follower rightly applies old entries after it has heard from a leader that is ahead.
- It includes the past of the same entry on every other node, because a node that starts from a snapshot never applies the revocation.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise

lazy import networkx as nx

from ...properties.graph import HistoryGraph, Node, TraceEventLike, events_of, history_graph
from ...properties.graph_properties import GraphProperty, Violation
from ...properties.history import Event, Incident, Observe, Value
from ...properties.judged import Judged
from ...properties.verdict import Status, Verdict

__all__ = ["RevocationIsFinal", "find_late_acceptances"]


def find_late_acceptances(graph: HistoryGraph) -> Iterator[Violation]:
    """Yield a violation for each revoked key with a path from a revocation to an acceptance.  The graph must have events."""
    order = _build_apply_order(graph)
    acceptances = _group_by_key(graph, "accepted", 2)
    for key, revocations in _group_by_key(graph, "revoked", 0).items():
        distances = nx.multi_source_dijkstra_path_length(order, revocations)
        late = [node for node in acceptances.get(key, ()) if node in distances]
        if not late:
            continue
        _length, path = nx.multi_source_dijkstra(order, revocations, late[0])
        revoked, accepted = (graph.nodes[node]["event"] for node in (path[0], path[-1]))
        links = [node for edge in pairwise(path) if not graph.has_edge(*edge) for node in edge]
        reason = f"{accepted.host} accepted a signature by the key {key}, with the key's revocation on {revoked.host} in its past"
        yield Violation(reason, *dict.fromkeys([path[0], *links, path[-1]]), kind="revocation-in-past")


def _build_apply_order(graph: HistoryGraph) -> nx.DiGraph[Node]:
    """Return the program order without restarts, in which all acceptances of one entry reach each other."""
    order: nx.DiGraph[Node] = nx.DiGraph()
    order.add_nodes_from(graph)
    for earlier, later, data in graph.edges(data=True):
        if data["kind"] == "program" and not _begins_replay(graph.nodes[later]["event"]):
            order.add_edge(earlier, later)
    copies: dict[Value, list[Node]] = {}
    for node, entry in _list_observed(graph, "accepted"):
        copies.setdefault(entry, []).append(node)
    for nodes in copies.values():
        nx.add_cycle(order, nodes)
    return order


def _begins_replay(event: TraceEventLike) -> bool:
    if event.kind == "observe":
        return event.detail.get("phase") == "recovery"
    return event.kind in ("start", "restart")


def _list_observed(graph: HistoryGraph, name: str) -> Iterator[tuple[Node, tuple[Value, ...]]]:
    for event in events_of(graph):
        value = event.detail.get(name)
        if event.kind == "observe" and isinstance(value, tuple):
            yield ("event", event.index), value


def _group_by_key(graph: HistoryGraph, name: str, position: int) -> dict[Value, list[Node]]:
    """Group the observations of `name` by the key that their values have at `position`."""
    groups: dict[Value, list[Node]] = {}
    for node, value in _list_observed(graph, name):
        groups.setdefault(value[position], []).append(node)
    return groups


@dataclass(frozen=True)
class RevocationIsFinal:
    """No acceptance of a signature has the revocation of its key in its past.

    Evidence: `revocation-in-past`.  Cost: at the end of a run, one graph search per revoked key.  The graph holds only acceptances,
    revocations and restarts, and a run without a revocation builds none.
    """

    name: str = "RevocationIsFinal"

    def start(self) -> _OrderMonitor:
        """Return a new monitor."""
        return _OrderMonitor(self.name)


@dataclass
class _OrderMonitor:
    name: str
    events: list[TraceEventLike] = field(default_factory=list)
    revoked: set[Value] = field(default_factory=set)

    kinds = (Incident, Observe)
    observations = ("accepted", "revoked", "phase")

    def feed(self, event: Event) -> None:
        if not isinstance(event, Incident | Observe):
            return
        revoked = event.detail.get("revoked")
        if isinstance(revoked, tuple):
            self.revoked.add(revoked[0])
            self.events.append(event)
        elif "accepted" in event.detail or _begins_replay(event):
            self.events.append(event)

    def finish(self) -> Verdict:
        """Return the verdict on the graph of the collected events."""
        if not self.revoked:
            return Verdict(self.name, Status.VALID, "no key was revoked")
        return GraphProperty(find_late_acceptances, self.name)(history_graph((), self.events))

    def count_judged(self) -> Judged:
        """Count the revoked keys."""
        return Judged(len(self.revoked), "revoked key")
