"""Give a repeatable order to the sets in which asyncio keeps objects that hash by address.

The tasks and futures that a loop creates already hash by age (see `asyncio_api.py`).  Coroutines, async generators and instances of
`asyncio.Future` itself cannot, so asyncio gets sets that keep the order of insertion.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any
from weakref import WeakKeyDictionary

from ...engines.patches import Patch, Toggle, for_hosts_with_real
from ...threaded.context import here
from .threading_api import hash_by_age

__all__ = ["PATCHES", "OrderedWeakSet"]

_MODULES = (asyncio.tasks, asyncio.base_events)
"""They call `set` in `as_completed`, `wait` and `create_server`."""


def _hashes_by_age(item: object) -> bool:
    return type(item).__hash__ is hash_by_age


class _OrderedSet(set[Any]):
    """A set that lists the items that do not hash by age in the order of their addition.  Without such items it is a plain set."""

    def __init__(self, items: Iterable[Any] = ()) -> None:
        if not isinstance(items, Collection):
            items = list(items)
        super().__init__(items)
        self._order = {item: None for item in items if not _hashes_by_age(item)}

    def add(self, item: Any) -> None:
        if not _hashes_by_age(item):
            self._order[item] = None
        super().add(item)

    def __iter__(self) -> Iterator[Any]:
        if not self._order:
            return super().__iter__()
        ordered = [item for item in self._order if item in self]
        return iter([*sorted(self.difference(ordered), key=hash), *ordered])

    def pop(self) -> Any:
        while self._order:
            item, _ = self._order.popitem()
            if item in self:
                self.remove(item)
                return item
        return super().pop()


def _create_set(items: Iterable[Any] = ()) -> set[Any]:
    return set(items) if here.thread is None else _OrderedSet(items)


def _add_sets() -> None:
    for module in _MODULES:
        vars(module)["set"] = _create_set


def _remove_sets() -> None:
    for module in _MODULES:
        vars(module).pop("set", None)


def _list_tasks(_machine: object, real: Callable[..., set[Any]], loop: object = None) -> set[Any]:
    """Replace `all_tasks`, which reads one set with the tasks of all hosts and of earlier runs."""
    tasks = real(loop)
    ours = sorted(filter(_hashes_by_age, tasks), key=hash)
    others = sorted(tasks.difference(ours), key=lambda task: (len(task.get_name()), task.get_name()))  # Task-9 precedes Task-10
    return _OrderedSet(ours + others)


class OrderedWeakSet(WeakKeyDictionary[Any, None]):
    """The part of `WeakSet` that a loop uses for its async generators, which it closes in this order."""

    def add(self, item: Any) -> None:
        """Add an item."""
        self[item] = None

    def discard(self, item: Any) -> None:
        """Remove an item, if it is there."""
        self.pop(item, None)


PATCHES = (
    Toggle(_add_sets, _remove_sets),
    Patch(asyncio, "all_tasks", _list_tasks, for_hosts_with_real),
    Patch(asyncio.tasks, "all_tasks", _list_tasks, for_hosts_with_real),
    Patch(asyncio.selector_events._SelectorTransport, "__hash__", hash_by_age),  # type: ignore[attr-defined]  # `Server.close_clients`
)
