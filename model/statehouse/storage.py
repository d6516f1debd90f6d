"""What the engine keeps its history in: one small interface, and the kind that forgets everything.

A storage holds every committed transaction, in order, for good.  The present state is not its business: that is made from the latest
snapshot and the transactions since.  All functions block, and are called by one thread at a time, but for those that read.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from threading import Lock
from typing import Protocol

from .records import Agent, Operation, RecordKey, Transaction

MARK = "committed"
"""The file in which `CommitMark` keeps its number."""

END_MARK = "events.end"
"""The file that names the newest segment of the event log."""

__all__ = [
    "END_MARK",
    "MARK",
    "DamageError",
    "DirectoryError",
    "MemoryStorage",
    "Storage",
    "StorageError",
    "UnknownOutcomeError",
    "check_committed",
    "check_order",
]


class DirectoryError(Exception):
    """The data directory cannot be used; the sentence says why and what to do."""


class DamageError(Exception):
    """A stored file is damaged in a way that may have cost committed transactions; the sentence says which and what to do."""


class StorageError(Exception):
    """A commit could not be written: nothing of it was applied, and it may be tried again."""


def check_committed(path: Path, last: int, committed: int) -> None:
    """Refuse a storage that ends before the transaction that the mark names as committed.

    Raises:
        DamageError: this one does.
    """
    if last < committed:
        mark = path.with_name(MARK)
        raise DamageError(
            f"{path} ends at transaction {last}, and {mark} names transaction {committed} as committed: what followed may be lost; "
            f"restore the directory from a copy, or remove {mark} to go on without it"
        )


def check_order(transactions: Sequence[Transaction], first: int | None = None) -> None:
    """Refuse transactions that do not follow each other, from this one on.

    Raises:
        ValueError: these do not.
    """
    if transactions:
        for expected, transaction in enumerate(transactions, transactions[0].commit_ts if first is None else first):
            if transaction.commit_ts != expected:
                raise ValueError(f"event {transaction.commit_ts} stands in the place of event {expected}")


class UnknownOutcomeError(StorageError):
    """Nobody can say yet whether a commit was written: it may come to light after a restart.  Until then nothing of it is visible."""


class Storage(Protocol):
    """All committed transactions, from 1 to `last`."""

    last: int
    """The `commit_ts` of the latest."""

    repairs: list[str]
    """What `open` had to put right, as sentences."""

    in_doubt: bool
    """Whether transactions for which `append` raised an UnknownOutcomeError may still come to light."""

    def open(self, committed: int) -> None:
        """Open it, with recovery from a crash; creates it if there is none.  At least `committed` transactions must be there.

        Raises:
            OSError: the files cannot be read or written.
            DamageError: committed transactions are missing, or may be.  Nothing was changed.
        """
        ...

    def append(self, transactions: Sequence[Transaction]) -> None:
        """Add transactions that are committed together: all or none, durable on return.

        What was in doubt before is dropped first, durably.

        Raises:
            OSError: nothing of them was added, nor will be.  What was in doubt before may still be.
            UnknownOutcomeError: they may have been added, and are in doubt now.  What was so before was dropped.
        """
        ...

    def since(self, commit_ts: int) -> Iterator[Transaction]:
        """All transactions after this one, in order.

        Raises:
            DamageError: some cannot be read.
        """
        ...

    def of_agent(self, agent: Agent, start: int, end: int) -> Iterator[Sequence[Transaction]]:
        """The transactions that wrote records of an agent, with `commit_ts` from `start` to `end` inclusive, in portions."""
        ...

    def written(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """The write that made a version, and its `commit_ts`; None if there is no such version."""
        ...

    def recent(self, number: int) -> Iterator[tuple[str, int]]:
        """Id and `commit_ts` of at least the last so many transactions, if there are so many, in order."""
        ...

    def archive(self, commit_ts: int) -> None:
        """Make durable what precedes a snapshot, up to this transaction, and make ready for `compact`.  Commits go on meanwhile.

        Raises:
            OSError: it cannot be written; the storage is as it was.
        """
        ...

    def compact(self, commit_ts: int) -> None:
        """The snapshot is durable: move what it covers out of the way of the next start.

        Raises:
            OSError: it cannot be written; the storage is as it was.
        """
        ...

    def close(self) -> None:
        """Close the files."""
        ...


def find_write(transactions: Sequence[Transaction], record: RecordKey, version: int) -> tuple[Operation, int] | None:
    """The write that made a version, if one of these did."""
    for transaction in reversed(transactions):
        for item in transaction.operations:
            if item.version == version and (item.namespace, item.agent_id, item.key) == record:
                return item, transaction.commit_ts
    return None


class Tail:
    """The latest transactions in memory, those after `base`.

    Commits are many, and few ask for the history of an agent.  So which transactions are an agent's is found out when somebody asks, for
    those that have come since the last time.
    """

    def __init__(self, base: int = 0) -> None:
        self.base = base
        self.transactions: list[Transaction] = []
        self._of_agent: dict[Agent, list[Transaction]] = {}
        self._sorted = 0
        self._sorting = Lock()

    def add(self, transactions: Sequence[Transaction]) -> None:
        """Add the next ones."""
        self.transactions += transactions

    def _of(self, agent: Agent) -> Sequence[Transaction]:
        """All that wrote records of an agent."""
        with self._sorting:  # replays ask from threads
            for transaction in self.transactions[self._sorted :]:
                for one in dict.fromkeys((item.namespace, item.agent_id) for item in transaction.operations):
                    self._of_agent.setdefault(one, []).append(transaction)
                self._sorted += 1
        return self._of_agent.get(agent, ())

    def of_agent(self, agent: Agent, start: int, end: int) -> Sequence[Transaction]:
        """Those that wrote records of an agent, within these bounds."""
        return [transaction for transaction in self._of(agent) if start <= transaction.commit_ts <= end]

    def written(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """The write that made a version, if it is here."""
        return find_write(self._of((record.namespace, record.agent_id)), record, version)


class MemoryStorage:
    """Nothing outlives the process."""

    def __init__(self) -> None:
        self.last = 0
        self.repairs: list[str] = []
        self.in_doubt = False
        self._tail = Tail()

    def open(self, committed: int) -> None:
        """There is nothing to open."""

    def append(self, transactions: Sequence[Transaction]) -> None:
        """Add transactions."""
        self._tail.add(transactions)
        self.last += len(transactions)

    def since(self, commit_ts: int) -> Iterator[Transaction]:
        """All transactions after this one."""
        return iter(self._tail.transactions[commit_ts:])

    def of_agent(self, agent: Agent, start: int, end: int) -> Iterator[Sequence[Transaction]]:
        """All of an agent, in one portion."""
        yield self._tail.of_agent(agent, start, end)

    def written(self, record: RecordKey, version: int) -> tuple[Operation, int] | None:
        """The write that made a version."""
        return self._tail.written(record, version)

    def recent(self, number: int) -> Iterator[tuple[str, int]]:
        """The last ones."""
        return ((item.txn_id, item.commit_ts) for item in self._tail.transactions[-number:])

    def archive(self, commit_ts: int) -> None:
        """There is nothing to compact."""

    def compact(self, commit_ts: int) -> None:
        """There is nothing to compact."""

    def close(self) -> None:
        """There is nothing to close."""
