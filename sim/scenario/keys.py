"""Find the keys in a scenario's operations, and decide which operations read them and which write them.

An operation's declared `effect` decides.  Without one, this module guesses from its arguments and its name.  A guess only changes which
operations are called and which doubts a summary has.  Whether a missing key is lost is decided by experiment (`recovery/control.py`).
"""

import re
from collections.abc import Collection, Mapping, Sequence
from functools import cache
from typing import TypeGuard

from msgspec.structs import replace

from ...properties.history import Value
from . import Effect, OperationSpec, Unique, any_key
from .argument_pools import argument_pool
from .earlier_results import EarlierSource, takes_earlier
from .placeholders import find_layout, list_placeholders
from .transactions import TransactionPool
from .unique_values import has_unique

__all__ = [
    "guess_effects",
    "is_known_write",
    "is_named_as_change",
    "is_pool",
    "is_read",
    "list_chosen_keys",
    "list_finals",
    "list_pooled_keys",
    "list_read_back",
    "list_readers",
    "list_values",
    "list_writers",
    "may_remove",
    "name_arguments",
    "takes_keys",
]

_READ_WORDS = frozenset("get read fetch lookup look load find select query show view peek head stat exists contains balance".split())  # noqa: SIM905
_WRITE_WORDS = frozenset(
    "put set write store save create insert update upsert append add push cas swap incr increment decr decrement delete del remove "  # noqa: SIM905
    "erase drop clear reset evict expire invalidate pop take touch acquire release renew lock unlock claim cancel commit abort".split()
)
_REMOVAL_WORDS = frozenset(
    "delete del remove rm unlink unset erase drop discard destroy purge clear flush truncate reset evict expire ttl invalidate revoke "  # noqa: SIM905
    "pop take dequeue consume move rename release unlock cancel abort close".split()
)
_STORE_WORDS = frozenset("put set write store save create insert upsert append add push inc incr increment".split())  # noqa: SIM905
"""The writes after which their key exists.  An `update` or a `touch` of a missing key may succeed without creating it."""
_HIDING_WORDS = frozenset("archive archived deleted removed hidden trash tombstone expiry expires expiration expired".split())  # noqa: SIM905
"""The words with which a write may still make its key unreadable, as in `set_expiry`."""


def is_pool(description: object) -> TypeGuard[Sequence[Value]]:
    """Return True if an argument is drawn from listed values.  That includes `any_key`."""
    return isinstance(description, Sequence) and not isinstance(description, str) and len(description) > 0


def list_values(source: object) -> Sequence[Value]:
    """Return the templates to try for an argument: all listed ones, one `unique` value, or the first example of a strategy."""
    if isinstance(source, EarlierSource):
        return source[:1]
    if is_pool(source):
        return source
    if isinstance(source, Unique):
        return [source.make_value(1)]
    return argument_pool(source)[:1]


def list_chosen_keys(spec: OperationSpec) -> list[str]:
    """Return the names of the operation's `any_key` arguments."""
    return [name for name, description in spec.arguments.items() if description is any_key]


def takes_keys(spec: OperationSpec) -> bool:
    """Return True if an argument of the operation is `any_key` or may hold it."""
    return any(source is any_key or find_layout(source).has_keys for source in spec.arguments.values())


def is_read(spec: OperationSpec) -> bool:
    """Return True if the operation is declared as a read, or has no `unique` value and is `final` or named like a read."""
    if spec.effect is not None:
        return spec.effect is Effect.READ
    if has_unique(spec):
        return False
    if spec.final:
        return True
    words = _split_words(spec.name)
    return bool(words & _READ_WORDS) and not words & _WRITE_WORDS


def is_named_as_change(spec: OperationSpec) -> bool:
    """Return True if the operation declares no effect, and is named like a write or a removal."""
    return spec.effect is None and not _split_words(spec.name).isdisjoint(_WRITE_WORDS | _REMOVAL_WORDS | {"drain"})


def is_known_write(spec: OperationSpec) -> bool:
    """Return True if the operation is declared as a write, or is named like one that cannot remove its key."""
    if spec.effect is not None:
        return spec.effect is Effect.WRITE
    words = _split_words(spec.name)
    if spec.final or words & _READ_WORDS or not words & _STORE_WORDS:  # `get_set` may read a set
        return False
    words = words.union(*map(_split_words, spec.arguments))  # as in `put(key, ttl)`
    return not words & (_REMOVAL_WORDS | _HIDING_WORDS)


def list_readers(operations: Mapping[str, OperationSpec]) -> list[OperationSpec]:
    """Return the operations that read an `any_key` back.  The first rule that matches any operation decides.

    1. Those that are `final`, and take no `unique` value.
    2. Those that are declared as a read or named like one, and draw their other arguments from listed values.
    3. Those that take only the key, declare no effect and are not named like a write, if another operation writes a `unique` value.
    """
    keyed = [spec for spec in operations.values() if list_chosen_keys(spec) and not takes_earlier(spec)]
    finals = [spec for spec in keyed if spec.final and not has_unique(spec)]
    if finals:
        return finals
    drawn = [spec for spec in keyed if spec.weight > 0]
    reads = [spec for spec in drawn if is_read(spec) and all(map(is_pool, spec.arguments.values())) and not has_unique(spec)]
    if reads or not any(takes_keys(spec) and has_unique(spec) for spec in operations.values()):
        return reads
    undeclared = [spec for spec in drawn if spec.effect is None]
    return [spec for spec in undeclared if len(spec.arguments) == 1 and not _split_words(spec.name) & _WRITE_WORDS]


def list_read_back(operations: Mapping[str, OperationSpec]) -> list[OperationSpec]:
    """Return the operations of the read-back, each with only the argument values that serve it.

    Those are the readers.  Transactions, and reads with `any_key` inside an argument, serve if they are `final` or there is no reader.
    """
    readers = list_readers(operations)
    nested = [spec for spec in operations.values() if takes_keys(spec) and not list_chosen_keys(spec)]
    narrowed = list(filter(None, map(_narrow_to_read, nested)))
    serving = [spec for spec in narrowed if spec.final]
    if not serving and not readers:
        serving = [spec for spec in narrowed if spec.weight > 0]
    return [*readers, *serving]


def list_finals(operations: Mapping[str, OperationSpec]) -> list[OperationSpec]:
    """Return the `final` operations that the read-back does not call."""
    finals = {name: spec for name, spec in operations.items() if spec.final}
    readers = {spec.name for spec in list_read_back(finals)}
    return [spec for spec in finals.values() if spec.name not in readers]


def _narrow_to_read(spec: OperationSpec) -> OperationSpec | None:
    """Return the operation with one template that reads a key in place of each source of keys, or None if it may write."""
    sources = dict(spec.arguments)
    for name, source in spec.arguments.items():
        layout = find_layout(source)
        if isinstance(source, TransactionPool):
            sources[name] = source[:1]
        elif layout.has_unique:
            return None
        elif layout.has_keys and is_read(spec):
            sources[name] = [min(layout.templates, key=lambda template: len(list_placeholders(template)))]
        elif layout.has_keys or isinstance(source, Unique) or not (spec.final or is_pool(source)):
            return None
    return replace(spec, arguments=sources)


def list_writers(operations: Mapping[str, OperationSpec]) -> list[OperationSpec]:
    """Return the operations that take an `any_key` and do not only read it."""
    readers = {spec.name for spec in list_readers(operations)}
    return [spec for spec in operations.values() if takes_keys(spec) and not is_read(spec) and spec.name not in readers]


def may_remove(spec: OperationSpec) -> bool:
    """Return True if the operation is declared as a removal, is named like one, or takes only keys and has an unclear name."""
    if spec.effect is not None:
        return spec.effect is Effect.REMOVE
    words = _split_words(spec.name)
    if words & (_REMOVAL_WORDS | _HIDING_WORDS):
        return True
    takes_only_keys = 0 < len(list_chosen_keys(spec)) == len(spec.arguments)
    return takes_only_keys and not words & (_WRITE_WORDS | _STORE_WORDS)


def guess_effects(operations: Mapping[str, OperationSpec]) -> dict[str, str]:
    """Return the guessed effect of each operation that declares none."""
    readers = {spec.name for spec in list_readers(operations)}
    effects = {}
    for name, spec in operations.items():
        if spec.effect is not None:
            continue
        if is_read(spec) or name in readers:
            effects[name] = Effect.READ.value
        elif may_remove(spec):
            effects[name] = Effect.REMOVE.value
        else:
            effects[name] = Effect.WRITE.value
    return effects


def list_pooled_keys(operations: Mapping[str, OperationSpec], hosts: Collection[str]) -> list[str]:
    """Return the names of the arguments that a read and a write draw from a fixed list.  A host name is not a key."""
    read: list[str] = []
    written: set[str] = set()
    for spec in operations.values():
        for name, pool in spec.arguments.items():
            if spec.weight <= 0 or pool is any_key or isinstance(pool, EarlierSource) or not is_pool(pool) or find_layout(pool).templates:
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


@cache
def _split_words(name: str) -> frozenset[str]:
    """Return the words of a name in snake case or camel case."""
    return frozenset(word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])", name))
