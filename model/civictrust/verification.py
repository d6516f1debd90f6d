"""Verification of documents, offline from a bundle or against the cluster's ledger.

An offline verifier runs four checks in order and names the first that fails:

1. `checkpoint`: the transparency log signed the receipt's checkpoint.
2. `inclusion`: the proof links the leaf to that checkpoint.
3. `hash`: the leaf is this document's digest.
4. `issuer`: the signature is by a key of the issuer that was valid at the document's log index.

**Trust.**  The verifier needs the public keys (`Trust`) of the transparency log, of each initial issuer and of the cluster's *registrar*.
A thief with an issuer's key must not be able to invent later keys, revocations or log indices.  Each bundle therefore has a *register*: a
ledger extract that names the document's digest and is signed by the registrar.  Only the nodes have the registrar's secret, and it signs
nothing else.  Anchoring the register in the transparency log instead would need a second round trip, and leaves are not in ledger order.

**Staleness.**  A bundle knows nothing of revocations after it was made.  When bundles are verified together, a revocation in any register
applies to all of them.  Using only the register with the highest index would be wrong, because a restore sets the index back.

**Retired registrars.**  The thief of a node's folder can sign any register, and get a receipt for any digest.  After a rotation, a bundle
of an earlier registrar is therefore accepted only for an *endorsed* document, which the ledger held as valid after the revocations.  Its
register never affects another bundle.
"""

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
"""Maximum size of a bundle in bytes."""

CONTEXT = b"civictrust-register 1\n"
"""A domain separator that prefixes what the registrar signs, so that the signature is useless elsewhere."""


class Verification(msgspec.Struct, frozen=True):
    """The result of verifying one document.

    `failed` names the failed check (`checkpoint`, `inclusion`, `hash` or `issuer`).  It is `bundle` for an unreadable bundle, and empty if
    no check failed.  `reason` explains the verdict.
    """

    verdict: DocumentVerdict
    reason: str
    failed: str = ""
    request: str = ""
    digest: str = ""


class Trust(msgspec.Struct, frozen=True):
    """The 32-byte public keys that an offline verifier trusts.  `issuers` is indexed by name.

    The `retired` registrars are trusted only for the documents whose digests are `endorsed`.
    """

    log: bytes
    registrar: bytes
    issuers: Mapping[str, bytes]
    retired: tuple[bytes, ...] = ()
    endorsed: frozenset[str] = frozenset()


class _Period(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A key and the log indices between which it is valid.  Its documents from index `suspect` on are suspect."""

    key: str
    public: str
    start: int
    end: int | None = None
    revoked: int | None = None
    suspect: int | None = None


class _Register(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The ledger extract that the registrar signs: an issuer's keys as of log entry `index`, and the document's log index `place`."""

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
    """Return everything needed to verify a document offline, as canonical JSON followed by a newline.

    Raises:
        ValueError: The document is not in the ledger.
    """
    entry = ledger.entry(signed.digest)
    if entry is None:
        raise ValueError(f"document {signed.digest[:16]} is not in the log, so it has no bundle")
    issuer = signed.document.issuer
    periods = tuple(
        _Period(key.key, key.public.hex(), key.start, key.end, ledger.revocations.get(key.key), ledger.suspect_since(key.key))
        for key in ledger.timeline(issuer)
    )
    register = _Register(issuer, ledger.index, periods, signed.digest, entry.index)
    registrar = sign(keys.registrar, _signed_bytes(register)).hex()
    return _encode_bundle(_Bundle(FORMAT, VERSION, signed.document, signed.signature.hex(), receipt.decode(), register, registrar))


def _encode_bundle(bundle: _Bundle) -> bytes:
    return rfc8785.dumps(msgspec.to_builtins(bundle)) + b"\n"


def _signed_bytes(register: _Register) -> bytes:
    """Return the bytes that the registrar signs."""
    return CONTEXT + rfc8785.dumps(msgspec.to_builtins(register))


# -- verifying bundles ----------------------------------------------------------------------------------


def verify_bundle(data: bytes, trust: Trust) -> Verification:
    """Verify one bundle.  Malformed data gives an `INVALID_PROOF` verdict, not an exception."""
    return verify_bundles((data,), trust)[0]


def verify_bundles(bundles: Iterable[bytes], trust: Trust) -> tuple[Verification, ...]:
    """Verify several bundles and return the results in order.  A revocation in any bundle applies to all.

    Cost: three signature checks per bundle, or fewer if bundles share a checkpoint.
    """
    parsed = [_parse_bundle(data) for data in bundles]
    strictest: dict[str, _Period] = {}
    for bundle in parsed:
        if isinstance(bundle, _Bundle) and _is_registered(bundle, trust):
            for period in bundle.register.keys:
                strictest[period.public] = _merge_key_periods(period, strictest.get(period.public, period))
    return tuple(_verify_bundle(bundle, trust, strictest) if isinstance(bundle, _Bundle) else bundle for bundle in parsed)


def _merge_key_periods(period: _Period, other: _Period) -> _Period:
    """Merge two records of one key, keeping the earlier revocation and the earlier theft."""

    def earliest_index(*indices: int | None) -> int | None:
        return min((index for index in indices if index is not None), default=None)

    return msgspec.structs.replace(
        period, revoked=earliest_index(period.revoked, other.revoked), suspect=earliest_index(period.suspect, other.suspect)
    )


def _parse_bundle(data: bytes) -> _Bundle | Verification:
    """Parse a bundle, or return a failed `Verification`.  Only canonical bytes are accepted, so no edit goes unnoticed."""
    try:
        if len(data) > MAX_BUNDLE:
            return _reject_unreadable_bundle(f"it has {len(data):,} bytes, and a bundle has at most {MAX_BUNDLE:,}")
        fields = json.loads(data.decode())
        if not isinstance(fields, dict) or fields.get("format") != FORMAT:
            return _reject_unreadable_bundle(f"its format is not {FORMAT}")
        if fields.get("version") != VERSION:
            return _reject_unreadable_bundle(f"its version is {fields.get('version')!r:.20}, and this program reads version {VERSION}")
        bundle = msgspec.convert(fields, _Bundle)
        if _encode_bundle(bundle) != data:
            return _reject_unreadable_bundle("it was changed after it was written: it is not canonical JSON")
    except UnicodeDecodeError as error:
        return _reject_unreadable_bundle(f"byte {error.start} is not UTF-8")
    except json.JSONDecodeError as error:
        return _reject_unreadable_bundle(f"it is not valid JSON at character {error.pos}; it may have been cut off")
    except RecursionError:
        return _reject_unreadable_bundle("it is nested too deeply")
    except ValueError as error:  # from msgspec, rfc8785 or number parsing
        return _reject_unreadable_bundle(str(error))
    return bundle


def _reject_unreadable_bundle(why: str) -> Verification:
    return Verification(DocumentVerdict.INVALID_PROOF, f"this is not a valid bundle: {why}", "bundle")


def _verify_bundle(bundle: _Bundle, trust: Trust, strictest: Mapping[str, _Period]) -> Verification:
    """Run the four checks in the module docstring."""
    digest = digest_of(bundle.document)
    verdict, failed, reason = DocumentVerdict.INVALID_PROOF, _find_failed_receipt_check(bundle.receipt, digest, trust.log), ""
    if failed:
        reason = PROOF_FAILURES[failed]
    else:
        verdict, reason = _check_issuer(bundle, digest, trust, strictest)
        failed = "" if verdict in (DocumentVerdict.VALID, DocumentVerdict.SUSPECT) else "issuer"
    return Verification(verdict, reason, failed, bundle.document.request, digest)


PROOF_FAILURES = {
    "checkpoint": "the receipt has no checkpoint that the transparency log signed",
    "inclusion": "the receipt does not prove that the log has this leaf",
    "hash": "the receipt is for another document",
}


def _find_failed_receipt_check(receipt: str, digest: str, log: bytes) -> str:
    """Return the name of the first receipt check that fails, or ""."""
    try:
        return verify_receipt(Receipt.decode(receipt.encode()), bytes.fromhex(digest), log) or ""
    except ReceiptError:
        return "checkpoint"


def _check_issuer(bundle: _Bundle, digest: str, trust: Trust, strictest: Mapping[str, _Period]) -> tuple[DocumentVerdict, str]:
    """Check the signature and the key's validity at the document's log index.  Return the verdict and the reason."""
    document, register = bundle.document, bundle.register
    invalid = DocumentVerdict.INVALID_SIGNATURE
    periods = register.keys
    # An issuer registered after `init` is not in `trust`.  The registrar vouches for its first key, as for every later key.
    registered_later = bool(periods) and periods[0].start > 0
    if document.issuer not in trust.issuers and not registered_later:
        return invalid, f"the issuer {document.issuer} is not among the trusted issuers"
    if not _is_registered(bundle, trust):
        if not any(verify(retired, _signed_bytes(register), _decode_hex(bundle.registrar)) for retired in trust.retired):
            return invalid, "the bundle's key register is not signed by the cluster's registrar"
        if digest not in trust.endorsed:
            return (
                invalid,
                "the bundle's registrar was retired, and endorsed.json is missing or does not list the document; verify its request name",
            )
    if (register.issuer, register.digest) != (document.issuer, digest):
        return invalid, "the bundle's key register belongs to another document"
    first = trust.issuers.get(document.issuer)
    if not periods or (first is not None and periods[0].public != first.hex()):
        return invalid, f"the bundle's keys do not match the trusted key of {document.issuer}"
    key = next((period for period in periods if period.key == document.signer), None)
    if key is None or not verify(_decode_hex(key.public), bytes.fromhex(digest), _decode_hex(bundle.signature)):
        return invalid, f"the signature is not by the key {document.signer} of {document.issuer}"
    return _verdict_at_index(_merge_key_periods(key, strictest.get(key.public, key)), register.place)


def _is_registered(bundle: _Bundle, trust: Trust) -> bool:
    """Return True if the registrar signed the bundle's register."""
    return verify(trust.registrar, _signed_bytes(bundle.register), _decode_hex(bundle.registrar))


def _verdict_at_index(key: _Period, place: int) -> tuple[DocumentVerdict, str]:
    """Return the verdict and the reason for a correctly signed document at log index `place`."""
    if key.revoked is not None and place > key.revoked:
        return DocumentVerdict.REVOKED, f"the key {key.key} was revoked at log index {key.revoked}, before the document at index {place}"
    if not key.start <= place or (key.end is not None and place >= key.end):
        return DocumentVerdict.INVALID_SIGNATURE, f"the key {key.key} was not valid at log index {place}"
    if key.suspect is not None and place >= key.suspect:
        return DocumentVerdict.SUSPECT, f"issued at log index {place}, when the key {key.key} may already have been stolen"
    return DocumentVerdict.VALID, f"signed with the key {key.key}, at log index {place}"


def _decode_hex(text: str) -> bytes:
    """Decode lower-case hexadecimal without spaces.  Return empty bytes for any other text."""
    try:
        data = bytes.fromhex(text)
    except ValueError:
        return b""
    return data if data.hex() == text else b""


# -- verifying against the ledger -----------------------------------------------------------------------


def verify_stored(signed: Signed, ledger: Ledger) -> Verification:
    """Verify a stored document against a ledger.

    A correctly signed document without a log entry is `REVOKED` if its key is revoked.  Otherwise it is `VALID`, and recovery will issue or
    remove it.
    """
    document = signed.document
    key = ledger.key(document.signer)
    entry = ledger.entry(signed.digest)
    failed = ""
    if signed.digest != digest_of(document):
        verdict, failed, reason = DocumentVerdict.INVALID_PROOF, "hash", f"its content does not match its digest {signed.digest[:16]}"
    elif key is None or key.issuer != document.issuer or not verify(key.public, bytes.fromhex(signed.digest), signed.signature):
        verdict, failed = DocumentVerdict.INVALID_SIGNATURE, "issuer"
        reason = f"the signature is not by the key {document.signer} of {document.issuer}"
    elif entry is not None:
        verdict, reason = ledger.verdict(entry), f"signed with the key {key.key}, at log index {entry.index}"
    elif key.key in ledger.revocations:
        verdict, failed = DocumentVerdict.REVOKED, "issuer"
        reason = f"the key {key.key} is revoked, and the document is not in the log"
    else:
        verdict, reason = DocumentVerdict.VALID, f"signed with the key {key.key}, and not issued yet"
    return Verification(verdict, reason, failed, document.request, signed.digest)
