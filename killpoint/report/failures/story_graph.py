"""Order the rows of a story by Lamport's happened-before relation."""

from collections import defaultdict
from collections.abc import Iterable

lazy import networkx as nx

from ...sim.recording.trace import TraceEvent
from ..formatting import clean
from .story import Story

__all__ = ["build_story_graph"]


def build_story_graph(story: Story, trace: Iterable[TraceEvent]) -> nx.MultiDiGraph[int]:
    """Return a graph of the row numbers, without the edges that others imply.  Cost: one pass over the trace."""
    graph: nx.MultiDiGraph[int] = nx.MultiDiGraph()
    for number, row in enumerate(story.rows, 1):
        texts = {"host": row.host, "kind": row.kind, "reaction": row.reaction, "text": row.summarize(), "source": row.locate()}
        graph.add_node(number, row=number, time=row.time, index=row.index, **{name: clean(text) for name, text in texts.items()})
    pasts = _find_pasts(story, trace)
    for number, past in pasts.items():
        for earlier in sorted(past.difference(*(pasts[other] for other in past))):
            kind = "program" if graph.nodes[earlier]["host"] == graph.nodes[number]["host"] else "cause"
            graph.add_edge(earlier, number, kind, kind=kind)
    return graph


def _find_pasts(story: Story, trace: Iterable[TraceEvent]) -> dict[int, frozenset[int]]:
    """Return the rows that happened before each row, by their numbers."""
    rows_at = defaultdict(list)
    for number, row in enumerate(story.rows, 1):
        # The answer at which the violation shows depends on the steps that follow the row of its call.
        rows_at[row.events[-1] if row.mark and row.events else row.index].append((number, row))
    of_host: defaultdict[str, frozenset[int]] = defaultdict(frozenset)
    of_event: defaultdict[int | None, frozenset[int]] = defaultdict(frozenset)
    pasts = {}
    for event in trace:
        past = of_event[event.cause]
        is_lost = event.kind == "drop"  # a lost message does not influence its receiver
        if event.host and not is_lost:
            past = of_host[event.host] = past | of_host[event.host]
        for number, row in rows_at.get(event.index, ()):
            pasts[number] = of_host[row.host]
            if event.index in row.events:
                pasts[number] |= past
                past = pasts[number] | {number}
                if is_lost:
                    continue
            if row.host:
                of_host[row.host] = pasts[number] | {number}
        of_event[event.index] = past
    return pasts
