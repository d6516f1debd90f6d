"""The history graph: the ordering and causal relations between operations and events.

The graph is a networkx `MultiDiGraph`.  Its nodes are operations, `("operation", id)`, and the events of an optional trace, `("event",
index)`.  Edges point from earlier to later and have a `kind`:

==============  ====================================================================================================
process         To the next operation of the same process.
real-time       The first operation returned before the second was invoked.  Transitively reduced.
reads-from      From a `write` or `put` to a `read` or `get` that returned its value, if no other write matches.
program         To the next event of the same host.
cause           From an event to its effect, such as from a send to its delivery.
invoke          From the invocation event to the operation.
complete        From the operation to its completion event.
==============  ====================================================================================================

`program`, `cause`, `process`, `invoke` and `complete` together form Lamport's happened-before relation, which `causal_past` follows
backwards.  Real time is not part of it: an operation that ended before another began need not have influenced it.

Cost: O(n log n) time and O(n c) real-time edges, for n operations with concurrency c.  The graph is meant for users and graph algorithms.
Checkers of long histories use arrays instead.  networkx is imported when the first graph is built, which takes half a second.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Literal

lazy import networkx as nx

from .history import History, Operation, Value
from .values.nan import equate_nan
lazy from ._support.unmasked_files import write_unmasked
lazy from .graph_events import TraceEventLike, describe_event, history_events
lazy from .graph_export import ExportableGraph, graphml
lazy from .verdict import Verdict

__all__ = [
    "HAPPENED_BEFORE",
    "HistoryGraph",
    "Node",
    "TraceEventLike",
    "add_edge",
    "add_trace",
    "causal_past",
    "causal_words",
    "copy_subgraph",
    "describe_event",
    "duplicates",
    "empty_graph",
    "events_of",
    "graph_of",
    "history_graph",
    "list_evidence_nodes",
    "operations_of",
    "write_graphml",
]

type Node = tuple[Literal["operation", "event"], int]
"""A graph node: an operation id or an event index, tagged with its type."""

type HistoryGraph = "nx.MultiDiGraph[Node]"
"""The type of graph that `history_graph` returns."""

HAPPENED_BEFORE = frozenset({"process", "program", "cause", "invoke", "complete"})


def history_graph(operations: Iterable[Operation], trace: Iterable[TraceEventLike] = ()) -> HistoryGraph:
    """Build the history graph of some operations.

    Args:
        operations: The operations, in any order.
        trace: The events of the full trace of the same run, to add as nodes.

    Returns:
        The graph.  Operation nodes have the attribute `operation`, and event nodes have `event`.  networkx's writers, such as
        `write_graphml`, see the fields of these objects as plain attributes.
    """
    graph = empty_graph()
    _add_operations(graph, sorted(operations, key=lambda operation: operation.invoked))
    add_trace(graph, trace, {})
    return graph


def _add_operations(graph: HistoryGraph, operations: Sequence[Operation]) -> None:
    """Add the operations, which are in invocation order."""
    latest: dict[str, int] = {}
    for operation in operations:
        graph.add_node(("operation", operation.id), operation=operation)
        if operation.process in latest:
            add_edge(graph, ("operation", latest[operation.process]), ("operation", operation.id), "process")
        latest[operation.process] = operation.id
    for earlier, later in _find_real_time_edges(operations):
        add_edge(graph, ("operation", earlier.id), ("operation", later.id), "real-time")
    for write, read in (*_pair_reads_with_writes(operations, "write", "read"), *_pair_gets_with_puts(operations)):
        add_edge(graph, ("operation", write.id), ("operation", read.id), "reads-from")


def empty_graph() -> HistoryGraph:
    """Return a history graph without nodes."""
    return ExportableGraph()


def graph_of(history: History, *, events: bool = False) -> HistoryGraph:
    """Return the graph of a simulated or recorded history.

    Args:
        history: The history.
        events: Also add a node for each invocation, completion, observation and incident.  A history has no messages and no disk
            operations.  Those are in `Run.graph` only.
    """
    return history_graph(history.operations, history_events(history) if events else ())


def copy_subgraph(graph: HistoryGraph, nodes: Iterable[Node]) -> HistoryGraph:
    """Copy some nodes and the edges between them.  Unlike networkx's subgraph views, the copy keeps the order of the nodes."""
    wanted = set(nodes)
    part = empty_graph()
    part.add_nodes_from((node, data) for node, data in graph.nodes(data=True) if node in wanted)
    for earlier, later, key, data in graph.edges(list(part), keys=True, data=True):
        if later in wanted:
            part.add_edge(earlier, later, key, **data)
    return part


def write_graphml(graph: HistoryGraph, path: str | Path) -> None:
    """Write a history graph, or any networkx graph derived from one, as GraphML.  The file is replaced atomically.

    Unlike `networkx.write_graphml`, this gives every edge an id of its own, as the GraphML format demands.

    Raises:
        OSError: the file cannot be written.
    """
    write_unmasked(path, [graphml(graph)])


def add_edge(graph: HistoryGraph, earlier: Node, later: Node, kind: str) -> None:
    """Add an edge whose key is its kind."""
    graph.add_edge(earlier, later, key=kind, kind=kind)


def add_trace(graph: HistoryGraph, trace: Iterable[TraceEventLike], latest: dict[str, int]) -> None:
    """Add events, and update `latest`, the index of each host's last event."""
    for event in trace:
        node: Node = ("event", event.index)
        graph.add_node(node, event=event)
        if event.host is not None:
            if event.host in latest:
                add_edge(graph, ("event", latest[event.host]), node, "program")
            latest[event.host] = event.index
        if event.cause is not None and ("event", event.cause) in graph:
            add_edge(graph, ("event", event.cause), node, "cause")
        number = event.detail.get("operation")
        if event.kind in ("invoke", "complete") and isinstance(number, int) and ("operation", number) in graph:
            operation: Node = ("operation", number)
            first, second = (node, operation) if event.kind == "invoke" else (operation, node)
            add_edge(graph, first, second, event.kind)


def _find_real_time_edges(operations: Sequence[Operation]) -> Iterator[tuple[Operation, Operation]]:
    """Yield the transitive reduction of the real-time order.  It is an interval order, so one sweep over the returns is enough.

    `a` directly precedes `b` if and only if `a` returned before `b` was invoked, and no operation that also returned before `b` was invoked
    began after `a` returned.
    """
    returned = sorted(
        (operation.completed, operation.invoked, position)
        for position, operation in enumerate(operations)
        if operation.completed is not None
    )
    returns = [entry[0] for entry in returned]
    last_call: list[int] = []
    for _return, call, _position in returned:
        last_call.append(max(call, last_call[-1]) if last_call else call)
    for later in operations:
        end = bisect_left(returns, later.invoked)
        if end:
            for _return, _call, position in returned[bisect_right(returns, last_call[end - 1]) : end]:
                yield operations[position], later


def operations_of(graph: HistoryGraph) -> list[Operation]:
    """Return the operations of a graph in invocation order."""
    found = [data["operation"] for _node, data in graph.nodes(data=True) if "operation" in data]
    return sorted(found, key=lambda operation: operation.invoked)


def events_of(graph: HistoryGraph) -> list[TraceEventLike]:
    """Return the events of a graph in the order in which they happened.

    The events of the history are instances of `Invoke`, `Complete`, `Observe` and `Incident`, as a monitor gets them.  The other events of
    `Run.graph`, such as messages, are `TraceEvent`s.  All have the attributes of `TraceEventLike`.
    """
    return sorted((data["event"] for _node, data in graph.nodes(data=True) if "event" in data), key=lambda event: event.index)


def list_evidence_nodes(verdict: Verdict | None) -> list[Node]:
    """Return the nodes of the events and operations that a verdict's evidence names."""
    if verdict is None or verdict.evidence is None:
        return []
    events: list[Node] = [("event", index) for index in verdict.evidence.events]
    return [*events, *(("operation", number) for number in verdict.evidence.operations)]


def duplicates(graph: HistoryGraph, select: Callable[[Operation], Iterable[Value] | None]) -> dict[Value, list[int]]:
    """Return the items that `select` yields more than once, each with the ids of the operations that contain it."""
    found: dict[Value, tuple[Value, list[int]]] = {}
    for operation in operations_of(graph):
        for item in select(operation) or ():
            _, sources = found.setdefault(equate_nan(item), (item, []))
            sources.append(operation.id)
    return {item: sources for item, sources in found.values() if len(sources) > 1}


def _pair_reads_with_writes(operations: Sequence[Operation], write: str, read: str) -> Iterator[tuple[Operation, Operation]]:
    writers: dict[Value, list[Operation]] = {}
    for operation in operations:
        if operation.function == write and (operation.ok or operation.pending):
            writers.setdefault(operation.argument, []).append(operation)
    for operation in operations:
        if operation.function == read and operation.ok and len(writers.get(operation.result, ())) == 1:
            yield writers[operation.result][0], operation


def _pair_gets_with_puts(operations: Sequence[Operation]) -> Iterator[tuple[Operation, Operation]]:
    """Pair each `get(key)` with the only `put((key, value))` of the value that it returned."""
    writers: dict[Value, list[Operation]] = {}
    appended = set()
    for operation in operations:
        if isinstance(operation.argument, tuple) and len(operation.argument) == 2 and (operation.ok or operation.pending):
            if operation.function == "put":
                writers.setdefault(operation.argument, []).append(operation)
            elif operation.function == "append":
                appended.add(operation.argument[0])
    for operation in operations:
        if writers and operation.function == "get" and operation.ok and operation.argument not in appended:
            sources = writers.get((operation.argument, operation.result), ())
            if len(sources) == 1:
                yield sources[0], operation


def causal_past(graph: HistoryGraph, *ends: Node) -> HistoryGraph:
    """Return the subgraph of `ends` and everything that happened before any of them (Lamport 1978).

    In a graph without a trace, the past of an operation is the earlier operations of its process.

    Raises:
        KeyError: one of `ends` is not in the graph.
    """
    causal = nx.subgraph_view(graph, filter_edge=_is_happened_before_edge)
    past: set[Node] = set()
    for node in ends:
        if node not in graph:
            raise KeyError(f"there is no {node[0]} {node[1]} in the graph")
        # Start from the completion event, because the client learns the result only then.
        completions = [later for _node, later, data in graph.out_edges(node, data=True) if data["kind"] == "complete"]
        last = next(iter(completions), node)
        past |= nx.ancestors(causal, last) | {last}
    # Copy node by node, because a networkx subgraph may iterate in set order.
    part = empty_graph()
    part.add_nodes_from((found, data) for found, data in graph.nodes(data=True) if found in past)
    for earlier, later, data in causal.edges(data=True):
        if earlier in past and later in past:
            add_edge(part, earlier, later, data["kind"])
    return part


def _is_happened_before_edge(_earlier: Node, _later: Node, kind: object) -> bool:
    return kind in HAPPENED_BEFORE


def causal_words(past: HistoryGraph) -> list[str]:
    """Describe a causal past in order, with one line per event, or one per operation if the graph has no events."""
    events = events_of(past)
    if events:
        return [f"{event.time:12.6f} s  {event.host or '-':6} {describe_event(event)}" for event in events]
    return [f"{operation.invoked_at:12.6f} s  {operation.describe()}" for operation in operations_of(past)]
