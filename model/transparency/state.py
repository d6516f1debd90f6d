"""The transparency log's in-memory state and the records that it writes to disk.

A leaves record holds accepted digests in leaf order.  A checkpoint record covers the leaves before it.  Each record starts with one byte
for the format version and one for its kind::

    1 L   the digests, 32 bytes each
    1 C   the size of the tree, 8 bytes, big endian, and the signed note

A receipt uses the first checkpoint that covers its digest.  All checkpoints are kept, so a receipt never changes.

Cost: about 230 bytes of memory per leaf.
"""

from bisect import bisect_right
from collections.abc import Iterable

from .merkle import HASH_SIZE, MerkleTree
from .receipts import Receipt

__all__ = ["LogState", "checkpoint_record", "leaves_record"]

VERSION = 1
LEAVES, CHECKPOINT = bytes([VERSION]) + b"L", bytes([VERSION]) + b"C"
SIZE_BYTES = 8


def leaves_record(digests: Iterable[bytes]) -> bytes:
    """Encode a record of accepted digests."""
    return LEAVES + b"".join(digests)


def checkpoint_record(size: int, note: str) -> bytes:
    """Encode a checkpoint record."""
    return CHECKPOINT + size.to_bytes(SIZE_BYTES) + note.encode()


class LogState:
    """The leaves, tree and checkpoints of a log.  `first` is the signed checkpoint of the empty tree."""

    def __init__(self, first: str) -> None:
        self.tree = MerkleTree()
        self._digests: list[bytes] = []
        self._places: dict[bytes, int] = {}
        self._sizes = [0]
        self._notes = [first]

    def __len__(self) -> int:
        """Return the number of leaves, including unpublished ones."""
        return len(self._digests)

    def __contains__(self, digest: bytes) -> bool:
        """Return True if the digest has a leaf."""
        return digest in self._places

    @property
    def published_size(self) -> int:
        """The number of leaves in the latest checkpoint."""
        return self._sizes[-1]

    @property
    def previous_size(self) -> int:
        """The number of leaves in the second latest checkpoint."""
        return self._sizes[-2] if len(self._sizes) > 1 else 0

    @property
    def checkpoint(self) -> str:
        """The latest checkpoint, a signed note."""
        return self._notes[-1]

    def add(self, digests: Iterable[bytes]) -> None:
        """Append a leaf for each digest."""
        for digest in digests:
            self._places.setdefault(digest, self.tree.append(digest))
            self._digests.append(digest)

    def publish(self, size: int, note: str) -> None:
        """Add a checkpoint.

        Raises:
            ValueError: `size` is below that of the previous checkpoint or above the number of leaves.
        """
        if not self.published_size <= size <= len(self):
            raise ValueError(
                f"a checkpoint of {size} leaves is out of range: {self.published_size} are already published, and the log has {len(self)}"
            )
        self._sizes.append(size)
        self._notes.append(note)

    def replay(self, record: bytes) -> None:
        """Apply a record read from disk.

        Raises:
            ValueError: The record is malformed, has another version or is inconsistent with earlier records.
        """
        kind, body = record[:2], record[2:]
        if kind == LEAVES and len(body) % HASH_SIZE == 0:
            self.add(body[place : place + HASH_SIZE] for place in range(0, len(body), HASH_SIZE))
        elif kind == CHECKPOINT and len(body) > SIZE_BYTES:
            self.publish(int.from_bytes(body[:SIZE_BYTES]), body[SIZE_BYTES:].decode())
        else:
            raise ValueError(f"its type {kind!r} or its length of {len(record)} bytes is not valid in format version {VERSION}")

    # -- queries, which see only published leaves ----------------------------------------------------------

    def receipt(self, digest: bytes) -> bytes | None:
        """Return the encoded receipt of a digest, or None if no checkpoint covers it yet.  Cost: O(log n) hashes."""
        index = self._places.get(digest)
        if index is None or index >= self.published_size:
            return None
        batch = bisect_right(self._sizes, index)
        return Receipt(index, digest, self.tree.inclusion_proof(index, self._sizes[batch]), self._notes[batch]).encode()

    def consistency_proof(self, old: int, size: int) -> tuple[bytes, ...]:
        """Return a proof that the first `old` leaves are a prefix of the first `size` leaves.

        Raises:
            ValueError: `size` exceeds the published size, or `old` exceeds `size`.
        """
        if size > self.published_size:
            raise ValueError(f"the log has published {self.published_size} leaves, not {size}")
        return self.tree.consistency_proof(old, size)

    def entries(self, first: int, count: int) -> tuple[bytes, ...]:
        """Return up to `count` published digests, starting at leaf `first`.

        Raises:
            ValueError: `first` or `count` is negative.
        """
        if first < 0 or count < 0:
            raise ValueError(f"there are no {count} entries from {first} on: entries are numbered from 0")
        return tuple(self._digests[first : min(first + count, self.published_size)])
