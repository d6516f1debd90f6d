"""Receipts, which prove offline that a digest is in the transparency log.

A receipt holds the digest, its leaf index, an inclusion proof and a signed checkpoint.  It is encoded as specified by
https://c2sp.org/tlog-proof, with the version on the first line and the digest as extra data.
"""

from base64 import b64encode

import msgspec

from .checkpoint import ORIGIN, open_checkpoint, parse_decimal
from .merkle import HASH_SIZE, leaf_hash, verify_inclusion
from .note import NoteError, decode_base64

__all__ = ["Receipt", "ReceiptError", "verify_receipt"]

HEADER = "c2sp.org/tlog-proof@v1"


class ReceiptError(ValueError):
    """A receipt is malformed."""


class Receipt(msgspec.Struct, frozen=True):
    """A proof that leaf `index` holds `digest`.  `proof` links the leaf to the root in `checkpoint`, a signed note."""

    index: int
    digest: bytes
    proof: tuple[bytes, ...]
    checkpoint: str

    def encode(self) -> bytes:
        """Encode the receipt as UTF-8 text."""
        hashes = "".join(f"{b64encode(part).decode()}\n" for part in self.proof)
        return f"{HEADER}\nextra {b64encode(self.digest).decode()}\nindex {self.index}\n{hashes}\n{self.checkpoint}".encode()

    @classmethod
    def decode(cls, data: bytes) -> Receipt:
        """Parse the output of `encode`.  The checkpoint is not checked until `verify_receipt`.

        Raises:
            ReceiptError: `data` is not a receipt or has another version.
        """
        try:
            head, _, checkpoint = data.decode().partition("\n\n")
            version, *lines = head.split("\n")
            if version != HEADER:
                raise ReceiptError(f"this is not a receipt, or has another version: it begins with {version[:80]!r} instead of {HEADER}")
            if len(lines) < 2 or not lines[0].startswith("extra ") or not lines[1].startswith("index "):
                raise ReceiptError("line 2 of a receipt must begin with 'extra ' (the digest), and line 3 with 'index ' (the leaf)")
            digest = _decode_hash(lines[0].removeprefix("extra "), "the digest in the receipt")
            index = parse_decimal(lines[1].removeprefix("index "), "the index in the receipt")
            proof = tuple(_decode_hash(line, f"hash {number} of the receipt's proof") for number, line in enumerate(lines[2:], 1))
        except UnicodeDecodeError as error:
            raise ReceiptError(f"the receipt is not valid UTF-8 at byte {error.start}") from None
        except NoteError as error:
            raise ReceiptError(str(error)) from None
        return cls(index, digest, proof, checkpoint)


def _decode_hash(text: str, what: str) -> bytes:
    found = decode_base64(text, what)
    if len(found) != HASH_SIZE:
        raise ReceiptError(f"{what} has {len(found)} bytes: a SHA-256 hash has {HASH_SIZE}")
    return found


def verify_receipt(receipt: Receipt, digest: bytes, log_public: bytes, origin: str = ORIGIN) -> str | None:
    """Return None if the receipt proves that `digest` was logged.  Otherwise return the name of the first check that fails:

    - `checkpoint`: the checkpoint is malformed, is not signed with the log's 32-byte key, or has another origin.
    - `inclusion`: the proof does not link the receipt's digest to the checkpoint's root.
    - `hash`: the receipt is valid but is for another digest.

    Cost: one signature check, cached per checkpoint, and one hash per tree level.
    """
    try:
        checkpoint = open_checkpoint(receipt.checkpoint, log_public, origin)
    except NoteError:
        return "checkpoint"
    if not verify_inclusion(leaf_hash(receipt.digest), receipt.index, checkpoint.size, receipt.proof, checkpoint.root):
        return "inclusion"
    return None if receipt.digest == digest else "hash"
