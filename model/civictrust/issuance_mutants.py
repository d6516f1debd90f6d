"""Planted bugs of issuing, keys, snapshots and the transparency log; `mutants.py` has those of Raft and the store, and says how they
work."""

from __future__ import annotations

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
    """A document is acknowledged with its log index as soon as the leader has appended it, before a majority has.

    The index is known at once, so why should the client wait?  If the leader dies then, its successor gives the index to another document.

    Minimal trigger: 2 actions (issue; the leader dies before it sends the entry).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801  # the attribute that it overrides
        """Answers with the place of the entry."""

        async def append(self, signed: Signed) -> tuple[str, Value]:
            """Does not wait."""
            command = Request(signed.document.request, 0, issue_command(signed, self.time()))
            place = self.raft.core.propose(trio.current_time(), command)
            return ("retry", "no leader") if place is None else ("issued", place[0])

        async def conclude(self, signed: Signed, outcome: tuple[str, Value]) -> tuple[str, Value]:
            """The document stays, since it is as good as committed."""
            await self.intents.end(signed.digest, "committed")
            return outcome


class _OwnOpinion(Administration):
    """Revokes in memory."""

    async def _log(self, request: str, command: tuple[Value, ...]) -> Value:
        if not str(command[0]).startswith(("revoke", "replace")):
            return await super()._log(request, command)
        await self._node.read_barrier()
        return self._node.ledger.apply(self._node.raft.applied, command)


class RevocationOnLeaderOnly(CivicTrust):
    """A revocation takes effect on the leader at once, and nowhere else.

    It had to be fast, so it went around the log.  The next leader accepts the stolen key again.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """With the hasty revocation."""

        administration_class = _OwnOpinion


class _ClaimedTime(Ledger):
    """Judges a signature by the time that it claims."""

    def place(self, index: int, at: float) -> int:
        """Where the log was at that time."""
        found = self.index_at(at)
        return index if found is None else found

    def objection(self, signed: Signed) -> str | None:
        """None for what is older than the revocation, as it says itself."""
        document = signed.document
        return self.refusal(document.signer, signed.digest, signed.signature, self.place(1 << 62, document.issued_at))


class SignerTimeTrusted(CivicTrust):
    """Whether a key counted is decided by the time at which a document says that it was signed.

    Documents from before the theft should stay valid, and each says when it was signed.  So does the thief's.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """Passes the claim on."""

        ledger_class = _ClaimedTime

        async def append(self, signed: Signed) -> tuple[str, Value]:
            """With the signer's time instead of the leader's."""
            command = issue_command(signed, signed.document.issued_at)
            result = (await self.raft.propose(Request(signed.document.request, 0, command))).result
            assert isinstance(result, tuple)
            return result


class _CheckedOnce(Ledger):
    """Believes that the leader has looked."""

    def is_revoked(self, issuer: str, index: int) -> bool:
        return index == 1 << 62 and super().is_revoked(issuer, index)


class KeyCheckedBeforeSigning(CivicTrust):
    """The leader checks the key when a request comes, and nobody checks it again when the entry takes its place in the log.

    Checking twice looked like waste.  What was under way when the key was revoked gets its place behind the revocation.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """With the trusting ledger."""

        ledger_class = _CheckedOnce


class _Forgiving(Ledger):
    """Its snapshots know no revocations."""

    def kept_revocations(self) -> dict[str, int]:
        return {}


class RevocationsNotInSnapshot(CivicTrust):
    """A node that begins with a snapshot has forgotten which keys were revoked.

    The field was added to the ledger, and not to its snapshot.  Nothing is wrong until the log has been compacted and the node restarts.

    Minimal trigger: 2 actions (a key is stolen and revoked; all nodes lose power).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """With the forgiving ledger."""

        ledger_class = _Forgiving


class _FreshSessions(SessionTable):
    """Is left out of snapshots."""

    def rows(self) -> tuple[tuple[str, int, Value], ...]:
        return ()


class SessionsNotInSnapshot(CivicTrust):
    """The table of requests that have taken effect is missing from the snapshot, and the ledger does not look either.

    A request that is repeated after a restart is carried out again.

    Minimal trigger: 3 actions (issue; the leader dies before it answers; the others restart from their snapshots).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """With sessions that a snapshot forgets."""

        class raft_class(RaftNode):  # noqa: N801
            """With such sessions."""

            session_class = _FreshSessions

        class ledger_class(Ledger):  # noqa: N801
            """Takes every entry for a new one."""

            def find(self, request: str) -> None:
                """Nothing is known."""

            def repeated(self, entry: object) -> None:
                """Nothing is repeated."""


class _CutFirst(RaftStorage):
    """Cuts the log, then writes what replaces it."""

    async def save_snapshot(self, persist: Persist, snapshot: Snapshot) -> None:
        await self.cut_log(persist)
        await self.write_snapshot(snapshot)


class LogCutBeforeSnapshot(CivicTrust):
    """The log is cut before the snapshot that replaces it is durable.

    Disks were full, so the order was changed to make room first.  A node that dies in between has neither.

    Minimal trigger: 2 actions (issue; a node dies while it writes a snapshot).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """With the hasty storage."""

        storage_class = _CutFirst


class _Renaming(Administration):
    """Gives each successor a name of its own."""

    async def reissue(self, digest: str) -> Value:
        """Whoever is asked makes another document."""
        await self._node.read_barrier()
        entry = self._node.ledger.entry(digest)
        content = None if entry is None else await self._node.archive.content(digest)
        if content is None:
            return "retry", "the document is not here"
        document = parse_signed(content).document
        key = self._node.ledger.active_key(document.issuer)
        if key is None:
            return "rejected", f"{document.issuer} has no key"
        successor = msgspec.structs.replace(document.successor(key), request=f"reissue/{digest}/{self._node.raft.core.term}")
        return await self._node.issue_signed(issue_document(successor, self._node.keys.secrets[key]))


class SecondSuccessor(CivicTrust):
    """A suspect document that is issued anew gets a second successor if the request is repeated.

    Each attempt makes a document with a serial number of its own.  The operator got no answer and asked the next leader: now two documents
    replace one.

    Minimal trigger: 3 actions (a key is stolen; issue; the leader dies before it answers that the document was issued anew).
    """

    minimal: ClassVar[int] = 3

    class node(CivicTrustNode):  # noqa: N801
        """With successors that are never the same."""

        administration_class = _Renaming

        class ledger_class(Ledger):  # noqa: N801
            """Knows requests only."""

            def successor(self, digest: str) -> None:
                """Nobody asks."""


class CheckpointBeforeLeaves(CivicTrust):
    """The transparency log signs and publishes a checkpoint whose leaves are not durable yet.

    Signing is quick and syncing is not.  After a power loss the log has fewer leaves than it has promised to the world.

    Minimal trigger: 2 actions (issue; the log's host loses power).
    """

    minimal: ClassVar[int] = 2

    class log(TransparencyLog):  # noqa: N801
        """Leaves syncing to the operating system."""

        async def sync(self) -> None:
            """Some day."""


class SecondLeafAfterCrash(CivicTrust):
    """The transparency log forgets with a crash which documents it has, though it keeps them.

    Repeated submissions were filtered by a table in memory.  After a restart a document that is submitted again stands in the log twice.

    Minimal trigger: 2 actions (issue; the log's host dies before it answers).
    """

    minimal: ClassVar[int] = 2

    class log(TransparencyLog):  # noqa: N801
        """With a table that does not survive."""

        async def recover(self) -> None:
            """Begins with an empty table."""
            await super().recover()
            self._known: set[bytes] = set()

        def without_leaf(self, digests: object) -> tuple[bytes, ...]:
            """Those that this table does not have."""
            assert isinstance(digests, tuple | list)
            fresh = tuple(digest for digest in dict.fromkeys(digests) if digest not in self._known)
            self._known.update(fresh)
            return fresh


class _FromNowOn(Ledger):
    """Looks for the place of a theft, and finds the present one."""

    def index_at(self, time: float) -> int | None:
        return self.index if super().index_at(time) is not None else None


class ForgedStaysValid(CivicTrust):
    """Documents are suspect from a key's revocation on, not from its theft on.

    After that nothing can be signed with the key anyway, so the list of suspect documents is always empty, which everybody took for good
    news.  What the thief had issued meanwhile counts for ever.

    Minimal trigger: 1 action (a key is stolen and revoked).
    """

    minimal: ClassVar[int] = 1

    class node(CivicTrustNode):  # noqa: N801
        """With the late cut."""

        ledger_class = _FromNowOn


class CopiesNotFetched(CivicTrust):
    """A node that begins with a snapshot does not ask for the documents that it lacks.

    Whoever replays the log meets each document and fetches it.  Who gets a snapshot meets none.  All goes well until this node leads, or
    the others lose their copies.

    Minimal trigger: 2 actions (issue; a node is down meanwhile, and the others cut their logs).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """Content with the snapshot."""

        async def restore(self, index: int, data: bytes) -> None:
            """The ledger, and no documents."""
            await super().restore(index, data)
            self.archive.absent.clear()


class _PresentTree(LogState):
    """Proves a leaf's place in the tree as it is now."""

    def receipt(self, digest: bytes) -> bytes | None:
        receipt = super().receipt(digest)
        if receipt is None:
            return None
        old = Receipt.decode(receipt)
        return msgspec.structs.replace(old, proof=self.tree.inclusion_proof(old.index, self.published)).encode()


class ReceiptOverLaterTree(CivicTrust):
    """A receipt has the checkpoint that first covered its document, and a proof for the latest one.

    With a single checkpoint the two are the same, as in every test that somebody writes by hand.  With the next one all earlier receipts
    are worthless.

    Minimal trigger: 2 actions (issue; issue again when the first is anchored).
    """

    minimal: ClassVar[int] = 2

    class log(TransparencyLog):  # noqa: N801
        """With the mixed receipts."""

        state_class = _PresentTree


class FullLogIgnored(CivicTrust):
    """When its disk takes nothing, the transparency log accepts the submission all the same.

    The error is caught and logged, as errors are.  The tree has leaves then that no disk has, and is shorter after a restart.

    Minimal trigger: 3 actions (the disk of the log's host is full; issue; that host dies when it has published the leaf).
    """

    minimal: ClassVar[int] = 3

    class log(TransparencyLog):  # noqa: N801
        """With the caught error."""

        async def keep(self, record: bytes) -> bool:
            """Whether or not it was kept."""
            await super().keep(record)
            return True


class NameReuseAcknowledged(CivicTrust):
    """A request whose name is known is acknowledged without a look at its document.

    A known name was taken to mean a retry.  A second client that picks the same name is told that its document is issued, and it is not.

    Minimal trigger: 2 actions (claim a name; claim it for another document).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """Compares no documents."""

        async def confirm(self, document: Document, outcome: tuple[str, Value]) -> tuple[str, Value]:  # noqa: ARG002
            """Return the ledger's answer unchecked."""
            return outcome


class OlderKeyResumes(CivicTrust):
    """Revoking the active key makes its predecessor active again, if that is still in its overlap.

    The issuer was meant to always have a key.  But both keys are in the same stolen backup, so the thief can go on signing.

    Minimal trigger: 2 actions (rotate with an overlap; revoke the new key).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """Logs version 1 revocations only."""

        class administration_class(Administration):  # noqa: N801
            """Ignores keys in their overlap."""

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
        """Accepts any time."""

        class administration_class(Administration):  # noqa: N801
            """Never looks at the clock."""

            async def reject_future(self, since: float) -> None:
                """Reject nothing."""


class KeyNameIsSession(CivicTrust):
    """The Raft session of a rotation is named after the new key only.

    A later rotation that picks the same name gets the first one's answer from the session table.  It is acknowledged and changes nothing.

    Minimal trigger: 2 actions (rotate; rotate to a key of the same name).
    """

    minimal: ClassVar[int] = 2

    class node(CivicTrustNode):  # noqa: N801
        """Confuses rotations."""

        class administration_class(Administration):  # noqa: N801
            """Leaves the public key out of the session."""

            def session_name(self, action: str, key: str, public: bytes) -> str:  # noqa: ARG002
                """Return a name that different requests share."""
                return f"{action} {key}"
