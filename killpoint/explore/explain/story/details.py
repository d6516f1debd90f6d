"""Weigh and describe single effects.  An effect weighs more if it is rare, or is the last one that touched a lost item."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from msgspec.structs import replace

from ....report.failures.story_connections import describe_message
from ....report.formatting import event_text, short, value_text
from ....report.segments import is_bare, segment_of
from ....sim.base.frames import is_installed
from ....sim.base.origins import find_origin
from ....sim.recording.trace import ServerSegment, TraceEvent
from ..changes.recorder import Change, Decision, Effect, Output, Recording
from ..changes.snapshots import MISSING, Node, describe_change, format_snapshot, is_opaque, list_leaves
from .locks import find_lock_files
from .selection import ESSENTIAL, FAULT, ITEM, LAST_TOUCH, RARE, UNSYNCED, Context

__all__ = ["READS", "Detail", "describe_effect", "weigh_effects"]

READS = frozenset({"exists", "read", "list", "stat", "size", "open"})
_LONGEST_OPERAND = 24


class Detail(NamedTuple):
    """An effect that a row may show.  Effects with the same topic are repeats of each other."""

    effect: Effect
    kind: str
    topic: Hashable
    weight: float


def weigh_effects(context: Context, recording: Recording) -> list[Detail]:
    """Return a detail for each effect up to the violation.  Those that are never shown have no weight."""
    last = context.trace[-1]
    types = {context.trace[flight.start].index: flight.type for flight in context.flights}
    roles: dict[tuple[str, int], object] = {}
    requests = {(request.sent.host, index) for request in context.requests for index in request.events}  # they have their own rows
    requests |= {(row.host, row.index) for rows in context.connections for _, row, _ in rows if row.host in context.clients}
    details = []
    for effect in _hide_connection_objects(recording.effects):
        if effect.index >= last.index and last.kind in ("complete", "crash"):
            break
        kind = _classify(effect, roles) if effect.stack else ""
        if kind == "message" and (effect.index not in types or (effect.host, effect.index) in requests):
            kind = ""
        subject = types.get(effect.index) if kind == "message" else getattr(effect, "name", None)
        # Three frames distinguish the callers of a shared helper.
        topic = effect.key if isinstance(effect, Decision) else (kind, effect.stack[:3], subject)
        details.append(Detail(effect, kind, topic, 0.0))
    counts = Counter(detail.topic for detail in details)
    unsynced = _find_unsynced(context.trace)
    touches = {_find_last_touch(context, details, item) for item in context.items.lost}
    locks = {event.index for event in find_lock_files(context.trace)}
    for place, detail in enumerate(details):
        effect = detail.effect
        if isinstance(effect, Output) and effect.stack and effect.index in context.named:
            details[place] = detail._replace(kind="event", topic="violation", weight=ESSENTIAL)
        elif isinstance(effect, Output) and effect.stack and effect.index in locks:
            details[place] = detail._replace(kind="file", topic="lock", weight=FAULT)
        elif recording.effects[place] is context.forgotten:
            details[place] = detail._replace(kind="change", topic="forgotten", weight=FAULT)
        elif place in touches:
            details[place] = detail._replace(kind="item", topic=LAST_TOUCH, weight=FAULT)
        elif isinstance(effect, Output) and detail.kind and effect.index in unsynced:
            details[place] = detail._replace(kind="file", topic=UNSYNCED, weight=2 * ITEM)
        elif detail.kind:
            details[place] = detail._replace(weight=RARE / counts[detail.topic] ** 0.5)  # the root keeps a few repeats in sight
    return details


def _hide_connection_objects(effects: Sequence[Effect]) -> Iterator[Effect]:
    """Yield the effects, with class names in place of the objects of the installed modules that send messages."""
    stacks = {effect.stack for effect in effects if isinstance(effect, Output) and effect.event.kind == "send"}
    files = {file for stack in stacks for file in takewhile(is_installed, (line.file for line in stack))}
    modules = {find_origin(file).module for file in files}

    def hide(value: object) -> object:
        if not isinstance(value, Node):
            return tuple(map(hide, value)) if isinstance(value, tuple) else value
        if value.module in modules:
            return Node("constant", f"<{value.name}>")
        return value._replace(items=tuple(map(hide, value.items)))

    for effect in effects:
        if modules and isinstance(effect, Change):
            yield replace(effect, old=hide(effect.old), new=hide(effect.new))
        elif modules and isinstance(effect, Decision):
            yield replace(effect, outcome=hide(effect.outcome))
        else:
            yield effect


def _find_last_touch(context: Context, details: Sequence[Detail], item: int | str) -> int | None:
    """Return the position of the last effect that stores or removes an item, or that destroys a file with it."""
    last = None
    files: set[tuple[str, str]] = set()
    for place, (effect, kind, _, _) in enumerate(details):
        is_moved = item in context.items.moves.get(place, ())
        if kind == "change" and is_moved:
            last = place
        elif kind == "file" and isinstance(effect, Output):
            operation, path = effect.event.detail["operation"], str(effect.event.detail["path"])
            names = [(effect.host, name) for name in path.split(" -> ")]
            is_stored = is_moved or item in context.items.find_in(path)
            if is_stored or (operation in ("remove", "rename", "truncate") and not files.isdisjoint(names)):
                last = place
                is_kept = is_stored or (operation == "rename" and names[0] in files)
                files.difference_update(names)
                if is_kept:
                    files.add(names[-1])
    return last


def _find_unsynced(trace: Sequence[TraceEvent]) -> set[int]:
    """Return the first and the last write to each file that had no sync before a power loss."""
    pending: defaultdict[str | None, dict[object, list[int]]] = defaultdict(dict)
    found: set[int] = set()
    for event in trace:
        if event.kind == "power-loss":
            for writes in pending.pop(event.host, {}).values():
                found.update((writes[0], writes[-1]))
        elif event.kind == "disk" and "failed" not in event.detail:
            if event.detail["operation"] == "fsync":
                pending[event.host].pop(event.detail["path"], None)
            elif event.detail["operation"] in ("write", "append") and event.detail["size"]:
                pending[event.host].setdefault(event.detail["path"], []).append(event.index)
    return found


def _classify(effect: Effect, roles: dict[tuple[str, int], object]) -> str:
    """Return the kind of an effect, or "" for an effect that is not worth showing."""
    if is_installed(effect.stack[0].file) and not isinstance(effect, Output):
        return ""
    if isinstance(effect, Change):
        if effect.initial or effect.old == effect.new or _is_plumbing(effect.old) or _is_plumbing(effect.new):
            return ""
        return "change"
    if isinstance(effect, Decision):
        return "" if effect.outcome is None or _is_plumbing(effect.outcome) else "decision"
    assert isinstance(effect, Output)
    detail = effect.event.detail
    if effect.event.kind == "send":
        segment = segment_of(detail)
        return "" if segment is not None and (is_bare(segment) or isinstance(segment, ServerSegment)) else "message"
    if effect.event.kind == "disk":
        return "" if detail["operation"] in READS and "failed" not in detail else "file"
    process = effect.host, effect.incarnation
    if "role" not in detail or roles.setdefault(process, detail["role"]) == detail["role"]:
        return "change"
    roles[process] = detail["role"]
    return "role"


def _is_plumbing(snapshot: object) -> bool:
    """Return True for a buffer, and for a value that holds nothing but objects such as sockets and locks."""
    leaves = list(list_leaves(snapshot, keys=False))
    return isinstance(snapshot, bytes) or (bool(leaves) and all(map(is_opaque, leaves)))


def describe_effect(effect: Effect, receivers: str) -> str:
    """Describe an effect.  `receivers` names the hosts to which a message was sent."""
    if isinstance(effect, Change):
        return describe_change(effect.name.removeprefix("self."), effect.old, effect.new)
    if isinstance(effect, Decision):
        return _describe_decision(effect)
    assert isinstance(effect, Output)
    event = effect.event
    if event.kind == "send":
        return f"sends {receivers} {describe_message(event)}"
    if event.kind == "observe":
        return f"reports {short(event_text(event), 100)}"
    text = effect.data.decode(errors="surrogateescape").strip().replace("\n", " ")
    if text and text.isprintable() and "failed" not in event.detail:
        return f"{event.detail['operation']}s {short(text, 50)} to file {value_text(event.detail['path'])}"
    return event_text(event).strip()


def _describe_decision(decision: Decision) -> str:
    known = [_describe_operand(name, value) for name, value in decision.operands if name not in (decision.condition, decision.unchanged)]
    operands = ", ".join([*filter(None, known)][:4])
    if decision.unchanged:
        text = f"`{short(decision.condition, 70)}` keeps {format_snapshot(decision.outcome, 40)}"
    elif decision.condition:
        text = f"`{short(decision.condition, 70)}` is {'true' if decision.outcome else 'false'}"
    else:
        text = f"{decision.stack[0].function}() returns {format_snapshot(decision.outcome)}"
    return f"{text} with {operands}" if operands else text


def _describe_operand(name: str, value: object) -> str:
    """Return `name=value`, only the length of a long sequence, or "" if the value does not fit."""
    is_constant = name.rpartition(".")[2].isupper() and not isinstance(value, int | float)
    if is_constant or value == MISSING or _is_plumbing(value):
        return ""
    text = format_snapshot(value)
    if len(text) <= _LONGEST_OPERAND:
        return f"{name}={text}"
    if isinstance(value, Node) and value.kind in ("list", "set", "deque"):
        return f"len({name})={len(value.items)}"
    return ""
