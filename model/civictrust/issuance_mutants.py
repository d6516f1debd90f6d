"""Planted bugs in issuing, keys, snapshots and the transparency log.  See `mutants.py` for the conventions and the other bugs."""

from typing import ClassVar

import msgspec
import trio

from ...properties.history import Value
from ..raft import Persist, RaftNode, RaftStorage, Request, SessionTable, Snapshot
from ..transparency import Receipt, TransparencyLog
from ..transparency.state import LogState
from .administration import Administration
from .document import Document, Signed, issue_document, parse_signed
from .ledger import Ledger
from .node import CivicTrustNode
from .recovery import issue_command
from .scenario import CivicTrust

__all__ = [
    "CheckpointBeforeLeaves",
    "CopiesNotFetched",
    "ForgedStaysValid",
    "FullLogIgnored",
    "FutureTheftAccepted",
    "IndexBeforeCommit",
    "KeyCheckedBeforeSigning",
    "KeyNameIsSession",
    "LogCutBeforeSnapshot",
    "NameReuseAcknowledged",
    "OlderKeyResumes",
    "ReceiptOverLaterTree",
    "RevocationOnLeaderOnly",
    "RevocationsNotInSnapshot",
    "SecondLeafAfterCrash",
    "SecondSuccessor",
    "SessionsNotInSnapshot",
    "SignerTimeTrusted",
]


class IndexBeforeCommit(CivicTrust):
    """The leader acknowledges a document as soon as it has appended the entry, before the entry is committed.

    If the leader then crashes, the next leader gives that index to another document.

    Minimal trigger: 2 actions (issue; the leader crashes before it sends the entry).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801  # the attribute that it overrides
        """A node that replies before the commit."""

        async def append(self, signed: Signed) -> tuple[str, Value]:
            """Return the entry's index without waiting for the commit."""
            command = Request(signed.document.request, 0, issue_command(signed, self.time()))
            place = self.raft.core.propose(trio.current_time(), command)
            return ("retry", "no leader") if place is None else ("issued", place[0])

        async def conclude(self, signed: Signed, outcome: tuple[str, Value]) -> tuple[str, Value]:
            """End the intent as committed without checking the ledger."""
            await self.intents.end(signed.digest, "committed")
            return outcome


class _LocalRevocationAdministration(Administration):
    """Applies revocations to the local ledger without logging them."""

    async def _log(self, request: str, command: tuple[Value, ...]) -> Value:
        if not str(command[0]).startswith(("revoke", "replace")):
            return await super()._log(request, command)
        await self._node.read_barrier()
        return self._node.ledger.apply(self._node.raft.applied, command)


class RevocationOnLeaderOnly(CivicTrust):
    """A revocation bypasses the log and takes effect only on the leader.

    The next leader accepts the stolen key again.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node that revokes keys locally."""

        administration_class = _LocalRevocationAdministration


class _ClaimedTimeLedger(Ledger):
    """Checks a signature at the time that its document claims."""

    def place(self, index: int, at: float) -> int:
        """Return the log index that corresponds to the claimed time."""
        found = self.index_at(at)
        return index if found is None else found

    def objection(self, signed: Signed) -> str | None:
        """Accept a document that claims to predate the revocation."""
        document = signed.document
        return self.find_rejection_reason(document.signer, signed.digest, signed.signature, self.place(1 << 62, document.issued_at))


class SignerTimeTrusted(CivicTrust):
    """A key's validity is checked at the signing time that the document claims, not at its log index.

    A thief can backdate documents to before the revocation.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node that trusts the claimed time."""

        ledger_class = _ClaimedTimeLedger

        async def append(self, signed: Signed) -> tuple[str, Value]:
            """Log the document with the signer's time instead of the leader's."""
            command = issue_command(signed, signed.document.issued_at)
            result = (await self.raft.propose(Request(signed.document.request, 0, command))).result
            assert isinstance(result, tuple)
            return result


class _SingleCheckLedger(Ledger):
    """Checks for revocation only before an entry is proposed."""

    def is_revoked(self, issuer: str, index: int) -> bool:
        return index == 1 << 62 and super().is_revoked(issuer, index)


class KeyCheckedBeforeSigning(CivicTrust):
    """The leader checks the key when a request arrives, but the ledger does not check it again when applying the entry.

    A document that is in flight during the revocation is accepted after it.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node whose ledger skips the second check."""

        ledger_class = _SingleCheckLedger


class _RevocationDroppingLedger(Ledger):
    """Omits revocations from its snapshots."""

    def kept_revocations(self) -> dict[str, int]:
        return {}


class RevocationsNotInSnapshot(CivicTrust):
    """Snapshots omit the revoked keys.

    A node that restarts after log compaction accepts a revoked key again.

    Minimal trigger: 2 actions (a key is stolen and revoked; all nodes lose power).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node whose snapshots omit revocations."""

        ledger_class = _RevocationDroppingLedger


class _UnsavedSessions(SessionTable):
    """A session table that is omitted from snapshots."""

    def rows(self) -> tuple[tuple[str, int, Value], ...]:
        return ()


class SessionsNotInSnapshot(CivicTrust):
    """Snapshots omit the session table, and the ledger does not detect duplicates either.

    A request that is retried after a restart takes effect twice.

    Minimal trigger: 3 actions (issue; the leader crashes before it answers; the others restart from their snapshots).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """A node whose snapshots omit sessions."""

        class raft_class(RaftNode):  # noqa: N801
            """A Raft node whose snapshots omit sessions."""

            session_class = _UnsavedSessions

        class ledger_class(Ledger):  # noqa: N801
            """A ledger that treats every entry as new."""

            def find(self, request: str) -> None:
                """Never find a request."""

            def repeated(self, entry: object) -> None:
                """Never detect a duplicate."""


class _CompactFirstStorage(RaftStorage):
    """Compacts the log before it writes the snapshot."""

    async def save_snapshot(self, persist: Persist, snapshot: Snapshot) -> None:
        await self.cut_log(persist)
        await self.write_snapshot(snapshot)


class LogCutBeforeSnapshot(CivicTrust):
    """The log is compacted before the snapshot that replaces it is durable.

    A node that crashes in between has neither the entries nor the snapshot.

    Minimal trigger: 2 actions (issue; a node crashes while it writes a snapshot).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node that compacts its log first."""

        storage_class = _CompactFirstStorage


class _SuccessorRenamingAdministration(Administration):
    """Gives a successor a different request name in each term."""

    async def reissue(self, digest: str) -> Value:
        """Issue a successor without checking for an existing one."""
        await self._node.read_barrier()
        entry = self._node.ledger.entry(digest)
        content = None if entry is None else await self._node.archive.fetch_content(digest)
        if content is None:
            return "retry", "the document is not here"
        document = parse_signed(content).document
        key = self._node.ledger.active_key(document.issuer)
        if key is None:
            return "rejected", f"{document.issuer} has no key"
        successor = msgspec.structs.replace(document.make_successor(key), request=f"reissue/{digest}/{self._node.raft.core.term}")
        return await self._node.issue_signed(issue_document(successor, self._node.keys.secrets[key]))


class SecondSuccessor(CivicTrust):
    """Retrying a reissue gives a suspect document a second successor.

    Each leader picks its own name for the successor.  If the operator gets no answer and asks the next leader, two documents replace one.

    Minimal trigger: 3 actions (a key is stolen; issue; the leader crashes before it answers the reissue).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """A node that does not deduplicate successors."""

        administration_class = _SuccessorRenamingAdministration

        class ledger_class(Ledger):  # noqa: N801
            """A ledger that deduplicates by request name only."""

            def successor(self, digest: str) -> None:
                """Never find a successor."""


class CheckpointBeforeLeaves(CivicTrust):
    """The transparency log publishes a checkpoint before its leaves are durable.

    After a power loss, the log has fewer leaves than it published.

    Minimal trigger: 2 actions (issue; the log's host loses power).
    """

    minimal: ClassVar[int] = 2

    class log(TransparencyLog):  # noqa: N801
        """A log that never syncs."""

        async def sync(self) -> None:
            """Skip the fsync."""


class SecondLeafAfterCrash(CivicTrust):
    """The transparency log detects repeated submissions with an in-memory table that is not rebuilt after a crash.

    A document that is resubmitted after a restart gets a second leaf.

    Minimal trigger: 2 actions (issue; the log's host crashes before it answers).
    """

    minimal: ClassVar[int] = 2

    class log(TransparencyLog):  # noqa: N801
        """A log whose duplicate filter is lost in a crash."""

        async def recover(self) -> None:
            """Recover with an empty duplicate filter."""
            await super().recover()
            self._known: set[bytes] = set()

        def without_leaf(self, digests: object) -> tuple[bytes, ...]:
            """Return the digests not seen since the last start."""
            assert isinstance(digests, tuple | list)
            fresh = tuple(digest for digest in dict.fromkeys(digests) if digest not in self._known)
            self._known.update(fresh)
            return fresh


class _TheftTimeIgnoringLedger(Ledger):
    """Maps the time of a theft to the current index."""

    def index_at(self, time: float) -> int | None:
        return self.index if super().index_at(time) is not None else None


class ForgedStaysValid(CivicTrust):
    """Documents are suspect from a key's revocation on, not from its theft on.

    A revoked key signs nothing, so no document ever becomes suspect.  The thief's documents stay valid.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node that ignores the time of the theft."""

        ledger_class = _TheftTimeIgnoringLedger


class CopiesNotFetched(CivicTrust):
    """A node that restores a snapshot does not fetch the documents that it lacks.

    Only replayed log entries trigger a fetch.  The gap goes unnoticed until this node leads or the others lose their copies.

    Minimal trigger: 2 actions (issue; a node is down meanwhile, and the others compact their logs).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node that fetches nothing after a snapshot."""

        async def restore(self, index: int, data: bytes) -> None:
            """Restore the ledger, then forget which documents are missing."""
            await super().restore(index, data)
            self.archive.absent.clear()


class _LatestTreeLogState(LogState):
    """Builds inclusion proofs against the latest tree."""

    def receipt(self, digest: bytes) -> bytes | None:
        receipt = super().receipt(digest)
        if receipt is None:
            return None
        old = Receipt.decode(receipt)
        return msgspec.structs.replace(old, proof=self.tree.inclusion_proof(old.index, self.published_size)).encode()


class ReceiptOverLaterTree(CivicTrust):
    """A receipt combines the first checkpoint that covered its document with a proof for the latest checkpoint.

    The two match until the next checkpoint is published.  Then every earlier document's receipt fails to verify.

    Minimal trigger: 2 actions (issue; issue again when the first is anchored).
    """

    minimal: ClassVar[int] = 2

    class log(TransparencyLog):  # noqa: N801
        """A log that returns mismatched receipts."""

        state_class = _LatestTreeLogState


class FullLogIgnored(CivicTrust):
    """The transparency log accepts a submission although writing it to disk failed.

    The new leaves exist only in memory, so the tree shrinks after a restart.

    Minimal trigger: 3 actions (the log's disk fills up; issue; the log's host crashes after publishing the leaf).
    """

    minimal: ClassVar[int] = 3

    class log(TransparencyLog):  # noqa: N801
        """A log that ignores write errors."""

        async def keep(self, record: bytes) -> bool:
            """Report success even if the write failed."""
            await super().keep(record)
            return True


class NameReuseAcknowledged(CivicTrust):
    """A request with a known name is acknowledged without comparing the documents.

    A second client that picks the same name is told that its document was issued, but it was not.

    Minimal trigger: 2 actions (claim a name; claim it for another document).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node that treats every known name as a retry."""

        async def confirm(self, document: Document, outcome: tuple[str, Value]) -> tuple[str, Value]:  # noqa: ARG002
            """Return the ledger's answer unchecked."""
            return outcome


class OlderKeyResumes(CivicTrust):
    """Revoking the active key reactivates its predecessor, if that key is still in its overlap.

    If both keys were in the same stolen backup, the thief can keep signing.

    Minimal trigger: 2 actions (rotate with an overlap; revoke the new key).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node that logs only version 1 revocations, which can reactivate an older key."""

        class administration_class(Administration):  # noqa: N801
            """Does not check whether an older key is still valid."""

            def command_name(self, name: str, key: str) -> str:  # noqa: ARG002
                """Return the version 1 command."""
                return name


class FutureTheftAccepted(CivicTrust):
    """A revocation may date the theft in the future.

    An operator east of Greenwich types the local time as UTC.  The key is revoked, and everything that the thief signed stays valid.

    Minimal trigger: 1 action (revoke with a time in the future).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """A node that accepts any time of theft."""

        class administration_class(Administration):  # noqa: N801
            """Does not compare the time of the theft with the leader's clock."""

            async def reject_future(self, since: float) -> None:
                """Reject nothing."""


class KeyNameIsSession(CivicTrust):
    """The Raft session name of a rotation omits the public key.

    A later rotation that reuses the key's name gets the first result from the session table.  It is acknowledged but changes nothing.

    Minimal trigger: 2 actions (rotate; rotate to a key of the same name).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """A node whose rotations can share a session."""

        class administration_class(Administration):  # noqa: N801
            """Leaves the public key out of the session."""

            def session_name(self, action: str, key: str, public: bytes) -> str:  # noqa: ARG002
                """Return a name that different requests share."""
                return f"{action} {key}"
