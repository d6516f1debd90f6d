"""Copy the program's values into immutable data without calling their methods, and describe how two copies differ."""

import math
import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from itertools import chain
from typing import Any, NamedTuple

from ....properties._secrets.masking import LONGEST_SECRET, are_secrets_shown, mask, mask_bytes, note_stored
from ....properties._secrets.secret_patterns import MASK, is_key_ring, is_secret_name
from ....properties.rendering import is_unreadable, render_bytes
from ....report.formatting import clean, short
from ....sim.cpython.operands import EMPTY
from .places import Layouts
from .standard_types import BUFFERS, QUEUES, WRAPPERS, format_standard, read_content

__all__ = ["MISSING", "RUNTIME", "Copier", "Node", "describe_change", "format_part", "format_snapshot", "is_opaque", "list_leaves"]

MAX_ITEMS = 300
"""The most items of a container that `Copier.copy` copies.  Of a longer one, only the length is kept."""
_LARGEST_COPY = 25_000
"""The most values that `Copier.copy_large` copies."""
_BYTES_PER_VALUE = 64
"""The bytes of a buffer that count as one value."""
_SHORT_VALUE = 30
"""The longest text of a value that is shown whole beside a similar value."""
_CONTEXT = 8
"""The equal characters on each side of the difference between two strings."""
_LONG_CHANGE = 140
"""The length of a description after which no further part begins."""
_RIVALS = 20
"""The most members among which the earlier or later copy of a member is sought."""
_LEAVES = "constant", "opaque", "omitted"
_DEPTH = 5
_LONGEST_TEXT = 4096
_SCALARS = frozenset(map(id, (type(None), bool, int, float, str, bytes)))
_CONTAINERS: tuple[Any, ...] = dict, list, tuple, set, frozenset, deque, frozendict
_DRIVERS = {"redis", "valkey", "psycopg", "psycopg2", "asyncpg", "pg8000", "celery", "kombu", "vine"}
_DRIVERS |= {"httpx", "httpcore", "h11", "requests", "urllib3"}
"""The packages whose traffic is decoded.  Their variables add only buffers, handshakes and passwords."""
RUNTIME = sys.stdlib_module_names - {"types", "argparse"} | {"trio", "anyio", "killpoint"}
_BRACKETS = {"list": "[]", "deque": "[]", "tuple": "()", "object": "()", "error": "()"}


class Node(NamedTuple):
    """The copy of anything but a scalar.

    `kind` is the name of a built-in container, `object`, `constant`, `opaque`, or `omitted` for a container of which only the length
    is known.  The items of a dict or an object are pairs, and `module` defines the class of an object.  A `hidden` node has one item,
    which the program keeps out of a `repr`.
    """

    kind: str
    name: str = ""
    items: tuple[Any, ...] = ()
    module: object = ""
    is_frozen: bool = False


MISSING = Node("constant", "unset")
"""The copy of a variable that has no value."""


class _TooLargeError(Exception):
    pass


class Copier:
    """Makes the copies.

    Attributes:
        work: The number of copied values.
        omitted: The number of values whose content was left out.
        oversized: How many of those were containers with more than `MAX_ITEMS` items.
    """

    def __init__(self, layouts: Layouts) -> None:
        self.work = 0
        self.omitted = 0
        self.oversized = 0
        self._layouts = layouts
        self._most_items: float = MAX_ITEMS
        self._most_work = math.inf
        self._opaque = RUNTIME | _DRIVERS

    def is_container(self, value: object) -> bool:
        """Return True for an instance of one of the standard library's containers."""
        if issubclass(type(value), _CONTAINERS + BUFFERS):
            return True
        return any(base in WRAPPERS or base in QUEUES for base in self._layouts.find(type(value)).ancestry)

    def copy_large(self, value: object) -> object:
        """Copy a value with its large containers.  Return `EMPTY` if that would exceed `_LARGEST_COPY`."""
        self._most_items, self._most_work = math.inf, self.work + _LARGEST_COPY
        try:
            return self.copy(value)
        except _TooLargeError:
            return EMPTY
        finally:
            self._most_items, self._most_work = MAX_ITEMS, math.inf

    def copy(self, value: Any, depth: int = _DEPTH) -> object:
        """Return a scalar itself, and a `Node` for any other value."""
        self.work += 1
        kind = type(value)
        if id(kind) in _SCALARS:
            return value
        if value is EMPTY:
            return MISSING
        for base in _CONTAINERS:
            if issubclass(kind, base):
                return self._copy_container(value, base, depth)
        layout = self._layouts.find(kind)
        if issubclass(kind, Enum):
            name = self._layouts.read(value, "_name_")  # a set of flags may have none
            return Node("constant", name) if type(name) is str else self.copy(self._layouts.read(value, "_value_"), depth - 1)
        if (text := format_standard(value, layout.ancestry[0])) is not None:
            return Node("constant", text)
        content = read_content(value)
        if content is None:
            return self._copy_object(value, depth)
        if isinstance(content, str | bytes):
            if not self._admit(len(content) // _BYTES_PER_VALUE):
                return Node("omitted", f"<{layout.name} of {len(content)}>")
            self.work += len(content) // _BYTES_PER_VALUE
            if layout.hiding is not None:
                self._layouts.note_hidden(value)
                return _hide(content)
        return self.copy(content, depth)

    def _copy_object(self, value: object, depth: int) -> object:
        layout = self._layouts.find(type(value))
        origin = layout.ancestry[0]
        if origin in WRAPPERS and depth >= 0:
            return self.copy(self._layouts.read(value, WRAPPERS[origin]), depth - 1)
        if origin not in QUEUES and _is_runtime(layout.module, self._opaque):
            return Node("opaque", layout.name)
        hidden = self._layouts.note_hidden(value)
        if depth <= 1:
            self.omitted += 1
            return Node("opaque", layout.name)
        if origin in QUEUES:
            fields = {name.lstrip("_"): self._layouts.read(value, name) for name in QUEUES[origin]}
        else:
            fields = self._layouts.read_all(value)
        if not fields:
            return Node("opaque", layout.name)
        copies = {name: self.copy(each, depth - 2) for name, each in fields.items()}
        copies |= {name: _hide(copies[name]) for name in hidden}
        return Node("object", layout.name, tuple(copies.items()), layout.module, layout.is_frozen)

    def _admit(self, size: int) -> bool:
        """Return True if a container of this size may be copied, and otherwise count it."""
        if self.work + size > self._most_work:
            raise _TooLargeError
        if size <= self._most_items:
            return True
        self.omitted += 1
        self.oversized += 1
        return False

    def _copy_container(self, value: Any, base: Any, depth: int) -> Node:
        size = base.__len__(value)
        self.omitted += depth < 0
        if depth < 0 or not self._admit(size):
            return Node("omitted", f"<{base.__name__} of {size}>")
        if base is dict or base is frozendict:
            entries = self._list_entries(value) if base is dict else base.items(value)
            return Node("dict", "", tuple([(self.copy(key, depth - 1), self.copy(each, depth - 1)) for key, each in entries]))
        items = [self.copy(each, depth - 1) for each in base.__iter__(value)]
        if base in (set, frozenset):
            return Node("set", "", tuple(sorted(items, key=_rank)))
        if base is tuple and (layout := self._layouts.find(type(value))).fields:
            return Node("object", layout.name, tuple(zip(layout.fields, items, strict=False)), is_frozen=True)
        return Node(base.__name__, "", tuple(items))

    def _list_entries(self, value: Any) -> Iterable[tuple[object, object]]:
        if issubclass(type(value), OrderedDict):
            # Reading its order hashes the keys, which may run the program's code.
            if all(id(type(key)) in _SCALARS for key in dict.keys(value)):
                return [(key, dict.get(value, key)) for key in OrderedDict.__iter__(value)]
            self.omitted += 1
        return dict.items(value)


def _hide(snapshot: object) -> object:
    if snapshot is None or is_opaque(snapshot) or are_secrets_shown():
        return snapshot
    return Node("hidden", items=(snapshot,))


def _format_hidden(snapshot: object) -> str:
    if isinstance(snapshot, str):
        return repr(mask(snapshot, "secret"))
    return MASK


def _rank(snapshot: object) -> tuple[Any, ...]:
    """Return a key that orders any copies."""
    if isinstance(snapshot, tuple):
        return "tuple", *map(_rank, snapshot)
    return type(snapshot).__name__, snapshot


def _is_runtime(module: object, packages: frozenset[str]) -> bool:
    """Return True for the module of objects such as locks and sockets, whose attributes are not the program's state."""
    if type(module) is not str:
        return True
    return module.partition(".")[0] in packages and not module.startswith("killpoint.model.")


def is_opaque(snapshot: object) -> bool:
    """Return True for the copy of an object whose content is not known."""
    return isinstance(snapshot, Node) and snapshot.kind == "opaque"


def list_leaves(snapshot: object, *, keys: bool = True) -> Iterator[object]:
    """Yield the scalars, constants and opaque objects in a copy."""
    if not isinstance(snapshot, Node) or snapshot.kind in _LEAVES:
        yield snapshot
        return
    for item in snapshot.items:
        if snapshot.kind == "dict" and keys:
            yield from list_leaves(item[0])
        yield from list_leaves(item[1] if snapshot.kind in ("dict", "object") else item, keys=keys)


def format_snapshot(snapshot: object, limit: int = 70) -> str:
    """Format a copy as one printable line of at most `limit` characters."""
    if isinstance(snapshot, float):
        return repr(snapshot if limit > _LONGEST_TEXT else round(snapshot, 3))
    if isinstance(snapshot, str | bytes):
        return short(repr(_mask_text(snapshot[: limit + LONGEST_SECRET])[:limit]), limit)
    if isinstance(snapshot, int) and snapshot.bit_length() > _LONGEST_TEXT:
        return f"<int of {snapshot.bit_length()} bits>"
    if not isinstance(snapshot, Node):
        return short(repr(snapshot), limit)
    if snapshot.kind == "hidden":
        return short(_format_hidden(snapshot.items[0]), limit)
    if snapshot.kind in _LEAVES:
        return short(f"<{snapshot.name}>" if is_opaque(snapshot) else snapshot.name, limit)
    items = list(snapshot.items[: limit // 3 + 1])
    if snapshot.kind in ("dict", "object"):
        _note_entries(items)
    if snapshot.kind == "dict":
        parts = [f"{format_part(key, limit)}: {format_part(value, limit, key)}" for key, value in items]
    elif snapshot.kind == "object":
        items.sort(key=lambda item: (is_opaque(item[1]), is_unreadable(item[1])))  # a cut should take these attributes first
        parts = [f"{name}={format_part(value, limit, name)}" for name, value in items]
    else:
        parts = [format_part(item, limit) for item in items]
    if snapshot.kind == "tuple" and len(parts) == 1:
        parts[0] += ","
    brackets = _BRACKETS.get(snapshot.kind, "{}")
    return short(f"{snapshot.name}{brackets[0]}{', '.join(parts)}{brackets[1]}", limit)


def format_part(snapshot: object, limit: int, name: object = "") -> str:
    """Format a copy that shares its row with others, so that its bytes must leave room for them."""
    if isinstance(snapshot, bytes) and limit <= _LONGEST_TEXT:
        return short(render_bytes(snapshot, name if isinstance(name, str) else ""), limit)
    return format_snapshot(snapshot, limit)


def _mask_text(text: str | bytes) -> str | bytes:
    return mask(text) if isinstance(text, str) else mask_bytes(text)


def _note_entries(entries: Iterable[tuple[object, object]]) -> None:
    for name, value in entries:
        if isinstance(name, str) and (is_secret_name(name) or is_key_ring(name)):
            _note_strings((name,), value)


def _note_strings(names: tuple[str, ...], snapshot: object) -> None:
    if isinstance(snapshot, str | bytes):
        note_stored(names, snapshot)
    elif isinstance(snapshot, Node):
        for item in snapshot.items:
            name, value = item if snapshot.kind in ("dict", "object") else ("", item)
            _note_strings((*names, name if isinstance(name, str) else ""), value)


def describe_change(name: str, old: object, new: object) -> str:
    """Describe the difference between two copies of a variable, as in `log loses [5] and gains [7]`."""
    _note_entries([(name, old), (name, new)])
    if old == MISSING:
        return f"{name} = {format_snapshot(new)}"
    before, after = format_snapshot(old), format_snapshot(new)
    is_unclear = before == after or max(len(before), len(after)) > _SHORT_VALUE
    if isinstance(old, Node) and isinstance(new, Node) and old[:2] == new[:2] and old.kind != "hidden":
        if old.kind == "object" or (old.kind == "dict" and _has_distinct_keys(old) and _has_distinct_keys(new)):
            return _describe_entries(name, old, new)
        if is_unclear and (place := _find_replaced(old, new)) is not None:
            return describe_change(f"{name}[{place}]", old.items[place], new.items[place])
        if old.kind != "tuple" or is_unclear:
            return _describe_items(name, old, new)
    elif is_unclear and type(old) is type(new):
        if isinstance(old, float):
            before, after = repr(old), repr(new)
        elif isinstance(old, str | bytes) and isinstance(new, str | bytes):
            before, after = _excerpt_difference(_mask_text(old), _mask_text(new))
    if before == after:
        return f"{name} changes within {after}"
    return f"{name} {before} -> {after}"


def _has_distinct_keys(mapping: Node) -> bool:
    """Return True if the copies of the keys identify the entries.  The copies of two sockets, for example, are equal."""
    keys = [key for key, _ in mapping.items]
    if any(isinstance(leaf, Node) and leaf.kind != "constant" for key in keys for leaf in list_leaves(key)):
        return False
    return len(set(keys)) == len(keys)


def _find_replaced(old: Node, new: Node) -> int | None:
    """Return the position at which two sequences differ, if there is only one."""
    if old.kind in ("set", "dict") or len(old.items) != len(new.items):
        return None
    places = [place for place, item in enumerate(old.items) if item != new.items[place]]
    return places[0] if len(places) == 1 else None


def _excerpt_difference(old: Any, new: Any) -> tuple[str, str]:
    """Format two strings, or two byte strings, without most of their common start and end."""
    same = _count_common(old, new)
    start = max(same - _CONTEXT, 0)
    tail = max(_count_common(old[same:][::-1], new[same:][::-1]) - _CONTEXT, 0)
    opening = "\u2026" if start else ""
    closing = "\u2026" if tail else ""
    before, after = (f"{opening}{format_snapshot(text[start : len(text) - tail], 40)}{closing}" for text in (old, new))
    return before, after


def _count_common(old: Sequence[object], new: Sequence[object]) -> int:
    return next((place for place, (one, other) in enumerate(zip(old, new, strict=False)) if one != other), min(len(old), len(new)))


def _describe_entries(name: str, old: Node, new: Node) -> str:
    before, after = dict(old.items), dict(new.items)
    lost = tuple(item for item in old.items if item[0] not in after)
    if old.kind == "dict" and _pair_members(lost, [item for item in new.items if item[0] not in before], old.kind):
        return _describe_items(name, old, new)
    parts = []
    if lost:
        parts.append(f"{name} loses {format_snapshot(old._replace(items=lost))}")
    for key, value in after.items():
        if before.get(key, MISSING) != value:
            _note_entries([(key, before.get(key)), (key, value)])
            member = f"[{format_snapshot(key, 38)}]" if old.kind == "dict" else f".{key}"
            parts.append(describe_change(member if parts else name + member, before.get(key, MISSING), value))
    return _join_parts(parts) or f"{name} is reordered"


def _join_parts(parts: Iterable[str]) -> str:
    """Join and mask descriptions, and omit only whole ones.  Half of a description could show a replacement as a loss."""
    text = ""
    for part in parts:
        if len(text) >= _LONG_CHANGE:
            text += ", \u2026"
            break
        text = f"{text}, {part}" if text else part
    return clean(text, _LONGEST_TEXT)


def _subtract(items: Iterable[object], others: Iterable[object]) -> list[object]:
    """Return the items that remain, in their order, when each of `others` removes one equal item."""
    unmatched = Counter(others)
    rest = []
    for item in items:
        if unmatched[item]:
            unmatched[item] -= 1
        else:
            rest.append(item)
    return rest


def _describe_items(name: str, old: Node, new: Node) -> str:
    lost, gained = _subtract(old.items, new.items), _subtract(new.items, old.items)
    if old.kind in ("set", "dict"):
        changed = [(f"{name}{{\u2026}}", *pair) for pair in _pair_members(lost, gained, old.kind)]
    else:
        changed = []
        unpaired_old, unpaired_new = Counter(lost), Counter(gained)
        for place, (one, other) in enumerate(zip(old.items, new.items, strict=False)):
            if unpaired_old[one] and unpaired_new[other] and _outline(one) == _outline(other):
                unpaired_old[one] -= 1
                unpaired_new[other] -= 1
                changed.append((f"{name}[{place}]", one, other))
    lost, gained = _subtract(lost, [each[1] for each in changed]), _subtract(gained, [each[2] for each in changed])
    moves = [f"{verb} {format_snapshot(old._replace(items=tuple(items)))}" for verb, items in (("loses", lost), ("gains", gained)) if items]
    parts = [f"{name} {' and '.join(moves)}"] if moves else []
    return _join_parts(chain(parts, (_describe_member(name, *each) for each in changed))) or f"{name} is reordered"


def _describe_member(container: str, name: str, old: Any, new: Any) -> str:
    if isinstance(old, Node):
        is_filled = new.kind == "object" and not old.items  # an object without attributes is copied as a leaf
        return describe_change(name, new._replace(items=()) if is_filled else old, new)
    parts = [_describe_member(container, name, old[0], new[0])] if old[0] != new[0] else []
    if old[1] != new[1]:
        parts.append(describe_change(f"{container}[{format_snapshot(new[0], 38)}]", old[1], new[1]))
    return _join_parts(parts)


def _outline(snapshot: object) -> object:
    """Return the part of a copy that no change in place can alter.  Copies have no identity, so equal outlines count as one member."""
    if not isinstance(snapshot, Node):
        return snapshot
    if snapshot.kind == "tuple":
        return tuple(map(_outline, snapshot.items))
    if snapshot.is_frozen:
        return Node("object", snapshot.name, tuple(_outline(value) for _, value in snapshot.items))
    return Node("outline", snapshot.name or snapshot.kind)


def _pair_members(lost: Sequence[Any], gained: Sequence[Any], kind: str) -> list[tuple[Any, Any]]:
    """Return the old and the new copy of each member of a set, or entry of a dict, that may only have changed."""
    groups: defaultdict[object, tuple[list[Any], list[Any]]] = defaultdict(lambda: ([], []))
    for side, items in enumerate((lost, gained)):
        for item in items:
            groups[_outline(item[0] if kind == "dict" else item)][side].append(item)
    pairs = []
    for before, after in groups.values():
        fewer, more = sorted((before, after), key=len)
        for item in fewer:
            common = [len(_list_traits(item) & _list_traits(rival)) for rival in more[:_RIVALS]]
            closest = more.pop(common.index(max(common)))
            pairs.append((item, closest) if fewer is before else (closest, item))
    return pairs


def _list_traits(item: Any) -> set[object]:
    return set(item.items if isinstance(item, Node) else item)
