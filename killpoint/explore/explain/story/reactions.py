"""Propose a row for each reaction of a host: the effects of its code after one message, timer or start."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field

from msgspec.structs import replace

from ....report.failures.story import StoryRow
from ....report.failures.story_connections import describe_message
from ....report.formatting import value_text
from ....report.messages import Arrow
from ....report.segments import carries_data, segment_of
from ....sim.recording.trace import TraceEvent
from ..changes.recorder import Change, Effect, Output
from .details import Detail, describe_effect, weigh_effects
from .selection import ESSENTIAL, Candidate, Context

__all__ = ["propose_reactions"]

_DETAILS = 4
"""The most effects in a row."""
_INSTANT = 1e-6
_DISK_WAIT = 0.02
"""The longest wait for the disk within one reaction, in virtual seconds."""
_BACKGROUND = 0.3
"""The factor for reactions of clients whose connections work, and for reactions before the first fault or call."""
_TRIGGERS = {"start": "at its start", "restart": "at its restart", "resume": "on resuming"}


@dataclass
class _Reaction:
    trigger: TraceEvent | None
    details: list[Detail] = field(default_factory=list)
    is_alone: bool = True
    """False if another message arrived meanwhile, which the task may also have handled."""


def propose_reactions(context: Context) -> Iterator[Candidate]:
    """Yield a row for each reaction that has an effect worth showing."""
    if context.recording is None:
        return
    trace = context.trace
    flights = {trace[flight.start].index: flight for flight in context.flights}
    flights.update({trace[flight.end].index: flight for flight in context.flights if flight.end is not None})
    has_servers = any(effect.host not in context.clients for effect in context.recording.effects)
    callers = context.clients - {rows[0].row.host for rows in context.connections} if has_servers else frozenset()
    for reaction in _group_reactions(context, weigh_effects(context, context.recording)):
        shown = _choose_details(reaction.details)
        if not shown:
            continue
        row = _make_row(reaction, shown, flights)
        factor = _BACKGROUND if row.index < context.first_action or row.host in callers else 1.0
        yield Candidate(row, {detail.topic: detail.weight * factor for detail in shown})


def _is_trigger(event: TraceEvent) -> bool:
    return carries_data(event) if event.kind == "deliver" else event.kind in _TRIGGERS


def _group_reactions(context: Context, details: list[Detail]) -> list[_Reaction]:
    triggers = defaultdict(list)
    for event in filter(_is_trigger, context.trace):
        triggers[event.host].append(event)
    reactions: list[_Reaction] = []
    latest: dict[tuple[str, int], _Reaction] = {}
    for detail in details:
        effect = detail.effect
        place = bisect_right(triggers[effect.host], effect.index, key=lambda event: event.index)
        trigger = newest = triggers[effect.host][place - 1] if place else None
        if trigger is not None and effect.time - trigger.time > _INSTANT:
            trigger = None
        if trigger is not None and trigger.kind == "start" and effect.host in context.clients:  # a client reacts to its call
            trigger = None
        reaction = latest.get((effect.host, effect.task))
        if reaction is None or not _continues(reaction.details[-1].effect, effect, trigger):
            reaction = latest[effect.host, effect.task] = _Reaction(trigger)
            reactions.append(reaction)
        reaction.details.append(detail)
        reaction.is_alone = newest is reaction.trigger
    return reactions


def _continues(previous: Effect, effect: Effect, trigger: TraceEvent | None) -> bool:
    """Return True if a task has waited for nothing but the disk between two effects."""
    if trigger is not None and trigger.index > previous.index:
        return False
    if isinstance(effect, Output) and effect.event.kind == "disk":
        return effect.time - previous.time <= _DISK_WAIT
    return effect.time - previous.time <= _INSTANT


def _choose_details(details: list[Detail]) -> list[Detail]:
    """Return the heaviest details with distinct topics, in their order."""
    chosen: dict[object, int] = {}
    roles = [effect.event.detail["role"] for effect, kind, _, _ in details if kind == "role" and isinstance(effect, Output)]
    for place, detail in sorted(enumerate(details), key=lambda entry: (-entry[1].weight, -entry[0])):
        if not detail.weight or len(chosen) >= _DETAILS:
            break
        topic = place if detail.weight == ESSENTIAL else detail.topic
        if topic in chosen or (isinstance(detail.effect, Change) and detail.effect.new in roles):
            continue
        chosen[topic] = place
    return [details[place] for place in sorted(chosen.values())]


def _make_row(reaction: _Reaction, shown: list[Detail], flights: dict[int, Arrow]) -> StoryRow:
    # Of equal details, the last change or decision stands for the row, because it may undo an earlier one.
    main = max(reversed(shown), key=lambda detail: (detail.weight, not isinstance(detail.effect, Output)))
    texts = []
    summary = ""
    for detail in shown:
        text = describe_effect(detail.effect, _list_receivers(reaction, detail, flights))
        if detail is main:
            summary = text
        line = detail.effect.stack[0]
        is_elsewhere = line.function != main.effect.stack[0].function and not isinstance(detail.effect, Output)
        texts.append(f"{text} ({line.function}:{line.line})" if is_elsewhere else text)
    events = [detail.effect.index for detail in reaction.details if isinstance(detail.effect, Output)]
    cause = ""
    if reaction.trigger is not None:
        events.insert(0, reaction.trigger.index)
        cause = _describe_trigger(reaction.trigger, flights, is_alone=reaction.is_alone)
    effect, kind, _, _ = main
    row = StoryRow(effect.time, effect.index, effect.host, kind, cause, "; ".join(texts), effect.stack, tuple(events), summary=summary)
    return replace(row, is_whole=" and gains " in summary)  # the first half alone would mislead


def _describe_trigger(event: TraceEvent, flights: dict[int, Arrow], *, is_alone: bool) -> str:
    if event.kind in _TRIGGERS:
        return _TRIGGERS[event.kind]
    text = f"{'on' if is_alone else 'after'} {value_text(event.detail['sender'])}'s {describe_message(event)}"
    flight = flights.get(event.index)
    return f"{text} ({flight.irregular})" if flight is not None and flight.irregular else text


def _list_receivers(reaction: _Reaction, sent: Detail, flights: dict[int, Arrow]) -> str:
    """Name the hosts to which a reaction sent the same message, and mark those that it did not reach."""
    if not isinstance(sent.effect, Output) or sent.effect.event.kind != "send":
        return ""
    names = []
    for effect, _, topic, _ in reaction.details:
        if topic != sent.topic or not isinstance(effect, Output) or effect.index not in flights:
            continue
        if effect is sent.effect or _read_content(effect.event) == _read_content(sent.effect.event):
            flight = flights[effect.index]
            names.append(f"{flight.to} (dropped)" if flight.why else flight.to)
    return ", ".join(dict.fromkeys(names)) or str(sent.effect.event.detail["to"])


def _read_content(send: TraceEvent) -> object:
    segment = segment_of(send.detail)
    return send.detail.get("body") if segment is None else segment.data
