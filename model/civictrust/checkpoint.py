"""Checkpoint files, from which a cluster can be restored on empty hosts, and the checks after a restore.

A file starts with a line that gives its format and version.  Parts follow, each prefixed with its length (8 bytes, little endian): first a
`Checkpoint`, then one part per signed document.  An end marker and a SHA-256 of all preceding bytes close the file.

The reader verifies the checksum before it uses anything, so it makes two passes.  Reading and writing both stream, and hold only the state
and one document in memory.

A restore is checked by `check_state`, `check_documents` and `check_revocations`.  A fourth check, that a new document can be issued and
anchored, needs the running cluster.  Revocations are stored a second time outside the state, because a state saved without them would still
have the right hash.
"""

from collections.abc import Iterable, Iterator, Mapping
from hashlib import sha256
from io import SEEK_END
from itertools import chain
from typing import BinaryIO

import msgspec

from .document import DocumentVerdict, parse_signed
from .ledger import Ledger
from .verification import verify_stored

__all__ = ["Checkpoint", "DocumentCounts", "check_documents", "check_revocations", "check_state", "checkpoint_parts", "read_checkpoint"]

FAMILY = b"civictrust-checkpoint "
VERSION = 1
HEADER = FAMILY + b"%d\n" % VERSION
END = b"\xffend\xff\xff\xff\xff"
"""The end marker.  It takes the place of a length, and no part is that long."""

LENGTH = 8
CHECKSUM = 32
BLOCK = 1 << 20


class Checkpoint(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The contents of a checkpoint, except the documents.

    `index` is the log index of the last applied command.  `time` is the creation time in seconds.  `state` is the encoded Raft snapshot.
    `leaves` are the transparency log's digests in order.  Releases up to 0.7.0 omit this field and ignore it.
    """

    index: int
    time: float
    state_hash: str
    revocations: Mapping[str, int]
    state: bytes
    leaves: tuple[bytes, ...] = ()

    @classmethod
    def from_ledger(cls, ledger: Ledger, state: bytes, time: float) -> Checkpoint:
        """Build the checkpoint of a ledger.  `state` is the encoded snapshot to restore nodes from."""
        return cls(ledger.index, time, ledger.state_hash, dict(ledger.revocations), state)


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Checkpoint).decode


def checkpoint_parts(checkpoint: Checkpoint, documents: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the bytes of a checkpoint file in pieces.  `documents` are in the form that `content_of` returns."""
    checksum = sha256()
    for piece in _encode_pieces(checkpoint, documents):
        checksum.update(piece)
        yield piece
    yield checksum.digest()


def _encode_pieces(checkpoint: Checkpoint, documents: Iterable[bytes]) -> Iterator[bytes]:
    yield HEADER
    for part in chain((_encode(checkpoint),), documents):
        yield len(part).to_bytes(LENGTH, "little")
        yield part
    yield END


def read_checkpoint(file: BinaryIO) -> tuple[Checkpoint, Iterator[bytes]]:
    """Read a seekable checkpoint file.  Return the checkpoint and a lazy iterator over its documents.

    Raises:
        ValueError: The file is not a checkpoint, has a newer version, or is truncated or damaged.
    """
    size = _verify_envelope(file)
    file.seek(len(HEADER))
    parts = _read_parts(file, size)
    try:
        return _decode(next(parts, b"")), parts
    except msgspec.DecodeError as error:
        raise ValueError(f"the checkpoint cannot be read: {error}") from error


def _verify_envelope(file: BinaryIO) -> int:
    """Verify the header, end marker and checksum.  Return the offset at which the parts end."""
    file.seek(0)
    head = file.read(len(HEADER))
    if head != HEADER:
        if HEADER.startswith(head):
            raise ValueError(f"the checkpoint is cut off after {len(head)} bytes; take another copy")
        if head.startswith(FAMILY) and head[len(FAMILY) :].strip().isdigit():
            version = head[len(FAMILY) :].decode().strip()
            raise ValueError(f"this checkpoint has version {version}, and this program reads version {VERSION}: use a newer program")
        raise ValueError("this is not a CivicTrust checkpoint")
    size = file.seek(0, SEEK_END)
    parts = size - CHECKSUM - LENGTH
    file.seek(max(parts, 0))
    if parts < len(HEADER) or file.read(LENGTH) != END:
        raise ValueError(f"the checkpoint is cut off after {size:,} bytes, or damaged at its end; take another copy")
    checksum, left = sha256(), size - CHECKSUM
    file.seek(0)
    while block := file.read(min(BLOCK, left)):
        checksum.update(block)
        left -= len(block)
    if checksum.digest() != file.read(CHECKSUM):
        raise ValueError("the checkpoint is damaged: its checksum does not match; take another copy")
    return parts


def _read_parts(file: BinaryIO, end: int) -> Iterator[bytes]:
    """Yield the parts from the current position to `end`.  The caller may seek in the file between parts."""
    place = file.tell()
    while place < end:
        file.seek(place)
        length = int.from_bytes(file.read(LENGTH), "little")
        if length > end - place - LENGTH:
            raise ValueError(f"the checkpoint cannot be read: the part at byte {place:,} is incomplete; take another copy")
        yield file.read(length)
        place += LENGTH + length


# -- after a restore ------------------------------------------------------------------------------------


class DocumentCounts(msgspec.Struct, frozen=True):
    """Counts of a restored cluster's documents by verdict.

    `missing` counts documents that are in the ledger but not in the store.  `problem` describes the first invalid or missing one.
    """

    valid: int = 0
    revoked: int = 0
    suspect: int = 0
    invalid: int = 0
    missing: int = 0
    problem: str = ""

    @property
    def verified(self) -> int:
        """The number of documents that were checked."""
        return self.valid + self.revoked + self.suspect + self.invalid


def check_state(checkpoint: Checkpoint, ledger: Ledger) -> str | None:
    """Return an error message if the ledger's state hash or index differs from the checkpoint's, else None."""
    if (ledger.state_hash, ledger.index) == (checkpoint.state_hash, checkpoint.index):
        return None
    return (
        f"the restored state has hash {ledger.state_hash} at log index {ledger.index}, "
        f"but the checkpoint has hash {checkpoint.state_hash} at {checkpoint.index}"
    )


def check_documents(documents: Iterable[bytes], ledger: Ledger) -> DocumentCounts:
    """Verify every stored document against the ledger.  Cost: one signature check and one digest in memory per document."""
    counts = dict.fromkeys(DocumentVerdict, 0)
    missing = {entry.digest: entry.request for entry in ledger.entries}
    problem = ""
    for number, content in enumerate(documents, 1):
        try:
            signed = parse_signed(content)
        except ValueError as error:
            verdict, reason = DocumentVerdict.INVALID_PROOF, f"stored document {number}: {error}"
        else:
            missing.pop(signed.digest, None)
            found = verify_stored(signed, ledger)
            verdict, reason = found.verdict, f"document {found.request}: {found.reason}"
        counts[verdict] += 1
        if verdict in INVALID:
            problem = problem or reason
    if missing and not problem:
        problem = f"document {next(iter(missing.values()))} is in the log, and the store does not have it"
    return DocumentCounts(
        counts[DocumentVerdict.VALID],
        counts[DocumentVerdict.REVOKED],
        counts[DocumentVerdict.SUSPECT],
        sum(counts[verdict] for verdict in INVALID),
        len(missing),
        problem,
    )


INVALID = (DocumentVerdict.INVALID_SIGNATURE, DocumentVerdict.INVALID_PROOF)


def check_revocations(checkpoint: Checkpoint, ledger: Ledger) -> str | None:
    """Return an error message if the ledger lacks one of the checkpoint's revocations or has it at another index, else None."""
    for key, index in checkpoint.revocations.items():
        found = ledger.revocations.get(key)
        if found != index:
            where = "is not revoked" if found is None else f"is revoked at log index {found}"
            return f"the key {key} was revoked at log index {index}, and after the restore it {where}"
    return None
