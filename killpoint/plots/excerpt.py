"""Reduce a history graph to the nodes that are worth drawing.  Even a run of a few actions has thousands of events."""

from collections.abc import Collection, Iterator, Mapping
from itertools import chain, islice
from typing import Any

import networkx as nx

from ..properties.graph import HAPPENED_BEFORE, HistoryGraph, Node, copy_subgraph
from ..properties.history import Incident

__all__ = ["build_excerpt"]

_CONTEXT = 6
"""The number of messages and observations that are kept from the past of the marked nodes."""


def build_excerpt(graph: HistoryGraph, marked: Collection[Node], limit: int) -> HistoryGraph:
    """Keep the operations and the marked nodes.  Up to `limit` nodes, add the faults and then the nearest causes of the marked nodes.

    An `indirect` edge stands for a causal path through omitted events.  A graph with nothing to keep is returned whole.
    """
    kept = [node for node, data in graph.nodes(data=True) if "event" not in data or node in marked]
    if not kept or len(kept) > limit:
        return graph
    causal = _build_causal_order(graph)
    faults = [node for node, data in graph.nodes(data=True) if _is_fault(data)]
    causes = islice(_find_causes(graph, causal, [node for node in kept if node in marked]), _CONTEXT)
    part = copy_subgraph(graph, islice(dict.fromkeys(chain(kept, faults, causes)), limit))
    pasts: dict[Node, set[Node]] = {}
    for node in nx.topological_sort(causal):
        pasts[node] = {earlier for earlier in causal.predecessors(node) if earlier in part}
        pasts[node].update(*(pasts[earlier] for earlier in causal.predecessors(node)))
    for node in part:
        for earlier in sorted(pasts[node].difference(*(pasts[other] for other in pasts[node]))):
            if not part.has_edge(earlier, node):
                part.add_edge(earlier, node, "indirect", kind="indirect")
    return part


def _build_causal_order(graph: HistoryGraph) -> nx.DiGraph[Node]:
    causal: nx.DiGraph[Node] = nx.DiGraph()
    causal.add_nodes_from(graph)
    for earlier, later, data in graph.edges(data=True):
        if data.get("kind") == "cause" and graph.nodes[later]["event"].kind == "drop":
            continue  # a lost message does not influence its receiver
        if data.get("kind") in HAPPENED_BEFORE:
            causal.add_edge(earlier, later)
    return causal


def _is_fault(data: Mapping[str, Any]) -> bool:
    event = data.get("event")
    return isinstance(event, Incident) and event.kind not in ("start", "calm")


def _find_causes(graph: HistoryGraph, causal: nx.DiGraph[Node], marked: list[Node]) -> Iterator[Node]:
    """Yield the sends and observations in the past of the marked nodes, nearest first.  An operation counts from its completion."""
    completions = [later for _node, later, data in graph.out_edges(marked, data=True) if data.get("kind") == "complete"]
    for layer in islice(nx.bfs_layers(causal.reverse(copy=False), [*marked, *completions]), 1, None):
        for node in sorted(layer, reverse=True):
            event = graph.nodes[node].get("event")
            if event is not None and event.kind in ("send", "observe"):
                yield node
