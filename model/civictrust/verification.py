"""Verifying documents, with the cluster's ledger or without a network.

A verifier looks in a fixed order, stops at the first thing that is wrong, and names it:

1. `checkpoint`: the receipt has a checkpoint that the transparency log signed
2. `inclusion`: a leaf of the log leads to that checkpoint
3. `hash`: it is this document's leaf
4. `issuer`: the document's signature is by a key of its issuer that counted at the document's place in the log

**What an offline verifier must trust** (`Trust`): the transparency log's public key, the first public key of each issuer, and the public
key of the cluster's *registrar*.  The last one is for what issuers' keys cannot say.  Later issuers and keys, revocations and places
decide whether a signature counts, so a thief who has an issuer's key must not be able to make them up.  Every bundle therefore has an
extract of the ledger, a register, signed by the registrar, whose secret only the nodes have and which signs nothing else.  It is bound to
the document by the digest.  A register could be anchored in the transparency log instead, but then no document could be verified before the
log had answered a second time, and its leaves are not in the order of the ledger.

**What a bundle cannot know** is what happened after it was made: a key that was revoked since is still good in it.  Bundles that are
verified together help each other: a revocation in any register counts for all of them.  So one bundle from after a revocation exposes all
older ones that the revocation concerns.  The register with the highest index is not enough, because a restore sets the index back.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

import msgspec
import rfc8785

from ..transparency import Receipt, ReceiptError, verify_receipt
from .document import Document, DocumentVerdict, Signed, digest_of
from .keys import KeyRing, sign, verify
from .ledger import Ledger

__all__ = ["MAX_BUNDLE", "Trust", "Verification", "make_bundle", "verify_bundle", "verify_bundles", "verify_stored"]

FORMAT = "civictrust-bundle"
VERSION = 1

MAX_BUNDLE = 16 << 20
"""Bytes of the longest bundle that is read."""

CONTEXT = b"civictrust-register 1\n"
"""Stands before what the registrar signs, so that its signature means nothing anywhere else."""


class Verification(msgspec.Struct, frozen=True):
    """What a verifier found.

    `failed` is the step that failed (`checkpoint`, `inclusion`, `hash`, `issuer`), `bundle` if there was nothing to verify, or empty.
    `reason` says it in words.
    """

    verdict: DocumentVerdict
    reason: str
    failed: str = ""
    request: str = ""
    digest: str = ""


class Trust(msgspec.Struct, frozen=True):
    """The public keys that an offline verifier believes in: 32 bytes each, `issuers` by name."""

    log: bytes
    registrar: bytes
    issuers: Mapping[str, bytes]


class _Period(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A key and the log indices between which it counts.  From `suspect` on its documents are suspect."""

    key: str
    public: str
    start: int
    end: int | None = None
    revoked: int | None = None
    suspect: int | None = None


class _Register(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What the registrar says: after the log's entry `index`, an issuer had these keys, and the document stood at `place`."""

    issuer: str
    index: int
    keys: tuple[_Period, ...]
    digest: str
    place: int


class _Bundle(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    format: str
    version: int
    document: Document
    signature: str
    receipt: str
    register: _Register
    registrar: str
    """The registrar's signature."""


# -- making bundles -------------------------------------------------------------------------------------


def make_bundle(signed: Signed, receipt: bytes, ledger: Ledger, keys: KeyRing) -> bytes:
    """All that somebody without a network needs to verify a document: canonical JSON with a newline at its end.

    Raises:
        ValueError: the document has no place in the ledger.
    """
    entry = ledger.entry(signed.digest)
    if entry is None:
        raise ValueError(f"document {signed.digest[:16]} has no place in the log, so there is nothing to prove")
    issuer = signed.document.issuer
    periods = tuple(
        _Period(key.key, key.public.hex(), key.start, key.end, ledger.revocations.get(key.key), ledger.suspect_since(key.key))
        for key in ledger.timeline(issuer)
    )
    register = _Register(issuer, ledger.index, periods, signed.digest, entry.index)
    registrar = sign(keys.registrar, _told(register)).hex()
    return _encode(_Bundle(FORMAT, VERSION, signed.document, signed.signature.hex(), receipt.decode(), register, registrar))


def _encode(bundle: _Bundle) -> bytes:
    return rfc8785.dumps(msgspec.to_builtins(bundle)) + b"\n"


def _told(register: _Register) -> bytes:
    """The bytes that the registrar signs."""
    return CONTEXT + rfc8785.dumps(msgspec.to_builtins(register))


# -- verifying bundles ----------------------------------------------------------------------------------


def verify_bundle(data: bytes, trust: Trust) -> Verification:
    """Verify one bundle.  Total: whatever the bytes are, there is an answer."""
    return verify_bundles((data,), trust)[0]


def verify_bundles(bundles: Iterable[bytes], trust: Trust) -> tuple[Verification, ...]:
    """Verify many bundles, in their order; a revocation that one of them knows counts for all.

    Cost: three signatures for each, less where they share a checkpoint.
    """
    parsed = [_parse(data) for data in bundles]
    strictest: dict[str, _Period] = {}
    for bundle in parsed:
        if isinstance(bundle, _Bundle) and _is_registered(bundle, trust):
            for period in bundle.register.keys:
                strictest[period.public] = _narrow(period, strictest.get(period.public, period))
    return tuple(_verify(bundle, trust, strictest) if isinstance(bundle, _Bundle) else bundle for bundle in parsed)


def _narrow(period: _Period, other: _Period) -> _Period:
    """Return `period` with the earlier revocation and the earlier theft of two records of one key."""

    def earlier(*indices: int | None) -> int | None:
        return min((index for index in indices if index is not None), default=None)

    return msgspec.structs.replace(period, revoked=earlier(period.revoked, other.revoked), suspect=earlier(period.suspect, other.suspect))


def _parse(data: bytes) -> _Bundle | Verification:
    """The bundle, or why it is none.  It has to be exactly as it was written: nobody may change a byte of it unnoticed."""
    try:
        if len(data) > MAX_BUNDLE:
            return _unreadable(f"it has {len(data):,} bytes, and a bundle has at most {MAX_BUNDLE:,}")
        fields = json.loads(data.decode())
        if not isinstance(fields, dict) or fields.get("format") != FORMAT:
            return _unreadable(f"it does not say that its format is {FORMAT}")
        if fields.get("version") != VERSION:
            return _unreadable(f"its version is {fields.get('version')!r:.20}, and this program reads version {VERSION}")
        bundle = msgspec.convert(fields, _Bundle)
        if _encode(bundle) != data:
            return _unreadable("it was changed after it was written: it is no canonical JSON")
    except UnicodeDecodeError as error:
        return _unreadable(f"byte {error.start} is not UTF-8")
    except json.JSONDecodeError as error:
        return _unreadable(f"it is no JSON from character {error.pos} on; it may have been cut off")
    except RecursionError:
        return _unreadable("it is nested too deeply")
    except ValueError as error:  # of msgspec, rfc8785 or a number
        return _unreadable(str(error))
    return bundle


def _unreadable(why: str) -> Verification:
    return Verification(DocumentVerdict.INVALID_PROOF, f"this is no bundle that can be verified: {why}", "bundle")


def _verify(bundle: _Bundle, trust: Trust, strictest: Mapping[str, _Period]) -> Verification:
    """The four steps."""
    digest = digest_of(bundle.document)
    verdict, failed, reason = DocumentVerdict.INVALID_PROOF, _failed_proof(bundle.receipt, digest, trust.log), ""
    if failed:
        reason = PROOF_FAILURES[failed]
    else:
        verdict, reason = _judge_issuer(bundle, digest, trust, strictest)
        failed = "" if verdict in (DocumentVerdict.VALID, DocumentVerdict.SUSPECT) else "issuer"
    return Verification(verdict, reason, failed, bundle.document.request, digest)


PROOF_FAILURES = {
    "checkpoint": "the receipt has no checkpoint that the transparency log signed",
    "inclusion": "the receipt does not prove that the log has this leaf",
    "hash": "the receipt is for another document",
}


def _failed_proof(receipt: str, digest: str, log: bytes) -> str:
    """The first of the three steps of a receipt that fails, or nothing."""
    try:
        return verify_receipt(Receipt.decode(receipt.encode()), bytes.fromhex(digest), log) or ""
    except ReceiptError:
        return "checkpoint"


def _judge_issuer(bundle: _Bundle, digest: str, trust: Trust, strictest: Mapping[str, _Period]) -> tuple[DocumentVerdict, str]:
    """The last step: does the signature count at the document's place?"""
    document, register = bundle.document, bundle.register
    invalid = DocumentVerdict.INVALID_SIGNATURE
    periods = register.keys
    # An issuer that was registered later is in no configuration.  The registrar vouches for its first key, as for every later key.
    registered_later = bool(periods) and periods[0].start > 0
    if document.issuer not in trust.issuers and not registered_later:
        return invalid, f"nothing is known here of an issuer {document.issuer}"
    if not _is_registered(bundle, trust):
        return invalid, "what the bundle says about keys is not signed by the cluster's registrar"
    if (register.issuer, register.digest) != (document.issuer, digest):
        return invalid, "what the bundle says about keys belongs to another document"
    first = trust.issuers.get(document.issuer)
    if not periods or (first is not None and periods[0].public != first.hex()):
        return invalid, f"the keys in the bundle are not those of the {document.issuer} that is known here"
    key = next((period for period in periods if period.key == document.signer), None)
    if key is None or not verify(bytes.fromhex(key.public), bytes.fromhex(digest), _bytes(bundle.signature)):
        return invalid, f"the signature is not by the key {document.signer} of {document.issuer}"
    return _stands(_narrow(key, strictest[key.public]), register.place)


def _is_registered(bundle: _Bundle, trust: Trust) -> bool:
    """True if the registrar signed the bundle's register."""
    return verify(trust.registrar, _told(bundle.register), _bytes(bundle.registrar))


def _stands(key: _Period, place: int) -> tuple[DocumentVerdict, str]:
    """How a document stands whose genuine signature has this place in the log."""
    if key.revoked is not None and place > key.revoked:
        return DocumentVerdict.REVOKED, f"the key {key.key} was revoked at log index {key.revoked}, before the document's place {place}"
    if not key.start <= place or (key.end is not None and place >= key.end):
        return DocumentVerdict.INVALID_SIGNATURE, f"the key {key.key} did not count at log index {place}"
    if key.suspect is not None and place >= key.suspect:
        return DocumentVerdict.SUSPECT, f"the key {key.key} was stolen by log index {key.suspect}, and the document stands at {place}"
    return DocumentVerdict.VALID, f"signed with the key {key.key}, at log index {place}"


def _bytes(text: str) -> bytes:
    """Bytes from hexadecimal as it is written here, in lower case and without spaces; none from anything else."""
    try:
        data = bytes.fromhex(text)
    except ValueError:
        return b""
    return data if data.hex() == text else b""


# -- with the ledger at hand ----------------------------------------------------------------------------


def verify_stored(signed: Signed, ledger: Ledger) -> Verification:
    """How a document of the content store stands in a ledger.

    One without a place in the log is `REVOKED` if its key is; otherwise it is `VALID`, and recovery will issue it or remove it.
    """
    document = signed.document
    key = ledger.key(document.signer)
    entry = ledger.entry(signed.digest)
    failed = ""
    if signed.digest != digest_of(document):
        verdict, failed, reason = DocumentVerdict.INVALID_PROOF, "hash", f"it is stored as {signed.digest[:16]} and is another document"
    elif key is None or key.issuer != document.issuer or not verify(key.public, bytes.fromhex(signed.digest), signed.signature):
        verdict, failed = DocumentVerdict.INVALID_SIGNATURE, "issuer"
        reason = f"the signature is not by the key {document.signer} of {document.issuer}"
    elif entry is not None:
        verdict, reason = ledger.verdict(entry), f"signed with the key {key.key}, at log index {entry.index}"
    elif key.key in ledger.revocations:
        verdict, failed = DocumentVerdict.REVOKED, "issuer"
        reason = f"the key {key.key} is revoked, and the document has no place in the log"
    else:
        verdict, reason = DocumentVerdict.VALID, f"signed with the key {key.key}, and not issued yet"
    return Verification(verdict, reason, failed, document.request, signed.digest)
