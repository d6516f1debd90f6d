"""The interface through which the engine stores its history, and an in-memory implementation.

A storage keeps every committed transaction in order, until `trim` removes the oldest.  It does not keep the current state, which recovery
builds from the latest snapshot and the later transactions.  All methods block.  Read methods may be called concurrently, and the others
from one thread at a time.
"""

import errno
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from threading import Lock
from typing import Protocol

from ...properties._support.syncing import sync_file, sync_path
from ..wal.ordinary import write_at
from .records import Agent, Operation, RecordKey, Transaction

MARK = "committed"
"""The file in which `CommitMark` keeps its number."""

END_MARK = "events.end"
"""The file that names the newest segment of the event log."""

BATCH_BYTES = 4 * 2**20
"""The approximate number of bytes of history to hold in memory at once."""

__all__ = [
    "BATCH_BYTES",
    "END_MARK",
    "MARK",
    "DamageError",
    "DirectoryError",
    "ForeignDirectoryError",
    "MemoryStorage",
    "Storage",
    "StorageError",
    "TrimmedError",
    "UnknownOutcomeError",
    "check_committed",
    "check_order",
    "check_retained",
    "is_shortage",
    "probe_directory",
]


class DirectoryError(Exception):
    """The data directory cannot be used.  The message gives the reason and a remedy."""


class ForeignDirectoryError(DirectoryError):
    """The data directory holds files that Statehouse does not write."""


class DamageError(Exception):
    """A file is damaged, and committed transactions may be lost.  The message names the file and a remedy."""


class StorageError(Exception):
    """A commit could not be written.  Nothing was applied, and the commit can be retried."""


class TrimmedError(Exception):
    """Retention has removed the requested part of the history."""


def check_retained(commit_ts: int, trimmed: int) -> None:
    """Raise TrimmedError if transaction `commit_ts` is among the first `trimmed` ones."""
    if commit_ts <= trimmed:
        raise TrimmedError(
            f"the history up to commit_ts {trimmed} was trimmed (STATEHOUSE_RETAIN_COMMITS): "
            f"read the current records, and replay with a start_ts of {trimmed + 1} or more"
        )


def is_shortage(error: Exception) -> bool:
    """Return whether an error is a lack of descriptors or memory, which says nothing about a file."""
    return isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE, errno.ENOMEM)


def probe_directory(directory: Path, size: int) -> None:
    """Check that a file of at least `size` bytes can be created and synced, or raise OSError.  The file is not kept."""
    path = directory / "probe.partial"
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
    try:
        path.unlink()  # first, so that a kill frees the space
        for offset in range(0, size, 2**16):
            write_at(descriptor, bytes(2**16), offset)
        sync_file(descriptor)
    finally:
        os.close(descriptor)
    sync_path(directory)


def check_committed(path: Path, last: int, committed: int) -> None:
    """Check that the storage at `path` has not lost its last commits.

    Raises:
        DamageError: Its `last` transaction is below `committed`, the number in the commit mark.
    """
    if last < committed:
        mark = path.with_name(MARK)
        raise DamageError(
            f"{path} ends at transaction {last}, and {mark} names transaction {committed} as committed: what followed may be lost; "
            f"restore the directory from a copy, or remove {mark} to go on without it"
        )


def check_order(transactions: Sequence[Transaction], first: int | None = None) -> None:
    """Check that transactions have consecutive numbers, starting at `first` if it is given.

    Raises:
        ValueError: A transaction is out of sequence.
    """
    if transactions:
        for expected, transaction in enumerate(transactions, transactions[0].commit_ts if first is None else first):
            if transaction.commit_ts != expected:
                raise ValueError(f"expected transaction {expected}, but found transaction {transaction.commit_ts}")


class UnknownOutcomeError(StorageError):
    """It is not yet known whether a commit was written.  The commit is invisible for now, but may appear after a restart."""


class Storage(Protocol):
    """A store of all committed transactions, numbered from 1 to `last`."""

    last: int
    """The `commit_ts` of the latest transaction."""

    trimmed: int
    """The `commit_ts` of the last transaction that `trim` has removed, or 0."""

    repairs: list[str]
    """A message for each repair that `open` made."""

    in_doubt: bool
    """Whether transactions for which `append` raised `UnknownOutcomeError` may still appear after a restart."""

    def open(self, committed: int) -> None:
        """Open or create the storage, and recover from any crash.  It must hold at least `committed` transactions.

        Raises:
            OSError: The files cannot be read or written.
            DamageError: Committed transactions are or may be missing.  Nothing was changed.
        """
        ...

    def append(self, transactions: Sequence[Transaction]) -> None:
        """Append the transactions of one group commit.  They are durable on return.

        A transaction is in doubt if its append raised `UnknownOutcomeError`.  Any such transactions are durably dropped first.

        Raises:
            OSError: None of the transactions was appended, and none will be.  Earlier ones may still be in doubt.
            UnknownOutcomeError: The transactions may have been appended, and are now in doubt.  Earlier ones in doubt were dropped.
        """
        ...

    def transactions_since(self, commit_ts: int) -> Iterator[Transaction]:
        """Iterate over all transactions after `commit_ts`, in order.

        Raises:
            DamageError: A transaction cannot be read.
        """
        ...

    def agent_transactions(self, agent: Agent, start: int, end: int) -> Iterator[Sequence[Transaction]]:
        """Iterate, in batches, over the transactions that changed an agent's records and have a `commit_ts` from `start` to `end`
        inclusive.

        Raises:
            TrimmedError: Some of them may have been removed, before or during the iteration.
        """
        ...

    def find_write(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """Return the operation that wrote this version of a record and its `commit_ts`, or None if the version does not exist.

        Raises:
            TrimmedError: The version was removed.
        """
        ...

    def recent(self, number: int) -> Iterator[tuple[str, int]]:
        """Iterate over (id, `commit_ts`) of at least the last `number` transactions, in order, or of all if there are fewer."""
        ...

    def archive(self, commit_ts: int) -> None:
        """Make the transactions up to `commit_ts` durable before a snapshot, and prepare for `compact`.

        Commits may continue meanwhile, except in SQLite without fsync.

        Raises:
            OSError: A write failed.  No transaction is lost.
        """
        ...

    def compact(self, commit_ts: int) -> None:
        """Remove the transactions up to `commit_ts` from the log and from memory.  `archive` must come first.

        Raises:
            OSError: A write failed.  No transaction is lost.
        """
        ...

    def trim(self, commit_ts: int, remembered: int) -> None:
        """Remove transactions up to `commit_ts` at most, which is below `last`.  A durable snapshot must cover them.

        `recent` still returns the ids of the last `remembered` transactions.  A crash leaves a history without gaps.

        Raises:
            OSError: A write failed.  No later transaction is lost.
        """
        ...

    def probe(self, size: int) -> None:
        """Recover from an earlier disk error, and check that `size` bytes can be written.  Transactions in doubt may be dropped.

        Raises:
            OSError: A commit of that size would probably fail.
        """
        ...

    def close(self) -> None:
        """Close the files."""
        ...


def find_write(transactions: Sequence[Transaction], record: RecordKey, version: int) -> tuple[Operation, int] | None:
    """Search `transactions` for the operation that wrote this version of a record.  Return it with its `commit_ts`, or None."""
    for transaction in reversed(transactions):
        for item in transaction.operations:
            if item.version == version and (item.namespace, item.agent_id, item.key) == record:
                return item, transaction.commit_ts
    return None


class Tail:
    """The transactions after number `base`, kept in memory.

    Commits are frequent and history queries are rare.  So the index by agent is updated only when a query needs it.
    """

    def __init__(self, base: int = 0) -> None:
        self.base = base
        self.transactions: list[Transaction] = []
        self._of_agent: dict[Agent, list[Transaction]] = {}
        self._sorted = 0
        self._sorting = Lock()

    def add(self, transactions: Sequence[Transaction]) -> None:
        """Append the next transactions."""
        self.transactions += transactions

    def _index_and_get_agent(self, agent: Agent) -> Sequence[Transaction]:
        """Update the index by agent, and return the transactions that changed `agent`'s records."""
        with self._sorting:  # replays call this from threads
            for transaction in self.transactions[self._sorted :]:
                for one in dict.fromkeys((item.namespace, item.agent_id) for item in transaction.operations):
                    self._of_agent.setdefault(one, []).append(transaction)
                self._sorted += 1
        return self._of_agent.get(agent, ())

    def agent_transactions(self, agent: Agent, start: int, end: int) -> Sequence[Transaction]:
        """Return the transactions that changed `agent`'s records and have a `commit_ts` from `start` to `end` inclusive."""
        return [transaction for transaction in self._index_and_get_agent(agent) if start <= transaction.commit_ts <= end]

    def find_write(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """Return the operation that wrote this version and its `commit_ts`, or None if it is not in the tail."""
        return find_write(self._index_and_get_agent((record.namespace, record.agent_id)), record, version)


class MemoryStorage:
    """A `Storage` that keeps transactions only in memory."""

    def __init__(self) -> None:
        self.last = 0
        self.trimmed = 0
        self.repairs: list[str] = []
        self.in_doubt = False
        self._tail = Tail()

    def open(self, committed: int) -> None:
        """Do nothing, because there are no files."""

    def append(self, transactions: Sequence[Transaction]) -> None:
        """Append transactions."""
        self._tail.add(transactions)
        self.last += len(transactions)

    def transactions_since(self, commit_ts: int) -> Iterator[Transaction]:
        """Iterate over the transactions after `commit_ts`."""
        return iter(self._tail.transactions[commit_ts - self.trimmed :])

    def agent_transactions(self, agent: Agent, start: int, end: int) -> Iterator[Sequence[Transaction]]:
        """Yield an agent's transactions from `start` to `end` as one batch."""
        check_retained(max(start, 1), self.trimmed)
        yield self._tail.agent_transactions(agent, start, end)

    def find_write(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """Return the operation that wrote this version and its `commit_ts`, or None."""
        found = self._tail.find_write(record, version)
        if found is None:
            check_retained(1, self.trimmed)
        return found

    def recent(self, number: int) -> Iterator[tuple[str, int]]:
        """Iterate over (id, `commit_ts`) of the last `number` transactions."""
        return ((item.txn_id, item.commit_ts) for item in self._tail.transactions[-number:])

    def archive(self, commit_ts: int) -> None:
        """Do nothing, because there are no files."""

    def compact(self, commit_ts: int) -> None:
        """Do nothing, because there are no files."""

    def trim(self, commit_ts: int, remembered: int) -> None:  # noqa: ARG002  # ids matter only after a restart
        """Drop the transactions up to `commit_ts`.  Cost: linear in the number of the others."""
        tail = Tail(commit_ts)
        tail.add(self._tail.transactions[commit_ts - self.trimmed :])
        self._tail, self.trimmed = tail, commit_ts

    def probe(self, size: int) -> None:
        """Do nothing, because there are no files."""

    def close(self) -> None:
        """Do nothing, because there are no files."""
