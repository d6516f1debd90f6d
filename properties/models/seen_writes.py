"""Decide whether any transaction has read the write of another.

Reads and writes share the operation `txn`, so its outcomes do not show that a write ever took effect.  A store that rejects or forgets all
writes satisfies every isolation level with its empty reads.  So does an operation that returns its argument without filling in the reads.
"""

from collections.abc import Iterator, Mapping, Sequence

from ..history import OK, Operation, Value
from ..judged import Need, list_attempted_need

__all__ = ["READS", "has_only_blank_writes", "list_seen_write_need", "reads_several_keys"]

READS = frozenset({"r", "read"})
_WRITES = frozenset({"append", "w", "write"})

_Writers = Mapping[tuple[Value, Value], set[int]]
"""The ids of the transactions that were asked to write each pair of a key and a value."""


def list_seen_write_need(transactions: Sequence[Operation]) -> list[Need]:
    """Return the need that a successful transaction reads another's write, or no need if none could have.  Cost: linear."""
    writers: dict[tuple[Value, Value], set[int]] = {}
    for transaction in transactions:
        for written in _list_accesses(transaction.argument, _WRITES):
            writers.setdefault(written, set()).add(transaction.id)
    if not writers:
        return []
    succeeded = [transaction for transaction in transactions if transaction.outcome is OK]
    readers = [transaction for transaction in succeeded if any(_list_accesses(transaction.result or transaction.argument, READS))]
    is_met = any(_has_seen_write(reader, writers) for reader in readers)
    return list_attempted_need("a read that returns another transaction's write", met=is_met, failures=len(readers))


def has_only_blank_writes(transactions: Sequence[Operation]) -> bool:
    """Return True if there are writes, but no transaction has written or read a value."""
    has_writes = False
    for transaction in transactions:
        parts = (transaction.argument, transaction.result)
        if any(value not in (None, ()) for _key, value in _list_accesses(parts, READS | _WRITES)):
            return False
        has_writes |= any(_list_accesses(parts, _WRITES))
    return has_writes


def reads_several_keys(transaction: Operation) -> bool:
    """Return True if a transaction was asked to read at least two keys."""
    return len({key for key, _value in _list_accesses(transaction.argument, READS)}) > 1


def _has_seen_write(reader: Operation, writers: _Writers) -> bool:
    for key, value in _list_accesses(reader.result or reader.argument, READS):
        elements = value if isinstance(value, tuple) else ()  # a list shows each of its appends
        for seen in (value, *elements):
            if any(writer != reader.id for writer in writers.get((key, seen), ())):
                return True
    return False


def _list_accesses(transaction: Value, kinds: frozenset[str]) -> Iterator[tuple[Value, Value]]:
    """Yield the key and the value of each micro-operation of these kinds.  `ByKey` nests a transaction, so any depth counts."""
    if not isinstance(transaction, tuple):
        return
    for part in transaction:
        match part:
            case (str(kind), key, value) if kind in READS | _WRITES:
                if kind in kinds:
                    yield key, value
            case _:
                yield from _list_accesses(part, kinds)
