"""Planted bugs in CivicTrust's Raft, storage and ledger.

Each mutant breaks one rule by overriding a method in a subclass, so the system itself needs no switches.  Its docstring describes the bug
and ends with the minimal trigger: the number of actions in the shortest known schedule that exposes it.  `benchmarks/search/work.py`
measures the work until a search finds each bug.
"""

from typing import ClassVar

import msgspec

from ...properties.history import Value
from ..raft import Config, HardState, Raft, RaftNode, RaftStorage, Request, SessionTable
from ..raft import Entry as RaftEntry
from ..raft.messages import Append
from ..wal import WalFile
from .document import Signed
from .ledger import Entry as LedgerEntry
from .ledger import Ledger
from .node import CivicTrustNode
from .scenario import CivicTrust
from .store import ContentStore

__all__ = [
    "AckBeforeFsync",
    "AppendTruncates",
    "DeafLeaderStays",
    "DirectoryNotSynced",
    "LocalLeaderRead",
    "LowerTermIgnored",
    "MinorityForEver",
    "NoRequestDedup",
    "PriorTermCommit",
    "RecoveredNotSynced",
    "RenameWithoutFsync",
    "RevocationOffByOne",
    "RevocationPostdated",
    "StoreAfterLog",
    "VoteNotPersisted",
]


class _LateSyncStorage(RaftStorage):
    """Syncs a record only when the next one is written."""

    _written = False

    async def append(self, record: bytes) -> None:
        if self._written:
            await super().sync()
        await super().append(record)
        self._written = True

    async def sync(self) -> None:
        """Do nothing.  The next append syncs."""


class AckBeforeFsync(CivicTrust):
    """A follower acknowledges entries that are written but not yet synced.

    Each record is synced only when the next one is written.  A node that loses power forgets entries that it acknowledged.  If a majority
    loses power, a committed entry is lost.

    Minimal trigger: 2 actions (issue; a node loses power while the leader believes that it has the entry).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801  # the attribute that it overrides
        """A node that syncs each record late."""

        storage_class = _LateSyncStorage


class _VoteDroppingStorage(RaftStorage):
    """Stores the term but not the vote."""

    def kept_hard_state(self, hard_state: HardState | None) -> HardState | None:
        return None if hard_state is None else HardState(hard_state.term, None)


class VoteNotPersisted(CivicTrust):
    """The term is persisted, but the vote is not.

    A node that votes and restarts can vote for a second candidate in the same term.  The term then has two leaders.

    Minimal trigger: 1 action (a node that has voted restarts).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node that does not persist its vote."""

        storage_class = _VoteDroppingStorage


class _PriorTermCommitRaft(Raft):
    """Commits any entry that a majority has, whatever its term."""

    def may_commit(self, index: int) -> bool:  # noqa: ARG002  # ignoring the index is the bug
        return True


class PriorTermCommit(CivicTrust):
    """A leader commits an entry of an earlier term as soon as a majority has it (figure 8 of the Raft paper).

    A node whose log ends in a later term can still win an election without that entry, and then overwrites it.

    Minimal trigger: 3 actions (a leader crashes before sending its first entry; a second leader does the same; the first leads again,
    replicates one entry at a time and crashes after committing the first).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """A node with the unsafe commit rule."""

        class raft_class(RaftNode):  # noqa: N801
            """A Raft node with the unsafe commit rule."""

            core_class = _PriorTermCommitRaft


class _ForgetfulSessionTable(SessionTable):
    """A session table that never detects a retry."""

    def seen(self, request: Request) -> bool:  # noqa: ARG002
        return False


class NoRequestDedup(CivicTrust):
    """A retried request takes effect twice.

    A client that gets no answer asks the next leader, which logs the document again.

    Minimal trigger: 2 actions (issue; the leader crashes before it answers).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node that detects retries in neither the session table nor the ledger."""

        class raft_class(RaftNode):  # noqa: N801
            """A Raft node that ignores sessions."""

            session_class = _ForgetfulSessionTable

        class ledger_class(Ledger):  # noqa: N801
            """A ledger that treats every entry as new."""

            def repeated(self, entry: LedgerEntry) -> None:
                """Never detect a duplicate."""

        def known(self, request: str) -> LedgerEntry | None:  # noqa: ARG002
            """Never recognize a request."""
            return None


class LocalLeaderRead(CivicTrust):
    """A leader answers reads from its own state without confirming that it still leads.

    Check-quorum is off too.  A partitioned leader does not notice its successor and returns stale data.

    Minimal trigger: 3 actions (the leader is partitioned; issue at the new leader; read at the old one).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """A node without the read index and without check-quorum."""

        def reaches_majority(self) -> bool:
            """Always claim to reach a majority."""
            return True

        async def read_barrier(self) -> None:
            """Check only that this node believes that it leads."""
            self._require_leadership()

        def raft_config(self) -> Config:
            """Return the configuration with check-quorum off."""
            return msgspec.structs.replace(super().raft_config(), check_quorum=False)


class _AlwaysTruncatingRaft(Raft):
    """Truncates the log on every append."""

    def accept_entries(self, previous: int, entries: tuple[RaftEntry, ...]) -> None:
        if previous + 1 <= self.log.last or entries:
            self.write_log(previous + 1, entries)


class AppendTruncates(CivicTrust):
    """A follower truncates its log at the end of every append, even without a conflict.

    A delayed heartbeat then removes entries that the follower has acknowledged.  If the follower is elected, committed entries are lost.

    Minimal trigger: 2 actions (issue; the leader crashes), and one late message.
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node that truncates on every append."""

        class raft_class(RaftNode):  # noqa: N801
            """A Raft node that truncates on every append."""

            core_class = _AlwaysTruncatingRaft


class _UnsyncedStore(ContentStore):
    """Writes documents without syncing them."""

    async def write_file(self, name: str, content: bytes) -> None:
        await self._disk.write(f"{self._directory}/{name}", content)


class StoreAfterLog(CivicTrust):
    """The log entry is committed before the document is stored, and the store does not sync.

    If the leader crashes in between, the log refers to a document that no node has.

    Minimal trigger: 2 actions (issue; the leader crashes after the log entry).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node that logs a document before it stores it."""

        store_class = _UnsyncedStore

        async def store_and_log(self, signed: Signed) -> tuple[str, Value]:
            """Log the document, then store it."""
            outcome = await self.append(signed)
            await self.host.killpoint("after-log-append")
            if outcome[0] == "issued":
                await self.store_on_majority(signed)
            await self.host.killpoint("after-cas-store")
            return await self.conclude(signed, outcome)


class _NoFileSyncStore(ContentStore):
    """Renames a file into place and syncs the directory, but not the file."""

    async def write_file(self, name: str, content: bytes) -> None:
        partial = f"{self._directory}/{name}.partial"
        await self._disk.write(partial, content)
        await self._disk.rename(partial, f"{self._directory}/{name}")
        await self._disk.fsync_directory(self._directory)


class RenameWithoutFsync(CivicTrust):
    """The store renames a document into place without syncing its content.

    After a power loss the name exists, because the directory was synced, but the file may be empty.

    Minimal trigger: 2 actions (issue; a node loses power).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node that does not sync documents before renaming them."""

        store_class = _NoFileSyncStore


class _NoDirectorySyncStore(ContentStore):
    """Syncs a file but not its directory."""

    async def write_file(self, name: str, content: bytes) -> None:
        partial = f"{self._directory}/{name}.partial"
        await self._disk.write(partial, content)
        await self._disk.fsync(partial)
        await self._disk.rename(partial, f"{self._directory}/{name}")


class DirectoryNotSynced(CivicTrust):
    """The store syncs a document and renames it into place, but does not sync the directory.

    A rename is not durable until the directory is synced, so a power loss can make the document disappear.

    Minimal trigger: 3 actions (issue; a node loses power; so does another).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """A node that does not sync the store's directory."""

        store_class = _NoDirectorySyncStore


class _LateRevocationLedger(Ledger):
    """Applies a revocation one entry too late."""

    def is_revoked(self, issuer: str, index: int) -> bool:
        revoked = self._revoked.get(issuer)
        return revoked is not None and index > revoked + 1


class RevocationOffByOne(CivicTrust):
    """A revocation takes effect one entry too late.

    The entry right after the revocation can still be signed with the stolen key.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node that applies revocations late."""

        ledger_class = _LateRevocationLedger


class _PostdatingLedger(Ledger):
    """Records a revocation at a later index than its own."""

    def _revoke_key(self, index: int, key: str, *, resume: bool) -> tuple[str, Value]:
        return super()._revoke_key(index + 4, key, resume=resume)


class RevocationPostdated(CivicTrust):
    """A revocation is dated four entries ahead, so that requests in flight can finish.

    A thief's requests finish too.  All nodes report the later index, so only the order of their events shows the bug.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node that postdates revocations."""

        ledger_class = _PostdatingLedger


class _NoRecoverySyncWalFile(WalFile):
    """Skips the fsync during recovery."""

    _recovering = False

    async def recover(self) -> tuple[bytes, ...]:
        self._recovering = True
        try:
            return await super().recover()
        finally:
            self._recovering = False

    async def sync(self) -> None:
        if not self._recovering:
            await super().sync()


class _NoRecoverySyncStorage(RaftStorage):
    wal_class = _NoRecoverySyncWalFile


class RecoveredNotSynced(CivicTrust):
    """A restarting node assumes that the log it reads is durable.

    After a kill, the last entry may be only in the page cache.  The node acknowledges it, the leader commits it, and a power loss then
    removes it.

    Minimal trigger: 3 actions (issue; a follower crashes before syncing the entry and restarts at once; it loses power).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """A node that does not sync its recovered log."""

        storage_class = _NoRecoverySyncStorage


class _PermanentMinorityRaft(Raft):
    """Keeps believing that it cannot reach a majority, even after it hears from a leader."""

    def accept_leader(self, sender: str, term: int) -> bool:
        before = self._cut_off
        accepted = super().accept_leader(sender, term)
        self._cut_off = before
        return accepted


class MinorityForEver(CivicTrust):
    """A node that was partitioned stays in the mode `minority` after it hears from a leader again.

    It replicates correctly, but it keeps refusing every request that needs the log.

    Minimal trigger: 1 action (a follower is partitioned until its elections have failed).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node that stays in the mode `minority`."""

        class raft_class(RaftNode):  # noqa: N801
            """A Raft node that never notices the end of a partition."""

            core_class = _PermanentMinorityRaft


class _LowerTermIgnoringRaft(Raft):
    """Drops appends from earlier terms without a reply."""

    def _on_append(self, sender: str, message: Append) -> None:
        if message.term >= self.term:
            super()._on_append(sender, message)


class LowerTermIgnored(CivicTrust):
    """Appends from a lower term are dropped without a reply.

    Only that reply tells a leader that a node has a higher term.  With pre-vote, that node gets no votes while the leader is alive, so it
    never follows or leads again.

    Minimal trigger: 3 actions (the leader pauses briefly; a candidate crashes before announcing its new term; issue).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """A node that ignores appends from lower terms."""

        class raft_class(RaftNode):  # noqa: N801
            """A Raft node that ignores appends from lower terms."""

            core_class = _LowerTermIgnoringRaft


class _UncheckedQuorumRaft(Raft):
    """Assumes that a leader is always in contact with a majority."""

    def has_quorum_contact(self, now: float | None = None) -> bool:  # noqa: ARG002  # the method that it overrides
        return True


class DeafLeaderStays(CivicTrust):
    """A leader does not step down when its followers stop answering.

    If it can send but not receive, its heartbeats prevent an election, and nothing commits until the partition ends.

    Minimal trigger: 2 actions (a call that succeeds; messages to the leader are dropped for good).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node without check-quorum."""

        class raft_class(RaftNode):  # noqa: N801
            """A Raft node without check-quorum."""

            core_class = _UncheckedQuorumRaft
