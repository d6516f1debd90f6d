"""Compare the records of two runs: their schedules, the first event that differs, and the events and operations after it.

Two events are equal if their time, host, kind and content are equal.  After the first difference the times of two runs drift apart, so
the later events are aligned by content alone, with `difflib`.

Cost: one pass over both traces, and at worst quadratic time in `WINDOW`.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from itertools import zip_longest

import msgspec

from ..properties.history import Operation, Outcome, render
from ..sim.record import Record
from ..sim.recording import encode_detail
from ..sim.recording.trace import TraceEvent
from ..sim.schedule import Action, Inject, Override, Schedule
from .formatting import call_text, clean, format_action_time, message_name, seconds, value_text
from .text import action_text, override_text

__all__ = ["WINDOW", "Change", "first_difference", "later_changes", "operation_changes", "schedule_changes"]

WINDOW = 2000
"""The number of events of each run that are aligned after the first difference."""

_UNSTABLE = {"crash": ("message", "where", "traceback", "frames", "output", "printed_errors"), "exit": ("message", "where")}
"""Details that hold paths and addresses, which differ between equal runs."""
_COUNTERS = {
    "send": ("boundary",),
    "deliver": ("boundary", "sent"),
    "disk": ("boundary", "step"),
    "step": ("step",),
    "killpoint": ("ordinal",),
    "invoke": ("operation", "process"),
    "complete": ("operation", "process"),
    "strike": ("action",),
    **_UNSTABLE,
}
"""Details that shift when one run has an event more than the other."""


class Change(msgspec.Struct, frozen=True):
    """An event that only one run has.  `side` is `A` or `B`."""

    side: str
    event: TraceEvent


def first_difference(a: Sequence[TraceEvent], b: Sequence[TraceEvent]) -> int | None:
    """Return the position of the first event in which two traces differ, or None if they are equal."""
    for place, (one, other) in enumerate(zip_longest(a, b)):
        if one is None or other is None or one.time != other.time or _key(one, _UNSTABLE) != _key(other, _UNSTABLE):
            return place
    return None


def later_changes(a: Sequence[TraceEvent], b: Sequence[TraceEvent]) -> list[Change]:
    """Return the events that have no counterpart in the other sequence, in the order of time.  Only `WINDOW` of each are compared."""
    a, b = a[:WINDOW], b[:WINDOW]
    matcher = SequenceMatcher(None, [_key(event, _COUNTERS) for event in a], [_key(event, _COUNTERS) for event in b], autojunk=False)
    changes = []
    for tag, a_from, a_to, b_from, b_to in matcher.get_opcodes():
        if tag != "equal":
            changes += [Change("A", event) for event in a[a_from:a_to]] + [Change("B", event) for event in b[b_from:b_to]]
    return sorted(changes, key=lambda change: change.event.time)


def _key(event: TraceEvent, ignored: Mapping[str, tuple[str, ...]]) -> tuple[object, ...]:
    skipped = ignored.get(event.kind, ())
    detail = {name: value for name, value in event.detail.items() if name not in skipped}
    # The encoding of a struct leaves out its class.
    return event.kind, event.host, message_name(detail.get("body")), encode_detail(detail)


def operation_changes(a: Record, b: Record) -> list[tuple[str, str, str]]:
    """Return the call, the outcome in A and the outcome in B of each operation whose outcome differs.

    Two operations correspond if the same client makes the same call at the same time.  Operations that begin after the other run has
    ended are left out.
    """
    first, second = _operations(a), _operations(b)
    ended = min(a.ended, b.ended)
    rows = []
    for key in sorted(first | second):
        time, client, call = key
        one, other = first.get(key), second.get(key)
        if time <= ended and _outcome_key(one) != _outcome_key(other):
            rows.append((clean(f"{seconds(time)}  {client} {call}", 120), _outcome_text(one), _outcome_text(other)))
    return rows


def _operations(record: Record) -> dict[tuple[float, str, str], Operation]:
    clients = {event.index: event.host or "" for event in record.trace or () if event.kind == "invoke"}
    return {
        (operation.invoked_at, clients[operation.invoked], call_text(operation.function, operation.argument)): operation
        for operation in record.history.operations
    }


def _outcome_key(operation: Operation | None) -> object:
    return None if operation is None else (operation.outcome, encode_detail(operation.result))


def _outcome_text(operation: Operation | None) -> str:
    if operation is None:
        return "not called"
    if operation.outcome is Outcome.OK:
        return clean(f"-> {render(operation.result)}", 80)
    outcome = "fail" if operation.outcome is Outcome.FAIL else "unknown"
    return clean(f"-> {outcome} ({operation.error or 'open when the run ended'})", 80)


def schedule_changes(a: Schedule, b: Schedule, servers: Collection[str] = ()) -> list[str]:
    """Return one line for each field, action and override in which two schedules differ.  `servers` is as for `override_text`."""
    lines = [
        f"{field}: {_field_text(getattr(a, field))} in A, {_field_text(getattr(b, field))} in B"
        for field in Schedule.__struct_fields__
        if field not in ("actions", "overrides") and getattr(a, field) != getattr(b, field)
    ]
    for side, own, other in (("A", a, b), ("B", b, a)):
        extra = _describe_extra_items([*_without_keys(own), *own.overrides], [*_without_keys(other), *other.overrides], servers)
        lines += [f"only in {side}: {text}" for text in extra]
    if not lines and a.actions != b.actions:
        has_same_order = _without_keys(a) == _without_keys(b)
        lines.append("the same actions with another choice_key" if has_same_order else "the same actions in another order")
    return lines


def _without_keys(schedule: Schedule) -> list[Action]:
    """Return the actions without `choice_key`, which a fault gets when another action is removed."""
    return [msgspec.structs.replace(each, choice_key=None) if isinstance(each, Inject) else each for each in schedule.actions]


def _field_text(value: object) -> str:
    return "none" if value is None else value_text(msgspec.to_builtins(value), 120)


def _describe_extra_items(own: Iterable[Action | Override], other: Iterable[Action | Override], servers: Collection[str]) -> Iterator[str]:
    left = Counter(map(repr, other))
    for item in own:
        left[repr(item)] -= 1
        if left[repr(item)] >= 0:
            continue
        if isinstance(item, Action):
            yield " ".join((format_action_time(item.at), *action_text(item, at_length=True))).strip()
        else:
            yield clean(override_text(item, servers))
