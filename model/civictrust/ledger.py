"""The ledger: what the replicated log means.

A deterministic state machine.  Commands are tuples of plain values; `key` is the id of a key, and the id of an issuer's first key is the
issuer's name.

``("issue", request, key, digest, signature)``, or with two more: ``at, replaces``
    a document takes its place in the log, unless its signature is bad, its key does not count here, or its request was aborted;
    in the longer form a request that was issued before gets the index of its document, and so does a second successor of a suspect document
``("abort", request, digest)``
    no document will be issued for this request, unless one already was
``("revoke", key)`` or ``("revoke", key, since)``
    from this entry on no signature by that key is accepted, whatever time it claims; documents that it signed since that time are suspect
``("register", key, issuer, public, sealed, at)``
    the first key of an issuer, or the next one after all others were revoked
``("rotate", issuer, key, public, sealed, overlap, at)``
    a new key signs from here on; the previous ones end `overlap` seconds later, or here if that is 0
``("replace", key, since, next, public, sealed, at)``
    `revoke` and `register` in one: the issuer's next key begins where the stolen one ends
``("revoke/2", ...)`` and ``("replace/2", ...)``
    the same as `revoke` and `replace`, except that an older key in its overlap stays there; see below
``("clock", at)``
    nothing but the time
``("anchored", ((digest, leaf), ...))`` and ``("anchor-failed", digest, why)``
    documents have their leaf in the transparency log, or never will; both are final

The cut of a revocation is its *index in the log*: an index is the one thing that a thief cannot back-date.  Replicas that hold the
same log therefore accept the same documents, without clocks.

**A command never changes its meaning**, because old logs are replayed.  `revoke` and `replace` make an older key in its overlap active
again, and documents that it signed afterwards were acknowledged.  A leader therefore logs them only where no such key exists, and version 2
otherwise (`needs_version_2`).  Nodes of an earlier release understand every other revocation, which keeps a rolling upgrade safe.

**Times become indices.**  `at` is the wall clock of the leader that proposed the entry, in seconds.  The ledger's time is the greatest `at`
so far, so it never goes back.  A time that an operator gives, the end of an overlap or the beginning of a theft, means the first index
whose ledger time is not before it.  The leader proposes `clock` when its own clock passes `next_deadline()`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping
from hashlib import blake2b
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple, Self

import msgspec

from ...properties.history import Value
from .document import DocumentVerdict, Signed
from .keys import verify
from .timeline import Key, Timeline

__all__ = ["COMMANDS_VERSION", "Entry", "KeyUse", "Ledger"]

COMMANDS_VERSION = 2
"""The newest version of commands that this ledger understands."""

MAGIC = b"KLS"
VERSION = 1
CHECKSUM = 16

ISSUE = (str, str, str, str, bytes, (float, int), str)
"""Types of the fields of an issue command.  The shorter form has the first five."""

ALWAYS = 1 << 62
"""A log index behind every other."""


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """A document's place in the log."""

    index: int
    request: str
    issuer: str
    """The id of the key that signed; an issuer's first key has the issuer's name."""
    digest: str
    signature: bytes
    time: float = 0.0
    """The ledger's time at this index."""
    replaces: str = ""
    """Digest of the suspect document whose successor this is."""


class KeyUse(NamedTuple):
    """The state of a key and its documents.  Times are the ledger's, in seconds since 1970."""

    key: str
    public: bytes
    status: str
    overlap_end: float | None
    last_valid: float | None
    """The time of the key's newest valid document, or None if it has none."""


class _State(msgspec.Struct, array_like=True):
    """What a snapshot holds."""

    state_hash: str
    index: int
    time: float
    dated: float | None
    entries: list[Entry]
    aborted: dict[str, int]
    revoked: dict[str, int]
    suspect: dict[str, int]
    keys: list[Key]
    leaves: dict[str, int]
    failed: dict[str, str]


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_State).decode


class Ledger:
    """The state after a prefix of the log.  `public` are the public keys that the installation began with, by issuer."""

    def __init__(self, public: Mapping[str, bytes]) -> None:
        self._by_request: dict[str, Entry] = {}
        self._by_digest: dict[str, Entry] = {}
        self._successors: dict[str, Entry] = {}
        self._aborted: dict[str, int] = {}
        self._revoked: dict[str, int] = {}
        self._suspect: dict[str, int] = {}
        self._unanchored: dict[str, None] = {}
        self._leaves: dict[str, int] = {}
        self._failed: dict[str, str] = {}
        self._keys = Timeline((Key(issuer, issuer, key) for issuer, key in public.items()), self._revoked)
        self._deadline = inf
        self._dated: float | None = None
        self._hash = blake2b(b"civictrust", digest_size=8).hexdigest()
        self.index = 0
        """The log index of the last command."""
        self.time = 0.0
        """The greatest wall clock of a leader that the log has seen, in seconds; 0 before the first."""
        self.entries: list[Entry] = []

    # -- what it knows ----------------------------------------------------------------------------

    @property
    def state_hash(self) -> str:
        """A hash of everything accepted and refused so far; equal on replicas that agree."""
        return self._hash

    @property
    def revocations(self) -> Mapping[str, int]:
        """Log indices of revocations by key id."""
        return self._revoked

    def find(self, request: str) -> Entry | None:
        """The entry of a request's document."""
        return self._by_request.get(request)

    def entry(self, digest: str) -> Entry | None:
        """The entry of the document with that digest."""
        return self._by_digest.get(digest)

    def has(self, digest: str) -> bool:
        """True if this document has its place in the log."""
        return digest in self._by_digest

    def aborted(self, request: str) -> bool:
        """True if no document will be issued for this request."""
        return request in self._aborted

    def successor(self, digest: str) -> Entry | None:
        """The document that took the place of a suspect one."""
        return self._successors.get(digest)

    def verdict(self, entry: Entry) -> DocumentVerdict:
        """How a document stands: `VALID`, or `SUSPECT` if its key was stolen by then."""
        cut = self._suspect.get(entry.issuer)
        return DocumentVerdict.VALID if cut is None or entry.index < cut else DocumentVerdict.SUSPECT

    def documents(self, key: str = "") -> tuple[tuple[str, str, str, int, str], ...]:
        """Rows (request, key, digest, index, verdict) in log order: of one key, or of all."""
        chosen = (entry for entry in self.entries if key in ("", entry.issuer))
        return tuple((entry.request, entry.issuer, entry.digest, entry.index, self.verdict(entry).value) for entry in chosen)

    # -- commands ---------------------------------------------------------------------------------

    def apply(self, index: int, command: Value) -> tuple[str, Value]:
        """Take the command at a log index; what became of it: ("issued", index), ("rejected", why), ..."""
        assert isinstance(command, tuple)
        self.index = index
        take = self._issue_command if command[:1] == ("issue",) else self._other_command
        outcome = take(index, command)
        told = f"{self._hash}/{index}/{command!r}/{outcome!r}"
        self._hash = blake2b(told.encode(), digest_size=8).hexdigest()
        return outcome

    def _issue_command(self, index: int, command: tuple[Any, ...]) -> tuple[str, Value]:
        # Nearly every command is one of these.  Patterns with a class for each field would cost as much as all the rest.
        if len(command) not in (5, 7) or not all(map(isinstance, command, ISSUE)):  # type: ignore[arg-type]
            return "rejected", "unknown command"
        _, request, key, digest, signature, *longer = command
        if not longer:
            return self._issue(Entry(index, request, key, digest, signature, self.time), index)
        at, replaces = longer
        self._advance(at, index)
        return self._issue_once(Entry(index, request, key, digest, signature, self.time, replaces), at)

    def _other_command(self, index: int, command: tuple[Value, ...]) -> tuple[str, Value]:
        match command:
            case ("abort", str(request), str(digest)):
                return self._abort(index, request)
            case ("revoke" | "revoke/2" as name, str(key)):
                return self._revoke(index, key, resume=name == "revoke")
            case ("revoke" | "revoke/2" as name, str(key), int() | float() as since):
                return self._revoke_since(index, key, since, resume=name == "revoke")
            case ("register", str(key), str(issuer), bytes(public), bytes(sealed), int() | float() as at):
                self._advance(at, index)
                return self._register(Key(key, issuer, public, sealed, index))
            case ("rotate", str(issuer), str(key), bytes(public), bytes(sealed), int() | float() as overlap, int() | float() as at):
                self._advance(at, index)
                return self._rotate(Key(key, issuer, public, sealed, index), overlap)
            case (
                "replace" | "replace/2" as name, str(key), int() | float() as since,
                str(new), bytes(public), bytes(sealed), int() | float() as at,
            ):  # fmt: skip
                self._advance(at, index)
                return self._replace(index, key, since, (new, public, sealed), resume=name == "replace")
            case ("clock", int() | float() as at):
                self._advance(at, index)
                return "clock", self.time
            case ("anchored", tuple(leaves)):
                return self._anchor(leaves)
            case ("anchor-failed", str(digest), str(why)):
                return self._give_up_anchoring(index, digest, why)
        return "rejected", "unknown command"

    # -- documents --------------------------------------------------------------------------------

    def _issue(self, entry: Entry, place: int) -> tuple[str, Value]:
        why = self.refusal(entry.issuer, entry.digest, entry.signature, place)
        if why is None and self.aborted(entry.request):
            why = "the request was aborted"
        if why is not None:
            return "rejected", why
        self.accept(entry)
        return "issued", entry.index

    def _issue_once(self, entry: Entry, at: float) -> tuple[str, Value]:
        before = self.repeated(entry)
        if before is not None:
            return "issued", before.index
        if entry.replaces:
            replaced = self._by_digest.get(entry.replaces)
            if replaced is None or self.verdict(replaced) is not DocumentVerdict.SUSPECT:
                return "rejected", f"there is no suspect document {entry.replaces[:16]} to replace"
        return self._issue(entry, self.place(entry.index, at))

    def repeated(self, entry: Entry) -> Entry | None:
        """The document that was issued for the same request, or in place of the same suspect document.  There is never a second one."""
        return self._by_request.get(entry.request) or (self.successor(entry.replaces) if entry.replaces else None)

    def place(self, index: int, at: float) -> int:  # noqa: ARG002  # a variant that trusts a claimed time reads it
        """The log index by which an issuance is judged: its own, whatever time it claims."""
        return index

    def accept(self, entry: Entry) -> None:
        """Enter a document."""
        self.entries.append(entry)
        self._by_request.setdefault(entry.request, entry)
        if self._by_digest.setdefault(entry.digest, entry) is entry:
            self._unanchored[entry.digest] = None
        if entry.replaces:
            self._successors.setdefault(entry.replaces, entry)

    def _abort(self, index: int, request: str) -> tuple[str, Value]:
        if request in self._by_request:
            return "rejected", "already issued"
        return "aborted", self._aborted.setdefault(request, index)

    def refusal(self, issuer: str, digest: str, signature: bytes, index: int) -> str | None:
        """Why a signature is not accepted at this log index, or None if it is: the rule of every node and every verifier.

        `issuer` is the id of the key that signed.
        """
        key = self._keys.get(issuer)
        if key is None:
            return f"unknown issuer {issuer}"
        if self.is_revoked(issuer, index):
            return f"{key.named} is revoked"
        if self.has_ended(issuer, index):
            return f"{key.named} has ended"
        try:
            genuine = verify(key.public, bytes.fromhex(digest), signature)
        except ValueError:
            genuine = False
        return None if genuine else "bad signature"

    def objection(self, signed: Signed) -> str | None:
        """Why a document that somebody signed elsewhere cannot be issued now, or None if it can.

        Ask before it is stored or proposed: an entry names the key only, so that the key belongs to the document's issuer is seen here.
        """
        key = self._keys.get(signed.document.signer)
        if key is not None and key.issuer != signed.document.issuer:
            return f"the key {key.key} belongs to {key.issuer}, not to {signed.document.issuer}"
        return self.refusal(signed.document.signer, signed.digest, signed.signature, ALWAYS)

    def hopeless(self, request: str, issuer: str, digest: str = "") -> bool:
        """True if no entry that this ledger has not seen yet can issue that request's document.

        `issuer` is the id of the key that signed it.  With its digest, a request that was issued in another document is hopeless, too.
        """
        issued = self._by_request.get(request) if digest else None
        other = issued is not None and issued.digest != digest
        return other or self.aborted(request) or issuer in self._revoked or issuer in self._keys.ends

    # -- keys -------------------------------------------------------------------------------------

    def is_revoked(self, issuer: str, index: int) -> bool:
        """True if the key's revocation stands before `index` in the log."""
        revoked = self._revoked.get(issuer)
        return revoked is not None and index > revoked

    def has_ended(self, key: str, index: int) -> bool:
        """True if the key was rotated out and no longer verifies at this index."""
        end = self._keys.ends.get(key)
        return end is not None and index >= end

    def active_key(self, issuer: str) -> str | None:
        """The id of the key that signs an issuer's new documents; None if there is none."""
        key = self._keys.active(issuer)
        return None if key is None else key.key

    def key(self, key: str) -> Key | None:
        """The key of that id."""
        return self._keys.get(key)

    def timeline(self, issuer: str) -> tuple[Key, ...]:
        """An issuer's keys, the first one first."""
        return self._keys.of(issuer)

    def suspect_since(self, key: str) -> int | None:
        """The log index from which on a revoked key's documents are suspect; None if none are."""
        return self._suspect.get(key)

    def keys(self) -> tuple[tuple[str, str, bytes, int, int | None, str], ...]:
        """Rows (key, issuer, public, from, until, status).

        `from` and `until` are log indices, `until` None while the key counts.  The status is one of `KeyStatus`.
        """
        return tuple((key.key, key.issuer, key.public, key.start, self._keys.stop(key), self._keys.status(key).value) for key in self._keys)

    def key_use(self) -> tuple[KeyUse, ...]:
        """Return the state of every key and its documents.  Cost: linear in the documents."""
        last_valid = {entry.issuer: entry.time for entry in self.entries if self.verdict(entry) is DocumentVerdict.VALID}
        return tuple(
            KeyUse(key.key, key.public, self._keys.status(key).value, key.overlap_end, last_valid.get(key.key)) for key in self._keys
        )

    def needs_version_2(self, key: str) -> bool:
        """Return True unless it is certain that a version 1 revocation of `key` makes no older key active again.

        False stays right whatever is logged meanwhile, because a key that has stopped never counts again.
        """
        known = self._keys.get(key)
        if known is None:
            return True
        return any(other.introduced < known.introduced and self._keys.stop(other) is None for other in self._keys.of(known.issuer))

    def sealed(self) -> dict[str, bytes]:
        """The sealed secrets of keys that still count and came with the log, for `KeyRing.take_all`."""
        return {key.key: key.sealed for key in self._keys if key.sealed and self._keys.stop(key) is None}

    def _revoke(self, index: int, key: str, *, resume: bool) -> tuple[str, Value]:
        known = self._keys.get(key)
        resume = resume and known is not None and self.active_key(known.issuer) == key
        revoked = self._revoked.setdefault(key, index)
        if known is not None and resume:
            self._keys.resume(known.issuer)
            self._deadline = self._keys.next_deadline() or inf
        return "revoked", revoked

    def _revoke_since(self, index: int, key: str, since: float, *, resume: bool) -> tuple[str, Value]:
        """A later revocation may find that the theft was earlier; it never makes a suspect document valid again."""
        if self._keys.get(key) is None:
            return "rejected", f"unknown key {key}"
        cut = self.index_at(since)
        if cut is not None:
            self._suspect[key] = min(cut, self._suspect.get(key, cut))
        return self._revoke(index, key, resume=resume)

    def _replace(self, index: int, key: str, since: float, new: tuple[str, bytes, bytes], *, resume: bool) -> tuple[str, Value]:
        """The stolen key is revoked even if the new one is not fit; then the outcome is that of a revocation."""
        outcome = self._revoke_since(index, key, since, resume=resume)
        known = self._keys.get(key)
        if outcome[0] != "revoked" or known is None:
            return outcome
        name, public, sealed = new
        registered = self._register(Key(name, known.issuer, public, sealed, index))
        return ("replaced", outcome[1]) if registered[0] == "registered" else outcome

    def _register(self, key: Key) -> tuple[str, Value]:
        known = self._keys.get(key.key)
        if known is not None and (known.issuer, known.public) == (key.issuer, key.public):
            return "registered", known.introduced
        active = self.active_key(key.issuer)
        if active is not None:
            return "rejected", f"{key.issuer} signs with the key {active} already; rotate it"
        return self._introduce("registered", key, None)

    def _rotate(self, key: Key, overlap: float) -> tuple[str, Value]:
        known = self._keys.get(key.key)
        if known is not None and known.introduced and (known.issuer, known.public) == (key.issuer, key.public):
            return "rotated", known.introduced
        if not self._keys.of(key.issuer):
            return "rejected", f"unknown issuer {key.issuer}"
        if not 0 <= overlap < inf:
            return "rejected", f"an overlap of {overlap} seconds is none: give 0 or more"
        return self._introduce("rotated", key, self.overlap_end(overlap) if overlap else None)

    def overlap_end(self, overlap: float) -> float:
        """The time, in seconds, from which on the previous key no longer verifies after a rotation at this moment."""
        return self.time + overlap

    def _introduce(self, done: str, key: Key, overlap_end: float | None) -> tuple[str, Value]:
        why = self._keys.objection(key)
        if why is not None:
            return "rejected", why
        self._keys.introduce(key, overlap_end)
        self._deadline = self._keys.next_deadline() or inf
        return done, key.introduced

    # -- time -------------------------------------------------------------------------------------

    def next_deadline(self) -> float | None:
        """The next time that decides something, in seconds: the leader proposes `clock` when its own clock has passed it."""
        return None if self._deadline == inf else self._deadline

    def index_at(self, time: float) -> int | None:
        """The first index of a document whose ledger time is not before `time`; None if there is none.

        A log begins without times if an older version wrote it.  Documents from then count as issued at the first time that is known.
        """
        if self._dated is None or time <= self._dated:
            return 0
        position = bisect_left(self.entries, time, key=attrgetter("time"))
        return self.entries[position].index if position < len(self.entries) else None

    def _advance(self, at: float, index: int) -> None:
        if self.time < at < inf:
            self.time = at
            if self._dated is None:
                self._dated = at
            if at >= self._deadline:
                self._keys.reach(at, index)
                self._deadline = self._keys.next_deadline() or inf

    # -- the transparency log ---------------------------------------------------------------------

    def unanchored(self) -> tuple[str, ...]:
        """Digests of documents whose leaf in the transparency log is not known yet, in log order."""
        return tuple(self._unanchored)

    def leaf(self, digest: str) -> int | None:
        """The index of a document's leaf in the transparency log; None before it is anchored."""
        return self._leaves.get(digest)

    def anchored_ends(self) -> tuple[str, ...]:
        """Return the digests of the first and the last anchored document; none if no document is anchored."""
        return (next(iter(self._leaves)), next(reversed(self._leaves))) if self._leaves else ()

    def count_anchoring_failures(self) -> int:
        """Return how many documents will never be anchored."""
        return len(self._failed)

    def anchoring_failure(self, digest: str) -> str | None:
        """Why a document will never be anchored; None if it is or may be."""
        return self._failed.get(digest)

    def _anchor(self, leaves: tuple[Value, ...]) -> tuple[str, Value]:
        found: dict[str, int] = {}
        for row in leaves:
            match row:
                case (str(digest), int(leaf)) if digest in self._unanchored:
                    found[digest] = leaf
                case (str(digest), int(leaf)) if self._leaves.get(digest) == leaf:
                    pass
                case (str(digest), _):
                    return "rejected", f"document {digest[:16]} is not waiting for a leaf"
                case _:
                    return "rejected", "unknown command"
        for digest in found:
            del self._unanchored[digest]
        self._leaves.update(found)
        return "anchored", len(found)

    def _give_up_anchoring(self, index: int, digest: str, why: str) -> tuple[str, Value]:
        if digest not in self._unanchored:
            return "rejected", f"document {digest[:16]} is not waiting for a leaf"
        del self._unanchored[digest]
        self._failed[digest] = why
        return "anchor-failed", index

    # -- snapshots --------------------------------------------------------------------------------

    def snapshot(self) -> bytes:
        """The whole state: magic, version, checksum, and the state in MessagePack.  Replicas that agree give the same bytes."""
        state = _State(
            self._hash,
            self.index,
            self.time,
            self._dated,
            self.entries,
            self._aborted,
            self.kept_revocations(),
            self._suspect,
            list(self._keys),
            self._leaves,
            self._failed,
        )
        body = _encode(state)
        return MAGIC + bytes([VERSION]) + blake2b(body, digest_size=CHECKSUM).digest() + body

    def kept_revocations(self) -> dict[str, int]:
        """The revocations that a snapshot holds: all."""
        return self._revoked

    @classmethod
    def load(cls, public: Mapping[str, bytes], data: bytes) -> Self:
        """The ledger whose snapshot this is; `public` as for a new one.

        Raises:
            ValueError: the bytes are no snapshot of a ledger, damaged, of a newer version, or of an installation with other keys.
        """
        state = _parse(data)
        theirs = {key.key: key.public for key in state.keys}
        for issuer, key in public.items():
            if theirs.get(issuer, key) != key:
                raise ValueError(f"this snapshot is of another installation: its key of {issuer} is not the one that is configured here")
        ledger = cls(public)
        for entry in state.entries:
            ledger.accept(entry)
        for digest in (*state.leaves, *state.failed):
            ledger._unanchored.pop(digest, None)
        ledger._hash, ledger.index, ledger.time, ledger._dated = state.state_hash, state.index, state.time, state.dated
        ledger._aborted, ledger._revoked, ledger._suspect = state.aborted, state.revoked, state.suspect
        ledger._leaves, ledger._failed = state.leaves, state.failed
        added = (Key(issuer, issuer, key) for issuer, key in public.items() if issuer not in theirs)
        ledger._keys = Timeline((*state.keys, *added), ledger._revoked)
        ledger._deadline = ledger._keys.next_deadline() or inf
        return ledger


def _parse(data: bytes) -> _State:
    head = len(MAGIC) + 1
    if not data.startswith(MAGIC) or len(data) < head + CHECKSUM:
        raise ValueError("this is no snapshot of a ledger")
    if data[len(MAGIC)] != VERSION:
        raise ValueError(f"this snapshot of a ledger has version {data[len(MAGIC)]}, and this program reads version {VERSION}")
    body = data[head + CHECKSUM :]
    if blake2b(body, digest_size=CHECKSUM).digest() != data[head : head + CHECKSUM]:
        raise ValueError("this snapshot of a ledger is damaged: its checksum does not fit")
    try:
        return _decode(body)
    except msgspec.DecodeError as error:
        raise ValueError(f"this snapshot of a ledger cannot be read: {error}") from error
