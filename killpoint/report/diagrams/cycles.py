"""Draw a cycle of transactions as an SVG ring, with an arrow from each transaction to the one that must follow it.

The transactions are placed clockwise in the order of the edges.  Edge kinds differ in label and dash pattern as well as in colour.  All
text from the history is escaped.
"""

from collections.abc import Mapping
from html import escape
from math import cos, hypot, pi, sin

from ...properties.history import Operation
from ...properties.isolation import Anomaly, Step, deeds
from ..formatting import clean, short

__all__ = ["anomaly_figure"]

WIDTH, BOX, TALL = 372, 136, 34
MOST = 12
"""The most transactions on a ring.  Longer cycles are described only in words."""


def anomaly_figure(anomaly: Anomaly, operations: Mapping[int, Operation]) -> str:
    """Return the SVG for a cycle.  Return an empty string if the anomaly is not a simple cycle, or is too long."""
    nodes = [edge.before for edge in anomaly.steps]
    if not 2 <= len(nodes) <= MOST or len(set(nodes)) < len(nodes):
        return ""
    places = _ring(len(nodes))
    tall = round(max(y for _x, y in places) + TALL / 2 + (26 if len(nodes) == 2 else 8))
    where = dict(zip(nodes, places, strict=True))
    edges = "".join(_edge(where[edge.before], where[edge.after], edge, len(nodes)) for edge in anomaly.steps)
    boxes = "".join(_box(identity, operations.get(identity), where[identity]) for identity in nodes)
    label = escape(f"cycle of {', '.join(f'T{identity}' for identity in nodes)}", quote=True)
    return f'<svg class="ring" viewBox="0 0 {WIDTH} {tall}" role="img" aria-label="{label}">{edges}{boxes}</svg>'


def _ring(count: int) -> list[tuple[float, float]]:
    """Return the centres of the boxes, clockwise from the top.  More than four boxes form two columns."""
    if count > 4:
        right, left = (count + 1) // 2, count // 2
        height = (right - 1) * 70.0
        up = [(BOX / 2 + 4, 26.0 + height * place / (left - 1)) for place in reversed(range(left))]
        return [(WIDTH - BOX / 2 - 4, 26.0 + height * place / (right - 1)) for place in range(right)] + up
    across = (WIDTH - BOX) / 2 - 6
    down = max(58.0, count * 19.0)
    turns = [2 * pi * place / count - pi / 2 for place in range(count)]
    if count == 2:  # side by side reads better than one above the other
        return [(BOX / 2 + 4, 44.0), (WIDTH - BOX / 2 - 4, 44.0)]
    return [(WIDTH / 2 + across * cos(turn), down + TALL / 2 + 6 + down * sin(turn)) for turn in turns]


def _box(identity: int, operation: Operation | None, at: tuple[float, float]) -> str:
    x, y = at
    accesses = clean(", ".join(deeds(operation))) if operation is not None else ""
    client = f" {operation.who}" if operation is not None else ""
    frame = f'<rect x="{x - BOX / 2:.1f}" y="{y - TALL / 2:.1f}" width="{BOX}" height="{TALL}" rx="5"/>'
    name = f'<text x="{x:.1f}" y="{y - 3:.1f}"><tspan class="id">T{identity}</tspan>{escape(short(client, 16))}</text>'
    words = f'<text x="{x:.1f}" y="{y + 10:.1f}" class="does">{escape(short(accesses, 25))}</text>'
    return f'<g class="node" data-op="{identity}"><title>{escape(accesses)}</title>{frame}{name}{words}</g>'


def _edge(start: tuple[float, float], end: tuple[float, float], edge: Step, count: int) -> str:
    """Return an arrow that curves outwards from the border of one box to the border of the next."""
    (x1, y1), (x2, y2) = start, end
    length = hypot(x2 - x1, y2 - y1) or 1.0
    bend = 34.0 if count == 2 else 14.0
    middle = ((x1 + x2) / 2 + (y2 - y1) / length * bend, (y1 + y2) / 2 - (x2 - x1) / length * bend)
    x1, y1 = _border(start, middle)
    x2, y2 = _border(end, middle)
    back = hypot(x2 - middle[0], y2 - middle[1]) or 1.0
    ux, uy = (x2 - middle[0]) / back, (y2 - middle[1]) / back
    head = f"M{x2:.1f} {y2:.1f}l{-8 * ux - 3.4 * uy:.1f} {-8 * uy + 3.4 * ux:.1f}l{6.8 * uy:.1f} {-6.8 * ux:.1f}z"
    line = f'<path class="way" d="M{x1:.1f} {y1:.1f}Q{middle[0]:.1f} {middle[1]:.1f} {x2:.1f} {y2:.1f}"/><path class="head" d="{head}"/>'
    at = ((x1 + 2 * middle[0] + x2) / 4, (y1 + 2 * middle[1] + y2) / 4)
    label = f'<text x="{at[0]:.1f}" y="{at[1] + 3:.1f}">{escape(short(edge.label, 14))}</text>'
    return f'<g class="edge {escape(edge.kind)}"><title>{escape(edge.why)}</title>{line}{label}</g>'


def _border(centre: tuple[float, float], towards: tuple[float, float]) -> tuple[float, float]:
    """Return the point where a line from a box's centre to `towards` leaves the box."""
    x, y = centre
    dx, dy = towards[0] - x, towards[1] - y
    share = min(BOX / 2 / abs(dx) if dx else 1e9, TALL / 2 / abs(dy) if dy else 1e9, 1.0)
    return x + dx * share, y + dy * share
