"""Signed notes with Ed25519 signatures, as specified by https://c2sp.org/signed-note.

A note consists of its text, an empty line and one line per signature.  A signature line has the key's name and a four-byte hash of the key.
Readers ignore signatures by unknown keys, so a log can rotate its key and witnesses can add signatures.

Ed25519 (RFC 8032) is deterministic, so signing the same text twice gives the same note.  Signing and verification are cached, because many
receipts share one note.
"""

import re
from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Sequence
from functools import lru_cache
from hashlib import sha256

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

__all__ = ["Note", "NoteError", "NoteSignature", "VerifierKey", "decode_base64", "open_note", "parse_note", "public_key", "sign_note"]

ED25519 = b"\x01"
"""The specification's type byte for Ed25519 signatures."""

KEY_ID_SIZE = 4
MAX_SIZE = 1_000_000
"""The maximum length of a note, enough for a hundred signatures of any type."""

_DASH = "\u2014 "
_CONTROL = re.compile(r"[\x00-\x09\x0b-\x1f]")


class NoteError(ValueError):
    """A note or key is malformed, or a note has no valid signature by a known key."""


class VerifierKey(msgspec.Struct, frozen=True):
    """A named 32-byte Ed25519 public key.

    Raises:
        NoteError: The name is not allowed in a note, or the key has the wrong length.
    """

    name: str
    public: bytes

    def __post_init__(self) -> None:
        _check_name(self.name)
        if len(self.public) != 32:
            raise NoteError(f"the public key of {self.name} has {len(self.public)} bytes: an Ed25519 key has 32")

    @property
    def key_id(self) -> bytes:
        """The four bytes that identify this key in signature lines."""
        return sha256(self.name.encode() + b"\n" + ED25519 + self.public).digest()[:KEY_ID_SIZE]

    def encode(self) -> str:
        """Return the key in the specification's `name+id+key` form."""
        return f"{self.name}+{self.key_id.hex()}+{b64encode(ED25519 + self.public).decode()}"

    @classmethod
    def decode(cls, text: str) -> VerifierKey:
        """Parse the output of `encode`.

        Raises:
            NoteError: `text` is not an Ed25519 verifier key.
        """
        parts = text.split("+", 2)
        if len(parts) != 3:
            raise NoteError(f"{text[:80]!r} is not a verifier key: write it as name+id+key")
        name, key_id, material = parts
        data = decode_base64(material, f"the verifier key of {name}")
        if data[:1] != ED25519:
            raise NoteError(f"the verifier key of {name} is of type {data[:1].hex() or 'none'}: only Ed25519, type 01, can be verified")
        key = cls(name, data[1:])
        if key.key_id.hex() != key_id:
            raise NoteError(f"the verifier key of {name} has the id {key.key_id.hex()}, not {key_id}: it was not copied completely")
        return key


class NoteSignature(msgspec.Struct, frozen=True):
    """One signature line: the key's name and id, and a signature of any type."""

    name: str
    key_id: bytes
    signature: bytes


class Note(msgspec.Struct, frozen=True):
    """A parsed but unverified note.  Use `open_note` to get text that can be trusted."""

    text: str
    signatures: tuple[NoteSignature, ...]


def sign_note(text: str, name: str, secret: bytes) -> str:
    """Sign `text` with the 32-byte Ed25519 `secret` of the key called `name`, and return the note.

    Raises:
        NoteError: The text or the name is not allowed in a note.
    """
    _check_text(text)
    if not text.endswith("\n"):
        raise NoteError("the text of a note must end with a newline")
    key = VerifierKey(name, public_key(secret))
    return f"{text}\n{_DASH}{name} {b64encode(key.key_id + _sign(secret, text.encode())).decode()}\n"


@lru_cache(maxsize=16)  # all receipts of a batch share one note
def parse_note(note: str) -> Note:
    """Parse a note without verifying its signatures.  Cost: one pass over the text.

    Raises:
        NoteError: The note is malformed.
    """
    _check_text(note)
    text, separator, lines = note.rpartition("\n\n")
    if not separator:
        raise NoteError("a signed note must have an empty line between its text and its signatures")
    if not lines.endswith("\n"):
        raise NoteError("the signed note does not end with a newline: it may have been cut off")
    return Note(text + "\n", tuple(map(_parse_signature, lines[:-1].split("\n"))))


def open_note(note: str, keys: Sequence[VerifierKey]) -> str:
    """Return the text of a note that at least one of `keys` has signed.  Ignore signatures by other keys.

    Raises:
        NoteError: The note is malformed, none of `keys` has signed it, or a signature by one of them is invalid.
    """
    parsed = parse_note(note)
    signed = False
    for line in parsed.signatures:
        for key in keys:
            if line.name == key.name and line.key_id == key.key_id:
                if not _is_valid_signature(key.public, parsed.text.encode(), line.signature):
                    raise NoteError(f"the signature by {key.name} does not belong to this text: the note or its signature was changed")
                signed = True
    if not signed:
        known = ", ".join(key.name for key in keys) or "no key"
        signers = ", ".join(line.name for line in parsed.signatures)
        raise NoteError(f"the note is signed by {signers}, and no signature is by a key that is known here ({known})")
    return parsed.text


def decode_base64(text: str, what: str) -> bytes:
    """Decode standard base64, accepting only the canonical encoding.

    Raises:
        NoteError: `text` is empty or not canonical base64.  `what` names the value in the message.
    """
    try:
        data = b64decode(text, validate=True)
    except Base64Error, ValueError:
        data = b""
    if not data or b64encode(data).decode() != text:
        raise NoteError(f"{what} is not base64: {text[:80]!r}")
    return data


def _parse_signature(line: str) -> NoteSignature:
    name, space, encoded = line.removeprefix(_DASH).partition(" ")
    if not line.startswith(_DASH) or not space:
        raise NoteError(f"a signature line must be a dash (U+2014), a name and a signature, but this line is: {line[:80]!r}")
    _check_name(name)
    data = decode_base64(encoded, f"the signature by {name}")
    if len(data) <= KEY_ID_SIZE:
        raise NoteError(f"the signature by {name} has {len(data)} bytes: too few for a four-byte key id and a signature")
    return NoteSignature(name, data[:KEY_ID_SIZE], data[KEY_ID_SIZE:])


def _check_name(name: str) -> None:
    if not name or "+" in name or any(map(str.isspace, name)) or _CONTROL.search(name) or not _is_encodable(name):
        raise NoteError(f"{name[:80]!r} cannot be the name of a key: a name must be non-empty, without spaces or plus signs")


def _check_text(text: str) -> None:
    if len(text) > MAX_SIZE:
        raise NoteError(f"a note of {len(text)} characters is too long: the limit is {MAX_SIZE}")
    found = _CONTROL.search(text)
    if found:
        raise NoteError(f"a note must have no control characters except newlines, but has {found.group()!r} at character {found.start()}")
    if not _is_encodable(text):
        raise NoteError("the note has characters that cannot be encoded as UTF-8")


def _is_encodable(text: str) -> bool:
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


@lru_cache(maxsize=64)
def public_key(secret: bytes) -> bytes:
    """Return the 32-byte public key of an Ed25519 secret.

    Raises:
        NoteError: The secret is not 32 bytes long.
    """
    if len(secret) != 32:
        raise NoteError(f"a secret of {len(secret)} bytes cannot sign notes: an Ed25519 secret has 32")
    return Ed25519PrivateKey.from_private_bytes(secret).public_key().public_bytes_raw()


@lru_cache(maxsize=1024)
def _sign(secret: bytes, message: bytes) -> bytes:
    return Ed25519PrivateKey.from_private_bytes(secret).sign(message)


@lru_cache(maxsize=4096)
def _is_valid_signature(public: bytes, message: bytes, signature: bytes) -> bool:
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(signature, message)
    except InvalidSignature, ValueError:
        return False
    return True
