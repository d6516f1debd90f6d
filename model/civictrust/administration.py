"""Operator requests: key changes, membership changes, reissuing and checkpoints.

Every change is a log entry, so it takes effect at the same index on all nodes and is safe to retry.

Raft answers a repeated session with its first result, whatever the command is.  A session name must therefore include everything that
distinguishes one request from another.  Otherwise a different request would be acknowledged but never applied.
"""

from collections.abc import Awaitable, Callable
from typing import Protocol

import trio

from ...properties.history import Value
from ..raft import MembershipError, RaftNode, Request
from .archive import Archive
from .document import DocumentVerdict, Signed, issue_document, parse_signed
from .health import MAX_SKEW, RefusedError, wall_clock
from .keys import KeyRing, public_of, rotation_marker
from .ledger import Ledger

__all__ = ["FUTURE", "UNFINISHED", "AdministeredNode", "Administration"]

FUTURE = "the time of the theft is in the future"
"""The prefix of the rejection message for a revocation dated in the future."""

UNFINISHED = "the keys from before the rotation of the secrets must be revoked first; run: civictrust secrets finish"

SESSION_NUMBER = 1
"""The request number of these sessions.  It separates them from client-named sessions in old logs, which use 0."""

PATIENCE = 2.0
"""Seconds that a membership change waits for nodes to fetch missing documents."""


class AdministeredNode(Protocol):
    """The parts of a node that `Administration` uses."""

    raft: RaftNode
    keys: KeyRing
    archive: Archive

    @property
    def ledger(self) -> Ledger:
        """The node's ledger."""
        ...

    def is_leader(self) -> bool:
        """Return True if this node believes that it is the leader."""
        ...

    def time(self) -> float:
        """Return the timestamp for a new log entry, in seconds."""
        ...

    async def read_barrier(self) -> None:
        """Wait until the ledger includes everything committed before this call."""
        ...

    async def issue_signed(self, signed: Signed) -> tuple[str, Value]:
        """Store and log a signed document."""
        ...


class Administration:
    """Handles operator requests on the leader."""

    def __init__(self, node: AdministeredNode) -> None:
        self._node = node

    def find_handler(self, body: Value) -> Callable[[], Awaitable[Value]] | None:
        """Return an async function that handles `body`, or None if it is not an operator request."""
        match body:
            case ("revoke", str(key)):
                return lambda: self.revoke(key)
            case ("revoke", str(key), int() | float() as since):
                return lambda: self.revoke(key, float(since))
            case ("suspect", str(key), int(index)):
                return lambda: self._log(f"suspect {key!r} from {index}", ("suspect/3", key, index))
            case ("reserve-name", str(key)):
                return lambda: self.reserve_name(key)
            case ("reserved-names",):
                return lambda: self._read_ledger(lambda ledger: ("names", ledger.reserved_names()))
            case ("retired-keys",):
                return lambda: self._read_ledger(lambda ledger: ("names", ledger.retired_keys(self._node.keys)))
            case ("replace-key", str(key), int() | float() as since, str(new), bytes(secret)):
                return lambda: self.replace_key(key, float(since), new, secret)
            case ("register", str(issuer), str(key), bytes(secret)):
                return lambda: self.register(issuer, key, secret)
            case ("rotate", str(issuer), str(key), bytes(secret), int() | float() as overlap):
                return lambda: self.rotate(issuer, key, secret, float(overlap))
            case ("reissue", str(digest)):
                return lambda: self.reissue(digest)
            case ("keys",):
                return lambda: self._read_ledger(lambda ledger: ledger.keys())
            case ("documents", str(key)):
                return lambda: self._read_ledger(lambda ledger: ledger.documents(key))
            case ("entries", str(key)):
                return lambda: self._read_ledger(lambda ledger: _list_dated_documents(ledger, key))
            case ("key-use",):
                return lambda: self._read_ledger(lambda ledger: tuple(map(tuple, ledger.summarize_key_use())))
            case ("add-member", str(name)):
                return lambda: self.change_members(add=name)
            case ("remove-member", str(name)):
                return lambda: self.change_members(remove=name)
            case ("replace-member", str(name)):
                return lambda: self.make_room_for(name)
            case ("snapshot",):
                return self.snapshot
        return None

    async def require_finished_rotation(self, body: Value) -> None:
        """Raise `RefusedError` for a request that signs or accepts a document while the ledger may still trust stolen keys.

        The ring comes from the configuration and the marker from the ledger, so restoring an older checkpoint brings the refusal back.
        """
        marker = rotation_marker(self._node.keys.registrar_public)
        match body:
            case ("issue" | "submit" | "reissue" | "bundle", *_) if marker not in self._node.ledger.revocations:
                await self._node.read_barrier()
                if marker not in self._node.ledger.revocations:
                    raise RefusedError(UNFINISHED)

    async def revoke(self, key: str, since: float | None = None) -> Value:
        """Revoke a key.  Its documents from `since` (Unix time) on become suspect."""
        if self._node.ledger.key(key) is None:
            await self._node.read_barrier()
            if self._node.ledger.key(key) is None:
                return "rejected", f"unknown key {key}"
        name = self.command_name("revoke", key)
        if since is None:
            return await self._log(f"revoke {key!r}", (name, key))
        return await self.reject_future(since) or await self._log(f"revoke {key!r} since {since}", (name, key, since))

    async def reserve_name(self, key: str) -> Value:
        """Revoke a name that no key has, so that no key can ever get it."""
        await self._node.read_barrier()
        if self._node.ledger.key(key) is not None:
            return "rejected", f"there is a key {key}"
        return await self._log(f"reserve {key!r}", ("revoke/2", key))

    def command_name(self, name: str, key: str) -> str:
        """Return the log command for `name`, which is `revoke` or `replace`.

        Version 1 of these commands can reactivate an older key of the issuer.  If that could happen for `key`, return version 2, such as
        `revoke/2`.
        """
        return f"{name}/2" if self._node.ledger.needs_version_2(key) else name

    async def reject_future(self, since: float) -> Value:
        """Return a rejection if `since` is ahead of the leader's clock, or None.  Such a revocation would make no document suspect."""
        if since <= max(wall_clock(), self._node.ledger.time) + MAX_SKEW:
            return None
        await self._node.read_barrier()  # Only the leader's clock counts.
        return "rejected", f"{FUTURE}, {since - wall_clock():.0f} s ahead of the leader's clock; check both clocks and give an earlier time"

    def session_name(self, action: str, key: str, public: bytes) -> str:
        """Return the session name for a request that adds a key.  Each request has a new secret, so the public key identifies it."""
        return f"{action} {key!r} {public.hex()}"

    async def replace_key(self, key: str, since: float, new: str, secret: bytes) -> Value:
        """Revoke a stolen key and activate a new one, in a single log entry."""
        try:
            public, sealed = public_of(secret), self._node.keys.seal(new, secret)
        except ValueError as error:
            return "rejected", str(error)
        command = (self.command_name("replace", key), key, since, new, public, sealed, self._node.time())
        return await self.reject_future(since) or await self._log(self.session_name(f"replace {key!r} since {since}", new, public), command)

    async def register(self, issuer: str, key: str, secret: bytes) -> Value:
        """Add a key for an issuer that has no active key."""
        try:
            command = ("register", key, issuer, public_of(secret), self._node.keys.seal(key, secret), self._node.time())
        except ValueError as error:
            return "rejected", str(error)
        return await self._log(self.session_name(f"register {issuer!r}", key, public_of(secret)), command)

    async def rotate(self, issuer: str, key: str, secret: bytes, overlap: float) -> Value:
        """Give an issuer a new active key.  The previous key is accepted for `overlap` more seconds."""
        try:
            command = ("rotate", issuer, key, public_of(secret), self._node.keys.seal(key, secret), overlap, self._node.time())
        except ValueError as error:
            return "rejected", str(error)
        return await self._log(self.session_name(f"rotate {issuer!r}", key, public_of(secret)), command)

    async def reissue(self, digest: str) -> Value:
        """Issue the successor of a suspect document with the issuer's active key.  A document has at most one successor.

        If the successor exists and is suspect too, reissue the successor instead.
        """
        await self._node.read_barrier()
        ledger = self._node.ledger
        entry = ledger.entry(digest)
        if entry is None:
            return "rejected", f"there is no document {digest[:16]}"
        before = ledger.successor(digest)
        if before is not None:
            return await self.reissue(before.digest) if ledger.verdict(before) is DocumentVerdict.SUSPECT else ("issued", before.index)
        if ledger.verdict(entry) is not DocumentVerdict.SUSPECT:
            return "rejected", f"document {digest[:16]} is not suspect, so it stays as it is"
        content = await self._node.archive.fetch_content(digest)
        if content is None:
            return "retry", f"no node that answers has document {digest[:16]}"
        document = parse_signed(content).document
        key = ledger.active_key(document.issuer)
        if key is None:
            return "rejected", f"{document.issuer} has no key that counts; register one first"
        successor = document.make_successor(key)
        outcome = await self._node.issue_signed(issue_document(successor, self._node.keys.secrets[key]))
        taken = self._node.ledger.find(successor.request)
        if taken is not None and taken.replaces != digest:  # Earlier releases let clients use this name.
            return "rejected", f"the name of its successor belongs to the document at index {taken.index}; issue its subject anew"
        return outcome

    async def change_members(self, add: str | None = None, remove: str | None = None) -> Value:
        """Add or remove one node.

        A new node has no documents yet, so several quick changes could leave a document on only a minority.  A change therefore waits until
        a majority has every document.  The wait is bounded, because the change may be replacing the nodes that lack them.
        """
        raft = self._node.raft
        with trio.move_on_after(PATIENCE):
            while self._node.is_leader() and not await self._node.archive.is_safe(raft.members, raft.core.membership.index):  # noqa: ASYNC110
                await trio.sleep(0.05)
        try:
            await self._node.raft.change_members(add=add, remove=remove)
        except MembershipError as error:
            return "rejected", str(error)
        return "members", self._node.raft.members

    async def make_room_for(self, name: str) -> Value:
        """Remove a node that lost its log, so that it can rejoin as a new member."""
        await self._node.read_barrier()
        if name not in self._node.raft.members:
            return "members", self._node.raft.members
        return await self.change_members(remove=name)

    async def snapshot(self) -> Value:
        """Return an encoded Raft snapshot of the current state, for a checkpoint."""
        await self._node.read_barrier()
        return "snapshot", (await self._node.raft.take_snapshot()).encode()

    async def _log(self, request: str, command: tuple[Value, ...]) -> Value:
        return (await self._node.raft.propose(Request(request, SESSION_NUMBER, command))).result

    async def _read_ledger(self, question: Callable[[Ledger], Value]) -> Value:
        await self._node.read_barrier()
        return question(self._node.ledger)


def _list_dated_documents(ledger: Ledger, key: str) -> Value:
    """Return the rows of `Ledger.documents`, each followed by the ledger's time at its index and whether that is known to have stalled."""
    times = {entry.index: entry.time for entry in ledger.entries}
    return tuple((*row, times[row[3]], row[3] in ledger.stalled) for row in ledger.documents(key))
