"""Undo what a run does to the few attributes of client libraries that would make the next run differ.

Each entry was checked against the package's source: nothing else depends on its value.  No other state is reset, because undoing a part
of a package's state can leave it inconsistent.
"""

import sys
from collections.abc import Iterator
from typing import Any

from .holders import attributes_of, globals_of

__all__ = ["DRIVERS", "Resets"]

DRIVERS = frozenset({"asyncpg", "kombu", "pg8000", "psycopg", "psycopg2", "psycopg_pool", "redis", "sqlalchemy"})
"""The packages whose globals hold only caches and the attributes below, so sharing them hides no bug."""

_SCRIPTS = ("lua_extend", "lua_reacquire", "lua_release")

_ATTRIBUTES: tuple[tuple[str, str, str, object], ...] = (
    ("asyncpg.connection", "", "_uid", 0),  # names prepared statements
    ("kombu.common", "", "_node_id", None),  # a random part of the names of queues
    *((module, "Lock", name, None) for module in ("redis.lock", "redis.asyncio.lock") for name in _SCRIPTS),  # each holds a client
)
"""The module, the class or "", the attribute, and its value after the import."""

_POOLS = (("kombu.pools", "connections"), ("kombu.pools", "producers"))
"""Dictionaries whose new entries hold the connections of a run."""


def _find_owner(module: str, kind: str) -> Any:
    owner = sys.modules.get(module)
    return globals_of(owner).get(kind) if kind else owner


def _list_pools() -> Iterator[dict[Any, Any]]:
    for module, name in _POOLS:
        pools = globals_of(sys.modules.get(module)).get(name)
        if isinstance(pools, dict):
            yield pools


class Resets:
    """The state of the libraries before a run."""

    def __init__(self) -> None:
        self._values = []
        for module, kind, name, initial in _ATTRIBUTES:
            owner = _find_owner(module, kind)
            namespace = attributes_of(owner) if isinstance(owner, type) else globals_of(owner)
            self._values.append(namespace.get(name, initial))
        self._pooled = [key for pools in _list_pools() for key in pools]

    def restore(self) -> None:
        """Undo the run's changes."""
        for (module, kind, name, _), value in zip(_ATTRIBUTES, self._values, strict=True):
            owner = _find_owner(module, kind)
            if hasattr(owner, name):
                setattr(owner, name, value)
        for pools in _list_pools():
            for key in [key for key in pools if key not in self._pooled]:
                dict.pop(pools, key)
