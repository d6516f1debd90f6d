"""Read and write Killpoint's own history format: JSON Lines with a header and then one event per line::

    {"format":"killpoint-history","version":1,"events":2}
    {"type":"invoke","index":0,"time":0.1,"process":"c1","operation":0,"function":"write","argument":3}
    {"type":"complete","index":1,"time":0.14,"process":"c1","operation":0,"outcome":"ok"}

The optional `events` count lets a reader detect truncation.  `properties.values` encodes the types that JSON lacks.  A file has version 1
unless it needs a tag beyond those in `TAGGED`.  A class that defines `__eq__` needs version 3, and a mutable type version 4.
Blank lines are ignored.
"""

import math
import sys
from array import array
from collections.abc import Iterable
from enum import Enum
from fractions import Fraction
from pathlib import Path
from typing import Any, BinaryIO, Literal

import msgspec

from .._support.unmasked_files import write_unmasked
from ..history import Complete, Event, History, HistoryError, HistoryValidator, Incident, Invoke, Observe, Outcome, Value, render
from ..values import Decoder, Encoder, RestoreError, StoreError, is_value
from ..values.atoms import ATOMS, PARSERS
from ..values.encoding import FACTORIES, LATEST_TAGS, describe_record
from ..values.kinds import DEEPEST, get_class, is_frozen_record, is_url, list_fields
from ..values.parts import holds_snapshot, identify, list_parts
from ..values.records import compares_by_identity
from ..values.snapshots import take_template
from .columns import FAIL, INFO, INVOKE, OK, OTHER, ColumnHistory, Columns
from .errors import ReadError

__all__ = ["DEEPEST", "decode_history", "encode_history", "has_native_header", "simplify_value", "to_json_value", "write_history"]

FORMAT: Literal["killpoint-history"] = "killpoint-history"
VERSION = 4
LONGEST_HEADER = 4096
LONGEST_LINE = 1 << 26
LARGEST_INTEGER = 1 << 63
_MOST_DISTINCT = 1000
"""The most unequal instances of a class that get a number.  Each new instance is compared with all of them."""

TAGGED = {tag: PARSERS[tag] for tag in ("$bytes", "$float", "$int", "$ratio")}
"""The tags of version 1."""


class Header(msgspec.Struct, frozen=True, omit_defaults=True):
    """The first line of a history file."""

    format: Literal["killpoint-history"]
    version: int
    events: int | None = None


def encode_history(history: Iterable[Event]) -> bytes:
    """Encode a history in Killpoint's JSON Lines format.

    Args:
        history: The events to encode.

    Returns:
        The file's content.

    Raises:
        HistoryError: A value has an unsupported type.
    """
    encode = msgspec.json.Encoder().encode
    values = _HistoryEncoder()
    lines = []
    for event in history:
        try:
            lines.append(encode(_event_to_fields(event, values)))
        except (HistoryError, StoreError, RestoreError) as error:
            raise HistoryError(f"event {event.index}: {error}") from None
        if len(lines[-1]) + 1 >= LONGEST_LINE:
            raise HistoryError(f"event {event.index} takes more than {LONGEST_LINE:,} bytes, so it could not be read back")
    header = {"format": FORMAT, "version": _choose_version(values), "events": len(lines)}
    return b"\n".join([encode(header), *lines, b""])


def _choose_version(values: _HistoryEncoder) -> int:
    """Return the oldest version that can hold the values."""
    if not LATEST_TAGS.isdisjoint(values.tags):
        return 4
    if values.distinct:
        return 3
    return 1 if values.tags <= TAGGED.keys() else 2


def write_history(history: Iterable[Event], path: str | Path) -> None:
    """Write a history to a file atomically, in Killpoint's JSON Lines format.

    Args:
        history: The events to write.
        path: The file to create or replace.

    Raises:
        HistoryError: A value has an unsupported type.
        OSError: The file cannot be written.
    """
    write_unmasked(path, [encode_history(history)])


def has_native_header(head: bytes) -> bool:
    """Return True if the first line looks like the header of this format, in any version."""
    first = head[:LONGEST_HEADER].split(b"\n", 1)[0]
    return first.lstrip()[:1] == b"{" and b'"format"' in first and FORMAT.encode() in first


def lacks_header(head: bytes) -> bool:
    """Return True if the first line is an event in this format instead of a header."""
    try:
        msgspec.json.decode(head.lstrip().split(b"\n", 1)[0], type=Event)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return False
    return True


def decode_history(file: BinaryIO, path: str, *, halt: int | None = None) -> History:
    """Read a history in Killpoint's JSON Lines format.

    Args:
        file: A binary file, positioned at the header.
        path: The file's name for error messages.
        halt: The position of an operation at which to raise `ReadError`.  `line_of` uses this to find its line.

    Returns:
        The history.

    Raises:
        ReadError: A line is invalid, the version is too new, events are missing, or the events are inconsistent.
    """
    expected = _read_header(file, path).events
    decoder = msgspec.json.Decoder(Event)
    values = Decoder(stand_ins=True)
    columns = Columns(indices=array("q"), numbers=[])
    rules = HistoryValidator()
    slots: dict[str, int] = {}
    number = 1
    while line := file.readline(LONGEST_LINE):
        number += 1
        if len(line) == LONGEST_LINE:
            raise ReadError(f"the line is longer than {LONGEST_LINE} bytes", path, number)
        if line.isspace():
            continue
        try:
            event = _restore_values(decoder.decode(line), values)
            rules.validate_event(event)
            if isinstance(event, Invoke) and len(columns.functions) == halt:
                break
            _append_event(event, columns, slots)
        except msgspec.ValidationError as error:
            hint = f": an outcome is {OUTCOMES}" if str(error).endswith("`$.outcome`") else ""
            raise ReadError(f"this is not a valid event: {error}{hint}", path, number) from None
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            truncated = line[-1:] != b"\n"
            raise ReadError("the file ends here: it seems to be truncated" if truncated else f"{error}", path, number) from None
        except RecursionError:
            raise ReadError(f"more than {DEEPEST} brackets are nested", path, number) from None
        except OverflowError:
            raise ReadError(f"the index of an event must be less than {LARGEST_INTEGER}", path, number) from None
        except ValueError as error:
            raise ReadError(str(error), path, number) from None
    if len(columns.functions) == halt:
        raise ReadError("here begins the operation that was looked for", path, number)
    if expected is not None and expected != len(columns.kinds):
        raise ReadError(f"the header promises {expected} events and there are {len(columns.kinds)}: it seems to be truncated", path)
    return ColumnHistory(columns)


def _append_event(event: Event, columns: Columns, slots: dict[str, int]) -> None:
    """Append an event to the columns.  `slots` maps each process to the slot of its latest operation."""
    if event.time < 0:
        raise ValueError(f"event {event.index} is at {event.time} s, but times must not be negative")
    if isinstance(event, Invoke):
        process = sys.intern(event.process)
        kind, slot = INVOKE, len(columns.processes)
        slots[process] = slot
        columns.processes.append(process)
        columns.functions.append(sys.intern(event.function))
        columns.arguments.append(event.argument)
        columns.results.append(None)
        assert columns.numbers is not None
        columns.numbers.append(event.operation)
    elif isinstance(event, Complete):
        kind, slot = ENDINGS[event.outcome], slots[event.process]
        columns.results[slot] = event.result
        if event.error is not None:
            columns.errors[slot] = event.error
    else:
        kind, slot = OTHER, len(columns.others)
        columns.others.append(event)
    assert columns.indices is not None
    columns.indices.append(event.index)
    columns.kinds.append(kind)
    columns.slots.append(slot)
    columns.times.append(event.time)


OUTCOMES = ", ".join(outcome.value for outcome in Outcome)

ENDINGS = {Outcome.OK: OK, Outcome.FAIL: FAIL, Outcome.INFO: INFO}


def _read_header(file: BinaryIO, path: str) -> Header:
    line = file.readline(LONGEST_HEADER)
    try:
        header = msgspec.json.decode(line, type=Header)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise ReadError(f"the header is wrong: {error}", path, 1) from None
    if header.version > VERSION:
        what = f"this is version {header.version} of the format, and this Killpoint reads up to {VERSION}: use a newer one"
        raise ReadError(what, path, 1)
    if header.version < 1:
        raise ReadError(f"there is no version {header.version} of the format", path, 1)
    return header


class _HistoryEncoder(Encoder):
    """Also accepts the subclasses of immutable built-in types that a history built by hand may have."""

    def __init__(self) -> None:
        super().__init__()
        self._identities: dict[int, tuple[int, object]] = {}
        self._reader = Decoder(stand_ins=True)
        self._known_classes = 0
        self.distinct: dict[type, list[object]] = {}
        """The unequal instances of each class with its own `__eq__`."""

    def _number_equals(self, value: Any) -> int | None:
        """Return the number that a record shares with its equals, or None if no number can stand for its comparison."""
        if any(_equals(value, getattr(value, name)) for name in list_fields(type(value)) or ()):  # it also equals other types
            return None
        known = self.distinct.setdefault(get_class(value), [])
        number = next((place for place, other in enumerate(known) if _equals(value, other)), len(known))
        if number >= _MOST_DISTINCT:
            return None
        known[number : number + 1] = [value]
        return number

    def describe(self, kind: type) -> dict[str, object]:
        return describe_record(kind)

    def encode_record(self, value: Any, depth: int) -> dict[str, Any]:
        data = super().encode_record(value, depth)
        if is_frozen_record(type(value)) and compares_by_identity(
            type(value)
        ):  # a further field keeps the stand-ins of different objects unequal
            number, _ = self._identities.setdefault(id(value), (len(self._identities), value))
            data["fields"]["_kp_identity"] = number
        elif data.get("own_equality") and (equality := self._number_equals(value)) is not None:
            data["equality"] = equality  # a reader without the class can then still tell which are equal
        return data

    def encode_checked(self, value: Value) -> object:
        """Encode a value, and read it back if it may have a tag."""
        data = self.encode(value)
        if self.tags and _is_compound(data):
            if len(self.classes) > self._known_classes:
                self._known_classes = len(self.classes)
                self._reader = Decoder(classes=self.classes, stand_ins=True)
            self._reader.decode(data)
        return data

    def name_factory(self, factory: Any) -> str | None:
        return super().name_factory(factory) if factory in FACTORIES.values() else None  # no comparison needs it

    def convert_other(self, value: Any) -> Any:
        base: Any
        for base in (str, int, float, bytes, tuple, frozenset, Fraction):
            if isinstance(value, base):
                return base(value)
        raise HistoryError(_describe_unsupported(value))

    def select_attributes(self, value: object, fields: tuple[str, ...]) -> dict[str, object]:
        return {name: item for name, item in super().select_attributes(value, fields).items() if is_value(item)}


def _equals(value: object, other: object) -> bool:
    try:
        return bool(value == other)
    except Exception:  # noqa: BLE001  # a user's `__eq__` may expect only its own class
        return False


def _event_to_fields(event: Event, values: _HistoryEncoder) -> dict[str, object]:
    fields: dict[str, object] = {"type": type(event).__struct_config__.tag}
    for name in event.__struct_fields__:
        value = getattr(event, name)
        if value is None:
            continue
        if name in ("argument", "result"):
            fields[name] = values.encode_checked(value)
        elif name in ("values", "detail"):
            encode = values.encode_checked if name == "values" or holds_snapshot(tuple(value.values())) else to_json_value
            fields[name] = {key: encode(item) for key, item in value.items()}
        else:
            fields[name] = to_json_value(value)
    return fields


def to_json_value(value: Value) -> object:
    """Convert a history value to JSON without classes.  A dict whose keys JSON lacks becomes a list of pairs.

    Raises:
        HistoryError: The value has an unsupported type.
    """
    if value is None or isinstance(value, bool | str):
        return str(value) if isinstance(value, str) else value
    if isinstance(value, int):
        if -LARGEST_INTEGER <= value < LARGEST_INTEGER:
            return int(value)
        return {"$int": ATOMS[int].format(int(value))}
    if isinstance(value, float):
        return value if math.isfinite(value) else {"$float": repr(value)}
    if isinstance(value, bytes):
        return {"$bytes": value.hex()}
    if isinstance(value, tuple | list):
        return [to_json_value(item) for item in value]
    if isinstance(value, dict):
        if all(type(key) is str and key not in TAGGED for key in value):
            return {key: to_json_value(item) for key, item in value.items()}
        return [to_json_value((key, value[key])) for key in sorted(value, key=identify)]
    if isinstance(value, Fraction):
        return {"$ratio": str(value)}
    return to_json_value(simplify_value(value, HistoryError))


def simplify_value(value: Value, error: type[Exception]) -> Value:
    """Return the tuple or scalar that stands for a value in a format without its type.  Raise `error` for other objects."""
    if isinstance(value, Enum):
        return value.value
    if (type(value) in ATOMS and type(value) is not int) or is_url(type(value)):
        return str(value)
    value = take_template(value)
    if isinstance(value, bytes):
        return bytes(value)
    parts = list_parts(value)
    if parts is None:
        raise error(_describe_unsupported(value))
    return tuple(parts)


def _describe_unsupported(value: object) -> str:
    return f"{render(value)} ({type(value).__name__}) is not a supported history value, so it cannot be written"


def _restore_values(event: Event, values: Decoder) -> Event:
    """Return the event with its JSON arrays and tagged objects converted back to history values."""
    if isinstance(event, Invoke):
        return msgspec.structs.replace(event, argument=values.decode(event.argument)) if _is_compound(event.argument) else event
    if isinstance(event, Complete):
        return msgspec.structs.replace(event, result=values.decode(event.result)) if _is_compound(event.result) else event
    if isinstance(event, Observe):
        return msgspec.structs.replace(event, values={key: values.decode(item) for key, item in event.values.items()})
    assert isinstance(event, Incident)
    return msgspec.structs.replace(event, detail={key: values.decode(item) for key, item in event.detail.items()})


def _is_compound(value: Value) -> bool:
    return isinstance(value, list | dict)
