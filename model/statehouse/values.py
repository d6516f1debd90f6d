"""Conversion between JSON objects and `google.protobuf.Struct`, with the limits of a stored value.

Numbers are doubles, as in the public client.  A number that a double would round is refused.

The library keeps a map in an order that differs from process to process.  On the wire a map is the same as a repeated field of entries,
so `ORDERED_POOL` declares the keys of a `Struct` that way.  Keys keep their order, and a simulated run is the same in every process.
"""

from collections.abc import Mapping, Sequence
from copy import deepcopy
from math import inf, isfinite
from typing import Any

from .descriptors import STATEHOUSE, STRUCT, build_pool, find_class

__all__ = ["DEPTH", "MOST", "ORDERED_POOL", "Json", "MalformedError", "UnparsableError"]
__all__ += ["check_text", "read_object", "round_trip_value", "write_object"]

type Json = "bool | int | float | str | Sequence[Json] | Mapping[str, Json] | None"

DEPTH = 96
"""Levels of nested messages in a value.  Protobuf parsers accept 100, and a replay event wraps a value in two."""

MOST = 50_000
"""Maximum number of values in one object, at any depth.  Converting that many blocks other clients for about 0.1 s."""

_OBJECT, _LIST = 3, 2
"""The levels of message nesting that an object uses (Struct, entry, Value), and that a list uses (ListValue, Value)."""

_DEEP_OBJECTS = "the value is nested too deeply: the limit is about 30 levels of objects"
_DEEP_LISTS = "the value is nested too deeply: the limit is about 45 levels of lists"


class MalformedError(ValueError):
    """The bytes are not a valid message, or a value cannot be put into a message."""


class UnparsableError(MalformedError):
    """The bytes cannot be parsed.  gRPC has another status for this than for an invalid field."""


def _build_ordered_pool() -> Any:
    struct, service = deepcopy(STRUCT), deepcopy(STATEHOUSE)
    # The library gives special behaviour to messages in its own package, which assumes a map.
    old, struct.package = f".{struct.package}.", "killpoint.ordered"
    struct.name = service.dependency[0] = "killpoint/ordered.proto"
    (entry,) = (nested for message in struct.message_type for nested in message.nested_type)
    entry.ClearField("options")
    entry.field[0].proto3_optional, entry.field[0].oneof_index = True, 0  # like a map, write an empty key too
    entry.oneof_decl.add(name="_key")
    for message in (entry, *struct.message_type, *service.message_type):
        for field in message.field:
            if field.type_name.startswith(old):
                field.type_name = f".{struct.package}.{field.type_name.removeprefix(old)}"
    return build_pool([struct, service])


ORDERED_POOL = _build_ordered_pool()
"""The messages of `statehouse.v1`, with a `Struct` whose keys keep their order."""

_Struct = find_class(ORDERED_POOL, "killpoint.ordered.Struct")


def round_trip_value(value: Mapping[str, Json]) -> dict[str, Any]:
    """Return a JSON object as a client reads it from a message.

    Raises:
        MalformedError: no message can hold it, or it has more than `MOST` values.
    """
    struct = _Struct()
    write_object(struct, value)
    return read_object(struct, limited=True)


# -- writing ------------------------------------------------------------------------------------------


def check_text(text: object) -> str:
    """Return `text`.  Raise MalformedError unless it is a string that UTF-8 can encode."""
    if isinstance(text, str):
        try:
            if text.isascii() or text.encode():
                return text
        except UnicodeEncodeError:
            pass
    raise MalformedError(f"{text!r:.60} is not a string that UTF-8 can encode")


def write_object(struct: Any, value: Mapping[str, Json], room: int = DEPTH) -> None:
    """Copy a JSON object into an empty protobuf `Struct` from `ORDERED_POOL`.  `room` is the remaining message nesting depth.

    Raises:
        MalformedError: The value is not a JSON object, or is nested too deeply.
    """
    if type(value) is not dict and not isinstance(value, Mapping):
        raise MalformedError(f"{value!r:.60} is not a JSON object: pass a dictionary")
    if room < _OBJECT:
        raise MalformedError(_DEEP_OBJECTS)
    struct.SetInParent()
    add = struct.fields.add
    for key, inner in value.items():
        entry = add()
        entry.key = check_text(key)
        _write_value(entry.value, inner, room - _OBJECT)


def _write_value(target: Any, value: Json, room: int) -> None:
    if isinstance(value, str):
        target.string_value = check_text(value)
    elif value is None:
        target.null_value = 0
    elif isinstance(value, bool):
        target.bool_value = value
    elif isinstance(value, int | float):
        target.number_value = _to_double(value)
    elif isinstance(value, list | tuple):
        if room < _LIST:
            raise MalformedError(_DEEP_LISTS)
        target.list_value.SetInParent()
        add = target.list_value.values.add
        for inner in value:
            _write_value(add(), inner, room - _LIST)
    elif isinstance(value, Mapping):
        write_object(target.struct_value, value, room)
    else:
        raise MalformedError(f"{value!r:.60} is not JSON: values hold objects, lists, text, numbers, true, false and null")


def _to_double(value: float) -> float:
    try:
        double = float(value)
    except OverflowError:
        double = inf
    if not isfinite(double):
        raise MalformedError(f"{value!r:.60} is not a finite number in the range of a double")
    if double != value:
        raise MalformedError(f"{value} would be stored as {double:.0f}, since numbers are doubles: give it as text")
    return double


# -- reading ------------------------------------------------------------------------------------------


def read_object(struct: Any, *, limited: bool) -> dict[str, Any]:
    """Convert a `Struct` of `ORDERED_POOL` to a dictionary.  The last entry of a repeated key counts.

    Raises:
        MalformedError: it is nested too deeply, has a number that is not finite, or is `limited` and has more than `MOST` values.
    """
    return _ValueConverter(MOST if limited else inf).read_object(struct, DEPTH)


class _ValueConverter:
    """Converts one object, and counts its values."""

    def __init__(self, most: float) -> None:
        self._left = most

    def read_object(self, struct: Any, room: int) -> dict[str, Any]:
        if room < _OBJECT:
            raise MalformedError(_DEEP_OBJECTS)
        return {entry.key: self._read_value(entry.value, room - _OBJECT) for entry in self._count_items(struct.fields)}

    def _read_value(self, value: Any, room: int) -> Any:
        kind = value.WhichOneof("kind")
        if kind is None or kind == "null_value":
            return None
        found = getattr(value, kind)
        if kind == "struct_value":
            return self.read_object(found, room)
        if kind == "list_value":
            if room < _LIST:
                raise MalformedError(_DEEP_LISTS)
            return [self._read_value(inner, room - _LIST) for inner in self._count_items(found.values)]
        if kind == "number_value" and not isfinite(found):
            raise MalformedError(f"{found} is not a finite number")
        return found

    def _count_items(self, items: Sequence[Any]) -> Sequence[Any]:
        self._left -= len(items)
        if self._left < 0:
            raise MalformedError(f"the value holds more than {MOST} values: use several records")
        return items[:]  # a slice is faster to iterate over than the library's container
