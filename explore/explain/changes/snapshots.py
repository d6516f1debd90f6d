"""Copy the program's values into immutable data without calling their methods, and describe how two copies differ."""

from __future__ import annotations

import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import deque
from collections.abc import Iterator
from enum import Enum
from typing import Any, NamedTuple

from ....report.formatting import short
from ....sim.cpython.operands import EMPTY
from .places import Layouts

__all__ = ["MISSING", "Copier", "Node", "describe_change", "format_snapshot", "is_container", "is_opaque", "list_leaves"]

MAX_ITEMS = 300
"""The most items of a container that are copied.  Of a longer one, only the length is kept."""
_DEPTH = 5
_LONGEST_TEXT = 4096
_SCALARS = frozenset(map(id, (type(None), bool, int, float, str, bytes)))
_CONTAINERS: tuple[Any, ...] = dict, list, tuple, set, frozenset, deque
_RUNTIME = sys.stdlib_module_names - {"types"} | {"trio", "anyio", "killpoint"}
_BRACKETS = {"list": "[]", "deque": "[]", "tuple": "()", "object": "()"}


class Node(NamedTuple):
    """The copy of anything but a scalar.

    `kind` is the name of a built-in container, `object`, `constant` or `opaque`.  The items of a dict or an object are pairs.
    """

    kind: str
    name: str = ""
    items: tuple[Any, ...] = ()


MISSING = Node("constant", "unset")
"""The copy of a variable that has no value."""


class Copier:
    """Makes the copies.  `work` counts the copied values."""

    def __init__(self, layouts: Layouts) -> None:
        self.work = 0
        self._layouts = layouts

    def copy(self, value: Any, depth: int = _DEPTH) -> object:
        """Return a scalar itself, and a `Node` for any other value."""
        self.work += 1
        kind = type(value)
        if id(kind) in _SCALARS:
            return value
        if value is EMPTY:
            return MISSING
        if kind is bytearray:
            return bytes(value[:_LONGEST_TEXT])
        for base in _CONTAINERS:
            if issubclass(kind, base):
                return self._copy_container(value, base, depth)
        layout = self._layouts.find(kind)
        if issubclass(kind, Enum):
            return Node("constant", str(self._layouts.read(value, "_name_")))
        if depth <= 1 or _is_runtime(layout.module) or not (fields := self._layouts.read_all(value)):
            return Node("opaque", layout.name)
        return Node("object", layout.name, tuple((name, self.copy(each, depth - 2)) for name, each in fields.items()))

    def _copy_container(self, value: Any, base: Any, depth: int) -> Node:
        size = base.__len__(value)
        if depth < 0 or size > MAX_ITEMS:
            return Node("constant", f"<{base.__name__} of {size}>")
        if base is dict:
            return Node("dict", "", tuple([(self.copy(key, depth - 1), self.copy(each, depth - 1)) for key, each in dict.items(value)]))
        items = [self.copy(each, depth - 1) for each in base.__iter__(value)]
        if base in (set, frozenset):
            return Node("set", "", tuple(sorted(items, key=format_snapshot)))
        if base is tuple and (layout := self._layouts.find(type(value))).fields:
            return Node("object", layout.name, tuple(zip(layout.fields, items, strict=False)))
        return Node(base.__name__, "", tuple(items))


def _is_runtime(module: object) -> bool:
    """Return True for the module of objects such as locks and sockets, whose attributes are not the program's state."""
    if type(module) is not str:
        return True
    return module.partition(".")[0] in _RUNTIME and not module.startswith("killpoint.model.")


def is_container(value: object) -> bool:
    """Return True for an instance of a built-in container."""
    return issubclass(type(value), _CONTAINERS)


def is_opaque(snapshot: object) -> bool:
    """Return True for the copy of an object whose content is not known."""
    return isinstance(snapshot, Node) and snapshot.kind == "opaque"


def list_leaves(snapshot: object, *, keys: bool = True) -> Iterator[object]:
    """Yield the scalars, constants and opaque objects in a copy."""
    if not isinstance(snapshot, Node) or snapshot.kind in ("opaque", "constant"):
        yield snapshot
        return
    for item in snapshot.items:
        if snapshot.kind == "dict" and keys:
            yield from list_leaves(item[0])
        yield from list_leaves(item[1] if snapshot.kind in ("dict", "object") else item, keys=keys)


def format_snapshot(snapshot: object, limit: int = 70) -> str:
    """Format a copy as one printable line of at most `limit` characters."""
    if isinstance(snapshot, float):
        return repr(round(snapshot, 3))
    if isinstance(snapshot, str | bytes):
        return short(repr(snapshot[:limit]), limit)
    if isinstance(snapshot, int) and snapshot.bit_length() > _LONGEST_TEXT:
        return f"<int of {snapshot.bit_length()} bits>"
    if not isinstance(snapshot, Node):
        return short(repr(snapshot), limit)
    if snapshot.kind in ("constant", "opaque"):
        return short(f"<{snapshot.name}>" if is_opaque(snapshot) else snapshot.name, limit)
    items = snapshot.items[: limit // 3 + 1]
    if snapshot.kind == "dict":
        parts = [f"{format_snapshot(key, limit)}: {format_snapshot(value, limit)}" for key, value in items]
    elif snapshot.kind == "object":
        parts = [f"{name}={format_snapshot(value, limit)}" for name, value in items if not is_opaque(value)]
    else:
        parts = [format_snapshot(item, limit) for item in items]
    if snapshot.kind == "tuple" and len(parts) == 1:
        parts[0] += ","
    brackets = _BRACKETS.get(snapshot.kind, "{}")
    return short(f"{snapshot.name}{brackets[0]}{', '.join(parts)}{brackets[1]}", limit)


def describe_change(name: str, old: object, new: object) -> str:
    """Describe the difference between two copies of a variable, as in `log loses [5] and gains [7]`."""
    if old == MISSING:
        return f"{name} = {format_snapshot(new)}"
    if isinstance(old, Node) and isinstance(new, Node) and old[:2] == new[:2]:
        if old.kind in ("dict", "object"):
            return _describe_entries(name, old, new)
        if old.kind != "tuple":
            return _describe_items(name, old, new)
    return f"{name} {format_snapshot(old)} -> {format_snapshot(new)}"


def _describe_entries(name: str, old: Node, new: Node) -> str:
    before, after = dict(old.items), dict(new.items)
    parts = []
    if lost := tuple(item for item in old.items if item[0] not in after):
        parts.append(f"{name} loses {format_snapshot(old._replace(items=lost))}")
    for key, value in after.items():
        if before.get(key, MISSING) != value:
            member = f"[{format_snapshot(key, 32)}]" if old.kind == "dict" else f".{key}"
            parts.append(describe_change(member if parts else name + member, before.get(key, MISSING), value))
    return short(", ".join(parts), 140) or f"{name} is reordered"


def _describe_items(name: str, old: Node, new: Node) -> str:
    lost, gained = list(old.items), []
    for item in new.items:
        if item in lost:
            lost.remove(item)
        else:
            gained.append(item)
    parts = [f"{verb} {format_snapshot(old._replace(items=tuple(items)))}" for verb, items in (("loses", lost), ("gains", gained)) if items]
    return f"{name} {' and '.join(parts) or 'is reordered'}"
