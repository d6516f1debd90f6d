"""The table of open transactions, and the outcomes of recent ones.

Writes are staged under the transaction's id, and are invisible until the commit.  A transaction that is not committed in time expires.
Outcomes are remembered so that a retried commit gets the result of the first attempt.  The last 100,000 commits are remembered across
restarts.  The last 10,000 aborted or expired transactions are remembered until the daemon exits.

An id carries a lower bound of the commits that preceded its transaction.  If a later commit is forgotten, it may have been that
transaction's, so a retry gets `Forgotten` and not `Unknown`.  `Apply` cannot use the bound, because its retry looks like a first attempt.

A transaction is **undecided** if a disk error leaves it unknown whether the commit was written.  It is not reported as failed until the
storage has resolved the doubt.  Its writes are kept for a while, so that it can be committed again.

Staged writes are in memory, so their size is limited, both per transaction and in total.  A write that exceeds a limit is rejected and
leaves the transaction unchanged.

Nothing here blocks or reads a clock.  Callers pass the time, in seconds of a monotonic clock.
"""

import re
from collections.abc import Iterable
from heapq import heappop, heappush
from itertools import islice
from math import inf

from .records import RecordKey, Transaction
from .storage import UnknownOutcomeError

__all__ = [
    "REMEMBERED",
    "AlreadyCommitted",
    "Expired",
    "Finished",
    "Forgotten",
    "Staged",
    "TooLarge",
    "TransactionError",
    "Transactions",
    "Unknown",
    "check_number",
    "stamp_id",
]

REMEMBERED = 100_000
"""Minimum number of committed transaction ids to remember."""

REMEMBERED_FAILED = 10_000
"""Minimum number of aborted or expired transaction ids to remember."""

STAMP_STEP = 1000
"""The commit number in an id is rounded down to a multiple of this.  A young store, as in every saved schedule, thus has plain ids."""

MOST_RECORDS = 10_000
"""Maximum number of records that one transaction may write."""

MOST_BYTES = 64_000_000
"""Maximum size in bytes of the names and values in one transaction."""

MOST_HELD = 256_000_000
"""Maximum size in bytes of all open transactions together."""

KEPT = 600.0
"""Seconds added to the deadline of an undecided staged transaction, so that it can be committed again."""

OVERHEAD = 400
"""Bytes of overhead that are counted for each transaction and for each write."""


class TransactionError(Exception):
    """The request is invalid for this transaction.  The message gives the reason."""


class Unknown(TransactionError):  # noqa: N818  # named for the state of the transaction
    """No transaction has this id: it never began, or the daemon was restarted since."""


class Forgotten(TransactionError):  # noqa: N818
    """The transaction is not open, and is too old for the daemon to know whether it was committed."""


class Expired(TransactionError):  # noqa: N818
    """The transaction was not committed in time, and its writes were discarded."""


class Finished(TransactionError):  # noqa: N818
    """The transaction was already committed or aborted, or its id is in use."""


class AlreadyCommitted(Finished):
    """The transaction was already committed, with the number `commit_ts`.  It is not applied again."""

    def __init__(self, txn_id: str, commit_ts: int) -> None:
        super().__init__(f"transaction {txn_id} was already committed, with commit_ts {commit_ts}")
        self.commit_ts = commit_ts


class TooLarge(TransactionError):  # noqa: N818
    """The request exceeds a size limit."""


class Staged:
    """An open transaction.  `writes` has the last value for each record, or None for a delete.  `size` is in bytes."""

    __slots__ = ("committing", "deadline", "size", "txn_id", "writes")

    def __init__(self, txn_id: str, deadline: float) -> None:
        self.txn_id = txn_id
        self.deadline = deadline
        self.writes: dict[RecordKey, bytes | None] = {}
        self.size = 0
        self.committing = False


class Transactions:
    """All transactions that this daemon knows, by id."""

    def __init__(self) -> None:
        self._staged: dict[str, Staged] = {}
        self._deadlines: list[tuple[float, str]] = []
        self._committed: dict[str, int] = {}
        self._failed: dict[str, str] = {}
        self._undecided: set[str] = set()
        self.held = 0
        """The total size in bytes of the open transactions."""

    def __len__(self) -> int:
        """Return the number of open transactions."""
        return len(self._staged)

    def begin(self, txn_id: str, now: float, timeout: float) -> None:
        """Begin a transaction that expires after `timeout` seconds.  Do nothing if it is already open.

        Raises:
            Finished: The transaction has ended.
            TooLarge: The open transactions have reached their total size limit.
            UnknownOutcomeError: The transaction is undecided.
        """
        self.discard_expired(now)
        if txn_id in self._staged:
            return
        if txn_id in self._committed or txn_id in self._failed:
            raise self._explain_not_open(txn_id)
        staged = Staged(txn_id, now + timeout)
        self._reserve_bytes(staged, OVERHEAD)
        self._staged[txn_id] = staged
        heappush(self._deadlines, (now + timeout, txn_id))
        if len(self._deadlines) > 2 * len(self._staged) + 1000:  # a finished transaction would otherwise stay until its deadline
            self._deadlines = sorted(entry for entry in self._deadlines if entry[1] in self._staged)

    def get_open(self, txn_id: str, now: float) -> Staged:
        """Return the open transaction with this id.

        Raises:
            TransactionError: The transaction is unknown, expired, finished or being committed.
            UnknownOutcomeError: The transaction is undecided, and its writes are no longer kept.
        """
        staged = self._staged.get(txn_id)
        if staged is None:
            raise self._explain_not_open(txn_id)
        if staged.committing:
            raise Finished(f"transaction {txn_id} is being committed")
        if now > staged.deadline:
            self.discard_expired(now)
            raise self._explain_not_open(txn_id)
        return staged

    def write(self, txn_id: str, record: RecordKey, value: bytes | None, now: float) -> None:
        """Stage a write.

        Raises:
            TransactionError: The transaction is not open, or the write exceeds a limit.
            UnknownOutcomeError: The transaction is undecided, so it may already be committed without this write.
        """
        if txn_id in self._undecided:
            raise undecided(txn_id)
        staged = self.get_open(txn_id, now)
        more = _staged_write_size(record, value)
        if record in staged.writes:
            more -= _staged_write_size(record, staged.writes[record])
        else:
            check_number(txn_id, len(staged.writes) + 1)
        if self.held + more > MOST_HELD:
            self.discard_expired(now)
        self._reserve_bytes(staged, more)
        staged.writes[record] = value

    def register_complete(self, txn_id: str, writes: dict[RecordKey, bytes | None]) -> Staged:
        """Register and return a transaction that arrived with all its writes in one `Apply` call.  It does not expire.

        Raises:
            Finished: The id is already in use.
            TooLarge: The transaction exceeds a size limit.
        """
        if txn_id in self._committed or txn_id in self._failed:
            raise self._explain_not_open(txn_id)
        if txn_id in self._staged:
            raise Finished(f"transaction {txn_id} is already open; finish it with Commit, or give Apply a new id")
        staged = Staged(txn_id, inf)
        size = OVERHEAD
        for record, value in writes.items():
            size += _staged_write_size(record, value)
        self._reserve_bytes(staged, size)
        staged.writes = writes
        self._staged[txn_id] = staged
        return staged

    def _reserve_bytes(self, staged: Staged, size: int) -> None:
        """Add `size` bytes to a transaction's size, or raise TooLarge if that exceeds a limit."""
        if staged.size + size > MOST_BYTES:
            raise TooLarge(f"transaction {staged.txn_id} would have more than {MOST_BYTES} bytes, which is the limit: split it up")
        if self.held + size > MOST_HELD:
            raise TooLarge(f"all open transactions together have {MOST_HELD} bytes, which is the limit: try again when some have ended")
        staged.size += size
        self.held += size

    def abort(self, txn_id: str, now: float) -> None:
        """Discard a transaction's writes.  Do nothing if it was already aborted or has expired.

        Raises:
            TransactionError: The transaction is unknown or committed.
            UnknownOutcomeError: The transaction is undecided or being committed.
        """
        if txn_id in self._undecided:
            raise undecided(txn_id)
        if txn_id in self._staged and self._staged[txn_id].committing:
            raise UnknownOutcomeError(f"transaction {txn_id} is being committed, and cannot be aborted now")
        if txn_id not in self._failed:
            try:
                self.get_open(txn_id, now)
            except Expired:
                return
            self._fail(txn_id, "aborted")

    def mark_committed(self, transaction: Transaction) -> None:
        """Record that a transaction is durable, and release its staged writes."""
        txn_id = transaction.txn_id
        self.held -= self._staged.pop(txn_id).size
        self._committed[txn_id] = transaction.commit_ts
        self._forget_old_commits()

    def remember_committed(self, ids: Iterable[tuple[str, int]]) -> None:
        """Remember (id, `commit_ts`) pairs of transactions that were committed earlier."""
        self._committed.update(ids)
        self._forget_old_commits()

    def _forget_old_commits(self) -> None:
        if len(self._committed) > REMEMBERED + REMEMBERED // 10:
            for txn_id in tuple(islice(self._committed, len(self._committed) - REMEMBERED)):
                del self._committed[txn_id]

    def discard_expired(self, now: float) -> None:
        """Discard the transactions whose deadline has passed, except those that are being committed."""
        while self._deadlines and self._deadlines[0][0] < now:
            deadline, txn_id = heappop(self._deadlines)
            staged = self._staged.get(txn_id)
            if staged is None or staged.deadline != deadline:
                continue
            if staged.committing:
                staged.deadline = now + 1.0  # check again later, because the commit may fail
                heappush(self._deadlines, (staged.deadline, txn_id))
            else:
                self._fail(txn_id, "expired")

    def undecided(self, txn_id: str) -> None:
        """Mark a transaction as undecided, which means that its commit may or may not have reached the disk.

        The client can commit a staged transaction again, or repeat its `Apply` call.
        """
        staged = self._staged[txn_id]
        if staged.deadline == inf:
            self.forget(txn_id)
        elif txn_id not in self._undecided:
            staged.deadline += KEPT
            heappush(self._deadlines, (staged.deadline, txn_id))
        self._undecided.add(txn_id)

    def is_undecided(self, txn_id: str) -> bool:
        """Return whether the outcome of a transaction's commit is unknown."""
        return txn_id in self._undecided

    def clear_undecided(self) -> None:
        """Clear all undecided marks, once it is certain that none of those commits is on disk.  Their clients may retry them."""
        self._undecided.clear()

    def mark_rejected(self, txn_id: str) -> None:
        """Record a rejected `Apply` transaction as aborted, so that a late duplicate is rejected too."""
        self._record_failure(txn_id, "aborted")

    def forget(self, txn_id: str) -> None:
        """Drop an `Apply` transaction without recording an outcome, so that it can be sent again."""
        self.held -= self._staged.pop(txn_id).size

    def _fail(self, txn_id: str, how: str) -> None:
        self.held -= self._staged.pop(txn_id).size
        self._record_failure(txn_id, how)

    def _record_failure(self, txn_id: str, how: str) -> None:
        self._failed[txn_id] = how
        if len(self._failed) > 2 * REMEMBERED_FAILED:
            for old in tuple(islice(self._failed, len(self._failed) - REMEMBERED_FAILED)):
                del self._failed[old]

    def _explain_not_open(self, txn_id: str) -> TransactionError | UnknownOutcomeError:
        """Return the error for a request on a transaction that is not open."""
        if txn_id in self._committed:
            return AlreadyCommitted(txn_id, self._committed[txn_id])
        if txn_id in self._undecided:
            return undecided(txn_id)
        how = self._failed.get(txn_id)
        if how == "expired":
            return Expired(f"transaction {txn_id} has expired: it was not committed in time, and nothing of it was applied")
        if how == "aborted":
            return Finished(f"transaction {txn_id} was aborted")
        oldest = next(iter(self._committed.values()), 1)
        if _read_stamp(txn_id) + 1 < oldest:
            return Forgotten(
                f"transaction {txn_id[:80]!r} may have been committed before commit_ts {oldest}, which is too long ago to know: "
                "look for its id with replay before you repeat its writes"
            )
        return Unknown(f"transaction {txn_id[:80]!r} is not known: it never began, or the daemon was restarted since; begin a new one")


def stamp_id(name: str, commit_ts: int) -> str:
    """Return the id of a transaction that begins after `commit_ts` commits."""
    stamp = commit_ts - commit_ts % STAMP_STEP
    return f"{name}@{stamp}" if stamp else name


def _read_stamp(txn_id: str) -> int:
    """Return a number of commits that certainly preceded the transaction."""
    found = re.search(r"@([0-9]{1,19})\Z", txn_id)
    return int(found[1]) if found else 0


def undecided(txn_id: str, why: str = "the disk failed while it was written") -> UnknownOutcomeError:
    """Return the error for any request on an undecided transaction.  `why` is the reason that the outcome is unknown."""
    return UnknownOutcomeError(f"nobody can say yet whether transaction {txn_id} was committed: {why}; commit it again")


def check_number(txn_id: str, records: int) -> None:
    """Check the number of records that a transaction writes.

    Raises:
        TooLarge: `records` exceeds `MOST_RECORDS`.
    """
    if records > MOST_RECORDS:
        raise TooLarge(f"transaction {txn_id} would write more than {MOST_RECORDS} records, which is the limit: split it up")


def _staged_write_size(record: RecordKey, value: bytes | None) -> int:
    """Return the size in bytes that a staged write counts for."""
    namespace, agent_id, key = record
    return OVERHEAD + len(namespace) + len(agent_id) + len(key) + (len(value) if value else 0)
