"""Count the writes of a run whose loss no read could have shown."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from ...properties.history import History, Operation
from ...properties.values.parts import identify
from ..record import KeyUse
from ..scenario import Effect, OperationSpec, Unique
from ..scenario.keys import is_read, list_finals, list_pooled_keys, list_read_back, name_arguments, takes_keys
from ..scenario.models import is_seen_by_model
from ..scenario.placeholders import find_keys
from .written_keys import list_written_keys

__all__ = ["count_key_use"]


@dataclass
class _Key:
    """The calls with one key.  Values are kept as their reprs.

    Attributes:
        writes: The acknowledged writes, each with its arguments.
        written: The arguments of all writes, whatever their outcome.
        read: The results of the reads.
        taken: The results of the other calls that write no value, such as `pop`.
    """

    writes: list[tuple[Operation, set[str]]] = field(default_factory=list)
    written: set[str] = field(default_factory=set)
    read: set[str] = field(default_factory=set)
    taken: set[str] = field(default_factory=set)


def count_key_use(
    operations: Mapping[str, OperationSpec],
    hosts: Collection[str],
    history: History,
    read_back: Collection[int],
    properties: Sequence[object] = (),
) -> KeyUse:
    """Return the counts of one run.  `read_back` has the ids of the operations of its read-backs."""
    listings = {spec.name for spec in list_finals(operations) if not spec.arguments and is_seen_by_model(properties, spec.name)}
    if listings and (use := _count_listed(operations, history, listings)) is not None:
        return use
    if any(map(takes_keys, operations.values())):
        return _count_unread(operations, history, read_back)
    if any(is_read(spec) and spec.weight > 0 for spec in operations.values()):
        return _count_overwritten(operations, hosts, history)
    return KeyUse()


def _count_listed(operations: Mapping[str, OperationSpec], history: History, listings: Collection[str]) -> KeyUse | None:
    """Count a final listing as a read of every key.  Return None if the operations are no listings, because they return no items."""
    results = [call.result for call in history.operations if call.function in listings and call.ok]
    if results and not any(isinstance(result, tuple | frozenset | dict) for result in results):
        return None
    if not results and list_read_back(operations):
        return None
    keys = len(list_written_keys(operations, history))
    return KeyUse(keys=keys, unread=0 if results else keys)


def _count_unread(operations: Mapping[str, OperationSpec], history: History, read_back: Collection[int]) -> KeyUse:
    keys = {repr(written.key) for written in list_written_keys(operations, history)}
    if not list_read_back(operations):
        return KeyUse(without_reader=len(keys))
    read: set[str] = set()
    for operation in history.operations:
        if operation.ok and operation.id in read_back:
            spec = operations[operation.function]
            for name, value in name_arguments(spec, operation.argument).items():
                read.update(map(repr, find_keys(spec.arguments[name], value)))
    return KeyUse(keys=len(keys), unread=len(keys - read))


def _count_overwritten(operations: Mapping[str, OperationSpec], hosts: Collection[str], history: History) -> KeyUse:
    """Count the acknowledged writes, and those that a later write replaced before any read returned them.

    Nothing declares that a write replaces the value, and appends, counters and queues do not.  So the count needs proof from the run:

    - A read returned the value of a write, although no call returned that of an earlier write to the same key.
    - The reads of each key returned only written values and one initial value.  Otherwise a match is a coincidence.
    """
    key_names = list_pooled_keys(operations, hosts) + _list_unique_keys(operations)
    reads = {name for name, spec in operations.items() if is_read(spec)}
    keys: defaultdict[str, _Key] = defaultdict(_Key)
    for operation in history.operations:
        if operation.function not in operations:
            continue
        arguments = name_arguments(operations[operation.function], operation.argument)
        key = keys[identify(tuple([arguments.pop(name, None) for name in key_names]))]
        if operation.function in reads:
            if operation.ok:
                key.read.add(identify(operation.result))
        elif arguments and operations[operation.function].effect is not Effect.REMOVE:
            values = set(map(identify, arguments.values()))
            key.written |= values
            if operation.ok:
                key.writes.append((operation, values))
        elif operation.ok:
            key.taken.add(identify(operation.result))
    count = overwritten = 0
    is_proven = is_refuted = False
    for key in keys.values():
        if not key.writes:
            continue
        returned = key.read | key.taken
        seen = [operation for operation, values in key.writes if values & key.read]
        unseen = [operation for operation, values in key.writes if not values & returned]
        count += len(key.writes)
        overwritten += _count_before(unseen, key.writes[-1][0])
        if seen and _count_before(unseen, seen[-1]):
            is_proven = True
        if len(key.read - key.written) > 1:
            is_refuted = True
    return KeyUse(writes=count, overwritten=overwritten if is_proven and not is_refuted else 0)


def _list_unique_keys(operations: Mapping[str, OperationSpec]) -> list[str]:
    """Return the names of the `unique` arguments that a read takes too.  Each of their writes has a key of its own."""
    read = {name for spec in operations.values() if is_read(spec) for name in spec.arguments}
    return [name for spec in operations.values() for name, drawn in spec.arguments.items() if isinstance(drawn, Unique) and name in read]


def _count_before(operations: Sequence[Operation], later: Operation) -> int:
    """Count the operations that had completed when `later` was invoked."""
    return sum(operation.completed is not None and operation.completed < later.invoked for operation in operations)
