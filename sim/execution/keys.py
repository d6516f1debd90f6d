"""Find the keys in a scenario's operations, and decide which operations read them and which write them.

Operations do not declare whether they read, so this module goes by their arguments and names.  A wrong guess cannot cause a false alarm,
because it only changes which of the scenario's own operations are called, and which warnings a summary has.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from functools import cache
from typing import TypeGuard

from ...properties.history import Value
from ..scenario import OperationSpec, Unique, any_key

__all__ = ["is_pool", "is_read", "list_chosen_keys", "list_pooled_keys", "list_readers", "list_writers", "may_remove", "name_arguments"]

_READ_WORDS = frozenset("get read fetch lookup look load find select query show view peek head stat exists contains balance".split())  # noqa: SIM905
_WRITE_WORDS = frozenset(
    "put set write store save create insert update upsert append add push cas swap incr increment decr decrement delete del remove "  # noqa: SIM905
    "erase drop clear reset evict expire invalidate pop take touch acquire release renew lock unlock claim cancel commit abort".split()
)
_REMOVAL_WORDS = frozenset(
    "delete del remove rm unlink unset erase drop discard destroy purge clear flush truncate reset evict expire ttl invalidate revoke "  # noqa: SIM905
    "pop take dequeue consume move rename release unlock cancel abort close".split()
)


def is_pool(description: object) -> TypeGuard[Sequence[Value]]:
    """Return True if an argument is drawn from listed values.  That includes `any_key`."""
    return isinstance(description, Sequence) and not isinstance(description, str) and len(description) > 0


def list_chosen_keys(spec: OperationSpec) -> list[str]:
    """Return the names of the operation's `any_key` arguments."""
    return [name for name, description in spec.arguments.items() if description is any_key]


def is_read(spec: OperationSpec) -> bool:
    """Return True if the operation is `final`, or is named like a read and has no `unique` argument."""
    if spec.final:
        return True
    if _has_unique(spec):
        return False
    words = _split_words(spec.name)
    return bool(words & _READ_WORDS) and not words & _WRITE_WORDS


def list_readers(operations: Mapping[str, OperationSpec]) -> list[OperationSpec]:
    """Return the operations that read an `any_key` back.  The first rule that matches any operation decides.

    1. Those that are `final`.
    2. Those that are named like a read, and draw their other arguments from listed values.
    3. Those that take only the key and are not named like a write, if another operation writes a `unique` value.
    """
    keyed = [spec for spec in operations.values() if list_chosen_keys(spec)]
    finals = [spec for spec in keyed if spec.final]
    if finals:
        return finals
    drawn = [spec for spec in keyed if spec.weight > 0]
    reads = [spec for spec in drawn if is_read(spec) and all(map(is_pool, spec.arguments.values()))]
    if reads or not any(map(_has_unique, keyed)):
        return reads
    return [spec for spec in drawn if len(spec.arguments) == 1 and not _split_words(spec.name) & _WRITE_WORDS]


def list_writers(operations: Mapping[str, OperationSpec]) -> list[OperationSpec]:
    """Return the operations that take an `any_key` and do not only read it."""
    readers = {spec.name for spec in list_readers(operations)}
    return [spec for spec in operations.values() if list_chosen_keys(spec) and not is_read(spec) and spec.name not in readers]


def may_remove(spec: OperationSpec) -> bool:
    """Return True if the operation is named like a removal, or if it takes only keys and its name does not say what it does."""
    words = _split_words(spec.name)
    if words & _REMOVAL_WORDS:
        return True
    takes_only_keys = 0 < len(list_chosen_keys(spec)) == len(spec.arguments)
    return takes_only_keys and not words & _WRITE_WORDS


def list_pooled_keys(operations: Mapping[str, OperationSpec], hosts: Collection[str]) -> list[str]:
    """Return the names of the arguments that a read and a write draw from a fixed list.  A host name is not a key."""
    read: list[str] = []
    written: set[str] = set()
    for spec in operations.values():
        for name, pool in spec.arguments.items():
            if spec.weight <= 0 or pool is any_key or not is_pool(pool):
                continue
            if isinstance(pool[0], str) and pool[0] in hosts:
                continue
            if is_read(spec):
                read.append(name)
            else:
                written.add(name)
    return [name for name in dict.fromkeys(read) if name in written]


def name_arguments(spec: OperationSpec, argument: Value) -> dict[str, Value]:
    """Return the arguments of a call by name, given the `argument` of its invocation in the history."""
    if len(spec.arguments) > 1 and isinstance(argument, tuple):
        return dict(zip(spec.arguments, argument, strict=True))
    return dict.fromkeys(spec.arguments, argument)


def _has_unique(spec: OperationSpec) -> bool:
    return any(isinstance(description, Unique) for description in spec.arguments.values())


@cache
def _split_words(name: str) -> frozenset[str]:
    """Return the words of a name in snake case or camel case."""
    return frozenset(word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])", name))
