"""Documents, their canonical form, their digests and their signatures.

The canonical form is RFC 8785 (JSON Canonicalization Scheme), so equal documents have equal bytes.  The digest is the SHA-256 of those
bytes and identifies the document in the store and the log.  A document depends only on its request and signing key, so two leaders that
handle one request with one key produce the same document.

The digest covers the key's id.  A document that is signed again after a rotation therefore has a different digest, and the store never
needs two signatures for one digest.  Fields with default values are omitted, so documents from before key rotation existed keep their
digests.

`issued_at` is only the signer's claim.  Decisions use the log index instead.

`canonical_text` strictly parses a user's JSON object and returns the text to use as a document's subject.
"""

import json
from collections.abc import Callable, Hashable
from decimal import Decimal, InvalidOperation
from enum import StrEnum
from functools import lru_cache, wraps
from hashlib import sha256
from typing import NoReturn

import msgspec
import rfc8785

from .keys import sign

__all__ = ["Document", "DocumentVerdict", "Signed", "canonical_text", "content_of", "digest_of", "holds", "issue_document", "parse_signed"]

MAX_TEXT = 1 << 20
"""Maximum size of a user's JSON document, in bytes."""

SMALL = 1 << 12
"""Documents up to this length use the cache for small documents."""

MAX_DEPTH = 64
"""Maximum nesting depth of a user's JSON document."""

SUCCESSOR = "reissue/"
"""The request name of a suspect document's successor is this prefix and the suspect document's digest."""

MAX_NUMBER = 2**53 - 1
"""The largest integer that every JSON reader represents exactly (RFC 8785, RFC 7493)."""


class DocumentVerdict(StrEnum):
    """The outcome of verifying a document."""

    VALID = "VALID"
    REVOKED = "REVOKED"
    """Signed by a revoked key, and not logged before the revocation."""
    SUSPECT = "SUSPECT"
    """Issued after the key was stolen and before it was revoked."""
    INVALID_SIGNATURE = "INVALID_SIGNATURE"
    INVALID_PROOF = "INVALID_PROOF"


class Document(msgspec.Struct, frozen=True, omit_defaults=True):
    """A document to issue.  `request` is a unique request name, and `issued_at` is in seconds.

    `key` is the id of the signing key, or empty for the issuer's first key.  `replaces` is the digest of the suspect document that this one
    succeeds, or empty.
    """

    request: str
    issuer: str
    subject: str
    issued_at: float
    key: str = ""
    replaces: str = ""

    @property
    def signer(self) -> str:
        """The id of the signing key."""
        return self.key or self.issuer

    def with_signing_key(self, key: str) -> Document:
        """Return a copy of this document that names `key` as its signing key."""
        return msgspec.structs.replace(self, key="" if key == self.issuer else key)

    def make_successor(self, key: str) -> Document:
        """Return the document that replaces this suspect one, to be signed with `key`.  The result is deterministic."""
        digest = digest_of(self)
        return msgspec.structs.replace(self, request=f"{SUCCESSOR}{digest}", replaces=digest).with_signing_key(key)

    def is_same_request(self, other: Document) -> bool:
        """Return True if both documents come from the same request.  The time and the key may differ between attempts."""
        return (self.request, self.issuer, self.subject, self.replaces) == (other.request, other.issuer, other.subject, other.replaces)

    def check_name(self) -> str | None:
        """Return the reason why a new document cannot have this request name, or None if it can."""
        if not self.request or not self.request.isprintable():
            return "a request name must not be empty or contain control characters; choose another name"
        if self.request.startswith(SUCCESSOR) and self.request != f"{SUCCESSOR}{self.replaces}":
            return f"request names that begin with {SUCCESSOR} are reserved for successors of suspect documents; choose another name"
        return None

    def to_canonical_json(self) -> bytes:
        """Return the document as RFC 8785 canonical JSON."""
        return _encode_canonical_json(self)


class Signed(msgspec.Struct, frozen=True):
    """A document with its digest (hexadecimal) and signature (64 bytes)."""

    document: Document
    digest: str
    signature: bytes

    @property
    def key(self) -> str:
        """The `key` field of the document, which is empty for the issuer's first key.  `document.signer` is never empty."""
        return self.document.key


def _cache_by_size[Made, Given: Hashable](size: Callable[[Given], int]) -> Callable[[Callable[[Given], Made]], Callable[[Given], Made]]:
    """Return a decorator that caches many small arguments but few large ones.  Nodes in one process handle the same documents."""

    def decorate(function: Callable[[Given], Made]) -> Callable[[Given], Made]:
        small, large = lru_cache(maxsize=4096)(function), lru_cache(maxsize=16)(function)

        @wraps(function)
        def call_cached(given: Given) -> Made:
            return (small if size(given) <= SMALL else large)(given)

        return call_cached

    return decorate


def _subject_length(document: Document) -> int:
    return len(document.subject)


@_cache_by_size(_subject_length)
def _encode_canonical_json(document: Document) -> bytes:
    return rfc8785.dumps(msgspec.to_builtins(document))


@_cache_by_size(_subject_length)
def digest_of(document: Document) -> str:
    """Return the hexadecimal SHA-256 of the document's canonical form."""
    return sha256(document.to_canonical_json()).hexdigest()


def issue_document(document: Document, secret: bytes) -> Signed:
    """Sign a document's digest."""
    digest = digest_of(document)
    return Signed(document, digest, sign(secret, bytes.fromhex(digest)))


def content_of(signed: Signed) -> bytes:
    """Encode a document and its signature as canonical JSON, for the content store."""
    return b'{"document":%b,"signature":"%b"}' % (signed.document.to_canonical_json(), signed.signature.hex().encode())


_BEFORE, _BETWEEN, _AFTER = b'{"document":', b',"signature":"', b'"}'
_TAIL = len(_BETWEEN) + 128 + len(_AFTER)


def holds(content: bytes, digest: str) -> bool:
    """Return True if `content` is the stored form of the document with this digest.  The signature is not checked.

    Nothing is parsed, because a matching digest implies canonical form.
    """
    tail = content[-_TAIL:]
    framed = content.startswith(_BEFORE) and tail.startswith(_BETWEEN) and tail.endswith(_AFTER)
    return framed and sha256(content[len(_BEFORE) : -_TAIL]).hexdigest() == digest


@_cache_by_size(bytes.__len__)
def parse_signed(content: bytes) -> Signed:
    """Parse the output of `content_of`.

    Raises:
        ValueError: `content` is not a signed document in canonical form.
    """
    try:
        fields = json.loads(content)
        document = msgspec.convert(fields["document"], Document)
        signed = Signed(document, digest_of(document), bytes.fromhex(fields["signature"]))
        canonical = content_of(signed)
    except (KeyError, TypeError, ValueError, msgspec.ValidationError, RecursionError) as error:
        raise ValueError(f"not a signed document: {error}") from error
    if canonical != content:
        raise ValueError("not a signed document: its bytes are not in canonical form")
    return signed


# -- user input -----------------------------------------------------------------------------------------


def canonical_text(data: bytes) -> str:
    """Return the canonical text of a user's JSON object.  `data` is UTF-8, with or without a byte order mark.

    Raises:
        ValueError: The input is empty, too long, not UTF-8, not a JSON object or nested too deeply.  Duplicate keys, NaN, infinities and
            numbers that cannot be kept exactly are rejected too.
    """
    if len(data) > MAX_TEXT:
        raise ValueError(f"the document has {len(data):,} bytes; at most {MAX_TEXT:,} can be issued")
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise ValueError(f"the document is not UTF-8: byte {error.start} cannot be read; save it as UTF-8") from error
    if not text.strip():
        raise ValueError("the document is empty")
    if _measure_nesting_depth(text) > MAX_DEPTH:
        raise ValueError(f"the document is nested more than {MAX_DEPTH} levels deep")
    try:
        value = json.loads(
            text,
            object_pairs_hook=_build_json_object,
            parse_int=_parse_integer,
            parse_float=_parse_float,
            parse_constant=_reject_json_constant,
        )
    except json.JSONDecodeError as error:
        raise ValueError(f"the document is not JSON: line {error.lineno}, column {error.colno}: {error.msg}") from error
    if not isinstance(value, dict):
        raise ValueError("the document is not a JSON object: write it as {...}")  # noqa: TRY004  # bad input, not a bad call
    try:
        return rfc8785.dumps(value).decode()
    except rfc8785.CanonicalizationError as error:
        raise ValueError("the document has an unpaired surrogate: an escape \\ud800 to \\udfff without its other half") from error


def _measure_nesting_depth(text: str) -> int:
    """Return the nesting depth, or 0 if there are too few brackets to exceed the limit.  This guards the recursive parser."""
    if text.count("[") + text.count("{") <= MAX_DEPTH:
        return 0
    depth = deepest = 0
    quoted = escaped = False
    for character in text:
        if quoted:
            quoted = escaped or character != '"'
            escaped = character == "\\" and not escaped
        elif character == '"':
            quoted = True
        elif character in "[{":
            depth += 1
            deepest = max(deepest, depth)
        elif character in "]}":
            depth -= 1
    return deepest


def _build_json_object(pairs: list[tuple[str, object]]) -> dict[str, object]:
    fields: dict[str, object] = {}
    for key, value in pairs:
        if key in fields:
            raise ValueError(
                f"the document has the key {_quote_excerpt(key)} twice in one object; readers would disagree on which one counts"
            )
        fields[key] = value
    return fields


def _parse_integer(digits: str) -> int:
    if len(digits) > 17 or abs(int(digits)) > MAX_NUMBER:
        _reject_large_number(digits)
    return int(digits)


def _parse_float(digits: str) -> float:
    number = float(digits)
    if abs(number) > MAX_NUMBER:
        _reject_large_number(digits)
    try:
        exact = Decimal(digits) == Decimal(repr(number))  # The canonical form has the same digits as repr.
    except InvalidOperation:  # The exponent is too large even for Decimal.
        exact = False
    if not exact:
        raise ValueError(f"the document has the number {_quote_excerpt(digits)}, which would be signed as {number!r}; write it as a string")
    return number


def _reject_large_number(digits: str) -> NoReturn:
    raise ValueError(
        f"the document has the number {_quote_excerpt(digits)}, which is beyond 2^53 and would not be kept exactly; write it as a string"
    )


def _reject_json_constant(name: str) -> NoReturn:
    raise ValueError(f"the document has {name} where a number should be; JSON has no such number")


def _quote_excerpt(text: str) -> str:
    return json.dumps(text if len(text) <= 40 else f"{text[:40]}...")
