"""Count the writes of a run whose loss no read could have shown."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from ...properties.history import History, Operation
from ..record import KeyUse
from ..scenario import OperationSpec
from .keys import is_read, list_chosen_keys, list_pooled_keys, list_readers, name_arguments
from .read_back import list_written_keys

__all__ = ["count_key_use"]


def count_key_use(operations: Mapping[str, OperationSpec], hosts: Collection[str], history: History, read_back: Collection[int]) -> KeyUse:
    """Return the counts of one run.  `read_back` has the ids of the operations of its read-backs."""
    if any(map(list_chosen_keys, operations.values())):
        return _count_unread(operations, history, read_back)
    if any(is_read(spec) and spec.weight > 0 for spec in operations.values()):
        return _count_overwritten(operations, hosts, history)
    return KeyUse()


def _count_unread(operations: Mapping[str, OperationSpec], history: History, read_back: Collection[int]) -> KeyUse:
    keys = set(map(repr, list_written_keys(operations, history)))
    if not list_readers(operations):
        return KeyUse(without_reader=len(keys))
    read: set[str] = set()
    for operation in history.operations:
        if operation.ok and operation.id in read_back:
            spec = operations[operation.function]
            read.add(repr(name_arguments(spec, operation.argument)[list_chosen_keys(spec)[0]]))
    return KeyUse(keys=len(keys), unread=len(keys - read))


def _count_overwritten(operations: Mapping[str, OperationSpec], hosts: Collection[str], history: History) -> KeyUse:
    """Count the acknowledged writes, and those that a later write replaced before any read returned them.

    Nothing declares that a write replaces the value, and appends and queues do not.  So the count needs proof from the run itself: a read
    that returned the value of a write, although no read returned that of an earlier write to the same key.
    """
    key_names = list_pooled_keys(operations, hosts)
    reads = {name for name, spec in operations.items() if is_read(spec)}
    writes: dict[str, list[tuple[Operation, set[str]]]] = {}
    results: dict[str, set[str]] = {}
    for operation in history.operations:
        if not operation.ok:
            continue
        arguments = name_arguments(operations[operation.function], operation.argument)
        key = repr([arguments.pop(name, None) for name in key_names])
        if operation.function in reads:
            results.setdefault(key, set()).add(repr(operation.result))
        elif arguments:
            writes.setdefault(key, []).append((operation, set(map(repr, arguments.values()))))
    count = overwritten = 0
    is_proven = False
    for key, calls in writes.items():
        returned = results.get(key, set())
        seen = [operation for operation, values in calls if values & returned]
        unseen = [operation for operation, values in calls if not values & returned]
        count += len(calls)
        overwritten += _count_before(unseen, calls[-1][0])
        if seen and _count_before(unseen, seen[-1]):
            is_proven = True
    return KeyUse(writes=count, overwritten=overwritten if is_proven else 0)


def _count_before(operations: Sequence[Operation], later: Operation) -> int:
    """Count the operations that had completed when `later` was invoked."""
    return sum(operation.completed is not None and operation.completed < later.invoked for operation in operations)
