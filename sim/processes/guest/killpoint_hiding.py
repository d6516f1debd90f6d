"""Guess which content a class keeps out of its `repr`, without running the program's code.  Both tracers hide that content too."""

from __future__ import annotations

import re
from collections.abc import Mapping
from types import FunctionType
from typing import Any, NamedTuple

__all__ = ["Hiding", "describe_buffer", "find_hiding", "list_buffers"]

_WRAPPER_NAME = re.compile(r"(?:Secret|Password|Sensitive|Redacted)(?:Str|String|Bytes|Value|Key)?(?:\[.*\])?$")
_PLACEHOLDER = re.compile(r"(?i)\*\*\*|xxx|\u2022\u2022|(?:redacted|hidden|masked|secret|sensitive|filtered|censored)\b(?![=:])")
_CLASS_NAMES = frozenset({"__class__", "__name__", "__qualname__", "type", "id", "hex"})
"""The names that a `repr` can use without reading the object's content."""
_get_bases, _get_members, _get_name = (vars(type)[name].__get__ for name in ("__mro__", "__dict__", "__name__"))


class Hiding(NamedTuple):
    """The way in which a class hides content.

    Attributes:
        declared: The fields with `repr=False`.
        is_wrapper: Whether the class's name, or a placeholder in its `repr`, marks it as the holder of a secret.
        is_constant: Whether its `repr` reads no content.
        mentioned: The names that its `repr` uses.
    """

    declared: frozenset[str]
    is_wrapper: bool
    is_constant: bool
    mentioned: frozenset[str]

    def select(self, fields: Mapping[str, object]) -> list[str]:
        """Return the names of an object's hidden attributes."""
        if self.is_wrapper and len(fields) == 1:
            return list(fields)
        strings = [name for name, value in fields.items() if issubclass(type(value), str | bytes | bytearray)]
        if self.is_constant and len(fields) == 1:
            return strings
        hidden = [name for name in fields if name in self.declared]
        if self.is_wrapper:
            hidden += [name for name in strings if name not in self.mentioned]
        return hidden


def find_hiding(kind: type) -> Hiding | None:
    """Return how a class hides content, or None if it does not.  The caller caches the result."""
    bases = _get_bases(kind)
    if issubclass(kind, BaseException):  # such as `WrongPassword`
        return None
    members = {name: member for base in reversed(bases) for name, member in _get_members(base).items()}
    declared = _list_declared(members)
    codes = [members[name].__code__ for name in ("__repr__", "__str__") if type(members[name]) is FunctionType]
    codes = [code for code in codes if code.co_name != "wrapper" and not code.co_filename.startswith("<attrs")]  # generated from fields
    texts = [constant for code in codes for constant in code.co_consts if type(constant) is str]
    mentioned = frozenset(name for code in codes for name in code.co_names)
    is_wrapper = any(map(_PLACEHOLDER.search, texts)) or any(_WRAPPER_NAME.match(_get_name(base)) for base in bases)
    is_value = issubclass(kind, str | bytes | tuple)  # its `repr` can show `self` without using any name
    is_constant = bool(texts) and mentioned <= _CLASS_NAMES and not is_value
    if declared or is_wrapper or is_constant:
        return Hiding(declared, is_wrapper, is_constant, mentioned)
    return None


def _list_declared(members: Mapping[str, Any]) -> frozenset[str]:
    """Return the fields that dataclasses, pydantic or attrs leave out of a `repr`."""
    fields = {}
    for name in ("__dataclass_fields__", "model_fields", "__pydantic_fields__"):
        if type(members.get(name)) is dict:
            fields.update(members[name])
    for field in members.get("__attrs_attrs__", ()):
        fields[field.name] = field
    return frozenset(name for name, field in fields.items() if getattr(field, "repr", True) is not True)


def list_buffers(argument: Any) -> list[bytearray]:
    """Return the argument if it is a writable buffer, or else the buffers in it if it may be `*args` or `**kwargs`."""
    kind = type(argument)
    items = argument if kind is tuple else argument.values() if kind is dict else (argument,)
    return [item for item in items if type(item) is bytearray]


def describe_buffer(buffer: bytearray) -> str:
    """Return the text for a buffer whose bytes may be uninitialized."""
    return f"<bytearray of {len(buffer)}>"
