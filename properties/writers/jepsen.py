"""Write operation maps in EDN or JSON for Knossos, Elle and elle-cli::

    {:index 0, :time 100000000, :type :invoke, :process 0, :f :write, :value 3}

Knossos takes the value of an `ok` record as the invoked value.  Such records therefore repeat the argument of a write, and the real result
goes into `:killpoint/result`.  Similar fields hold non-numeric process names and an incident's host and detail.  Other tools ignore these
fields, and Killpoint's reader uses them to restore the history.  Bytes are written as `#killpoint/bytes "00ff"`, a tag that other EDN
readers must register.

Elle fails on a read of a value whose writing transaction never completed.  Operations that are still open at the end therefore get an
`info` completion, as in Jepsen.
"""

import math
import re
from collections.abc import Iterator, Mapping
from fractions import Fraction
from itertools import chain

import msgspec

from ..history import Complete, History, HistoryError, Incident, Invoke, Outcome, Value, equal_with_types
from ..readers.edn import BYTES
from ..readers.jsonl import simplify_value, to_json_value
from ..readers.records import ARGUMENT, DETAIL, HOST, NEMESIS, PROCESS, RESULT, TIME_UNIT
from ..readers.repair_arguments import is_missing
from ..readers.timestamps import is_unit_ambiguous
from ..readers.values import argument_of, result_of
from ..values import SCALARS
from ..values.parts import list_parts
from .export import Export, ExportError, common_loss_notes, escape_controls, number_processes, renumbering_notes

__all__ = ["edn_text", "export_edn", "export_json"]

NANOSECONDS = 1e9
KEYWORD = re.compile(r"[a-zA-Z*!?<>=_+][\w.*+!?<>='/-]*", re.ASCII)
ESCAPED = re.compile('["\\\\\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]')
ESCAPES = {"\n": "\\n", "\t": "\\t", "\r": "\\r", "\\": "\\\\", '"': '\\"'}
EITHER = ("get", "delete")
GIVING = frozenset({"add", "cas", "enqueue", "insert", "push", "remove", "transfer", "write"})
"""Functions whose completion record must repeat the argument for Jepsen's checkers, whatever they returned."""
PAIRED = ("put", "append")
KEYWORDS = ("type", "f")
TRANSACTIONS = ("txn", "send", "poll")
"""Functions whose values are lists of micro-operations."""
MOST_DIGITS = 1000


def export_edn(history: History) -> Export:
    """Encode a history as `history.edn`, with one map per line.

    Raises:
        ExportError: A value has an unsupported type.
    """
    return _build_export(history, [*map(_format_edn_row, _history_to_rows(history))])


def export_json(history: History) -> Export:
    """Encode a history as a JSON array, with one object per line.

    Raises:
        ExportError: A value has an unsupported type.
    """
    encode = msgspec.json.Encoder().encode
    parts, before = [], b"["
    for row in _history_to_rows(history):
        try:
            parts.append(before + escape_controls(encode({name: to_json_value(value) for name, value in row.items()})))
        except (HistoryError, UnicodeEncodeError) as error:
            raise ExportError(f"event {row['index']}: {error}") from None
        before = b",\n"
    return _build_export(history, [*parts, b"]\n" if parts else b"[]\n"])


def _note_lost_types(history: History) -> list[str]:
    """Return a note that names the types which become arrays or strings, because unequal values may then be equal."""
    lost: set[str] = set()
    pending = [value for operation in history.operations for value in (operation.argument, operation.result)]
    while pending:
        value = pending.pop()
        if type(value) in SCALARS:
            continue
        if not isinstance(value, tuple | list | frozenset | str | int | float | Fraction | Mapping):
            lost.add(type(value).__name__)
        pending += list_parts(value) or ()
    if not lost:
        return []
    return [f"values of {', '.join(sorted(lost))} lose their type, which can change a verdict: only the jsonl format keeps it"]


def _build_export(history: History, parts: list[bytes]) -> Export:
    notes = common_loss_notes(history) + renumbering_notes(number_processes(history)) + _note_lost_types(history)
    if still_open := len(_build_missing_completions(history)):
        notes.append(f"operations that never ended end with an unknown outcome there ({still_open})")
    if any(_to_nanoseconds(event.time) / NANOSECONDS != event.time for event in history):
        notes.append("times are rounded to nanoseconds")
    return Export(parts, tuple(notes))


def _resembles_unix_times(history: History) -> bool:
    """Return True if the reader would have to guess the unit of the exported times."""
    events = chain(history, _build_missing_completions(history))
    times = [_to_nanoseconds(event.time) for event in events if isinstance(event, Invoke | Complete | Incident)]
    return is_unit_ambiguous(min(times), max(times))


def _to_nanoseconds(time: float) -> int:
    return round(time * NANOSECONDS)


def _build_missing_completions(history: History) -> list[Complete]:
    """Return an `info` completion, at the time of the last event, for each operation that is still open."""
    begun: dict[int, Invoke] = {}
    index, time = 0, 0.0
    for event in history:
        index, time = event.index, event.time
        if isinstance(event, Invoke):
            begun[event.operation] = event
        elif isinstance(event, Complete):
            del begun[event.operation]
    return [Complete(index + 1 + place, time, one.process, one.operation, Outcome.INFO) for place, one in enumerate(begun.values())]


def _history_to_rows(history: History) -> Iterator[dict[str, Value]]:
    """Yield the Jepsen fields of each event.  Observations are skipped."""
    numbers = number_processes(history)
    index = 0
    for event in chain(history, _build_missing_completions(history)):
        row: dict[str, Value] = {"index": index, "time": _to_nanoseconds(event.time)}
        if isinstance(event, Invoke):
            row |= {"type": "invoke", "process": numbers[event.process], "f": event.function}
            row |= _value_fields(event.function, event.argument, event.argument)
            # Store the argument separately if the reader would parse it differently or fill it in from the completion.
            keyless = event.argument is None and event.function.lower() in EITHER
            parsed = argument_of(event.function, row.get("key"), row["value"])
            if keyless or is_missing(event.function, event.argument) or not equal_with_types(parsed, event.argument):
                row[ARGUMENT] = event.argument
        elif isinstance(event, Complete):
            invoked = history.operation(event.operation)
            row |= {"type": event.outcome.value, "process": numbers[event.process], "f": invoked.function}
            known = event.outcome is Outcome.OK and (event.result is not None or invoked.function in EITHER)
            known = known and (invoked.function not in GIVING or invoked.argument is None)
            row |= _value_fields(invoked.function, invoked.argument, event.result if known else invoked.argument, known=known)
            read = result_of(invoked.function, row.get("key"), row["value"], invoked.argument) if event.outcome is Outcome.OK else None
            if not equal_with_types(read, event.result):
                row[RESULT] = event.result
            if event.error is not None:
                row["error"] = event.error
        elif isinstance(event, Incident):
            row |= {"type": "info", "process": NEMESIS, "f": event.kind, **_incident_fields(event)}
        else:
            continue
        if isinstance(event, Invoke | Complete) and event.process != str(numbers[event.process]):
            row[PROCESS] = event.process
        if index == 0 and _resembles_unix_times(history):
            row[TIME_UNIT] = "ns"
        yield row
        index += 1


def _value_fields(function: str, argument: Value, value: Value, *, known: bool = False) -> dict[str, Value]:
    """Return the `value` field, and the `key` field for functions of a key-value store."""
    if function in EITHER:
        return {"key": argument, "value": value if known else None}
    if function in PAIRED and isinstance(argument, tuple) and len(argument) == 2:
        return {"key": argument[0], "value": argument[1]}
    return {"value": value}


def _incident_fields(incident: Incident) -> dict[str, Value]:
    detail = dict(incident.detail)
    told: dict[str, Value] = {"value": detail.get("value") if list(detail) == ["value"] else None}
    if incident.host is not None:
        told[HOST] = incident.host
    if detail and (list(detail) != ["value"] or detail["value"] is None):
        told[DETAIL] = detail
    return told


def _format_edn_row(row: Mapping[str, Value]) -> bytes:
    micro = row["f"] in TRANSACTIONS
    return b"{" + b", ".join(_format_edn_field(name, value, micro=micro) for name, value in row.items()) + b"}\n"


def _format_edn_field(name: str, value: Value, *, micro: bool) -> bytes:
    if name in KEYWORDS or value == NEMESIS:
        text = _format_keyword(str(value))
    elif micro and name in ("value", ARGUMENT, RESULT) and isinstance(value, tuple):
        text = _format_transaction(value)
    else:
        text = edn_text(value)
    return f":{name} {text}".encode()


def _format_keyword(name: str) -> str:
    return f":{name}" if KEYWORD.fullmatch(name) else edn_text(name)


def _format_transaction(value: tuple[Value, ...]) -> str:
    """Format a transaction with keywords as function names, as Elle requires: `[:append "x" 1]`."""
    return f"[{' '.join(_format_micro_operation(one) for one in value)}]"


def _format_micro_operation(one: Value) -> str:
    if isinstance(one, tuple) and len(one) in (2, 3) and isinstance(one[0], str):
        return f"[{' '.join((_format_keyword(one[0]), *map(edn_text, one[1:])))}]"
    return edn_text(one)


def edn_text(value: Value) -> str:
    """Format a value as one line of EDN.

    Raises:
        ExportError: The value has an unsupported type.
    """
    if value is None:
        return "nil"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str):
        return f'"{ESCAPED.sub(_escape_character, value)}"'
    if isinstance(value, int) and abs(value) < 10**MOST_DIGITS:
        return f"{int(value)}N" if abs(value) >= 1 << 63 else f"{int(value)}"
    if isinstance(value, float):
        return repr(value) if math.isfinite(value) else "##NaN" if math.isnan(value) else "##Inf" if value > 0 else "##-Inf"
    if isinstance(value, bytes):
        return f'{BYTES} "{value.hex()}"'
    if isinstance(value, Fraction):
        return str(value)
    if isinstance(value, tuple | list):
        return f"[{' '.join(map(edn_text, value))}]"
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{edn_text(key)} {edn_text(one)}" for key, one in value.items()) + "}"
    return edn_text(simplify_value(value, ExportError))


def _escape_character(match: re.Match[str]) -> str:
    character = match.group()
    return ESCAPES.get(character) or f"\\u{ord(character):04x}"
