"""Explain a cycle of transactions: why each one must precede the next, and which read proves it."""

from collections.abc import Callable, Iterable, Sequence

from .._support.time_format import format_time_pairs, has_timestamps
from ..history import Operation
from .anomalies import Anomaly, EdgeExplanation, Step
from .cycles import Cycle
from .dependencies import FREE, KINDS, PROCESS, REALTIME
from .explain_transactions import Places, add_txn_positions, format_legend, in_history

__all__ = ["MOST", "build_cycle_anomaly", "explain_time_edge", "explained", "format_edges", "summarize_anomaly"]

MAX_CYCLE_SHOWN = 20
"""The maximum number of transactions shown for a cycle.  Few cycles are this long."""

MOST = 60
"""The maximum number of transactions shown for an anomaly that is not a single cycle."""


def build_cycle_anomaly(
    kind: str, cycle: Cycle, operations: Sequence[Operation], why: Callable[[int, int, int], EdgeExplanation]
) -> Anomaly:
    """Build the `Anomaly` for `cycle`, whose nodes are indices into `operations` or junctions.

    `why(source, target, kind)` explains a dependency edge.  Process and real-time edges are explained here.
    """
    edges: list[Step] = []
    witnesses: list[int] = []
    for source, target, name in _merge_junction_edges(cycle, len(operations)):
        one, other = operations[source], operations[target]
        reason = EdgeExplanation(explain_time_edge(one, other, name)) if name in (PROCESS, REALTIME) else why(source, target, name)
        edges.append(Step(one.id, other.id, KINDS[name], reason.said, reason.key))
        witnesses += reason.witnesses if len(edges) <= MAX_CYCLE_SHOWN else ()
    lines = format_edges(edges[:MAX_CYCLE_SHOWN])
    if len(edges) > MAX_CYCLE_SHOWN:
        lines.append(f"and so on, through {len(edges) - MAX_CYCLE_SHOWN} transactions more, back to T{edges[0].before}")
    return Anomaly(kind, tuple(lines), tuple(edge.before for edge in edges), tuple(edges), tuple(witnesses))


def format_edges(edges: Iterable[Step]) -> list[str]:
    """Return one line per edge, with its kind and its justification."""
    listed = [*edges]
    width = max((len(edge.kind) for edge in listed), default=0)
    return [f"{edge.kind.ljust(width)}  {edge.why}" for edge in listed]


def explained(anomaly: Anomaly, operations: Iterable[Operation], places: Places = in_history) -> list[str]:
    """Return the full explanation of an anomaly, as lines of text.

    Args:
        anomaly: The anomaly to explain.
        operations: The history in which it was found.
        places: A function that describes where operations are, for example by line number.

    Returns:
        One line per transaction, followed by the reasoning.
    """
    chosen = anomaly.operations[: MAX_CYCLE_SHOWN if len(anomaly.steps) > MAX_CYCLE_SHOWN else MOST]
    wanted = {*chosen, *anomaly.witnesses}
    known = {one.id: one for one in operations if one.id in wanted}
    where = dict(zip(known, places([*known.values()]), strict=True))
    lines = format_legend([known[identity] for identity in chosen], [where.pop(identity) for identity in chosen])
    lines += add_txn_positions(anomaly.lines, where)
    return [*lines, _format_conclusion(anomaly.steps)] if anomaly.steps else lines


def _format_conclusion(edges: Sequence[Step]) -> str:
    names = [f"T{edge.before}" for edge in edges]
    names = names if len(names) <= MAX_CYCLE_SHOWN else [*names[:MAX_CYCLE_SHOWN], "..."]
    return f"So the order would be {', '.join(names)} and then {names[0]} again, which is impossible."


def summarize_anomaly(anomaly: Anomaly) -> str:
    """Return a one-sentence summary of an anomaly."""
    if not anomaly.steps:
        return anomaly.lines[0]
    if len(anomaly.steps) == 2:
        return "; ".join(edge.why for edge in anomaly.steps)
    names = [f"T{edge.before}" for edge in anomaly.steps]
    return f"{', '.join(names[:8])}{', ...' if len(names) > 8 else ''} would each have to come before the next, in a cycle"


def _merge_junction_edges(cycle: Cycle, count: int) -> Cycle:
    """Return `cycle` with each pair of edges through a junction merged into one edge."""
    through = {source: target for source, target, kind in cycle if kind == FREE}
    return tuple((source, target if target < count else through[target], kind) for source, target, kind in cycle if kind != FREE)


def explain_time_edge(one: Operation, other: Operation, kind: int) -> str:
    """Return the sentence that justifies a process or real-time edge from `one` to `other`."""
    if kind == PROCESS:
        return f"T{one.id} ran before T{other.id} in {one.who}"
    ended, began = f"event {one.completed}", f"event {other.invoked}"
    if one.completed_at is not None and one.completed_at < other.invoked_at and has_timestamps([one, other]):
        ((ended, began),) = format_time_pairs((one.completed_at, other.invoked_at))
    return f"T{one.id} ended ({ended}) before T{other.id} began ({began})"
