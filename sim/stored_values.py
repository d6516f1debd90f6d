"""The arguments, settings and custom faults in a schedule file.

Formats 1 to 4 hold plain JSON, which the reader converts to the annotated types.  Later formats hold tagged values, which return as they were.
"""

import json
import math
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec

from ..properties.history import Value
from ..properties.values import Decoder, Encoder, RestoreError, StoreError, is_value
from .base.secret_sources import SOURCE, SecretSource
from .fault import Fault
from .schedule import Call, Load

__all__ = ["FAULT_FIELDS", "MAX_DEPTH", "ValueWriter", "read_plain", "read_tagged"]

MAX_DEPTH = 50

FAULT_FIELDS = "$fields"
"""The key of a custom fault's tagged fields."""

_UNSTORABLE = "$unstorable"


class ValueWriter:
    """Encodes the values of one schedule, and reads each of them back.

    Attributes:
        problems: A sentence for each value that cannot be restored.  The file has that sentence in the value's place.
    """

    def __init__(self) -> None:
        self._encoder = Encoder()
        self.problems: list[str] = []

    @property
    def classes(self) -> Mapping[str, type]:
        """The classes so far, by their names in the file."""
        return self._encoder.classes

    def encode_call(self, call: Call) -> Call:
        """Return a call or a load with encoded arguments."""
        arguments = {name: self.encode(value, f"the argument {name} of {call.operation}") for name, value in call.arguments.items()}
        if isinstance(call, Load):
            return msgspec.structs.replace(call, arguments=arguments, others=tuple(map(self.encode_call, call.others)))
        return msgspec.structs.replace(call, arguments=arguments)

    def encode_fault(self, fault: Fault) -> dict[str, object]:
        """Return the fields of a fault.  They are tagged only if their annotations cannot restore them, or one has a source."""
        fields = msgspec.structs.asdict(fault)
        if any(isinstance(value, SecretSource) for value in fields.values()):
            return self._tag_fields(fault)
        with suppress(TypeError, ValueError, msgspec.MsgspecError):
            plain: dict[str, object] = msgspec.to_builtins(fault) | {name: fields[name] for name in fault.if_not_stored}
            is_built_in = type(fault).__module__.startswith(f"{__package__}.")
            if is_built_in or not is_value(fault) or msgspec.convert(json.loads(json.dumps(plain)), type(fault)) == fault:
                return plain
        return self._tag_fields(fault)

    def _tag_fields(self, fault: Fault) -> dict[str, object]:
        fields = msgspec.structs.asdict(fault)
        return {FAULT_FIELDS: {name: self.encode(value, f"the field {name} of {fault.kind()}") for name, value in fields.items()}}

    def encode(self, value: Value, place: str) -> object:
        """Return a value as JSON.  `place` names it in `problems`."""
        if _is_plain(value):
            return value
        if isinstance(value, SecretSource):
            return {SOURCE: msgspec.to_builtins(value)}
        try:
            data = self._encoder.encode(value)
            self._read_back(data)
        except (StoreError, RestoreError) as error:
            self.problems.append(f"{place} cannot be stored: {error}")
            return {_UNSTORABLE: str(error)}
        return data

    def _read_back(self, data: object) -> None:
        for name in self.classes:
            if "#" in name:
                raise StoreError(f"two classes are named {name.partition('#')[0]}: rename one, or define it only once")
        if self._encoder.encode(Decoder(classes=self.classes).decode(data)) != data:
            raise StoreError("it changes when it is read back")


def _is_plain(value: Any, depth: int = 0) -> bool:
    """Return True if the value needs no tag."""
    kind = type(value)
    if kind is str:
        return bool(value.isascii() or value.encode(errors="replace").decode() == value)
    if kind is int:
        return bool(-(2**63) <= value < 2**64)
    if kind is float:
        return not math.isnan(value)
    if kind is tuple:
        return depth < MAX_DEPTH and all(_is_plain(item, depth + 1) for item in value)
    return value is None or kind is bool


def read_tagged(data: object, decoder: Decoder) -> Value:
    """Restore a tagged value, or raise RestoreError."""
    if isinstance(data, dict) and _UNSTORABLE in data:
        raise RestoreError(f"a value could not be stored when this file was written: {data[_UNSTORABLE]!r:.400}")
    return decoder.decode(data)


def read_plain(data: object, annotation: object = None) -> Value:
    """Convert a value of formats 1 to 4 to its annotated type.  Without an annotation, lists become tuples."""
    value = _freeze(data)
    if annotation is None or isinstance(annotation, str):
        return value
    try:
        converted = msgspec.convert(value, annotation)
    except TypeError:  # msgspec does not support the annotation, such as `str | bytes`
        return value
    return converted if is_value(converted) else value  # `Sequence[int]` gives a list, which no call can have had


def _freeze(value: object, depth: int = 0) -> Value:
    if depth > MAX_DEPTH:
        raise ValueError(f"lists are nested more than {MAX_DEPTH} deep")
    if isinstance(value, list):
        return tuple(_freeze(item, depth + 1) for item in value)
    if isinstance(value, int) and not -(2**63) <= value < 2**64:
        raise ValueError(f"{str(value)[:20]}... does not fit into 64 bits")
    if isinstance(value, dict):
        raise ValueError("a JSON object is not allowed here: use a list, or a tagged value of format 5")  # noqa: TRY004
    return value
