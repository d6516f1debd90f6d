"""Find the keys that a run has written with `any_key`, and what its history says about each."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from math import inf
from typing import NamedTuple

from ...properties.history import OK, Complete, Event, Invoke, Outcome, Value
from ..scenario import Effect, OperationSpec
from ..scenario.keys import is_known_write, is_read, list_writers, may_remove, name_arguments, takes_keys
from ..scenario.placeholders import find_keys, find_layout
from ..scenario.unique_values import has_unique

__all__ = ["WrittenKey", "list_written_keys"]


class WrittenKey(NamedTuple):
    """A key with a write that may have taken effect.

    Attributes:
        is_contested: Whether it has several writes, of which two were concurrent or one has an unknown outcome.
        is_acknowledged: Whether it has an acknowledged write that no declared removal can have followed.
        seems_present: Whether that also holds for the guessed effects.  This only leads to a warning.
    """

    key: Value
    is_contested: bool
    is_acknowledged: bool
    seems_present: bool


@dataclass
class _Write:
    """A call that did not fail.  `creates` and `removes` are guesses.  Its times are event indices; an unknown outcome has no end."""

    keys: dict[str, Value]
    creates: bool
    removes: bool
    is_declared_removal: bool
    invoked: int
    completed: float = inf
    declined: bool = False
    """Whether it returned False, as a compare-and-set does that has stored nothing."""


def list_written_keys(operations: Mapping[str, OperationSpec], history: Iterable[Event]) -> list[WrittenKey]:
    """Return the keys of the acknowledged writes, and then the keys of the writes with an unknown outcome."""
    writes = _list_writes(operations, history)
    keys: dict[str, Value] = {}
    for write in sorted(writes, key=lambda write: write.completed):
        keys |= write.keys
    by_key: dict[str, list[_Write]] = {name: [] for name in keys}
    for write in writes:
        for name in write.keys:
            by_key[name].append(write)
    keyless = [write for write in writes if not write.keys]
    declared = [write for write in keyless if write.is_declared_removal]
    clearing = [max(group, key=lambda write: write.completed) for group in (keyless, declared) if group]
    written = []
    for name, key in keys.items():
        calls = [*by_key[name], *clearing]
        written.append(WrittenKey(key, _is_contested(by_key[name]), _is_acknowledged(calls), _seems_present(calls)))
    return written


def _list_writes(operations: Mapping[str, OperationSpec], history: Iterable[Event]) -> list[_Write]:
    """Return the writes in order of invocation.  They include removals without `any_key`, which may remove every key."""
    writers = list_writers(operations)
    creators = _list_creators(writers)
    # An operation such as `archive` may hide its key.  One that stores a new value does not.
    storing = {spec.name for spec in writers if spec.name in creators or has_unique(spec)}
    # Nothing shows what a call does to a key inside an argument.  One micro-operation of a batch may delete it.
    storing -= {spec.name for spec in writers if _has_nested_keys(spec)}
    removes = {spec.name: may_remove(spec) or spec.name not in storing for spec in writers}
    for spec in operations.values():
        if not takes_keys(spec) and not is_read(spec) and may_remove(spec):
            removes[spec.name] = True
    writes: dict[int, _Write] = {}
    for event in history:
        if isinstance(event, Invoke) and event.function in removes:
            spec = operations[event.function]
            arguments = name_arguments(spec, event.argument)
            keys = {repr(key): key for name, source in spec.arguments.items() for key in find_keys(source, arguments[name])}
            writes_none = None in arguments.values()
            is_declared = spec.effect is Effect.REMOVE
            writes[event.operation] = _Write(keys, spec.name in creators, removes[spec.name] or writes_none, is_declared, event.index)
        elif isinstance(event, Complete) and event.operation in writes:
            if event.outcome is Outcome.FAIL:
                del writes[event.operation]
            elif event.outcome is OK:
                writes[event.operation].completed = event.index
                writes[event.operation].declined = event.result is False
    return list(writes.values())


def _has_nested_keys(spec: OperationSpec) -> bool:
    return any(find_layout(source).has_keys for source in spec.arguments.values())


def _list_creators(writers: Iterable[OperationSpec]) -> list[str]:
    """Return the operations whose success means that their key exists.  An `update` beside a `create` may find nothing to change."""
    keeping = [spec for spec in writers if not may_remove(spec)]
    return [spec.name for spec in keeping if len(keeping) == 1 or is_known_write(spec)]


def _is_contested(writes: list[_Write]) -> bool:
    return any(later.invoked < earlier.completed or later.completed == inf for earlier, later in pairwise(writes))


def _is_acknowledged(writes: list[_Write]) -> bool:
    removed = max((write.completed for write in writes if write.is_declared_removal), default=-1)
    return any(write.keys and removed < write.invoked and write.completed < inf for write in writes)


def _seems_present(writes: list[_Write]) -> bool:
    removed = max((write.completed for write in writes if write.removes or not write.keys), default=-1)
    acknowledged = [write for write in writes if write.creates and write.completed < inf and not write.declined]
    return any(write.invoked > removed for write in acknowledged)
