"""The ledger: CivicTrust's deterministic replicated state machine.

Commands are tuples of plain values.  `key` is a key id, and the id of an issuer's first key is the issuer's name.

``("issue", request, key, digest, signature)``, optionally followed by ``at, replaces``
    Issue a document, unless its signature is bad, its key is not valid at this index or its request was aborted.
    In the longer form, a repeated request or a second successor gets the index of the existing document.
``("abort", request, digest)``
    Prevent the request from being issued, unless it already was.
``("revoke", key)`` or ``("revoke", key, since)``
    Reject the key's signatures in all later entries.  Its documents from the time `since` on become suspect.  The short form also takes a
    name that no key has, and no later key can then get that name.
``("register", key, issuer, public, sealed, at)``
    Add a key for an issuer that has no active key.
``("rotate", issuer, key, public, sealed, overlap, at)``
    Activate a new key.  The previous keys end `overlap` seconds later, or at this index if `overlap` is 0.
``("replace", key, since, next, public, sealed, at)``
    Do `revoke` and `register` in one entry.
``("revoke/2", ...)`` and ``("replace/2", ...)``
    Like `revoke` and `replace`, but never reactivate an older key.  See below.
``("suspect/3", key, index)``
    Make a revoked key's documents from a log index on suspect.  This separates two documents that have the same time.
``("clock", at)``
    Advance the ledger's time.
``("anchored", ((digest, leaf), ...))`` and ``("anchor-failed", digest, why)``
    Record documents' leaves in the transparency log, or a permanent failure.  Both are final.

A revocation takes effect at its *log index*, because a thief cannot backdate an index.  Replicas with the same log therefore accept the
same documents, whatever their clocks show.

**A command never changes its meaning**, because old logs are replayed.  `revoke` and `replace` reactivate an older key that is in its
overlap, and old logs may hold acknowledged documents signed with it.  A leader logs these commands only if no such key exists, and version
2 otherwise (`needs_version_2`).  Nodes of an earlier release thus understand all other revocations during a rolling upgrade.

**Times become indices.**  `at` is the proposing leader's wall clock, in seconds.  The ledger's time is the greatest `at` so far, so it
never decreases.  The end of an overlap or the time of a theft maps to the first index whose ledger time is at or after it.  The leader
proposes `clock` when its clock passes `next_deadline()`.
"""

from bisect import bisect_left
from collections.abc import Mapping
from hashlib import blake2b
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple, Self

import msgspec

from ...properties.history import Value
from .document import DocumentVerdict, Signed
from .keys import KeyRing, verify
from .timeline import Key, Timeline

__all__ = ["COMMANDS_VERSION", "NEWEST_COMMANDS", "RESERVED", "Entry", "KeyUse", "Ledger"]

COMMANDS_VERSION = 2
"""The version of commands that every node must understand."""

NEWEST_COMMANDS = 3
"""The newest version of commands that this ledger understands.  Version 3 is used only after every member has confirmed it."""

RESERVED = "\0"
"""The first character of the request names that nodes abort to log a fact of their own.  Clients must use printable names."""

MAGIC = b"KLS"
VERSION = 1
CHECKSUM = 16

ISSUE = (str, str, str, str, bytes, (float, int), str)
"""Types of the fields of an issue command.  The shorter form has the first five."""

ALWAYS = 1 << 62
"""A log index greater than any real one."""


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """The ledger's record of an issued document."""

    index: int
    request: str
    issuer: str
    """The id of the signing key, which is the issuer's name only for its first key."""
    digest: str
    signature: bytes
    time: float = 0.0
    """The ledger's time at this index."""
    replaces: str = ""
    """The digest of the suspect document that this one succeeds, or ""."""


class KeyUse(NamedTuple):
    """The state of a key and its documents.  Times are the ledger's, in seconds since 1970."""

    key: str
    public: bytes
    status: str
    overlap_end: float | None
    last_valid: float | None
    """The time of the key's newest valid document, or None if it has none."""


class _LedgerSnapshot(msgspec.Struct, array_like=True):
    """The contents of a ledger snapshot."""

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
_decode = msgspec.msgpack.Decoder(_LedgerSnapshot).decode


class Ledger:
    """The state after a prefix of the log.  `public` maps each initial issuer to its first public key."""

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
        self._first_time: float | None = None
        self._hash = blake2b(b"civictrust", digest_size=8).hexdigest()
        self.index = 0
        """The log index of the last command."""
        self.time = 0.0
        """The greatest leader timestamp in the log so far, in seconds, or 0 if there is none."""
        self.entries: list[Entry] = []
        self.stalled: set[int] = set()
        """The log indices of issue commands that did not advance the time.  Snapshots omit it, so no command's outcome may depend on it."""

    # -- queries ----------------------------------------------------------------------------------

    @property
    def state_hash(self) -> str:
        """A running hash of all commands and their outcomes.  Replicas that agree have equal hashes."""
        return self._hash

    @property
    def revocations(self) -> Mapping[str, int]:
        """Log indices of revocations by key id."""
        return self._revoked

    @property
    def aborted(self) -> Mapping[str, int]:
        """Log indices of aborts by request name, in log order."""
        return self._aborted

    def find(self, request: str) -> Entry | None:
        """Return the entry for a request name, or None."""
        return self._by_request.get(request)

    def entry(self, digest: str) -> Entry | None:
        """Return the entry for a document digest, or None."""
        return self._by_digest.get(digest)

    def has_document(self, digest: str) -> bool:
        """Return True if the document with this digest was issued."""
        return digest in self._by_digest

    def is_aborted(self, request: str) -> bool:
        """Return True if the request was aborted."""
        return request in self._aborted

    def successor(self, digest: str) -> Entry | None:
        """Return the entry that replaced a suspect document, or None."""
        return self._successors.get(digest)

    def verdict(self, entry: Entry) -> DocumentVerdict:
        """Return `SUSPECT` if the document was issued after its key was stolen, else `VALID`."""
        cut = self._suspect.get(entry.issuer)
        return DocumentVerdict.VALID if cut is None or entry.index < cut else DocumentVerdict.SUSPECT

    def documents(self, key: str = "") -> tuple[tuple[str, str, str, int, str], ...]:
        """Return (request, key, digest, index, verdict) rows in log order, for one key or by default for all."""
        chosen = (entry for entry in self.entries if key in ("", entry.issuer))
        return tuple((entry.request, entry.issuer, entry.digest, entry.index, self.verdict(entry).value) for entry in chosen)

    # -- commands ---------------------------------------------------------------------------------

    def apply(self, index: int, command: Value) -> tuple[str, Value]:
        """Apply the command at a log index.  Return its outcome, such as ("issued", index) or ("rejected", why)."""
        assert isinstance(command, tuple)
        self.index = index
        take = self._apply_issue_command if command[:1] == ("issue",) else self._apply_other_command
        outcome = take(index, command)
        hash_input = f"{self._hash}/{index}/{command!r}/{outcome!r}"
        self._hash = blake2b(hash_input.encode(), digest_size=8).hexdigest()
        return outcome

    def _apply_issue_command(self, index: int, command: tuple[Any, ...]) -> tuple[str, Value]:
        # This is the hot path.  A `match` with a class pattern per field would double its cost.
        if len(command) not in (5, 7) or not all(map(isinstance, command, ISSUE, strict=False)):  # type: ignore[arg-type]
            return "rejected", "unknown command"
        _, request, key, digest, signature, *longer = command
        if not longer:
            return self._issue(Entry(index, request, key, digest, signature, self.time), index)
        at, replaces = longer
        if at <= self.time:
            self.stalled.add(index)
        self._advance_time(at, index)
        return self._issue_once(Entry(index, request, key, digest, signature, self.time, replaces), at)

    def _apply_other_command(self, index: int, command: tuple[Value, ...]) -> tuple[str, Value]:
        match command:
            case ("abort", str(request), str(digest)):
                return self._abort_request(index, request)
            case ("revoke" | "revoke/2" as name, str(key)):
                return self._revoke_key(index, key, resume=name == "revoke")
            case ("revoke" | "revoke/2" as name, str(key), int() | float() as since):
                return self._revoke_since(index, key, since, resume=name == "revoke")
            case ("suspect/3", str(key), int(cut)):
                return self._mark_suspect_from(key, cut)
            case ("register", str(key), str(issuer), bytes(public), bytes(sealed), int() | float() as at):
                self._advance_time(at, index)
                return self._register_key(Key(key, issuer, public, sealed, index))
            case ("rotate", str(issuer), str(key), bytes(public), bytes(sealed), int() | float() as overlap, int() | float() as at):
                self._advance_time(at, index)
                return self._rotate_key(Key(key, issuer, public, sealed, index), overlap)
            case (
                "replace" | "replace/2" as name, str(key), int() | float() as since,
                str(new), bytes(public), bytes(sealed), int() | float() as at,
            ):  # fmt: skip
                self._advance_time(at, index)
                return self._replace_key(index, key, since, (new, public, sealed), resume=name == "replace")
            case ("clock", int() | float() as at):
                self._advance_time(at, index)
                return "clock", self.time
            case ("anchored", tuple(leaves)):
                return self._record_anchored_leaves(leaves)
            case ("anchor-failed", str(digest), str(why)):
                return self._give_up_anchoring(index, digest, why)
        return "rejected", "unknown command"

    # -- documents --------------------------------------------------------------------------------

    def _issue(self, entry: Entry, place: int) -> tuple[str, Value]:
        why = self.find_rejection_reason(entry.issuer, entry.digest, entry.signature, place)
        if why is None and self.is_aborted(entry.request):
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
        """Return the existing entry for the same request or the same replaced document, or None."""
        return self._by_request.get(entry.request) or (self.successor(entry.replaces) if entry.replaces else None)

    def place(self, index: int, at: float) -> int:  # noqa: ARG002  # a mutant uses `at`
        """Return the index at which an entry's key must be valid.  This is its own index, whatever time it claims."""
        return index

    def accept(self, entry: Entry) -> None:
        """Add an issued document to the ledger."""
        self.entries.append(entry)
        self._by_request.setdefault(entry.request, entry)
        if self._by_digest.setdefault(entry.digest, entry) is entry:
            self._unanchored[entry.digest] = None
        if entry.replaces:
            self._successors.setdefault(entry.replaces, entry)

    def _abort_request(self, index: int, request: str) -> tuple[str, Value]:
        if request in self._by_request:
            return "rejected", "already issued"
        return "aborted", self._aborted.setdefault(request, index)

    def find_rejection_reason(self, issuer: str, digest: str, signature: bytes, index: int) -> str | None:
        """Return the reason for rejecting a signature at this log index, or None if it is accepted.

        `issuer` is the id of the signing key.
        """
        key = self._keys.get(issuer)
        if key is None:
            return f"unknown issuer {issuer}"
        if self.is_revoked(issuer, index):
            return f"{key.display_name} is revoked"
        if self.has_ended(issuer, index):
            return f"{key.display_name} has ended"
        try:
            genuine = verify(key.public, bytes.fromhex(digest), signature)
        except ValueError:
            genuine = False
        return None if genuine else "bad signature"

    def objection(self, signed: Signed) -> str | None:
        """Return the reason why an externally signed document cannot be issued now, or None if it can.

        Call this before storing or proposing the document.  A log entry names only the key, so only this check ties the key to the issuer.
        """
        key = self._keys.get(signed.document.signer)
        if key is not None and key.issuer != signed.document.issuer:
            return f"the key {key.key} belongs to {key.issuer}, not to {signed.document.issuer}"
        return self.find_rejection_reason(signed.document.signer, signed.digest, signed.signature, ALWAYS)

    def can_never_be_issued(self, request: str, issuer: str, digest: str = "") -> bool:
        """Return True if no future log entry can issue this request's document.

        `issuer` is the id of the signing key.  With `digest`, also return True if the request was issued as a different document.
        """
        issued = self._by_request.get(request) if digest else None
        other = issued is not None and issued.digest != digest
        return other or self.is_aborted(request) or issuer in self._revoked or issuer in self._keys.ends

    # -- keys -------------------------------------------------------------------------------------

    def is_revoked(self, issuer: str, index: int) -> bool:
        """Return True if the key `issuer` was revoked before log index `index`."""
        revoked = self._revoked.get(issuer)
        return revoked is not None and index > revoked

    def has_ended(self, key: str, index: int) -> bool:
        """Return True if the key was rotated out and is no longer valid at this index."""
        end = self._keys.ends.get(key)
        return end is not None and index >= end

    def active_key(self, issuer: str) -> str | None:
        """Return the id of the key that signs the issuer's new documents, or None."""
        key = self._keys.active_key(issuer)
        return None if key is None else key.key

    def key(self, key: str) -> Key | None:
        """Return the key with this id, or None."""
        return self._keys.get(key)

    def timeline(self, issuer: str) -> tuple[Key, ...]:
        """Return the issuer's keys, oldest first."""
        return self._keys.keys_of_issuer(issuer)

    def suspect_since(self, key: str) -> int | None:
        """Return the log index from which the key's documents are suspect, or None."""
        return self._suspect.get(key)

    def keys(self) -> tuple[tuple[str, str, bytes, int, int | None, str], ...]:
        """Return a (key, issuer, public, from, until, status) row for each key.

        `from` and `until` are log indices, and `until` is None while the key is valid.  The status is a `KeyStatus` value.
        """
        return tuple((key.key, key.issuer, key.public, key.start, self._keys.stop(key), self._keys.status(key).value) for key in self._keys)

    def summarize_key_use(self) -> tuple[KeyUse, ...]:
        """Return the state of every key and its documents.  Cost: linear in the documents."""
        last_valid = {entry.issuer: entry.time for entry in self.entries if self.verdict(entry) is DocumentVerdict.VALID}
        return tuple(
            KeyUse(key.key, key.public, self._keys.status(key).value, key.overlap_end, last_valid.get(key.key)) for key in self._keys
        )

    def reserved_names(self) -> tuple[str, ...]:
        """Return the revoked names that belong to no key, such as those of keys that a restore lost."""
        return tuple(name for name in self._revoked if self._keys.get(name) is None)

    def needs_version_2(self, key: str) -> bool:
        """Return True if a version 1 revocation of `key` might reactivate an older key of its issuer, or if `key` is unknown.

        A False result stays correct after later entries, because a key that has ended or was revoked never becomes valid again.
        """
        known = self._keys.get(key)
        if known is None:
            return True
        return any(
            other.introduced < known.introduced and self._keys.stop(other) is None for other in self._keys.keys_of_issuer(known.issuer)
        )

    def sealed_secrets(self) -> dict[str, bytes]:
        """Return the sealed secrets of the valid keys that were added through the log, for `KeyRing.take_all`."""
        return {key.key: key.sealed for key in self._keys if key.sealed and self._keys.stop(key) is None}

    def retired_keys(self, ring: KeyRing) -> tuple[str, ...]:
        """Return the ids of the keys that are older than the last rotation of the ring's passphrase."""
        return tuple(key.key for key in self._keys if ring.is_retired(key.key, key.sealed))

    def _revoke_key(self, index: int, key: str, *, resume: bool) -> tuple[str, Value]:
        known = self._keys.get(key)
        resume = resume and known is not None and self.active_key(known.issuer) == key
        revoked = self._revoked.setdefault(key, index)
        if known is not None and resume:
            self._keys.reactivate_latest_key(known.issuer)
            self._deadline = self._keys.next_deadline() or inf
        return "revoked", revoked

    def _revoke_since(self, index: int, key: str, since: float, *, resume: bool) -> tuple[str, Value]:
        """Revoke a key and mark its documents from `since` on as suspect.  A repeat can only move the theft earlier."""
        if self._keys.get(key) is None:
            return "rejected", f"unknown key {key}"
        cut = self.index_at(since)
        if cut is not None:
            self._suspect[key] = min(cut, self._suspect.get(key, cut))
        return self._revoke_key(index, key, resume=resume)

    def _mark_suspect_from(self, key: str, cut: int) -> tuple[str, Value]:
        """Mark a revoked key's documents from the log index `cut` on as suspect.  A repeat can only move the theft earlier."""
        if key not in self._revoked:
            return "rejected", f"the key {key} is not revoked"
        self._suspect[key] = min(cut, self._suspect.get(key, cut))
        return "suspect", self._suspect[key]

    def _replace_key(self, index: int, key: str, since: float, new: tuple[str, bytes, bytes], *, resume: bool) -> tuple[str, Value]:
        """Revoke a key and register its replacement.  If the replacement is rejected, the revocation still holds."""
        outcome = self._revoke_since(index, key, since, resume=resume)
        known = self._keys.get(key)
        if outcome[0] != "revoked" or known is None:
            return outcome
        name, public, sealed = new
        registered = self._register_key(Key(name, known.issuer, public, sealed, index))
        return ("replaced", outcome[1]) if registered[0] == "registered" else outcome

    def _register_key(self, key: Key) -> tuple[str, Value]:
        known = self._keys.get(key.key)
        if known is not None and (known.issuer, known.public) == (key.issuer, key.public):
            return "registered", known.introduced
        active = self.active_key(key.issuer)
        if active is not None:
            return "rejected", f"{key.issuer} signs with the key {active} already; rotate it"
        return self._add_key("registered", key, None)

    def _rotate_key(self, key: Key, overlap: float) -> tuple[str, Value]:
        known = self._keys.get(key.key)
        if known is not None and known.introduced and (known.issuer, known.public) == (key.issuer, key.public):
            return "rotated", known.introduced
        if not self._keys.keys_of_issuer(key.issuer):
            return "rejected", f"unknown issuer {key.issuer}"
        if not 0 <= overlap < inf:
            return "rejected", f"an overlap of {overlap} seconds is none: give 0 or more"
        return self._add_key("rotated", key, self.overlap_end(overlap) if overlap else None)

    def overlap_end(self, overlap: float) -> float:
        """Return the time at which the previous key expires after a rotation now, in seconds."""
        return self.time + overlap

    def _add_key(self, done: str, key: Key, overlap_end: float | None) -> tuple[str, Value]:
        why = self._keys.find_rejection_reason(key)
        if why is not None:
            return "rejected", why
        self._keys.add_key(key, overlap_end)
        self._deadline = self._keys.next_deadline() or inf
        return done, key.introduced

    # -- time -------------------------------------------------------------------------------------

    def next_deadline(self) -> float | None:
        """Return the time at which the next overlap ends, or None.  The leader proposes `clock` once that time has passed."""
        return None if self._deadline == inf else self._deadline

    def index_at(self, time: float) -> int | None:
        """Return a log index that separates the documents before `time` from the rest, or None if all are before it.

        Older releases logged no times.  Their documents count as issued at the first known time.
        """
        if self._first_time is None or time <= self._first_time:
            return 0
        position = bisect_left(self.entries, time, key=attrgetter("time"))
        return self.entries[position].index if position < len(self.entries) else None

    def _advance_time(self, at: float, index: int) -> None:
        if self.time < at < inf:
            self.time = at
            if self._first_time is None:
                self._first_time = at
            if at >= self._deadline:
                self._keys.end_expired_overlaps(at, index)
                self._deadline = self._keys.next_deadline() or inf

    # -- the transparency log ---------------------------------------------------------------------

    def unanchored_digests(self) -> tuple[str, ...]:
        """Return the digests of the documents that still wait to be anchored, in log order."""
        return tuple(self._unanchored)

    def leaf_index(self, digest: str) -> int | None:
        """Return the document's leaf index in the transparency log, or None if it is not anchored."""
        return self._leaves.get(digest)

    def first_and_last_anchored(self) -> tuple[str, ...]:
        """Return the digests of the first and the last anchored document, or an empty tuple."""
        return (next(iter(self._leaves)), next(reversed(self._leaves))) if self._leaves else ()

    def count_anchoring_failures(self) -> int:
        """Return how many documents will never be anchored."""
        return len(self._failed)

    def anchoring_failure(self, digest: str) -> str | None:
        """Return the reason why anchoring the document failed permanently, or None."""
        return self._failed.get(digest)

    def _record_anchored_leaves(self, leaves: tuple[Value, ...]) -> tuple[str, Value]:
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
        """Encode the state as magic, version, checksum and a MessagePack body.  Replicas that agree return equal bytes."""
        state = _LedgerSnapshot(
            self._hash,
            self.index,
            self.time,
            self._first_time,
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
        """Return the revocations to put in a snapshot, which is all of them.  This is a hook for mutants."""
        return self._revoked

    @classmethod
    def load(cls, public: Mapping[str, bytes], data: bytes) -> Self:
        """Rebuild a ledger from the output of `snapshot`.  `public` is as for the constructor.

        Raises:
            ValueError: `data` is not a ledger snapshot, is damaged, has a newer version or comes from an installation with other keys.
        """
        state = _parse_snapshot(data)
        theirs = {key.key: key.public for key in state.keys}
        for issuer, key in public.items():
            if theirs.get(issuer, key) != key:
                raise ValueError(f"this snapshot comes from another installation: its key for {issuer} differs from the configured key")
        ledger = cls(public)
        for entry in state.entries:
            ledger.accept(entry)
        for digest in (*state.leaves, *state.failed):
            ledger._unanchored.pop(digest, None)
        ledger._hash, ledger.index, ledger.time, ledger._first_time = state.state_hash, state.index, state.time, state.dated
        ledger._aborted, ledger._revoked, ledger._suspect = state.aborted, state.revoked, state.suspect
        ledger._leaves, ledger._failed = state.leaves, state.failed
        added = (Key(issuer, issuer, key) for issuer, key in public.items() if issuer not in theirs)
        ledger._keys = Timeline((*state.keys, *added), ledger._revoked)
        ledger._deadline = ledger._keys.next_deadline() or inf
        return ledger


def _parse_snapshot(data: bytes) -> _LedgerSnapshot:
    head = len(MAGIC) + 1
    if not data.startswith(MAGIC) or len(data) < head + CHECKSUM:
        raise ValueError("the data is not a ledger snapshot: its header is missing or incomplete")
    if data[len(MAGIC)] != VERSION:
        raise ValueError(f"this snapshot of a ledger has version {data[len(MAGIC)]}, and this program reads version {VERSION}")
    body = data[head + CHECKSUM :]
    if blake2b(body, digest_size=CHECKSUM).digest() != data[head : head + CHECKSUM]:
        raise ValueError("this snapshot of a ledger is damaged: its checksum does not match")
    try:
        return _decode(body)
    except msgspec.DecodeError as error:
        raise ValueError(f"this snapshot of a ledger cannot be read: {error}") from error
