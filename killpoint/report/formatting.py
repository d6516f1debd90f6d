"""Format values, messages and events.  Diagrams, tables and listings all use these functions, so they agree.

A run can produce any data, such as control characters, lone surrogates or a megabyte of bytes.  Every string returned here is one line of
valid UTF-8 with a bounded length and masked secrets.  The caller escapes it for HTML.
"""

from collections.abc import Mapping, Sequence
from typing import cast

from ..properties._secrets.masking import LONGEST_SECRET, mask, mask_ends, note_variable
from ..properties._support.phrases import escape_unprintable
from ..properties.history import Value, call_text, render
from ..properties.values.kinds import get_class
from ..sim.net.message_kinds import MESSAGE_TAG, NAMELESS, find_tag, strip_id
from ..sim.recording.trace import TraceEvent
from .cells import name_cells
from .segments import label_segment, segment_of

__all__ = [
    "CONNECTION_FAULTS",
    "NAMELESS",
    "body_text",
    "call_text",
    "clean",
    "clean_rows",
    "connection_fault_text",
    "describe_loss",
    "describe_process_call",
    "duration",
    "event_text",
    "format_action_time",
    "format_count",
    "format_speed",
    "idle_text",
    "instant",
    "kept_text",
    "link_pairs",
    "list_paths",
    "loss_text",
    "message_name",
    "name_caller",
    "process_name",
    "result_text",
    "seconds",
    "short",
    "split_paths",
    "value_text",
]

_OBSERVED_ORDER = ("role", "term", "phase")
_EFFECTS = {"nothing": "did nothing", "over-budget": "did nothing: over budget", "never-reached": "never reached its injection point"}
_EFFECTS_AT_LENGTH = {
    "nothing": "did nothing: the host was already down, paused or partitioned, or no host had the role",
    "over-budget": "did nothing: over budget, a quorum-safe run may not impair this many hosts",
    "never-reached": "never injected: its injection point was not reached before the faults ended",
}
_LOSS_WORDS = {
    "moved": "old address",
    "cut": "partitioned",
    "apart": "linked to the other copy",
    "dead": "host down",
    "connection-drop": "connection dropped",
}


def describe_loss(codes: Sequence[str], *, is_worded: bool = True) -> str:
    """Describe the loss of a message, given the trace's codes for its reasons: `lost (partitioned, host down)`."""
    if list(codes) == ["lost"]:
        return "lost"
    return f"lost ({', '.join(_LOSS_WORDS.get(code, code) if is_worded else code for code in codes)})"


def seconds(time: float) -> str:
    """Format a virtual time to the millisecond: `0.250 s`."""
    return f"{time:.3f} s"


def format_action_time(time: float) -> str:
    """Format the time of an action with enough digits to copy it into a schedule: `0.250 s`, `0.3002 s`."""
    text = f"{time:.6f}"
    return f"{text[:-3]}{text[-3:].rstrip('0')} s"


def instant(time: float) -> str:
    """Format a virtual time to the microsecond, for event listings: `0.250000 s`."""
    return f"{time:.6f} s"


def duration(time: float) -> str:
    """Format a duration without needless zeros: `1.0 s`, `0.25 s`."""
    text = f"{time:.6f}".rstrip("0")
    return f"{text}0 s" if text.endswith(".") else f"{text} s"


def format_count(number: int, noun: str) -> str:
    """Format a number with its noun: `1 run`, `2,000 runs`."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def format_speed(schedules: int, seconds: float) -> str:
    """Format the speed of a search: `12.5 schedules/s`, or `4.0 s per schedule` if it is slow."""
    if 0 < schedules < seconds:
        return f"{seconds / schedules:,.1f} s per schedule"
    return f"{schedules / max(seconds, 1e-9):.1f} schedules/s"


def clean(text: str, limit: int = 400) -> str:
    """Return `text` as one printable line.  Name notebook cells, mask secrets, cut the middle beyond `limit`, and escape the rest.

    The callers' limits only keep a huge text from flooding a report.  They allow about a line for a name, and a paragraph for a reason.
    """
    text = mask_ends(name_cells(text), limit)
    if len(text) > limit:
        tail = max(limit // 3, 15)  # the end of an error often names its subject
        text = text[: limit - tail - 5] + " ... " + text[-tail:]
    return escape_unprintable(text)


def short(text: str, limit: int) -> str:
    """Return `text` as one line of at most `limit` characters, with an ellipsis if it was cut."""
    text = clean(text, max(4 * limit, 80))
    return text if len(text) <= limit else text[: limit - 1].rstrip() + "\u2026"


def clean_rows(text: str, most: int) -> list[str]:
    """Return at most `most` printable rows of a text.  The last one is always kept, because an error often ends with its cause."""
    rows = text.rstrip("\n").split("\n")
    if len(rows) > most:
        rows[most - 1 :] = [f"... {rows[-1]}"]
    return [clean(row, 300) for row in rows]


def result_text(argument: Value, result: Value) -> str:
    """Format the result of a successful operation.  None is shown as `ok` if the operation had an argument, as a write does."""
    return "ok" if result is None and argument is not None else render(result)


def value_text(value: Value, limit: int = 400) -> str:
    """Format a value on one line.  Strings have no quotes, and other values go through `render`."""
    return clean(value if isinstance(value, str) else render(value), limit)


def message_name(body: Value) -> str:
    """Return a short name for a message: the class of a record, the tag of a dict, the first word of a tuple or string, or its type.

    A tuple that begins with an id, as `(id, body)` does, has the name of its second field.
    """
    named = strip_id(body)
    field = named[0] if isinstance(named, tuple) and named else named
    if isinstance(field, dict):
        field = find_tag(field)
    if isinstance(field, str) and (word := MESSAGE_TAG.match(mask(field[:LONGEST_SECRET]))):
        return word[0]
    name = get_class(field).__name__
    return get_class(body).__name__ if name in NAMELESS else name


def loss_text(kept: int, unsynced: int, unit: str) -> str:
    """Describe the effect of a power loss on one disk.  See `UnsyncedLoss`."""
    if unsynced == 0:
        return "nothing was unsynced"
    if unit == "sector":
        return f"kept {kept:,} of {format_count(unsynced, 'unsynced 512-byte sector')}"
    return f"kept {kept} of {unsynced} unsynced changes"


def kept_text(detail: Mapping[str, Value]) -> str:
    """Describe the changes that survived a power loss, given the details of its event.  Older files have only the text `kept`."""
    match detail.get("loss"):
        case (int(kept), int(unsynced)):
            return loss_text(kept, unsynced, str(detail.get("unit", "change")))
    return value_text(detail.get("kept", ""))


def idle_text(effect: str, detail: str = "", *, at_length: bool = False) -> str:
    """Describe why a fault had no effect: `did nothing: over budget`.  `at_length` adds an explanation."""
    has_own_reason = effect in ("nothing", "over-budget") and bool(detail)
    words = (_EFFECTS_AT_LENGTH if at_length and not has_own_reason else _EFFECTS).get(effect, effect)
    return clean(f"{words} ({detail})" if detail else words, 100)


def event_text(event: TraceEvent) -> str:
    """Describe an event without its time and host: `to n2  AppendEntries(term=1, ...)`."""
    detail = event.detail
    words = _FORMATTERS.get(event.kind)
    if words is not None:
        return words(detail)
    return _pairs(detail)


def _pairs(detail: Mapping[str, Value]) -> str:
    keys = [key for key in _OBSERVED_ORDER if key in detail] + [key for key in detail if key not in _OBSERVED_ORDER]
    for key in keys:
        note_variable(key, detail[key])
    return mask(" ".join(f"{key}={value_text(detail[key], 120)}" for key in keys))


def body_text(detail: Mapping[str, Value]) -> str:
    """Describe the content of a message or a segment."""
    segment = segment_of(detail)
    if segment is None:
        return value_text(detail.get("body"), 160)
    label = label_segment(segment)
    return f"{short(label.text, 120)}  ({label.route})"


def _send(detail: Mapping[str, Value]) -> str:
    return f"to {value_text(detail.get('to'))}  {body_text(detail)}"


def _deliver(detail: Mapping[str, Value]) -> str:
    return f"from {value_text(detail.get('sender'))}  {body_text(detail)}"


def _drop(detail: Mapping[str, Value]) -> str:
    return f"from {value_text(detail.get('sender'))}  {body_text(detail)}: {value_text(detail.get('why'))}"


def _broken_connection(detail: Mapping[str, Value]) -> str:
    ends = f"from port {value_text(detail.get('from_port'))} to {value_text(detail.get('peer'))}:{value_text(detail.get('port'))}"
    return f"{ends}, which is not notified" if detail.get("half_open") else ends


def connection_fault_text(event: TraceEvent) -> str:
    """Describe a broken connection as seen from the host that connected: `its connection to db:5432 is reset`."""
    peer = value_text(event.detail.get("peer"))
    subject = f"its connection to {peer}:{value_text(event.detail.get('port'))}"
    if event.kind == "connection-drop":
        return f"{subject} is dropped silently"
    return f"{subject} is reset, and {peer} is not notified" if event.detail.get("half_open") else f"{subject} is reset"


def list_paths(event: TraceEvent) -> list[str]:
    """Return the path of a disk operation, or the old and the new one of a rename."""
    return split_paths(str(event.detail["path"]))


def split_paths(path: str) -> list[str]:
    """Split the path of a disk operation.  The stored format of traces has both paths of a rename in one field."""
    return path.split(" -> ")


def process_name(number: int) -> str:
    """Name a process by its number within its host: `child 2`."""
    return f"child {number}" if number else "the main process"


def describe_process_call(call: str, path: str) -> str:
    """Describe the call at a scheduling point: `writes /srv/host/count`."""
    return f"{_CALL_VERBS.get(call, f'{call}s')} {path}".rstrip()


def name_caller(event: TraceEvent) -> str:
    """Return the name of the process that has reached a scheduling point, or "" for any other event."""
    point = cast("tuple[int, int, int] | None", event.detail.get("step"))
    return "" if point is None else process_name(point[1])


def _scheduling_point(detail: Mapping[str, Value]) -> str:
    _incarnation, number, _visit = cast("tuple[int, int, int]", detail["step"])
    process = process_name(number)
    call = describe_process_call(value_text(detail["operation"]), value_text(detail["path"]))
    if detail.get("delay"):
        return f"{process} is delayed by {duration(float(str(detail['delay'])))} before it {call}"
    return f"{process} {call}"


def _disk(detail: Mapping[str, Value]) -> str:
    if "step" in detail:
        return _scheduling_point(detail)
    size = detail.get("size")
    bytes_text = f", {size} bytes" if size else ""
    failed = f": {detail['failed']}" if detail.get("failed") else ""
    return f"{value_text(detail.get('operation'))} {value_text(detail.get('path'))}{bytes_text}{failed}"


def _killpoint(detail: Mapping[str, Value]) -> str:
    return f"{value_text(detail.get('name'))} (hit {value_text(detail.get('ordinal'))})"


def _invoke(detail: Mapping[str, Value]) -> str:
    call = call_text(value_text(detail.get("function")), detail.get("argument"))
    return clean(f"{value_text(detail.get('process'))} {call}", 160)


def _complete(detail: Mapping[str, Value]) -> str:
    outcome, error = value_text(detail.get("outcome")), detail.get("error")
    shown = {"ok": f"-> {render(detail.get('result'))}", "fail": "-> fail", "info": "-> unknown"}.get(outcome, outcome)
    why = f" ({value_text(error)})" if error else ""
    return clean(f"{value_text(detail.get('process'))} {shown}{why}", 200)


def _strike(detail: Mapping[str, Value]) -> str:
    what = f"{value_text(detail.get('fault'))} {value_text(detail.get('target') or '')}".strip()
    effect = str(detail.get("effect", "struck"))
    return what if effect == "struck" else f"{what}  {idle_text(effect, str(detail.get('why', '')), at_length=True)}"


def _log(detail: Mapping[str, Value]) -> str:
    return f"{value_text(detail.get('level'))}: {value_text(detail.get('message'))}"


def _kill(detail: Mapping[str, Value]) -> str:
    kept = detail.get("kept")
    return value_text(detail.get("mode")) + (f", {kept_text(detail)}" if kept else "")


def _crash(detail: Mapping[str, Value]) -> str:
    return f"{value_text(detail.get('error'))} at {value_text(detail.get('where'))}"


def _suspend(detail: Mapping[str, Value]) -> str:
    client = f"{value_text(detail.get('client'))} port {value_text(detail.get('port'))}"
    return f"the statement from {client}, for {duration(float(str(detail['seconds'])))}"


def _links(detail: Mapping[str, Value]) -> str:
    return clean(", ".join(f"{a} -> {b}" for a, b in link_pairs(detail)), 200)


def link_pairs(detail: Mapping[str, Value]) -> list[tuple[str, str]]:
    """Return the directed links of a `cut` or `heal` event."""
    links = detail.get("links")
    pairs = links if isinstance(links, (tuple, list)) else ()
    return [(str(pair[0]), str(pair[1])) for pair in pairs if isinstance(pair, (tuple, list)) and len(pair) == 2]


_CALL_VERBS = {
    "stat": "looks up",
    "signal": "sends a signal",
    "mkdir": "creates the folder",
    "link": "creates the link",
    "rename": "renames a file to",
    "fsync": "syncs",
    "fsync_directory": "syncs the folder",
}

CONNECTION_FAULTS = ("connection-reset", "connection-drop")
"""The kinds of event that break one connection."""

_FORMATTERS = {
    "send": _send,
    "deliver": _deliver,
    "drop": _drop,
    "disk": _disk,
    "step": _scheduling_point,  # the stored name of this kind of event
    "killpoint": _killpoint,
    "invoke": _invoke,
    "complete": _complete,
    "strike": _strike,
    "log": _log,
    "kill": _kill,
    "power-loss": _kill,
    "crash": _crash,
    "suspend": _suspend,
    "cut": _links,
    "heal": _links,
    **dict.fromkeys(CONNECTION_FAULTS, _broken_connection),
}
