"""A CivicTrust node: issues documents, keeps them, and answers about them.

Issuing, on the leader, with a kill point between every two steps:

1. the document in canonical form, and its digest
2. the intent, durable in the write-ahead log
3. the signature
4. the document in the content store of a majority of nodes, this one first
5. the entry in the replicated log
6. the end of the intent
7. the acknowledgement

So an entry in the log always finds its document on a majority of disks, and what is acknowledged is both.  Requests may be repeated
to any leader; the log entry carries the request's name, and the ledger lets it take effect once.  A request that reuses a name for another
document is rejected.  Afterwards the leader has the document anchored in the transparency log (`anchoring.py`).

Messages are tuples of plain values; `serve` and `administration.py` list them.  Besides the answers that a request names there are:

=================================  ==================================================================================
answer                             meaning
=================================  ==================================================================================
`("rejected", why)`                the request cannot be carried out, now or later
`("redirect", leader)`             nothing happened; ask the leader, or anybody if it is None
`("retry", why)`                   nobody knows whether it happened; repeat it, it takes effect once
`("PARTITION_MINORITY", why)`      nothing happened; this node cannot reach a majority
`("refused", why)`                 nothing happened; this node takes no such request now
=================================  ==================================================================================
"""

from __future__ import annotations

from contextlib import suppress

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
from .disk_errors import disk_trouble, wait_for_disk
from .document import Document, Signed, digest_of, issue_document, parse_signed
from .health import Health, RefusedError, wall_clock
from .intents import IntentLog
from .keys import KeyRing, verify
from .ledger import COMMANDS_VERSION, Entry, Ledger
from .recovery import issue_command, recover_partial_issuances, session_of
from .store import ContentStore
from .verification import make_bundle

__all__ = ["CivicTrustNode", "program"]

SWEEP = 0.5
"""Seconds between two looks for partial issuances and missing documents."""

CLOCKS = 4
"""Every so many sweeps clocks are compared."""

LOCAL = frozenset({"status", "state-hash", "inventory", "store", "contents", "clock", "recover", "receipt"})
"""Requests that a node answers without a majority."""


class CivicTrustNode:
    """One node.  The classes that it is made of are attributes, so that a variant replaces one in a subclass.

    `log_key` is the public key of the transparency log, the host called `log`; without one nothing is anchored.  A node that is `joining`
    waits to be added to the cluster, if its disk is empty; one that was `replaced` asks for it.
    """

    raft_class: type[RaftNode] = RaftNode
    storage_class: type[RaftStorage] = RaftStorage
    ledger_class: type[Ledger] = Ledger
    store_class: type[ContentStore] = ContentStore
    administration_class: type[Administration] = Administration

    def __init__(self, host: Host, keys: KeyRing, log_key: bytes | None = None, *, joining: bool = False, replaced: bool = False) -> None:
        self.host = host
        self._replaced = replaced
        self.keys = keys.own()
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
        self.anchoring = None if log_key is None else Anchoring(host, log_key, leads=self.leads, propose=self._propose_quietly)
        self._issuing: dict[str, int] = {}

    def raft_config(self) -> Config:
        """Raft's parameters, as far as the installation sets them."""
        settings = self.host.settings
        return Config(
            append_batch=int(settings.get("batch", 64)),  # type: ignore[call-overload]  # a whole number
            election_timeout=(0.15, float(settings.get("election_timeout", 0.3))),  # type: ignore[arg-type]  # seconds
            pre_vote=bool(settings.get("pre_vote", True)),
            snapshot_every=int(settings.get("snapshot_every", 0)),  # type: ignore[call-overload]  # entries
            snapshot_chunk=int(settings.get("snapshot_chunk", SNAPSHOT_CHUNK)),  # type: ignore[call-overload]  # bytes
        )

    # -- life -------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Recover, then serve until killed.

        Raises:
            WalCorruptionError: the log on disk cannot be believed, or lacks what it had.
        """
        lost = await self.intents.recover()
        for damage in (*await self.store.clean(), *([(lost[0], strip_advice(lost[1]))] if lost else [])):
            self.host.observe(damaged=damage)
        await self.raft.recover()
        self.host.observe(state_hash=self.ledger.state_hash)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.raft.run)
            nursery.start_soon(self.archive.copies.run)
            nursery.start_soon(self._sweep)
            if self._replaced:
                nursery.start_soon(self._join)
            if self.anchoring is not None:
                nursery.start_soon(self.anchoring.run, lambda: self.ledger)
            while not self.raft.core.forgotten:
                message = await self.host.receive()
                if not await self.raft.handle(message):
                    nursery.start_soon(self._serve, message)
            nursery.cancel_scope.cancel()
        core = self.raft.core
        lacks = f"raft.wal lacks entry {core.forgotten}, which this node had acknowledged, as the leader says"
        raise WalCorruptionError(f"{lacks}; it ends with entry {core.log.last}")

    async def _join(self) -> None:
        """Ask to be a member again, until this node is one."""
        while self.host.name not in self.raft.members:
            for peer in self.host.peers:
                with suppress(trio.TooSlowError):
                    await self.host.request(peer, ("add-member", self.host.name), timeout=2.0)
                if self.host.name in self.raft.members:
                    return
            await trio.sleep(SWEEP)

    async def _sweep(self) -> None:
        """Look after what crashes and time leave behind: partial issuances, missing documents, clocks, keys that end."""
        seen: frozenset[str] = frozenset()
        rounds = 0

        def busy(digest: str) -> bool:
            # What was not there at the last look may be under way, or in a part of the log that this node has not heard of yet.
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
                    busy=busy,
                    killpoint=self.host.killpoint,
                    read=self._read_partial,
                    observe=self.host.observe,
                )
            seen = frozenset(self.store.unlogged) | frozenset(intent.digest for intent in self.intents.open)
            await self.intents.flush()
            await self.archive.fetch_absent()
            if rounds % CLOCKS == 0:
                await self.health.compare_clocks()
            deadline = self.ledger.next_deadline()
            if deadline is not None and self.leads() and self.time() >= deadline:
                await self._propose_quietly(("clock", self.time()))
            self.health.look_at_memory(len(self.ledger.entries))
            self.health.tell(quorum=self.reaches_majority())

    async def _read_partial(self, digest: str) -> Signed | None:
        """A document without a place in the log; None if it is not there.  A damaged one is put aside, and nobody needs it."""
        content = await self.archive.intact(digest)
        if content is None and not self.ledger.has(digest):
            self.archive.absent.pop(digest, None)
        return None if content is None else parse_signed(content)

    # -- the state machine ------------------------------------------------------------------------

    async def apply(self, index: int, command: Value) -> Value:
        """A committed command: the ledger decides, the world is told."""
        outcome = self.ledger.apply(index, command)
        assert isinstance(command, tuple)
        match outcome[0]:
            case "issued" if outcome[1] != index:
                self.host.observe(state_hash=self.ledger.state_hash)  # it was issued before
            case "issued":
                replaced = {"replaced": command[6]} if command[6:] and command[6] else {}
                self.host.observe(accepted=(index, *command[1:4]), state_hash=self.ledger.state_hash, **replaced)
                self.archive.needs(str(command[3]))
                if self.anchoring is not None:
                    self.anchoring.wake()
            case "revoked" | "replaced":
                self.host.observe(revoked=(command[1], outcome[1]), state_hash=self.ledger.state_hash)
                self.keys.take_all(self.ledger.sealed())
            case kind:
                self.host.observe(state_hash=self.ledger.state_hash)
                if kind in ("registered", "rotated"):
                    self.keys.take_all(self.ledger.sealed())
        return outcome

    def snapshot(self) -> bytes:
        """The state, for Raft to keep in place of the log that led to it."""
        return self.ledger.snapshot()

    async def restore(self, index: int, data: bytes) -> None:  # noqa: ARG002  # part of the protocol
        """Take up the state of a snapshot."""
        self.ledger = self.ledger_class.load(self._first_keys, data)
        self.keys.take_all(self.ledger.sealed())
        self.host.observe(state_hash=self.ledger.state_hash)
        for entry in self.ledger.entries:
            self.archive.needs(entry.digest)
        if self.anchoring is not None:
            self.anchoring.wake()

    def _is_signed(self, digest: str, content: bytes) -> bool:
        """False if the signature in a document's content is damaged."""
        entry = self.ledger.entry(digest)
        if entry is None or content.endswith(b'"%b"}' % entry.signature.hex().encode()):
            return True
        key = self.ledger.key(entry.issuer)  # its holder may have signed twice
        try:
            return key is not None and verify(key.public, bytes.fromhex(digest), parse_signed(content).signature)
        except ValueError:
            return False

    def leads(self) -> bool:
        """True while this node leads, as far as it knows."""
        return self.raft.core.leader == self.host.name

    def time(self) -> float:
        """The time to put into a log entry, in seconds: this node's clock, unless the others disagree with it."""
        return wall_clock() if self.health.clock_agrees else self.ledger.time

    # -- serving ----------------------------------------------------------------------------------

    async def _serve(self, message: Message) -> None:
        """Answer one request of a client or of another node."""
        message.reply(await self.serve(message.body))

    async def serve(self, body: Value) -> Value:
        """The answer to a request.  Never raises: what is wrong with a request is part of the answer."""
        local = isinstance(body, tuple) and bool(body) and body[0] in LOCAL
        if not local and not self.reaches_majority():
            return self._minority()
        try:
            return await self._answer(body)
        except NotLeaderError as error:
            return ("redirect", error.leader) if self.reaches_majority() else self._minority()
        except LeadershipLostError as error:
            return ("retry", str(error))
        except RefusedError as error:
            self.health.tell(quorum=self.reaches_majority())
            return ("refused", str(error))

    def reaches_majority(self) -> bool:
        """False as soon as this node knows that it cannot reach a majority."""
        return self.raft.has_quorum

    def _minority(self) -> Value:
        self.health.tell(quorum=False)
        return ("PARTITION_MINORITY", f"{self.host.name} cannot reach a majority of the nodes, so it takes no part in issuing")

    async def _answer(self, body: Value) -> Value:
        match body:
            case ("issue", str(request), str(issuer), str(subject), float(issued_at)):
                with self.health.memory_for(len(subject), len(self.ledger.entries)):
                    return await self.issue(Document(request, issuer, subject, issued_at))
            case ("submit", bytes(content)):
                with self.health.memory_for(len(content), len(self.ledger.entries)):
                    try:
                        signed = parse_signed(content)
                    except ValueError as error:
                        return ("rejected", str(error))
                    return await self.accept_signed(signed)
            case ("store", *contents):
                return await self.archive.keep(contents)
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
            case ("contents", *digests):
                return tuple([await self.archive.intact(str(digest)) for digest in digests])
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
            case ("recover", str(policy)):
                return await self.recover(policy)
        answer = self.administration.answering(body)
        return ("rejected", "unknown request") if answer is None else await answer()

    async def read_barrier(self) -> None:
        """Wait until what this node knows is all that had happened when it was asked."""
        await self.raft.read_barrier()

    def status(self) -> tuple[tuple[str, Value], ...]:
        """What this node knows of itself."""
        core = self.raft.core
        waiting = self.ledger.unanchored() if self.anchoring is not None else ()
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
            ("pending", len(self.intents.open)),
            ("absent", len(self.archive.absent)),
            ("anchoring", len(waiting)),
            ("anchoring_seconds", 0.0 if oldest is None else round(self.time() - oldest.time, 3)),
            ("anchoring_failed", self.ledger.count_anchoring_failures()),
            ("anchored_ends", self.ledger.anchored_ends()),
            ("commands_version", COMMANDS_VERSION),
        )

    async def inventory(self) -> Value:
        """What this node holds: digests in its ledger, digests in its store, open intents.  Reads and checks every document."""
        logged = tuple(sorted(entry.digest for entry in self.ledger.entries))
        return logged, await self.archive.inventory(), len(self.intents.open)

    async def document(self, request: str) -> Value:
        """The document of a request."""
        await self.read_barrier()
        entry = self.ledger.find(request)
        content = None if entry is None else await self.archive.content(entry.digest)
        return None if content is None else ("document", content)

    async def receipt(self, request: str) -> Value:
        """What the transparency log says of a request's document."""
        entry = self.ledger.find(request)
        if entry is None:
            return "rejected", f"there is no document {request}"
        failure = self.ledger.anchoring_failure(entry.digest)
        if failure is not None:
            return "failed", failure
        if self.anchoring is None or self.ledger.leaf(entry.digest) is None:
            return ("pending",)
        receipt = await self.anchoring.receipt(entry.digest)
        return ("retry", "the transparency log does not answer") if receipt is None else ("anchored", receipt)

    async def bundle(self, request: str) -> Value:
        """All that a verifier without a network needs for a request's document; without a receipt, what `receipt` says."""
        await self.read_barrier()
        answer = await self.receipt(request)
        entry = self.ledger.find(request)
        match answer:
            case ("anchored", bytes(receipt)) if entry is not None:
                content = await self.archive.content(entry.digest)
                if content is None:
                    return "retry", f"no node that answers has the document of {request}"
                return "bundle", make_bundle(parse_signed(content), receipt, self.ledger, self.keys)
        return answer

    async def recover(self, policy: str) -> Value:
        """Bring partial issuances to an end now, whoever left them."""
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
        """Issue a document; see the module docstring."""
        self._must_lead()
        known = self.known(document.request)
        if known is not None:
            return await self.confirm(document, ("issued", known.index))
        if why := document.check_name():
            return "rejected", why
        outcome: tuple[str, Value] = "rejected", f"unknown issuer {document.issuer}"
        while (key := await self._active_key(document.issuer)) is not None:
            outcome = await self._issue_with(key, document.signed_by(key))
            if outcome[0] != "rejected" or key == self.ledger.active_key(document.issuer):
                break  # else the key was replaced meanwhile, and the next one signs
        if key is None and self.ledger.timeline(document.issuer):
            outcome = "rejected", f"the key of {document.issuer} is revoked"
        if outcome[0] == "rejected":
            outcome = await self._reject(document.request, outcome)
        return await self.confirm(document, outcome)

    async def confirm(self, document: Document, outcome: tuple[str, Value]) -> tuple[str, Value]:
        """Return `outcome`, or a rejection if it acknowledges a document other than the one that was asked for.

        The ledger answers a known request name with the index of its first document, and it holds digests only.  So that document is
        read from the store, unless the digests are equal.
        """
        if outcome[0] != "issued":
            return outcome
        entry = self.ledger.find(document.request)
        if entry is None and document.replaces:
            return "rejected", f"document {document.replaces[:16]} has another successor, at index {outcome[1]}"
        if entry is None or entry.digest == digest_of(document.signed_by(entry.issuer)):
            return outcome
        content = await self.archive.content(entry.digest)
        if content is None:
            return "retry", f"no node that answers has the document of {document.request}"
        first = parse_signed(content).document
        if document.repeats(first):
            return outcome
        return "rejected", f"the name belongs to another document, which {first.issuer} issued at index {entry.index}; choose another name"

    async def _active_key(self, issuer: str) -> str | None:
        """The key that signs now; None only if all that had happened by now leaves none."""
        key = self.ledger.active_key(issuer)
        if key is None:
            await self.read_barrier()
            key = self.ledger.active_key(issuer)
        return key

    async def _issue_with(self, key: str, document: Document) -> tuple[str, Value]:
        """Steps 1 to 6."""
        digest = digest_of(document)
        with self._marked(digest):
            await self.host.killpoint("after-canonical-form")
            await self.intents.begin(document, digest)
            await self.host.killpoint("after-intent")
            signed = issue_document(document, self.keys.secrets[key])
            await self.host.killpoint("after-signature")
            return await self.store_and_log(signed)

    async def _reject(self, request: str, outcome: tuple[str, Value]) -> tuple[str, Value]:
        """Make sure that a request of which the client is told that nothing happened is not carried out later, with another key.

        A second copy of it may still be under way.
        """
        aborted = (await self.raft.propose(Request(f"abort {request}", 0, ("abort", request, "")))).result
        entry = self.ledger.find(request)
        return ("issued", entry.index) if aborted == ("rejected", "already issued") and entry is not None else outcome

    def known(self, request: str) -> Entry | None:
        """The entry of a request that was carried out before; most repetitions end here."""
        return self.ledger.find(request)

    async def accept_signed(self, signed: Signed) -> tuple[str, Value]:
        """Issue a document that its issuer has signed elsewhere."""
        self._must_lead()
        why = self.ledger.objection(signed) or (None if self.known(signed.document.request) else signed.document.check_name())
        return await self.confirm(signed.document, await self.issue_signed(signed)) if why is None else ("rejected", why)

    async def issue_signed(self, signed: Signed) -> tuple[str, Value]:
        """Steps 2 and 4 to 6, for a document that has its signature."""
        with self._marked(signed.digest):
            await self.intents.begin(signed.document, signed.digest)
            return await self.store_and_log(signed)

    async def store_and_log(self, signed: Signed) -> tuple[str, Value]:
        """Steps 4 to 6: documents first, so that what the log speaks of is there."""
        if not await self.store_on_majority(signed):
            return ("retry", "the document could not be stored on a majority of nodes")
        await self.host.killpoint("after-cas-store")
        outcome = await self.append(signed)
        await self.host.killpoint("after-log-append")
        return await self.conclude(signed, outcome)

    async def append(self, signed: Signed) -> tuple[str, Value]:
        """Step 5: the entry in the replicated log."""
        result = (await self.raft.propose(Request(session_of(signed), 0, issue_command(signed, self.time())))).result
        assert isinstance(result, tuple)
        return result

    async def conclude(self, signed: Signed, outcome: tuple[str, Value]) -> tuple[str, Value]:
        """Step 6: the intent comes to its end; a document that was refused leaves the store.

        So does one whose request was issued in another form meanwhile, signed with an earlier key.
        """
        if outcome[0] == "issued" and self.ledger.has(signed.digest):
            await self.intents.end(signed.digest, "committed")
        else:
            await self.store.remove(signed.digest)
            await self.intents.end(signed.digest, "aborted")
        await self.host.killpoint("after-intent-end")
        return outcome

    async def store_on_majority(self, signed: Signed) -> bool:
        """Step 4: the document on this disk, then on enough others.  False if not enough answered."""
        return await self.archive.store_on_majority(signed, self.raft.members)

    # -- the log, wherever its leader is ----------------------------------------------------------

    async def submit(self, request: str, command: tuple[Value, ...]) -> tuple[str, Value] | None:
        """Put a command into the log, here or at the leader; None if nobody could say in time what became of it."""
        leader = self.raft.core.leader
        try:
            if leader == self.host.name:
                with trio.fail_after(1.0):
                    outcome = (await self.raft.propose(Request(request, 0, command))).result
            elif leader is not None:
                outcome = await self.host.request(leader, ("append", request, command), timeout=1.0)
            else:
                return None
        except (trio.TooSlowError, NotLeaderError, LeadershipLostError):
            return None
        assert isinstance(outcome, tuple)
        return outcome if outcome[0] in ("issued", "aborted", "rejected") else None

    async def _propose_quietly(self, command: tuple[Value, ...]) -> None:
        """Put a command into the log if this node leads; whoever leads next does it again otherwise."""
        with trio.move_on_after(1.0):
            try:
                await self.raft.propose(command)
            except (NotLeaderError, LeadershipLostError):
                return

    def _must_lead(self) -> None:
        if not self.leads():
            raise NotLeaderError(self.host.name, self.raft.core.leader)

    def _marked(self, digest: str) -> _Marked:
        """While entered, a document is being issued here, so recovery leaves it alone."""
        return _Marked(self._issuing, digest)


class _Marked:
    """Counts how many tasks are issuing a document."""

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
) -> Program:
    """A node's program.  `founders` are the nodes that the cluster begins with, by default this one and its peers."""

    async def live(host: Host) -> None:
        """Until there is nothing left to do: a node with a damaged log has itself replaced, and begins again."""
        while True:
            replaced = await is_joining(host)
            try:
                member = node(host, keys, log_key, joining=joining, replaced=replaced)
                if founders and member.raft.peers is not None:
                    member.raft.peers = tuple(name for name in founders if name != host.name)
                await member.run()
            except WalCorruptionError as error:
                await DamagedNode(host, str(error), node.store_class(host.disk)).until_replaced()
            else:
                return

    async def main(host: Host) -> None:
        while True:
            try:
                await live(host)
            except (OSError, ExceptionGroup) as error:
                trouble = disk_trouble(error)
                if trouble is None:
                    raise
            else:
                return
            # What was not written yet is gone; what the disk has is where the node goes on.
            await wait_for_disk(host, trouble)

    return main
