"""Checkpoints: signed statements of a log's size and root hash, as specified by https://c2sp.org/tlog-checkpoint.

A checkpoint is a signed note with one line each for the log's name (its origin), the tree size and the base64 root.  Further lines are
extensions, which are preserved but not interpreted.
"""

from base64 import b64encode

import msgspec

from .merkle import HASH_SIZE
from .note import NoteError, VerifierKey, decode_base64, open_note, parse_note, sign_note

__all__ = ["ORIGIN", "Checkpoint", "open_checkpoint", "parse_checkpoint", "parse_decimal", "sign_checkpoint"]

ORIGIN = "civictrust"
"""The name under which CivicTrust's log signs."""


class Checkpoint(msgspec.Struct, frozen=True):
    """The `size` and 32-byte `root` of a log's tree at one moment."""

    origin: str
    size: int
    root: bytes
    extensions: tuple[str, ...] = ()

    def text(self) -> str:
        """Return the text to sign."""
        return "".join(f"{line}\n" for line in (self.origin, self.size, b64encode(self.root).decode(), *self.extensions))


def parse_checkpoint(text: str) -> Checkpoint:
    """Parse the text of a note as a checkpoint.

    Raises:
        NoteError: The text is not a checkpoint.
    """
    if not text.endswith("\n"):
        raise NoteError("the checkpoint does not end with a newline: it may have been cut off")
    lines = text[:-1].split("\n")
    if len(lines) < 3 or not all(lines):
        raise NoteError("a checkpoint must have at least three lines (origin, size and root), and no empty line")
    origin, size, root, *extensions = lines
    hashed = decode_base64(root, "the root of the checkpoint")
    if len(hashed) != HASH_SIZE:
        raise NoteError(f"the root of the checkpoint has {len(hashed)} bytes: a SHA-256 hash has {HASH_SIZE}")
    return Checkpoint(origin, parse_decimal(size, "the size of the checkpoint"), hashed, tuple(extensions))


def sign_checkpoint(checkpoint: Checkpoint, secret: bytes) -> str:
    """Sign a checkpoint with the log's 32-byte Ed25519 secret and return the note.  The origin is used as the key name.

    Raises:
        NoteError: The origin is not a valid key name.
    """
    return sign_note(checkpoint.text(), checkpoint.origin, secret)


def open_checkpoint(note: str, public: bytes, origin: str = ORIGIN) -> Checkpoint:
    """Verify a note against the log's public key and origin, and return its checkpoint.  The origin is used as the key name.

    Raises:
        NoteError: The note is not a checkpoint, is not signed with that key, or belongs to another log.
    """
    checkpoint = parse_checkpoint(parse_note(note).text)
    if checkpoint.origin != origin:
        raise NoteError(f"the checkpoint belongs to the log {checkpoint.origin[:80]!r}, not to {origin!r}")
    open_note(note, (VerifierKey(origin, public),))
    return checkpoint


def parse_decimal(text: str, what: str) -> int:
    """Parse a non-negative decimal integer without leading zeros.

    Raises:
        NoteError: `text` has another form.  `what` names the value in the message.
    """
    if not (text.isascii() and text.isdecimal()) or len(text) > 18 or str(int(text)) != text:
        raise NoteError(f"{what} must be a decimal number without leading zeros, not {text[:80]!r}")
    return int(text)
