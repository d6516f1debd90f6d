"""Encode a history as the compact table that the history page's script draws and searches.

Operations are integers in one flat list, about 30 bytes each.  Arguments, results, states and reasons are stored once.  The script derives
everything else, including the linearization points.  Cost: a few microseconds per operation and state.
"""

from collections.abc import Iterable, Sequence
from itertools import chain

import msgspec

from ...properties._support.time_format import has_timestamps
from ...properties.history import Event, Invoke, Operation, Outcome, render
from ...properties.isolation import Anomaly, deeds
from ...properties.linearizability.direct_orders import Expired, never_expired
from ...properties.linearizability.linearizations import Order, Part
from ...properties.specification import State
from ...properties.verdict import Status
from ..formatting import call_text, clean, result_text
from .incidents import Band, bands_of
from .lanes import MANY, lanes_of

__all__ = ["Bars", "EncodedOrder", "bars"]

LONGEST, LONGEST_STATE = 160, 40
LOOK = 64
"""The number of states between checks of the deadline."""
CANDIDATES = 120
"""The most candidates for the next operation that are kept.  There can be thousands if many operations timed out."""
CODES = {Outcome.OK: 0, Outcome.FAIL: 1, Outcome.INFO: 2}


class EncodedOrder(msgspec.Struct):
    """One sequential order of the operations on one part of the object, encoded for the page's script.

    Attributes:
        operations: The operation numbers, each as the difference from the previous one.
        states: For each operation, the index of the resulting state in the string table, or -1 if the state is unchanged.
        stuck: The operation that cannot be placed, or -1 if all were placed.
        reasons: Each operation that could come next, with the string index of why it does not fit.  The stuck operation comes first.
        more: The number of reasons that were left out.
    """

    operations: list[int]
    states: list[int]
    stuck: int
    reasons: list[tuple[int, int]]
    more: int


class Bars(msgspec.Struct):
    """The JSON data for the script.  Operations are numbered in invocation order."""

    timed: bool
    """False if the history has no timestamps, so that only its order can be drawn."""
    processes: list[str]
    lanes: list[list[int]]
    texts: list[str]
    columns: list[int]
    """Ten integers per operation: process, call, result, outcome, part, invocation index, events until completion, invocation time,
    duration, and id.  The invocation index, invocation time and id are differences from the previous operation.  Times are microseconds,
    and -1 means none.
    """
    parts: list[tuple[str, str, str]]
    """The name, status and note of each part."""
    initial: int
    """The text index of the initial state, or -1."""
    orders: list[list[EncodedOrder]]
    """The orders of each part."""
    bands: list[tuple[int, int, str]]
    """The start, end and label of each incident.  Times are microseconds, and an end of -1 means the end of the history."""
    cycles: list[tuple[str, list[int], list[tuple[int, int, str, str]], list[int]]]
    """For each anomaly: its kind, its operations, its edges with label and reason, and the other operations that prove it."""
    evidence: list[int]
    """The operations in the verdict's evidence, with the decisive one last."""
    origin: int
    """The history's own timestamp, in microseconds, that the other times are relative to."""
    ended: int


def bars(
    events: Iterable[Event],
    operations: Sequence[Operation],
    *,
    parts: Sequence[Part] = (),
    initial: State | None = None,
    anomalies: Sequence[Anomaly] = (),
    evidence: Sequence[int] = (),
    expired: Expired = never_expired,
) -> Bars:
    """Encode the operations, and the incidents in `events`.  States are omitted once `expired` returns True."""
    operations = sorted(operations, key=lambda one: one.invoked)
    events = [event for event in events if not isinstance(event, Invoke)]
    bands = bands_of(events)
    texts = _Texts()
    number = {operation.id: place for place, operation in enumerate(operations)}
    part_of = {operation.id: place for place, part in enumerate(parts) for operation in part.operations}
    begin, end = _time_range(operations, bands)
    processes = {process: place for place, process in enumerate(dict.fromkeys(one.process for one in operations))}
    lanes = lanes_of(operations, _mentioned_processes(operations, parts, anomalies, evidence))
    return Bars(
        timed=end > begin and (has_timestamps(operations) or not operations),
        processes=[clean(process, 40) for process in processes],
        lanes=[[processes[process] for process in lane] for lane in lanes],
        columns=_columns(operations, processes, part_of, texts, begin),
        parts=[_encode_part(part) for part in parts],
        initial=texts.number(_state(initial)) if parts else -1,
        orders=[[_encode_order(order, number, texts, expired, part.status) for order in part.orders] for part in parts],
        bands=[_encode_band(band, begin) for band in bands],
        cycles=[_cycle(anomaly, number) for anomaly in anomalies],
        origin=_micro(begin),
        evidence=[number[identity] for identity in evidence if identity in number],
        ended=_micro(end - begin),
        texts=list(texts.known),
    )


def _time_range(operations: Sequence[Operation], bands: Sequence[Band]) -> tuple[float, float]:
    """Return the first and the last time of the operations and bands."""
    times: list[float | None] = []
    for operation in operations:
        times += (operation.invoked_at, operation.completed_at)
    for band in bands:
        times += band[:2]
    known = [time for time in times if time is not None]
    return min(known, default=0.0), max(known, default=0.0)


def _mentioned_processes(
    operations: Sequence[Operation], parts: Sequence[Part], anomalies: Sequence[Anomaly], evidence: Sequence[int]
) -> set[str]:
    """Return the processes that the explanation mentions, or none if there are more than `MANY`."""
    mentioned = set(evidence)
    for part in parts:
        if part.orders and part.orders[0].stuck is not None:
            mentioned.add(part.orders[0].stuck.id)
    for anomaly in anomalies:
        mentioned.update(anomaly.operations)
    processes = {one.process for one in operations if one.id in mentioned}
    if len(processes) > MANY:
        return set()
    return processes


def _encode_part(part: Part) -> tuple[str, str, str]:
    name = "" if part.name is None else clean(render(part.name), 60)
    return name, part.status.value, clean(part.note, 300)


def _encode_band(band: Band, begin: float) -> tuple[int, int, str]:
    left, right, label = band
    if right is None:
        return _micro(left - begin), -1, label
    return _micro(left - begin), _micro(right - begin), label


class _Texts:
    """A table of distinct strings."""

    def __init__(self) -> None:
        self.known: dict[str, int] = {}

    def number(self, text: str) -> int:
        return self.known.setdefault(text, len(self.known))


def _micro(seconds: float) -> int:
    # Clamp to about 30,000 years, in case a clock was wrong.
    return round(max(min(seconds, 1e12), -1e12) * 1e6)


def _columns(operations: Sequence[Operation], processes: dict[str, int], part_of: dict[int, int], texts: _Texts, begin: float) -> list[int]:
    finding = {one.function for one in operations if one.outcome is Outcome.OK and one.result is not None}
    rows = []
    event = clock = identity = 0
    for one in operations:
        called = _micro(one.invoked_at - begin)
        took = -1 if one.completed_at is None else max(_micro(one.completed_at - begin) - called, 0)
        result_label = _result(one, finds=one.function in finding)
        rows.append(
            (
                processes[one.process],
                texts.number(_format_call(one)),
                texts.number(result_label) if result_label else -1,
                CODES[one.outcome],
                part_of.get(one.id, -1),
                one.invoked - event,
                -1 if one.completed is None else one.completed - one.invoked,
                called - clock,
                took,
                one.id - identity,
            )
        )
        event, clock, identity = one.invoked, called, one.id
    return [*chain.from_iterable(rows)]


def _format_call(operation: Operation) -> str:
    """Format a call, such as `write(3)`.  For a transaction, list its known reads and writes."""
    micro = deeds(operation) if operation.function == "txn" else []
    return clean(", ".join(micro) if micro else call_text(operation.function, operation.argument), LONGEST)


def _result(operation: Operation, *, finds: bool) -> str:
    """Format the result or the error of an operation.  Return an empty string for a plain `ok` and for a transaction's reads."""
    if operation.outcome is not Outcome.OK:
        word = "fail" if operation.outcome is Outcome.FAIL else "unknown"
        return clean(f"{word} ({operation.error})" if operation.error else word, LONGEST)
    if operation.function == "txn" and deeds(operation):
        return ""
    if finds:
        return clean(render(operation.result), LONGEST)
    return "" if operation.result is None else clean(result_text(operation.argument, operation.result), LONGEST)


def _state(state: State) -> str:
    """Format a state briefly.  A large set is shown by its size, because formatting it would take linear time."""
    if isinstance(state, frozenset):
        if len(state) > 8:
            return f"{len(state):,} elements"
        return f"{{{', '.join(sorted(map(render, state)))}}}" if state else "nothing"
    text = render(state)
    return clean(text, LONGEST_STATE) if len(text) <= LONGEST_STATE else f"{clean(text[: LONGEST_STATE - 22])} ... {clean(text[-17:])}"


def _encode_order(order: Order, number: dict[int, int], texts: _Texts, expired: Expired, status: Status) -> EncodedOrder:
    places = [number[operation.id] for operation in order.operations]
    # Completed operations matter more than pending ones.
    reasons = [*order.reasons[:1], *sorted(order.reasons[1:], key=lambda reason: reason[0].pending)]
    verdict = "does not fit here" if status is Status.UNKNOWN else "cannot be placed"  # another order may place it
    reasons = [(operation, f"{verdict}: {why}" if operation is order.stuck else why) for operation, why in reasons]
    states: list[int] = []
    known: State = None
    shown = -1
    for position, state in enumerate(order.states()):
        if position and state == known:
            states.append(-1)
            continue
        known, shown = state, texts.number(_state(state))
        states.append(shown)
        if position % LOOK == 0 and expired():
            states += [texts.number("(there was no time to tell)"), *([-1] * len(order.operations))]
            break
    return EncodedOrder(
        operations=[after - before for before, after in zip([0, *places], places, strict=False)],
        states=states[: len(places)],
        stuck=-1 if order.stuck is None else number[order.stuck.id],
        reasons=[(number[operation.id], texts.number(clean(why, 400))) for operation, why in reasons[:CANDIDATES]],
        more=max(len(reasons) - CANDIDATES, 0),
    )


def _cycle(anomaly: Anomaly, number: dict[int, int]) -> tuple[str, list[int], list[tuple[int, int, str, str]], list[int]]:
    edges = [(number[edge.before], number[edge.after], clean(edge.label, 40), clean(edge.why, 300)) for edge in anomaly.steps]
    involved = [number[identity] for identity in anomaly.operations if identity in number]
    return (
        anomaly.kind,
        involved,
        edges,
        [number[identity] for identity in anomaly.mentioned_transactions if identity not in anomaly.operations],
    )
