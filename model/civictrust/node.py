"""A CivicTrust node, which issues, stores and serves documents.

The leader issues a document in seven steps, with a kill point after each of the first six:

1. Compute the canonical form and the digest.
2. Write a durable intent.
3. Sign the digest.
4. Store the document on a majority of nodes, including this one.
5. Commit the entry to the replicated log.
6. End the intent.
7. Acknowledge the request.

So every logged document is on a majority of disks, and every acknowledged document is logged.  A client may retry with any leader, because
the ledger applies each request name once.  Reusing a name for another document is rejected.  The leader later anchors the document in the
transparency log (`anchoring.py`).

Requests are tuples of plain values, listed in `_compute_reply` and in `administration.py`.  Any request may get one of these replies:

=================================  ==================================================================================
reply                              meaning
=================================  ==================================================================================
`("rejected", why)`                The request is invalid, and retrying will not help.
`("redirect", leader)`             Nothing happened.  Ask `leader`, or any node if it is None.
`("retry", why)`                   The outcome is unknown.  A retry is safe.
`("PARTITION_MINORITY", why)`      Nothing happened.  This node cannot reach a majority.
`("refused", why)`                 Nothing happened.  This node cannot accept the request now.
=================================  ==================================================================================
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import zip_longest

import trio

from ...properties.history import Value
from ...sim.host import Host, Message, Program
from ..raft import Config, LeadershipLostError, NotLeaderError, RaftNode, RaftStorage, Request
from ..raft.config import SNAPSHOT_CHUNK
from ..wal import WalCorruptionError
from .administration import Administration
from .anchoring import Anchoring
from .archive import Archive
from .damaged import DamagedNode, is_joining, strip_advice
from .disk_errors import describe_disk_error, wait_for_disk
from .document import Document, Signed, digest_of, issue_document, parse_signed
from .health import Health, RefusedError, wall_clock
from .intents import IntentLog
from .keys import KeyRing, verify
from .ledger import COMMANDS_VERSION, NEWEST_COMMANDS, RESERVED, Entry, Ledger
from .recovery import issue_command, recover_partial_issuances, session_of
from .store import ContentStore
from .verification import make_bundle

__all__ = ["CivicTrustNode", "program"]

SWEEP = 0.5
"""Seconds between sweeps for partial issuances and missing documents."""

CLOCKS = 4
"""The number of sweeps between clock comparisons."""

LOCAL = frozenset({"status", "state-hash", "inventory", "store", "contents", "pieces", "clock", "clock-and-version", "recover", "receipt"})
"""Requests that a node answers without a majority."""


class CivicTrustNode:
    """One CivicTrust node.  Its component classes are attributes, so that a subclass can replace them.

    `log_key` is the public key of the transparency log on the host `log`.  Without it, nothing is anchored.  A `joining` node with an empty
    disk waits to be added to the cluster.  A `replaced` node asks to be added.
    """

    raft_class: type[RaftNode] = RaftNode
    storage_class: type[RaftStorage] = RaftStorage
    ledger_class: type[Ledger] = Ledger
    store_class: type[ContentStore] = ContentStore
    administration_class: type[Administration] = Administration

    def __init__(self, host: Host, keys: KeyRing, log_key: bytes | None = None, *, joining: bool = False, replaced: bool = False) -> None:
        self.host = host
        self._replaced = replaced
        self.keys = keys.copy_for_node()
        self._first_keys = keys.public
        self.health = Health(host)
        self.ledger = self.ledger_class(keys.public)
        self.store = self.store_class(host.disk)
        self.intents = IntentLog(host.disk)
        self.archive = Archive(host, self.store, self._is_signed)
        self.policy = str(host.settings.get("policy", "complete"))
        self.raft = self.raft_class(
            host, self, storage=self.storage_class(host.disk), config=self.raft_config(), joining=joining or replaced
        )
        self.administration = self.administration_class(self)
        self.anchoring = None if log_key is None else Anchoring(host, log_key, leads=self.is_leader, propose=self._propose_quietly)
        self._issuing: dict[str, int] = {}

    def raft_config(self) -> Config:
        """Build the Raft configuration from the host's settings."""
        settings = self.host.settings
        return Config(
            append_batch=int(settings.get("batch", 64)),  # type: ignore[call-overload]  # a whole number
            election_timeout=(0.15, float(settings.get("election_timeout", 0.3))),  # type: ignore[arg-type]  # seconds
            pre_vote=bool(settings.get("pre_vote", True)),
            snapshot_every=int(settings.get("snapshot_every", 0)),  # type: ignore[call-overload]  # entries
            snapshot_chunk=int(settings.get("snapshot_chunk", SNAPSHOT_CHUNK)),  # type: ignore[call-overload]  # bytes
        )

    # -- lifecycle --------------------------------------------------------------------------------

    async def run(self) -> None:
        """Recover, then serve until killed.

        Raises:
            WalCorruptionError: The Raft log is corrupt or has lost acknowledged entries.
        """
        lost = await self.intents.recover()
        for damage in (*await self.store.rebuild_index(), *([(lost[0], strip_advice(lost[1]))] if lost else [])):
            self.host.observe(damaged=damage)
        await self.raft.recover()
        self.host.observe(state_hash=self.ledger.state_hash)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.raft.run)
            nursery.start_soon(self.archive.copies.run)
            nursery.start_soon(self._run_maintenance)
            if self._replaced:
                nursery.start_soon(self._join_cluster)
            if self.anchoring is not None:
                nursery.start_soon(self.anchoring.run, lambda: self.ledger)
            while not self.raft.core.forgotten:
                message = await self.host.receive()
                if not await self.raft.handle(message):
                    nursery.start_soon(self._answer_request, message)
            nursery.cancel_scope.cancel()
        core = self.raft.core
        lacks = f"raft.wal lacks entry {core.forgotten}, which this node had acknowledged, as the leader says"
        raise WalCorruptionError(f"{lacks}; it ends with entry {core.log.last}")

    async def _join_cluster(self) -> None:
        """Keep asking the peers to add this node until it is a member."""
        while self.host.name not in self.raft.members:
            for peer in self.host.peers:
                with suppress(trio.TooSlowError):
                    await self.host.request(peer, ("add-member", self.host.name), timeout=2.0)
                if self.host.name in self.raft.members:
                    return
            await trio.sleep(SWEEP)

    async def _run_maintenance(self) -> None:
        """Periodically recover partial issuances, fetch missing documents, compare clocks and expire keys."""
        seen: frozenset[str] = frozenset()
        rounds = 0

        def is_busy(digest: str) -> bool:
            # A document that is new since the last sweep may still be in flight, or logged in entries that have not arrived yet.
            return digest in self._issuing or digest not in seen

        while True:
            await trio.sleep(SWEEP)
            rounds += 1
            if self.raft.core.leader is not None:
                await recover_partial_issuances(
                    self.store,
                    self,
                    intents=self.intents,
                    policy=self.policy,
                    busy=is_busy,
                    killpoint=self.host.killpoint,
                    read=self._read_partial,
                    observe=self.host.observe,
                )
            seen = frozenset(self.store.unlogged) | frozenset(intent.digest for intent in self.intents.open_intents)
            await self.intents.flush()
            await self.archive.fetch_absent()
            if rounds % CLOCKS == 0:
                await self.health.compare_clocks()
            deadline = self.ledger.next_deadline()
            if deadline is not None and self.is_leader() and self.time() >= deadline:
                await self._propose_quietly(("clock", self.time()))
            self.health.recheck_overload(len(self.ledger.entries))
            self.health.report_mode(quorum=self.reaches_majority())

    async def _read_partial(self, digest: str) -> Signed | None:
        """Read an unlogged document.  Return None if it is missing or damaged.  A damaged one is quarantined and not refetched."""
        content = await self.archive.read_if_intact(digest)
        if content is None and not self.ledger.has_document(digest):
            self.archive.absent.pop(digest, None)
        return None if content is None else parse_signed(content)

    # -- the state machine ------------------------------------------------------------------------

    async def apply(self, index: int, command: Value) -> Value:
        """Apply a committed command to the ledger, report the change and return the outcome."""
        outcome = self.ledger.apply(index, command)
        assert isinstance(command, tuple)
        match outcome[0]:
            case "issued" if outcome[1] != index:
                self.host.observe(state_hash=self.ledger.state_hash)  # a repeated request
            case "issued":
                replaced = {"replaced": command[6]} if command[6:] and command[6] else {}
                self.host.observe(accepted=(index, *command[1:4]), state_hash=self.ledger.state_hash, **replaced)
                self.archive.mark_absent_if_missing(str(command[3]))
                if self.anchoring is not None:
                    self.anchoring.wake()
            case "revoked" | "replaced":
                self.host.observe(revoked=(command[1], outcome[1]), state_hash=self.ledger.state_hash)
                self.keys.take_all(self.ledger.sealed_secrets())
            case kind:
                self.host.observe(state_hash=self.ledger.state_hash)
                if kind in ("registered", "rotated"):
                    self.keys.take_all(self.ledger.sealed_secrets())
        return outcome

    def snapshot(self) -> bytes:
        """Return the encoded ledger, for a Raft snapshot."""
        return self.ledger.snapshot()

    async def restore(self, index: int, data: bytes) -> None:  # noqa: ARG002  # part of the protocol
        """Replace the ledger with a snapshot, and mark the documents that this node lacks."""
        self.ledger = self.ledger_class.load(self._first_keys, data)
        self.keys.take_all(self.ledger.sealed_secrets())
        self.host.observe(state_hash=self.ledger.state_hash)
        for entry in self.ledger.entries:
            self.archive.mark_absent_if_missing(entry.digest)
        if self.anchoring is not None:
            self.anchoring.wake()

    def _is_signed(self, digest: str, content: bytes) -> bool:
        """Return False if the signature in a logged document's stored content is invalid."""
        entry = self.ledger.entry(digest)
        if entry is None or content.endswith(b'"%b"}' % entry.signature.hex().encode()):
            return True
        key = self.ledger.key(entry.issuer)  # the key's holder may have made a second valid signature
        try:
            return key is not None and verify(key.public, bytes.fromhex(digest), parse_signed(content).signature)
        except ValueError:
            return False

    def is_leader(self) -> bool:
        """Return True if this node believes that it is the leader."""
        return self.raft.core.leader == self.host.name

    def time(self) -> float:
        """Return the timestamp for a new log entry, in seconds.  Use the ledger's time if the local clock disagrees with the peers'."""
        return wall_clock() if self.health.clock_agrees else self.ledger.time

    # -- serving ----------------------------------------------------------------------------------

    async def _answer_request(self, message: Message) -> None:
        """Answer one request of a client or of another node."""
        message.reply(await self.serve(message.body))

    async def serve(self, body: Value) -> Value:
        """Return the reply to a request.  Bad requests and lost leadership become error replies, not exceptions."""
        local = isinstance(body, tuple) and bool(body) and body[0] in LOCAL
        if not local and not self.reaches_majority():
            return self._build_minority_reply()
        try:
            if self.keys.rotated:
                await self.administration.require_finished_rotation(body)
            return await self._compute_reply(body)
        except NotLeaderError as error:
            return ("redirect", error.leader) if self.reaches_majority() else self._build_minority_reply()
        except LeadershipLostError as error:
            return ("retry", str(error))
        except RefusedError as error:
            self.health.report_mode(quorum=self.reaches_majority())
            return ("refused", str(error))

    def reaches_majority(self) -> bool:
        """Return False while this node knows that it cannot reach a majority."""
        return self.raft.has_quorum

    def _build_minority_reply(self) -> Value:
        self.health.report_mode(quorum=False)
        return ("PARTITION_MINORITY", f"{self.host.name} cannot reach a majority of the nodes, so it takes no part in issuing")

    async def _compute_reply(self, body: Value) -> Value:
        match body:
            case ("issue", str(request), str(issuer), str(subject), float(issued_at)):
                with self.health.reserve_memory(len(subject), len(self.ledger.entries)):
                    return await self.issue(Document(request, issuer, subject, issued_at))
            case ("submit", bytes(content)):
                with self.health.reserve_memory(len(content), len(self.ledger.entries)):
                    try:
                        signed = parse_signed(content)
                    except ValueError as error:
                        return ("rejected", str(error))
                    return await self.accept_signed(signed)
            case ("store", *contents):
                return await self.archive.store_from_peer(contents)
            case ("append", str(request), tuple(command)):
                return (await self.raft.propose(Request(request, 0, command))).result
            case ("audit",):
                await self.read_barrier()
                return tuple(entry.request for entry in self.ledger.entries)
            case ("lookup", str(request)):
                await self.read_barrier()
                entry = self.ledger.find(request)
                return None if entry is None else entry.index
            case ("document", str(request)):
                return await self.document(request)
            case ("receipt", str(request)):
                return await self.receipt(request)
            case ("pieces", int(offset), int(limit), *digests):
                return await self.archive.transfer.read_pieces(offset, limit, digests)
            case ("contents", *digests):
                return tuple([await self.archive.read_if_intact(str(digest)) for digest in digests])
            case ("bundle", str(request)):
                return await self.bundle(request)
            case ("inventory",):
                return await self.inventory()
            case ("status",):
                return self.status()
            case ("state-hash",):
                return self.raft.applied, self.ledger.state_hash
            case ("clock",):
                return wall_clock()
            case ("clock-and-version",):
                return wall_clock(), self.ledger.time, NEWEST_COMMANDS
            case ("recover", str(policy)):
                return await self.recover(policy)
        answer = self.administration.find_handler(body)
        return ("rejected", "unknown request") if answer is None else await answer()

    async def read_barrier(self) -> None:
        """Wait until the ledger includes everything committed before this call."""
        await self.raft.read_barrier()

    def status(self) -> tuple[tuple[str, Value], ...]:
        """Return this node's status as (name, value) pairs."""
        core = self.raft.core
        waiting = self.ledger.unanchored_digests() if self.anchoring is not None else ()
        oldest = self.ledger.entry(waiting[0]) if waiting else None
        return (
            ("name", self.host.name),
            ("role", core.role.value),
            ("term", core.term),
            ("leader", core.leader),
            ("members", self.raft.members),
            ("mode", self.health.mode(quorum=self.reaches_majority()).value),
            ("log", core.log.last),
            ("commit", core.commit),
            ("applied", self.raft.applied),
            ("snapshot", core.log.base),
            ("state_hash", self.ledger.state_hash),
            ("documents", len(self.ledger.entries)),
            ("pending", len(self.intents.open_intents)),
            ("absent", len(self.archive.absent)),
            ("anchoring", len(waiting)),
            ("anchoring_seconds", 0.0 if oldest is None else round(self.time() - oldest.time, 3)),
            ("anchoring_failed", self.ledger.count_anchoring_failures()),
            ("anchored_ends", self.ledger.first_and_last_anchored()),
            ("commands_version", COMMANDS_VERSION),
        )

    async def inventory(self) -> Value:
        """Return the digests in the ledger, the digests in the store and the number of open intents.  Reads every document."""
        logged = tuple(sorted(entry.digest for entry in self.ledger.entries))
        return logged, await self.archive.inventory(), len(self.intents.open_intents)

    async def document(self, request: str) -> Value:
        """Return ("document", content) for a request name, or None if the document is unavailable."""
        await self.read_barrier()
        entry = self.ledger.find(request)
        content = None if entry is None else await self.archive.fetch_content(entry.digest)
        return None if content is None else ("document", content)

    async def receipt(self, request: str) -> Value:
        """Return the transparency log's receipt for a request's document, or a reply that says why there is none."""
        entry = self.ledger.find(request)
        if entry is None:
            return "rejected", f"there is no document {request}"
        failure = self.ledger.anchoring_failure(entry.digest)
        if failure is not None:
            return "failed", failure
        if self.anchoring is None or self.ledger.leaf_index(entry.digest) is None:
            return ("pending",)
        receipt = await self.anchoring.receipt(entry.digest)
        return ("retry", "the transparency log does not answer, or has lost the document") if receipt is None else ("anchored", receipt)

    async def bundle(self, request: str) -> Value:
        """Return the offline verification bundle for a request's document.  If it has no receipt, return the reply of `receipt`."""
        await self.read_barrier()
        answer = await self.receipt(request)
        entry = self.ledger.find(request)
        match answer:
            case ("anchored", bytes(receipt)) if entry is not None:
                content = await self.archive.fetch_content(entry.digest)
                if content is None:
                    return "retry", f"no node that answers has the document of {request}"
                return "bundle", make_bundle(parse_signed(content), receipt, self.ledger, self.keys)
        return answer

    async def recover(self, policy: str) -> Value:
        """Resolve this node's partial issuances now, and return the counts."""
        if policy not in ("complete", "rollback"):
            return "rejected", f"there is no policy {policy!r}: it is complete or rollback"
        done = await recover_partial_issuances(
            self.store,
            self,
            intents=self.intents,
            policy=policy,
            busy=self._issuing.__contains__,
            killpoint=self.host.killpoint,
            read=self._read_partial,
            observe=self.host.observe,
        )
        return "recovered", done.completed, done.rolled_back, done.aborted, done.left

    # -- issuing ----------------------------------------------------------------------------------

    async def issue(self, document: Document) -> tuple[str, Value]:
        """Issue a document by the steps in the module docstring."""
        self._require_leadership()
        known = self.known(document.request)
        if known is not None:
            return await self.confirm(document, ("issued", known.index))
        if why := document.check_name():
            return "rejected", why
        outcome: tuple[str, Value] = "rejected", f"unknown issuer {document.issuer}"
        while True:
            key = await self._active_key(document.issuer)
            may_be_keyless = key is None or bool(self.ledger.revocations)  # This spares most requests the search.
            if may_be_keyless and self._was_turned_away(document):
                return await self._reject_keyless(document)
            if key is not None:
                outcome = await self._issue_with_key(key, document.with_signing_key(key))
                if outcome[0] != "rejected" or key == self.ledger.active_key(document.issuer):
                    break  # otherwise the key was replaced meanwhile, so retry with the new one
            elif keys := self.ledger.timeline(document.issuer):
                await self.raft.propose(("abort", _name_attempt(document, keys[-1].key), ""))
            else:
                break
        if outcome[0] == "rejected":
            outcome = await self._abort_and_reject(document.request, outcome)
        return await self.confirm(document, outcome)

    def _was_turned_away(self, document: Document) -> bool:
        """Return True if this attempt was aborted while its issuer had no active key.

        Only the attempt is aborted, so that the client can use the name again once there is a new key.  A duplicate of the attempt that is
        still in flight is not issued with that key, because the client may already have its rejection.
        """
        keys = self.ledger.timeline(document.issuer)
        for key, successor in zip_longest(keys, keys[1:]):
            index = self.ledger.aborted.get(_name_attempt(document, key.key))
            if index is not None and (successor is None or index < successor.introduced):
                return True
        return False

    async def _reject_keyless(self, document: Document) -> tuple[str, Value]:
        """Reject an attempt that was turned away, unless its request was issued meanwhile."""
        entry = self.ledger.find(document.request)
        if entry is not None:
            return await self.confirm(document, ("issued", entry.index))
        return "rejected", f"the key of {document.issuer} is revoked"

    async def confirm(self, document: Document, outcome: tuple[str, Value]) -> tuple[str, Value]:
        """Return `outcome`, or a rejection if it acknowledges a document other than the requested one.

        The ledger answers a known request name with the index of its first document, and it holds only digests.  If the digests differ, the
        first document is read from the store and compared.
        """
        if outcome[0] != "issued":
            return outcome
        entry = self.ledger.find(document.request)
        if entry is None and document.replaces:
            return "rejected", f"document {document.replaces[:16]} has another successor, at index {outcome[1]}"
        if entry is None or entry.digest == digest_of(document.with_signing_key(entry.issuer)):
            return outcome
        content = await self.archive.fetch_content(entry.digest)
        if content is None:
            return "retry", f"no node that answers has the document of {document.request}"
        first = parse_signed(content).document
        if document.is_same_request(first):
            return outcome
        return "rejected", f"the name belongs to another document, which {first.issuer} issued at index {entry.index}; choose another name"

    async def _active_key(self, issuer: str) -> str | None:
        """Return the issuer's active key.  Before returning None, confirm it with a linearizable read."""
        key = self.ledger.active_key(issuer)
        if key is None:
            await self.read_barrier()
            key = self.ledger.active_key(issuer)
        return key

    async def _issue_with_key(self, key: str, document: Document) -> tuple[str, Value]:
        """Issue a document with the given key, by steps 1 to 6 of the module docstring."""
        digest = digest_of(document)
        with self._mark_issuing(digest):
            await self.host.killpoint("after-canonical-form")
            await self.intents.begin(document, digest)
            await self.host.killpoint("after-intent")
            signed = issue_document(document, self.keys.secrets[key])
            await self.host.killpoint("after-signature")
            return await self.store_and_log(signed)

    async def _abort_and_reject(self, request: str, outcome: tuple[str, Value]) -> tuple[str, Value]:
        """Log an abort before rejecting a request, so that a duplicate still in flight cannot be issued later with another key.

        If the request was issued meanwhile, return its index instead of `outcome`.
        """
        aborted = (await self.raft.propose(Request(f"abort {request}", 0, ("abort", request, "")))).result
        entry = self.ledger.find(request)
        return ("issued", entry.index) if aborted == ("rejected", "already issued") and entry is not None else outcome

    def known(self, request: str) -> Entry | None:
        """Return the entry of an already issued request, or None.  This catches most retries."""
        return self.ledger.find(request)

    async def accept_signed(self, signed: Signed) -> tuple[str, Value]:
        """Issue a document that was signed outside the cluster."""
        self._require_leadership()
        why = self.ledger.objection(signed) or (None if self.known(signed.document.request) else signed.document.check_name())
        return await self.confirm(signed.document, await self.issue_signed(signed)) if why is None else ("rejected", why)

    async def issue_signed(self, signed: Signed) -> tuple[str, Value]:
        """Issue an already signed document: write the intent, store the document, log it and end the intent."""
        with self._mark_issuing(signed.digest):
            await self.intents.begin(signed.document, signed.digest)
            return await self.store_and_log(signed)

    async def store_and_log(self, signed: Signed) -> tuple[str, Value]:
        """Store the document, log it and end the intent.  Storing comes first, so that the log never refers to a missing document."""
        if not await self.store_on_majority(signed):
            return ("retry", "the document could not be stored on a majority of nodes")
        await self.host.killpoint("after-cas-store")
        outcome = await self.append(signed)
        await self.host.killpoint("after-log-append")
        return await self.conclude(signed, outcome)

    async def append(self, signed: Signed) -> tuple[str, Value]:
        """Commit the document's entry to the replicated log (step 5)."""
        result = (await self.raft.propose(Request(session_of(signed), 0, issue_command(signed, self.time())))).result
        assert isinstance(result, tuple)
        return result

    async def conclude(self, signed: Signed, outcome: tuple[str, Value]) -> tuple[str, Value]:
        """End the intent (step 6).

        Remove the document from the store if it was rejected, or if its request was meanwhile issued with another key.
        """
        if outcome[0] == "issued" and self.ledger.has_document(signed.digest):
            await self.intents.end(signed.digest, "committed")
        else:
            await self.store.remove(signed.digest)
            await self.intents.end(signed.digest, "aborted")
        await self.host.killpoint("after-intent-end")
        return outcome

    async def store_on_majority(self, signed: Signed) -> bool:
        """Store the document on a majority, including this node (step 4).  Return False if too few nodes answered."""
        return await self.archive.store_on_majority(signed, self.raft.members)

    # -- proposing commands -----------------------------------------------------------------------

    async def submit(self, request: str, command: tuple[Value, ...]) -> tuple[str, Value] | None:
        """Propose a command here or through the leader.  Return its outcome, or None if the outcome is unknown."""
        leader = self.raft.core.leader
        try:
            if leader == self.host.name:
                with trio.fail_after(1.0):
                    outcome = (await self.raft.propose(Request(request, 0, command))).result
            elif leader is not None:
                outcome = await self.host.request(leader, ("append", request, command), timeout=1.0)
            else:
                return None
        except trio.TooSlowError, NotLeaderError, LeadershipLostError:
            return None
        assert isinstance(outcome, tuple)
        return outcome if outcome[0] in ("issued", "aborted", "rejected") else None

    async def _propose_quietly(self, command: tuple[Value, ...]) -> None:
        """Propose a command, ignoring timeouts and lost leadership.  The caller or the next leader will try again."""
        with trio.move_on_after(1.0):
            try:
                await self.raft.propose(command)
            except NotLeaderError, LeadershipLostError:
                return

    def _require_leadership(self) -> None:
        if not self.is_leader():
            raise NotLeaderError(self.host.name, self.raft.core.leader)

    def _mark_issuing(self, digest: str) -> _IssuingTaskCounter:
        """Return a context manager that marks a document as being issued, so that recovery skips it."""
        return _IssuingTaskCounter(self._issuing, digest)


def _name_attempt(document: Document, key: str) -> str:
    """Return the name under which one attempt is aborted.  Duplicates share the client's time.  `key` is the issuer's newest key."""
    return f"{RESERVED}attempt {key!r} {document.issued_at!r} {document.request}"


class _IssuingTaskCounter:
    """A context manager that counts the tasks issuing a document."""

    def __init__(self, counts: dict[str, int], digest: str) -> None:
        self._counts = counts
        self._digest = digest

    def __enter__(self) -> None:
        self._counts[self._digest] = self._counts.get(self._digest, 0) + 1

    def __exit__(self, *_: object) -> None:
        self._counts[self._digest] -= 1
        if not self._counts[self._digest]:
            del self._counts[self._digest]


def program(
    node: type[CivicTrustNode],
    keys: KeyRing,
    log_key: bytes | None = None,
    *,
    joining: bool = False,
    founders: tuple[str, ...] = (),
    admit: Callable[[Host], Awaitable[bool]] | None = None,
) -> Program:
    """Return a node's host program.  `founders` are the initial members, by default this host and its peers.

    `admit` waits until Raft may run, and returns `joining`.  It also runs after each disk error, since the disk may have been replaced.
    """

    async def run_node(host: Host) -> None:
        """Run the node.  If its log is corrupt, have it replaced and start it again."""
        must_join = joining if admit is None else await admit(host)
        while True:
            replaced = await is_joining(host)
            try:
                member = node(host, keys, log_key, joining=must_join, replaced=replaced)
                if founders and member.raft.peers is not None:
                    member.raft.peers = tuple(name for name in founders if name != host.name)
                await member.run()
            except WalCorruptionError as error:
                await DamagedNode(host, str(error), node.store_class(host.disk)).serve_until_replaced()
            else:
                return

    async def main(host: Host) -> None:
        while True:
            try:
                await run_node(host)
            except (OSError, ExceptionGroup) as error:
                trouble = describe_disk_error(error)
                if trouble is None:
                    raise
            else:
                return
            # Discard the in-memory state and restart from the disk.
            await wait_for_disk(host, trouble)

    return main
