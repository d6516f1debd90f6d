"""A cycle of transactions in words: for each of them the reason why it must come before the next, and what shows it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from .._support.time_format import moments, timed
from ..history import Operation
from .anomalies import Anomaly, Step, Why
from .cycles import Cycle
from .dependencies import FREE, KINDS, PROCESS, REALTIME
from .explain_transactions import Places, in_history, legend, mentioned

__all__ = ["MOST", "explained", "in_time", "in_words", "reasons", "summary"]

TOLD = 20
"""How many transactions of a cycle are told of; few cycles are that long."""

MOST = 60
"""How many are told of that have no order and no cycle that shows it."""


def in_words(kind: str, cycle: Cycle, operations: Sequence[Operation], why: Callable[[int, int, int], Why]) -> Anomaly:
    """A cycle over the numbers of these operations, and of junctions beyond them.

    `why` says it of a dependency (source, target, kind); the orders of processes and of real time speak for themselves.
    """
    steps: list[Step] = []
    witnesses: list[int] = []
    for source, target, name in _without_junctions(cycle, len(operations)):
        one, other = operations[source], operations[target]
        reason = Why(in_time(one, other, name)) if name in (PROCESS, REALTIME) else why(source, target, name)
        steps.append(Step(one.id, other.id, KINDS[name], reason.said, reason.key))
        witnesses += reason.witnesses if len(steps) <= TOLD else ()
    lines = reasons(steps[:TOLD])
    if len(steps) > TOLD:
        lines.append(f"and so on, through {len(steps) - TOLD} transactions more, back to T{steps[0].before}")
    return Anomaly(kind, tuple(lines), tuple(step.before for step in steps), tuple(steps), tuple(witnesses))


def reasons(steps: Iterable[Step]) -> list[str]:
    """A line on each edge: its kind, and why it is there."""
    told = [*steps]
    width = max((len(step.kind) for step in told), default=0)
    return [f"{step.kind.ljust(width)}  {step.why}" for step in told]


def explained(anomaly: Anomaly, operations: Iterable[Operation], places: Places = in_history) -> list[str]:
    """An anomaly of these operations as people are told it: who the transactions are, and what is wrong with them."""
    chosen = anomaly.operations[: TOLD if len(anomaly.steps) > TOLD else MOST]
    wanted = {*chosen, *anomaly.witnesses}
    known = {one.id: one for one in operations if one.id in wanted}
    where = dict(zip(known, places([*known.values()]), strict=True))
    lines = legend([known[identity] for identity in chosen], [where.pop(identity) for identity in chosen])
    lines += mentioned(anomaly.lines, where)
    return [*lines, _around(anomaly.steps)] if anomaly.steps else lines


def _around(steps: Sequence[Step]) -> str:
    names = [f"T{step.before}" for step in steps]
    names = names if len(names) <= TOLD else [*names[:TOLD], "..."]
    return f"So the order would be {', '.join(names)} and then {names[0]} again, which cannot be."


def summary(anomaly: Anomaly) -> str:
    """An anomaly in one sentence."""
    if not anomaly.steps:
        return anomaly.lines[0]
    if len(anomaly.steps) == 2:
        return "; ".join(step.why for step in anomaly.steps)
    names = [f"T{step.before}" for step in anomaly.steps]
    return f"{', '.join(names[:8])}{', ...' if len(names) > 8 else ''} would each have to come before the next, in a circle"


def _without_junctions(cycle: Cycle, count: int) -> Cycle:
    """The cycle with each pair of edges through a junction as the one that it stands for."""
    through = {source: target for source, target, kind in cycle if kind == FREE}
    return tuple((source, target if target < count else through[target], kind) for source, target, kind in cycle if kind != FREE)


def in_time(one: Operation, other: Operation, kind: int) -> str:
    """Why one transaction came before another by the order of a process or by real time."""
    if kind == PROCESS:
        return f"T{one.id} ran before T{other.id} in {one.who}"
    ended, began = f"event {one.completed}", f"event {other.invoked}"
    if one.completed_at is not None and one.completed_at < other.invoked_at and timed([one, other]):
        ((ended, began),) = moments((one.completed_at, other.invoked_at))
    return f"T{one.id} ended ({ended}) before T{other.id} began ({began})"
