"""Undo what a run does to a shared package, so that the next run begins like the first.

Three kinds of change of a global or a class attribute can be undone without knowing the package:

- A number, such as an id or a time, has changed.
- None was replaced by something other than code, as in a lazy singleton.
- A dictionary has a new entry that holds a simulated lock or socket, as in a pool of connections.

Other state stays, because undoing only a part of it could leave the package inconsistent.
"""

from __future__ import annotations

import gc
import sys
from builtins import id  # noqa: A004  # its replacement during runs is several times slower
from collections import OrderedDict
from itertools import islice
from types import FunctionType
from typing import Any

from .caches import is_code
from .holders import MISSING, SCALARS, attributes_of, globals_of
from .watch import find_module

__all__ = ["Resets"]


_SEARCHED = 300
"""How many objects of a new entry are searched for one that belongs to a run."""


class _Size:
    """A dictionary, presented as a namespace whose attribute is its size."""

    def __init__(self, table: dict[Any, Any]) -> None:
        self._table = table

    def get(self, _name: str, _default: object) -> int:
        return dict.__len__(self._table)


class Resets:
    """The attributes of one package that may be reset.  Cost: about 50 ns per attribute and run."""

    def __init__(self) -> None:
        self._places: list[tuple[Any, Any, str]] = []
        self._values: list[object] = []

    def add_module(self, module: object) -> None:
        """Include the attributes of a module and of its classes."""
        namespace, name = globals_of(module), find_module(module)
        self._add(namespace, namespace)
        for value in list(namespace.values()):
            if issubclass(type(value), type) and find_module(value) == name:
                self._add(value, attributes_of(value))
            elif find_module(type(value)) == name:
                self._add_flags(namespace, value)

    def _add_flags(self, owner: object, singleton: object) -> None:
        """Include the flags of a module's own object.  They cannot be reset, so a change keeps the module's counters from being reset."""
        try:
            attributes = object.__getattribute__(singleton, "__dict__")
        except AttributeError:
            return
        for name, value in list(attributes.items()):
            if type(value) is bool:
                self._places.append((owner, attributes, name))
                self._values.append(value)

    def _add(self, owner: object, namespace: Any) -> None:
        for name, value in list(namespace.items()):
            if type(value) is FunctionType or type(name) is not str or name.startswith("__"):
                continue
            if value is None or type(value) in (int, float, bool):
                self._places.append((owner, namespace, name))
                self._values.append(value)
            elif issubclass(type(value), dict) and value is not sys.modules:
                self._places.append((value, _Size(value), name))
                self._values.append(dict.__len__(value))

    def read(self) -> list[object]:
        """Return the current values."""
        return [namespace.get(name, MISSING) for _, namespace, name in self._places]

    def save(self) -> None:
        """Take the current values as those that `restore` sets."""
        self._values = self.read()

    def keep_changes(self, before: list[object]) -> None:
        """Exempt the changes since `read` returned `before` from being restored."""
        for index, (old, new) in enumerate(zip(before, self.read(), strict=False)):
            if old is not new:
                self._values[index] = new

    def restore(self) -> None:
        """Undo the changes since `save`.  The attributes of a module or class are set back only if all their changes can be."""
        changed = []
        for place, old, new in zip(self._places, self._values, self.read(), strict=True):
            if old is new:
                continue
            if type(place[1]) is _Size:
                _drop_run_entries(place[0], old)
            else:
                changed.append((place, old, new))
        skipped = {id(owner) for (owner, _, _), old, new in changed if not _can_reset(old, new)}
        for (owner, _, name), old, _ in changed:
            if id(owner) in skipped:
                continue
            if type(owner) is dict:
                owner[name] = old
            else:
                type.__setattr__(owner, name, old)


def _can_reset(old: object, new: object) -> bool:
    if old is None:
        return new is not MISSING and not is_code(new)
    return type(old) in (int, float) and type(new) in (int, float)


def _drop_run_entries(table: dict[Any, Any], size: Any) -> None:
    """Delete the entries after the first `size` that hold an object of the simulation."""
    kind: Any = OrderedDict if issubclass(type(table), OrderedDict) else dict
    added = max(dict.__len__(table) - size, 0)
    for key, value in list(islice(reversed(dict.items(table)), added)):
        if _holds_simulated(value):
            kind.pop(table, key, None)


def _holds_simulated(root: object) -> bool:
    found, seen = [root], {id(root)}
    for value in islice(found, _SEARCHED):
        if type(value) in SCALARS or is_code(value):
            continue
        if find_module(value).startswith("killpoint.sim."):
            return True
        parts = [part for part in gc.get_referents(value) if type(part) not in SCALARS and id(part) not in seen]
        seen.update(map(id, parts))
        found += parts
    return False
