"""Look for secrets inside values.  It reads the objects, so the result does not depend on how a file or a view encodes them."""

from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from enum import Enum
from itertools import islice
from types import MappingProxyType, MemberDescriptorType
from typing import NamedTuple
from weakref import WeakKeyDictionary

from ..properties._secrets.masking import note_hidden, note_stored, note_variable
from ..properties._secrets.secret_patterns import is_distinctive
from ..properties.values.snapshots import FrozenRecord, restore
from ..sim.processes.guest.killpoint_hiding import Hiding, find_hiding
from ..sim.processes.guest.killpoint_secrets import list_named_strings

__all__ = ["Part", "list_parts", "note_named_secrets", "note_value_secrets", "read_attributes"]

_MOST_NOTED = 200
"""The parts of a value that `note_value_secrets` reads.  It bounds the cost."""
_FIELD_LISTS = "__dataclass_fields__", "__struct_fields__", "__attrs_attrs__", "__pydantic_fields__"
_hidings: WeakKeyDictionary[type, Hiding | None] = WeakKeyDictionary()


class Part(NamedTuple):
    """A value with the name of its field or key.  `is_hidden` is True inside anything that a `repr` leaves out."""

    value: object
    name: str = ""
    is_hidden: bool = False


def note_named_secrets(value: object, name: str = "", keys: Sequence[str] = ()) -> None:
    """Remember the strings that a value stores under a secret's name, which may be its own.  None of the program's code runs."""
    for names, text in list_named_strings(value, name, keys):
        note_stored(names, text)


def note_value_secrets(value: object, name: str = "") -> None:
    """Remember the strings in a value that a name or a `repr` marks as secret, so that they are masked where they stand alone."""
    note_named_secrets(value, name)
    for part in islice(list_parts(value, name), _MOST_NOTED):
        note_variable(part.name, part.value)
        if part.is_hidden:
            note_hidden(part.value, is_wrapped=False)


def list_parts(value: object, name: str = "") -> Iterator[Part]:
    """Yield the innermost parts of nested containers and records."""
    pending = [Part(value, name)]
    visited: dict[tuple[int, bool], object] = {}  # the reference keeps the id of a restored part from being reused
    while pending:
        part = pending.pop()
        inner = _split(part.value)
        if inner is None:
            yield part
        elif (key := (id(part.value), part.is_hidden)) not in visited:
            visited[key] = part.value
            pending += [each._replace(is_hidden=True) if part.is_hidden else each for each in reversed(inner)]


def read_attributes(value: object) -> Iterator[tuple[str, object]]:
    """Yield the stored attributes of an object.  No property or `__getattr__` of the program is called."""
    for base in type(value).__mro__:
        for name, member in vars(base).items():
            if type(member) is MemberDescriptorType:
                with suppress(AttributeError):  # the slot is empty
                    yield name, member.__get__(value)
    with suppress(AttributeError):
        yield from object.__getattribute__(value, "__dict__").items()


def _split(value: object) -> list[Part] | None:
    """Return the direct parts of a value, or None if it is not a container or a record."""
    if isinstance(value, FrozenRecord):  # its class decides which fields are hidden
        value = restore(value)
    kind = type(value)
    if value is None or kind in (str, bytes, int, float, bool):
        return None
    if isinstance(value, Enum):
        return [Part(value._value_)]
    if isinstance(value, dict | MappingProxyType):
        return [*map(Part, value), *(Part(item, key if isinstance(key, str) else "") for key, item in value.items())]
    if isinstance(value, tuple | list | set | frozenset | deque) and not hasattr(kind, "_fields"):
        match value:
            case (str(name), str(item)) if is_distinctive(item):  # a header, or an entry of a frozen mapping
                return [Part(name), Part(item, name)]
        return list(map(Part, value))
    if kind not in _hidings:
        _hidings[kind] = find_hiding(kind)
    hiding = _hidings[kind]
    fields: dict[str, object]
    if isinstance(value, tuple):
        fields = dict(zip(getattr(kind, "_fields", ()), value, strict=False))
    elif hiding is None and not any(hasattr(kind, name) for name in _FIELD_LISTS):
        return None
    elif isinstance(value, str | bytes):
        fields = {"": str.__str__(value) if isinstance(value, str) else bytes.__bytes__(value)}
    else:
        fields = dict(read_attributes(value))
    hidden = [] if hiding is None else hiding.select(fields)
    return [Part(item, name, name in hidden) for name, item in fields.items()]
