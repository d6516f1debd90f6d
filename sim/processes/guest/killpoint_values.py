"""Format the values of a traced process, without running any of the program's code.  The simulator masks the text, and then cuts it."""

from __future__ import annotations

import weakref
from collections import deque
from collections.abc import Callable
from enum import Enum
from types import BuiltinFunctionType, FunctionType, GetSetDescriptorType, MemberDescriptorType, MethodType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from .killpoint_hiding import Hiding, describe_buffer, find_hiding, list_buffers
else:
    from killpoint_hiding import Hiding, describe_buffer, find_hiding, list_buffers

address_of = getattr(getattr(id, "__func__", id), "__wrapped__", id)  # `killpoint_ids.py` may have replaced it
_PLAIN_MODULES = ("datetime", "decimal", "fractions", "ipaddress", "pathlib", "pathlib._local", "uuid")
"""The modules whose objects have a harmless `repr`."""
_BRACKETS: dict[Any, str] = {list: "[]", tuple: "()", set: "{}", frozenset: "{}", deque: "[]"}
_LONGEST_STRING = 4400
"""This leaves room for `LONGEST_SECRET` beyond the simulator's cut."""
_SHORT, _FULL = 200, 50_000
"""The characters after which a value gets no more items."""
_HIDDEN = object()
_MOST_CLASSES = 2000
_descriptors: dict[int, tuple[type, list[tuple[str, Any]]]] = {}
"""The result of `_list_descriptors` by id, with the class itself, so that the id stays unique."""


def list_fields(value: object) -> dict[str, object]:
    """Return the attributes in an object's dictionary and slots."""
    fields: dict[str, object] = {}
    for name, descriptor in _list_descriptors(type(value)):
        try:
            if name == "__dict__":
                fields.update(descriptor.__get__(value))
            else:
                fields[name] = descriptor.__get__(value)
        except (AttributeError, TypeError):
            continue
    return fields


def _list_descriptors(kind: type) -> list[tuple[str, Any]]:
    """Return the descriptors of a class's `__dict__` and slots.  They are fixed when it is created, so they are cached."""
    if id(kind) in _descriptors:  # a metaclass may define `__hash__`
        return _descriptors[id(kind)][1]
    found: list[tuple[str, Any]] = []
    for base in kind.__mro__:
        for name, descriptor in vars(base).items():
            is_dictionary = name == "__dict__" and type(descriptor) in (GetSetDescriptorType, MemberDescriptorType)
            is_slot = type(descriptor) is MemberDescriptorType and "__slots__" in vars(base)
            if is_dictionary or is_slot:
                found.append((name, descriptor))
    if len(_descriptors) >= _MOST_CLASSES:
        _descriptors.clear()
    _descriptors[id(kind)] = kind, found
    return found


class Values:
    """Formats values, and remembers the labels of objects.  With `is_full`, it also shows their attributes.

    With `on_hidden`, it omits the content that an object's `repr` hides.  That function gets each such string, and `Hiding.is_wrapper`.
    """

    def __init__(self, *, is_full: bool, on_hidden: Callable[[str, bool], None] | None = None) -> None:
        self._on_hidden = on_hidden
        self._hidings: dict[int, tuple[type, Hiding | None]] = {}
        self._is_full = is_full
        self._buffers: list[bytearray] = []
        self._labels: dict[int, tuple[weakref.ref[object], str]] = {}

    def find_label(self, value: object) -> str:
        """Return the label of an object, or "" if it has none."""
        entry = self._labels.get(address_of(value))
        return entry[1] if entry is not None and entry[0]() is value else ""

    def set_label(self, value: object, label: str) -> None:
        """Label an object without keeping it alive."""
        if type(value).__weakrefoffset__:
            self._labels[address_of(value)] = weakref.ref(value), label

    def _find_hiding(self, kind: type) -> Hiding | None:
        if address_of(kind) not in self._hidings:
            self._hidings[address_of(kind)] = kind, find_hiding(kind)  # the class keeps its address in use
        return self._hidings[address_of(kind)][1]

    def format_arguments(self, arguments: dict[str, object]) -> dict[str, str]:
        """Format the arguments of a call.  Hide those that are named like a field of `self` with `repr=False`."""
        hiding = self._find_hiding(type(arguments.get("self")))
        hidden = hiding.declared if hiding and self._on_hidden else ()
        return {name: self.format_argument(_HIDDEN if name in hidden else value) for name, value in arguments.items()}

    def format_argument(self, value: object) -> str:
        """Format an argument.  Of a buffer, only the length is shown, because `readinto`'s buffer starts with old memory of the process."""
        self._buffers = list_buffers(value)
        text = self.format(value)
        self._buffers = []
        return text

    def note_hidden(self, value: object) -> list[str]:
        """Report the strings that an object's `repr` hides.  Return the hidden attributes, where "" is a string's own content."""
        kind = type(value)
        hiding = self._find_hiding(kind)
        if hiding is None or self._on_hidden is None:
            return []
        fields: dict[str, Any] = {"": value} if issubclass(kind, str | bytes) else list_fields(value)
        hidden = hiding.select(fields)
        for name in hidden:
            content = fields[name]
            if issubclass(type(content), bytes | bytearray):
                content = str(content, errors="replace")
            if issubclass(type(content), str):
                self._on_hidden(str.__str__(content)[:_LONGEST_STRING], hiding.is_wrapper)
        return hidden

    def format(self, value: object) -> str:
        """Return a value on one line."""
        try:
            return self._format(value, _FULL if self._is_full else _SHORT, 0)
        except Exception:  # noqa: BLE001  # such as a huge integer or a half-built object, which must not disturb the program
            return f"<{type(value).__name__}>"

    def _format(self, value: Any, room: int, depth: int) -> str:
        kind = type(value)
        if value is None or kind is bool or kind.__module__ in _PLAIN_MODULES:
            return repr(value)
        if issubclass(kind, Enum):
            return f"{kind.__name__}.{value._name_}"
        if value is _HIDDEN or "" in self.note_hidden(value):
            return "***"
        if any(value is buffer for buffer in self._buffers):
            return describe_buffer(value)
        base: Any
        for base in kind.__mro__[-2:]:
            if base is int or base is float:
                return str(base.__repr__(value))
            if base is str or base is bytes or base is bytearray:
                size = max(room, _LONGEST_STRING)
                return repr(base.__getitem__(value, slice(size))) + ("..." if base.__len__(value) > size else "")
        if issubclass(kind, type | FunctionType | BuiltinFunctionType):
            return str(value.__qualname__)
        if kind is MethodType:
            return self._format(value.__func__, room, depth)
        return self._format_parts(value, room, depth)

    def _format_parts(self, value: Any, room: int, depth: int) -> str:
        kind = type(value)
        if issubclass(kind, dict):
            entries = ((f"{self._format(key, room, depth + 1)}: ", item) for key, item in dict.items(value))
            return f"{{{self._join(entries, room, depth)}}}"
        for base, brackets in _BRACKETS.items():
            if issubclass(kind, base):
                return brackets[0] + self._join((("", item) for item in base.__iter__(value)), room, depth) + brackets[1]
        if issubclass(kind, BaseException):
            arguments = (("", item) for item in vars(BaseException)["args"].__get__(value))
            return f"{kind.__name__}({self._join(arguments, room, depth)})"
        words = [kind.__name__, self.find_label(value)]
        if (self._is_full and depth == 0) or "__dataclass_fields__" in vars(kind):
            fields = list_fields(value) | dict.fromkeys(self.note_hidden(value), _HIDDEN)
            words.append(self._join(((f"{name}=", item) for name, item in fields.items()), room, depth))
        return f"<{' '.join(filter(None, words))}>"

    def _join(self, entries: Any, room: int, depth: int) -> str:
        parts = []
        deepest = 12 if self._is_full else 3
        for prefix, item in entries:
            if room <= 0 or depth >= deepest:
                parts.append("...")
                break
            parts.append(prefix + self._format(item, room, depth + 1))
            room -= len(parts[-1]) + 2
        return ", ".join(parts)
