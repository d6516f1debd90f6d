"""Make history graphs writable as GraphML.

A node holds an `Operation` or an event, but graph file formats take only numbers and strings.  networkx's writers read a node's attributes
through `items()`, and its algorithms and copies do not.  So `items()` yields the object's fields, and a look-up by key returns the object.
The fields are rendered only when a writer asks for them.
"""

import io
from collections.abc import ItemsView, Mapping
from typing import Any

import networkx as nx

from ._support.phrases import escape_unprintable
from .history import Operation, render
lazy from .graph_events import describe_event

__all__ = ["ExportableGraph", "graphml"]


class _NodeAttributes(dict[str, Any]):
    def items(self) -> ItemsView[str, Any]:  # type: ignore[override]  # see the module's docstring
        return _flatten_attributes(self).items()


class ExportableGraph(nx.MultiDiGraph):  # type: ignore[type-arg]  # generic in the stubs only
    """A `MultiDiGraph` whose operations and events networkx can write to a file."""

    node_attr_dict_factory = _NodeAttributes


def _flatten_attributes(attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Replace the operation or event among a node's attributes with its fields."""
    fields: dict[str, Any] = {}
    operation, event = attributes.get("operation"), attributes.get("event")
    if isinstance(operation, Operation):
        fields = {
            "type": "operation",
            "label": operation.describe(),
            "process": operation.process,
            "function": operation.function,
            "argument": render(operation.argument),
            "outcome": str(operation.outcome),
            "result": render(operation.result) if operation.ok else None,
            "error": operation.error,
            "invoked_at": float(operation.invoked_at),
            "completed_at": None if operation.completed_at is None else float(operation.completed_at),
        }
    elif event is not None:
        fields = {"type": "event", "label": describe_event(event), "kind": event.kind, "host": event.host, "time": float(event.time)}
    others = {name: attributes[name] for name in attributes if name not in ("operation", "event")}
    return {name: _escape_control_characters(value) for name, value in fields.items() if value is not None} | others


def _escape_control_characters(value: object) -> object:
    """Escape control characters in a string, because XML cannot hold them."""
    return escape_unprintable(value) if isinstance(value, str) else value


def graphml(graph: nx.MultiDiGraph[Any]) -> bytes:
    """Encode a graph as GraphML, with node ids such as `operation-3` and numbered edges."""
    names = {node: "-".join(map(str, node)) if isinstance(node, tuple) else str(node) for node in graph}
    plain: nx.MultiGraph[str] = nx.MultiDiGraph() if graph.is_directed() else nx.MultiGraph()
    plain.add_nodes_from((names[node], _flatten_attributes(data)) for node, data in graph.nodes(data=True))
    for number, (source, target, data) in enumerate(graph.edges(data=True)):
        plain.add_edge(names[source], names[target], f"edge-{number}", **{name: _escape_control_characters(data[name]) for name in data})
    file = io.BytesIO()
    nx.write_graphml(plain, file)
    return file.getvalue()
