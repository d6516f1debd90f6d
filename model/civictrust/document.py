"""What is issued: a document in canonical form, its digest, and the signature over the digest.

The canonical form is RFC 8785 (JSON Canonicalization Scheme), so that equal documents have equal bytes everywhere.  The digest is
SHA-256 over those bytes; it is the document's name in the content store and in the log.  A document is a function of the request for
it and of the key that signs: a request that is carried out twice, by two leaders, makes the same document.

The canonical form names the key.  So the digest covers the key's id, and a document that is signed again after a rotation has another
name: the store never holds two envelopes under one name.  A field that has its default is left out, so documents from before there were
several keys of an issuer keep their bytes and their digests.

`issued_at` is a claim of whoever signed.  Nothing is ever decided by it: what counts is the place in the log.

What users type is another matter: `canonical_text` reads any JSON object strictly and gives the text that a `Document` carries as its
subject.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Hashable
from decimal import Decimal, InvalidOperation
from enum import StrEnum
from functools import lru_cache, wraps
from hashlib import sha256
from typing import NoReturn, TypeVar

import msgspec
import rfc8785

from .keys import sign

__all__ = ["Document", "DocumentVerdict", "Signed", "canonical_text", "content_of", "digest_of", "holds", "issue_document", "parse_signed"]

MAX_TEXT = 1 << 20
"""Bytes of a document that a user may hand in."""

SMALL = 1 << 12
"""Characters of a small document."""

MAX_DEPTH = 64
"""Levels of objects and arrays in it."""

SUCCESSOR = "reissue/"
"""The request name of a suspect document's successor is this prefix and the suspect document's digest."""

MAX_NUMBER = 2**53 - 1
"""Greater numbers cannot be told from their neighbours by every reader of JSON (RFC 8785, RFC 7493)."""


class DocumentVerdict(StrEnum):
    """What a verifier says of a document."""

    VALID = "VALID"
    REVOKED = "REVOKED"
    """Signed by a key that is revoked, and without a place in the log before that."""
    SUSPECT = "SUSPECT"
    """Issued after the key was stolen and before it was revoked."""
    INVALID_SIGNATURE = "INVALID_SIGNATURE"
    INVALID_PROOF = "INVALID_PROOF"


class Document(msgspec.Struct, frozen=True, omit_defaults=True):
    """A request's document.  `request` is unique per request, `issued_at` is in seconds.

    `key` is the id of the key that signs, empty for the issuer's first key.  `replaces` is the digest of the suspect document
    whose successor this is, or empty.
    """

    request: str
    issuer: str
    subject: str
    issued_at: float
    key: str = ""
    replaces: str = ""

    @property
    def signer(self) -> str:
        """The id of the key that signs."""
        return self.key or self.issuer

    def signed_by(self, key: str) -> Document:
        """The same document for the key of that id."""
        return msgspec.structs.replace(self, key="" if key == self.issuer else key)

    def successor(self, key: str) -> Document:
        """The document that takes this one's place when it is suspect, for another key.  Whoever makes it makes the same one."""
        digest = digest_of(self)
        return msgspec.structs.replace(self, request=f"{SUCCESSOR}{digest}", replaces=digest).signed_by(key)

    def repeats(self, other: Document) -> bool:
        """Return True if both were asked for by the same request.  Time and key may differ between two attempts."""
        return (self.request, self.issuer, self.subject, self.replaces) == (other.request, other.issuer, other.subject, other.replaces)

    def check_name(self) -> str | None:
        """Return the reason why a new document cannot have this request name, or None if it can."""
        if not self.request or not self.request.isprintable():
            return "a request name must not be empty or contain control characters; choose another name"
        if self.request.startswith(SUCCESSOR) and self.request != f"{SUCCESSOR}{self.replaces}":
            return f"request names that begin with {SUCCESSOR} are reserved for successors of suspect documents; choose another name"
        return None

    def canonical(self) -> bytes:
        """RFC 8785 bytes."""
        return _canonical(self)


class Signed(msgspec.Struct, frozen=True):
    """A document with its digest (hexadecimal) and signature (64 bytes)."""

    document: Document
    digest: str
    signature: bytes

    @property
    def key(self) -> str:
        """The key's id as the document names it: empty for the issuer's first key.  `document.signer` is never empty."""
        return self.document.key


Given = TypeVar("Given", bound=Hashable)
Made = TypeVar("Made")


def _remembered(size: Callable[[Given], int]) -> Callable[[Callable[[Given], Made]], Callable[[Given], Made]]:
    """Remember what a function made of many small things and of few large ones, since several nodes of a process meet the same."""

    def decorate(function: Callable[[Given], Made]) -> Callable[[Given], Made]:
        small, large = lru_cache(maxsize=4096)(function), lru_cache(maxsize=16)(function)

        @wraps(function)
        def remembering(given: Given) -> Made:
            return (small if size(given) <= SMALL else large)(given)

        return remembering

    return decorate


def _text(document: Document) -> int:
    return len(document.subject)


@_remembered(_text)
def _canonical(document: Document) -> bytes:
    return rfc8785.dumps(msgspec.to_builtins(document))


@_remembered(_text)
def digest_of(document: Document) -> str:
    """The document's name: SHA-256 over its canonical form, hexadecimal."""
    return sha256(document.canonical()).hexdigest()


def issue_document(document: Document, secret: bytes) -> Signed:
    """Sign a document's digest."""
    digest = digest_of(document)
    return Signed(document, digest, sign(secret, bytes.fromhex(digest)))


def content_of(signed: Signed) -> bytes:
    """What the content store keeps: the canonical document and the signature, canonical themselves."""
    return b'{"document":%b,"signature":"%b"}' % (signed.document.canonical(), signed.signature.hex().encode())


_BEFORE, _BETWEEN, _AFTER = b'{"document":', b',"signature":"', b'"}'
_TAIL = len(_BETWEEN) + 128 + len(_AFTER)


def holds(content: bytes, digest: str) -> bool:
    """True if these bytes are what `content_of` gives for the document with that digest, whatever its signature is.

    That the document is in canonical form follows from its digest, so nothing is parsed.
    """
    tail = content[-_TAIL:]
    framed = content.startswith(_BEFORE) and tail.startswith(_BETWEEN) and tail.endswith(_AFTER)
    return framed and sha256(content[len(_BEFORE) : -_TAIL]).hexdigest() == digest


@_remembered(bytes.__len__)
def parse_signed(content: bytes) -> Signed:
    """The signed document that a content store kept.

    Raises:
        ValueError: these bytes are no signed document, or not in canonical form.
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


# -- what users type ------------------------------------------------------------------------------------


def canonical_text(data: bytes) -> str:
    """The canonical text of a JSON object as a user typed it: UTF-8, with or without a byte order mark, any line ends.

    Raises:
        ValueError: it is empty, too long, not UTF-8, not JSON, no object, nested too deeply, has a key twice, or a number that is none
            or cannot be kept exactly.  The sentence names the cause.
    """
    if len(data) > MAX_TEXT:
        raise ValueError(f"the document has {len(data):,} bytes; at most {MAX_TEXT:,} can be issued")
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise ValueError(f"the document is not UTF-8: byte {error.start} cannot be read; save it as UTF-8") from error
    if not text.strip():
        raise ValueError("the document is empty")
    if _depth(text) > MAX_DEPTH:
        raise ValueError(f"the document is nested more than {MAX_DEPTH} levels deep")
    try:
        value = json.loads(text, object_pairs_hook=_object, parse_int=_integer, parse_float=_float, parse_constant=_constant)
    except json.JSONDecodeError as error:
        raise ValueError(f"the document is not JSON: line {error.lineno}, column {error.colno}: {error.msg}") from error
    if not isinstance(value, dict):
        raise ValueError("the document is not a JSON object: write it as {...}")  # noqa: TRY004  # bad input, not a bad call
    try:
        return rfc8785.dumps(value).decode()
    except rfc8785.CanonicalizationError as error:
        raise ValueError("the document has half a character: an escape \\ud800 to \\udfff without its other half") from error


def _depth(text: str) -> int:
    """The most brackets that are open at once, outside strings.  Looked at before parsing, since parsers recurse."""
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


def _object(pairs: list[tuple[str, object]]) -> dict[str, object]:
    fields: dict[str, object] = {}
    for key, value in pairs:
        if key in fields:
            raise ValueError(f"the document has the key {_short(key)} twice in one object; readers would disagree on which one counts")
        fields[key] = value
    return fields


def _integer(digits: str) -> int:
    if len(digits) > 17 or abs(int(digits)) > MAX_NUMBER:
        _too_great(digits)
    return int(digits)


def _float(digits: str) -> float:
    number = float(digits)
    if abs(number) > MAX_NUMBER:
        _too_great(digits)
    try:
        exact = Decimal(digits) == Decimal(repr(number))  # The canonical form has the same digits as repr.
    except InvalidOperation:  # The exponent is too large even for Decimal.
        exact = False
    if not exact:
        raise ValueError(f"the document has the number {_short(digits)}, which would be signed as {number!r}; write it as a string")
    return number


def _too_great(digits: str) -> NoReturn:
    raise ValueError(
        f"the document has the number {_short(digits)}, which is beyond 2^53 and would not be kept exactly; write it as a string"
    )


def _constant(name: str) -> NoReturn:
    raise ValueError(f"the document has {name} where a number should be; JSON has no such number")


def _short(text: str) -> str:
    return json.dumps(text if len(text) <= 40 else f"{text[:40]}...")
