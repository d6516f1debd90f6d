"""Draw a history graph.

Each client or host is a row.  A node is placed to the right of the earlier nodes that share its row or an edge with it.  So most edges
point to the right, and an edge that closes a cycle points to the left.  Distances do not show time.

A notebook shrinks a wide figure to fit, but lets a tall one scroll.  So a story or a long graph is turned: each host is a column,
and each node has a line of its own, in the order of time.  That leaves room for wide labels.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from fractions import Fraction
from math import dist
from textwrap import wrap
from typing import Any, Literal, Union, cast

import networkx as nx
from matplotlib.artist import Artist
from matplotlib.axes import Axes
from matplotlib.lines import Line2D
from matplotlib.patches import Patch
from matplotlib.text import Text

from ..properties.graph import HistoryGraph, Node, TraceEventLike, describe_event, list_evidence_nodes, operations_of
from ..properties.graph_check import GraphCheck
from ..properties.graph_cycles import Counterexample
from ..properties.history import Incident, Operation, clients_of, render
from ..properties.verdict import Status, Verdict
from ..report.formatting import call_text, event_text, short, value_text
from ..run import Explanation, Run
from ..sim.recording.trace import TraceEvent
from .excerpt import build_excerpt
from .style import BLUE, GREY, OUTCOMES, RED, axes, label, no_data

__all__ = ["graph"]

MOST_NODES = 60

_MOST_COLUMNS = 5
"""The nodes that fit side by side in a notebook."""

_WIDE_LANES = 8
"""The curved lanes that fit beside a row.  More lanes share the same room."""

_MARKED = "#FDEBDD"

_Edge = tuple[Node, Node, Mapping[str, Any]]

EDGES: dict[str, tuple[str, Literal["-", "--", ":"]]] = {
    "real-time": (GREY, "-"),
    "reads-from": (BLUE, "-"),
    "overwritten-by": (RED, "--"),
    "duplicate": (RED, "-"),
    "process": ("#009E73", ":"),
    "program": ("#009E73", "-"),
    "cause": ("#CC79A7", "-"),
    "indirect": ("#CC79A7", "--"),
    "invoke": ("#8C6D31", ":"),
    "complete": ("#8C6D31", "--"),
}
"""The color and the line style of each kind of edge."""


def graph(
    source: Union[Run, HistoryGraph, Counterexample, GraphCheck, Explanation],  # noqa: UP007  # `HistoryGraph` is a string, which has no `|`
    *,
    highlight: Verdict | Iterable[Node] = (),
    kinds: Iterable[str] | None = None,
    limit: int = MOST_NODES,
    ax: Axes | None = None,
) -> Axes:
    """Draw a run, a history graph, a part of one, a counterexample, or the story of a failure.  The violation is marked.

    A graph of more than `limit` nodes is reduced to its operations, its faults, the marked nodes and their nearest causes.  An `indirect`
    edge then stands for a causal path through omitted events.

    Args:
        source: A run, a graph, the result of `find_cycle`, `run.graph_check` or `run.explain()`.
        highlight: Nodes to mark, or a verdict whose evidence names them.
        kinds: The kinds of edge to draw.  The default is all.
        limit: The largest number of nodes to draw.
        ax: The axes to draw on.

    Raises:
        ValueError: the graph cannot be reduced to `limit` nodes, a kind of edge is unknown, or the graph check has no counterexample.
        TypeError: `source` is not a history graph.
    """
    drawn, title = _unpack(source)
    if not isinstance(drawn, nx.DiGraph) or not all(data.keys() & {"operation", "event", "row"} for _node, data in drawn.nodes(data=True)):
        raise TypeError(f"this plot shows a history graph or a counterexample, not a {type(source).__name__} without operations or events")
    if isinstance(highlight, Verdict):
        title = title or _describe_failure(highlight)
        highlight = list_evidence_nodes(highlight)
    marked = {*(highlight or ()), *(node for node, data in drawn.nodes(data=True) if data.get("violation"))}
    heading = wrap(title, 70, max_lines=3, placeholder="\u2026")
    if (size := len(drawn)) > limit:
        drawn = build_excerpt(drawn, marked, limit)
        heading.append(f"{len(drawn):,} of {size:,} nodes are shown")
    if len(drawn) > limit:
        choices = "run.shrink(), run.explain(), graph.subgraph(nodes), or a higher limit="
        raise ValueError(f"the graph has {len(drawn):,} nodes, and more than {limit} are hard to read. Use {choices}")
    edges = _edges(drawn, kinds)
    places, rows = _layout(drawn)
    columns = 1 + max((x for x, _y in places.values()), default=0)
    is_story = any("row" in data for _node, data in drawn.nodes(data=True))
    is_long = columns > _MOST_COLUMNS
    is_turned = ax is None and (is_story or is_long)
    if is_turned:
        places = {node: (step, y) for step, (node, (_x, y)) in enumerate(places.items())}
        ax = _make_tall_axes(len(places), rows)
        points = {node: (y, x) for node, (x, y) in places.items()}
    else:
        ax = _make_wide_axes(ax, columns, rows)
        points = places
    ax.tick_params(length=0)
    ax.spines[:].set_visible(False)
    ax.grid(alpha=0.25, linewidth=0.5)
    letters = 42 if is_turned else 18
    boxes = {node: _draw_node(ax, point, drawn.nodes[node], letters, marked=node in marked) for node, point in points.items()}
    legend = _draw_edges(ax, edges, _choose_bends(edges, places, 0.9 if is_turned else 0.35), boxes)
    for node, point in points.items():  # again, so that an arrow passes behind the nodes in its way
        _draw_node(ax, point, drawn.nodes[node], letters, marked=node in marked).set_zorder(5)
    if not marked.isdisjoint(drawn) and not isinstance(source, Counterexample | GraphCheck):
        name = "highlighted" if highlight and not title else "violation"
        legend.append(Patch(facecolor=_MARKED, edgecolor=RED, linewidth=1.8, label=name))
    if legend:
        ax.legend(handles=legend, loc="upper center", bbox_to_anchor=(0.5, 0.0), ncols=6, frameon=False, fontsize="small")
    if heading:
        ax.set_title("\n".join(label(line, 80) for line in heading), loc="left", fontsize="medium")
    if not drawn:
        no_data(ax, "the graph is empty")
    return ax


def _make_wide_axes(ax: Axes | None, columns: int, hosts: list[str]) -> Axes:
    width = 1.75 if columns <= 5 else 1.35
    ax = axes(ax, height=1.5 + 0.85 * max(len(hosts), 1), width=max(6.0, 1.5 + width * columns))
    ax.set(xlim=(-0.6, columns - 0.4), ylim=(max(len(hosts), 1) - 0.3, -0.9), xticks=[])
    ax.set_yticks(range(len(hosts)), [label(host, 16) for host in hosts])
    return ax


def _make_tall_axes(steps: int, hosts: list[str]) -> Axes:
    ax = axes(None, height=1.6 + 0.75 * steps, width=max(9.0, 0.8 * len(hosts)))
    margin = 0.3 * max(len(hosts) - 1, 1)  # half a label
    ax.set(xlim=(-margin, len(hosts) - 1 + margin), ylim=(steps - 0.4, -0.6), yticks=[])
    ax.set_xticks(range(len(hosts)), [label(host, 16) for host in hosts])
    ax.xaxis.tick_top()
    return ax


def _unpack(source: Run | HistoryGraph | Counterexample | GraphCheck | Explanation) -> tuple[HistoryGraph, str]:
    """Return the graph to draw and its title."""
    if isinstance(source, GraphCheck):
        if source.counterexample is None:
            raise ValueError(f"there is no counterexample to draw: {source.message}")
        source = source.counterexample
    if isinstance(source, Counterexample):
        return source.graph, source.summary[0].upper() + source.summary[1:]
    if isinstance(source, Run):
        return source.graph, _describe_failure(source.failure)
    if isinstance(source, Explanation):
        return _mark_story(source), _describe_failure(source.verdict)
    return source, ""


def _describe_failure(verdict: Verdict | None) -> str:
    if verdict is None or verdict.status is not Status.INVALID:
        return ""
    return value_text(f"{verdict.name} fails: {verdict.reason}")


def _mark_story(explanation: Explanation) -> HistoryGraph:
    """Return the graph of a story, with a mark on the rows that the evidence names."""
    named = list_evidence_nodes(explanation.verdict)
    events = {index for kind, index in named if kind == "event"}
    for operation in operations_of(explanation.graph):
        if ("operation", operation.id) in named:
            events.add(operation.invoked if operation.completed is None else operation.completed)
    story = explanation.story_graph
    for number, row in enumerate(explanation.story.rows, 1):
        story.nodes[number].update(text=row.summarize(), violation=not events.isdisjoint(row.events))
    return cast("HistoryGraph", story)


def _edges(drawn: HistoryGraph, kinds: Iterable[str] | None) -> list[_Edge]:
    edges = [*drawn.edges(data=True)]
    known = dict.fromkeys([*EDGES, *(data.get("kind", "edge") for _source, _target, data in edges)])
    wanted = [*known] if kinds is None else [kinds] if isinstance(kinds, str) else [*kinds]
    for kind in wanted:
        if kind not in known:
            raise ValueError(f"there are no edges of the kind {kind!r}; the kinds are {', '.join(known)}")
    return [edge for edge in edges if edge[2].get("kind", "edge") in wanted]


def _layout(drawn: HistoryGraph) -> tuple[dict[Node, tuple[int, int]], list[str]]:
    """Return the (column, row) of each node in the order of time, and the names of the rows."""
    clients = clients_of(operations_of(drawn))
    order = []
    for node, data in drawn.nodes(data=True):
        if "operation" in data:
            operation = data["operation"]
            order.append((operation.invoked, 1, clients.get(operation.process, operation.process), node))
        elif "event" in data:
            order.append((data["event"].index, 0, data["event"].host or "world", node))
        else:
            order.append((data["row"], 0, data["host"] or "world", node))
    rows = sorted({row for _index, _rank, row, _node in order}, key=lambda name: (name[:1], len(name), name))
    places: dict[Node, tuple[int, int]] = {}
    last: dict[str, int] = {}
    for _index, _rank, row, node in sorted(order):
        neighbors = (places[other][0] for other in nx.all_neighbors(drawn, node) if other in places)
        last[row] = 1 + max([last.get(row, -1), *neighbors])
        places[node] = last[row], rows.index(row)
    return places, rows


def _draw_node(ax: Axes, place: tuple[int, int], data: Mapping[str, Any], letters: int, *, marked: bool) -> Text:
    operation: Operation | None = data.get("operation")
    if operation is not None:
        answered = operation.ok and (operation.result is not None or operation.argument is None or operation.function in ("read", "get"))
        end = render(operation.result) if answered else str(operation.outcome)
        lines = _wrap(call_text(operation.function, operation.argument), letters, 2)
        lines += _wrap(f"\u2192 {end}", letters, 3 - len(lines))
        color = OUTCOMES[operation.outcome]
    elif "event" not in data:
        lines = [f"row {data['row']}", *_wrap(data["text"], letters, 2)]
        color = "black" if data["kind"] == "fault" else GREY
    else:
        event = data["event"]
        lines = _wrap(_describe_briefly(event), letters, 3)
        color = "black" if isinstance(event, Incident) else GREY
    box = {
        "boxstyle": "round,pad=0.35" if operation is not None else "square,pad=0.3",
        "facecolor": _MARKED if marked else "white",
        "edgecolor": RED if marked else color,
        "linewidth": 1.8 if marked else 0.9,
    }
    text = "\n".join(label(line, max(letters, 20)) for line in lines)
    return ax.text(*place, text, ha="center", va="center", fontsize=9, bbox=box, zorder=3)


def _describe_briefly(event: TraceEventLike) -> str:
    """Describe an event without the details for which a label has no room."""
    if event.kind == "send" and event.detail.get("body") is not None:
        return f"send to {event.detail.get('to')}: {render(event.detail['body'])}"
    if event.kind == "deliver" and event.detail.get("body") is not None:
        return f"deliver {render(event.detail['body'])}"
    if event.kind == "strike":
        return f"fault {event.detail.get('fault')} {event.detail.get('target') or ''}: {event.detail.get('effect')}"
    if event.kind == "disk" and isinstance(event, TraceEvent):
        return event_text(event)
    if event.kind == "kill":
        return "kill"
    return describe_event(event)


def _wrap(text: str, letters: int, most: int) -> list[str]:
    """Break a text into at most `most` lines.  Secrets are masked first, because a line break would hide them from the mask."""
    lines = wrap(value_text(text), letters)
    if len(lines) > most:
        lines[most - 1 :] = [short(" ".join(lines[most - 1 :]), letters)]
    return lines


def _choose_bends(edges: Sequence[_Edge], places: Mapping[Node, tuple[int, int]], spacing: float) -> list[float]:
    """Return the curvature of each edge, so that edges along the same stretch of a line take different lanes.

    Lane 0 is straight, and the others alternate between its sides.  Short edges choose first, so long ones pass around them.
    """
    ends = [(places[source], places[target]) for source, target, _data in edges]
    taken: defaultdict[tuple[Fraction, Fraction, int], set[int]] = defaultdict(set)
    lanes = {}
    for index in sorted(range(len(ends)), key=lambda index: dist(*ends[index])):
        (x, y), (to_x, to_y) = sorted(ends[index])
        if x == to_x:  # a loop
            continue
        slope = Fraction(to_y - y, to_x - x)
        stretch = [taken[slope, y - slope * x, column] for column in range(x, to_x)]
        used = set[int]().union(*stretch)
        if any(x < column < to_x and row == y + slope * (column - x) for column, row in places.values()):
            used.add(0)
        lanes[index] = lane = min(set(range(len(used) + 1)) - used)
        for column_lanes in stretch:
            column_lanes.add(lane)
    spacing *= _WIDE_LANES / max([_WIDE_LANES, *lanes.values()])
    bends = [0.0] * len(edges)
    for index, lane in lanes.items():
        (x, _y), (to_x, _to_y) = ends[index]
        bends[index] = (-1) ** lane * ((lane + 1) // 2) * spacing / (to_x - x)
    return bends


def _draw_edges(ax: Axes, edges: Iterable[_Edge], bends: Iterable[float], boxes: Mapping[Node, Text]) -> list[Artist]:
    """Draw the arrows and return one legend entry for each kind."""
    legend: dict[str, Artist] = {}
    for (source, target, data), bend in zip(edges, bends, strict=True):
        kind = data.get("kind", "edge")
        color, dashes = EDGES.get(kind, ("black", "-"))
        name = label(f"{kind} {data['item']}" if "item" in data else str(kind), 40)
        legend.setdefault(name, Line2D([], [], color=color, linestyle=dashes, label=name))
        arrow = {"arrowstyle": "-|>", "color": color, "linestyle": dashes, "linewidth": 2.2 if data.get("violation") else 0.9}
        if source == target:
            arrow["connectionstyle"] = "arc3,rad=-1.2"
            ax.annotate("", (0.8, 1.25), (0.2, 1.25), xycoords=boxes[source], arrowprops=arrow)
            continue
        arrow |= {"connectionstyle": f"arc3,rad={bend}", "shrinkA": 1, "shrinkB": 2}
        ends = {"patchA": boxes[source].get_bbox_patch(), "patchB": boxes[target].get_bbox_patch()}
        # The boxes get their size when they are drawn, so the arrows must be drawn after them.
        ax.annotate("", boxes[target].get_position(), boxes[source].get_position(), arrowprops=arrow | ends, zorder=4)
    return [*legend.values()]
