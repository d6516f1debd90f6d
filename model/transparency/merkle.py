"""The append-only SHA-256 Merkle tree of RFC 9162, section 2.1, with inclusion and consistency proofs.

The tree stores the hash of every complete subtree, by level.  Level 0 holds the leaves.  Entry `i` of level `n` covers the `2**n` leaves
from `i * 2**n` on.  Complete subtrees never change, so roots and proofs remain available for every earlier size.  The incomplete subtrees
on the right edge are computed on demand.

Cost: two hashes per append on average, O(log n) hashes per root or proof, and 64 bytes of memory per leaf.
"""

from collections.abc import Iterable, Sequence
from hashlib import sha256

__all__ = ["EMPTY_ROOT", "HASH_SIZE", "MerkleTree", "leaf_hash", "node_hash", "verify_inclusion"]

HASH_SIZE = 32
"""The size of a hash in bytes."""

EMPTY_ROOT = sha256().digest()
"""The root of a tree without leaves."""


def leaf_hash(entry: bytes) -> bytes:
    """Hash a leaf.  Leaves and inner nodes use different prefixes, so a leaf cannot be mistaken for a subtree."""
    return sha256(b"\x00" + entry).digest()


def node_hash(left: bytes, right: bytes) -> bytes:
    """Hash an inner node from the hashes of its children."""
    return sha256(b"\x01" + left + right).digest()


class MerkleTree:
    """An append-only Merkle tree.  A `size` argument selects the tree of the first `size` leaves, and None selects all leaves."""

    def __init__(self, entries: Iterable[bytes] = ()) -> None:
        self._levels = [bytearray()]
        self.extend(entries)

    def __len__(self) -> int:
        """Return the number of leaves."""
        return len(self._levels[0]) // HASH_SIZE

    def append(self, entry: bytes) -> int:
        """Add a leaf and return its index."""
        levels = self._levels
        index = position = len(levels[0]) // HASH_SIZE
        node = leaf_hash(entry)
        for level in levels:
            level.extend(node)
            if not position & 1:
                return index
            node = node_hash(bytes(level[-2 * HASH_SIZE : -HASH_SIZE]), node)
            position >>= 1
        levels.append(bytearray(node))
        return index

    def extend(self, entries: Iterable[bytes]) -> None:
        """Add several leaves."""
        for entry in entries:
            self.append(entry)

    def root(self, size: int | None = None) -> bytes:
        """Return the root hash of the first `size` leaves.

        Raises:
            ValueError: `size` is out of range.
        """
        size = self._resolve_size(size)
        return self._subtree_hash(0, size) if size else EMPTY_ROOT

    def inclusion_proof(self, index: int, size: int | None = None) -> tuple[bytes, ...]:
        """Return the sibling hashes on the path from leaf `index` up to the root of the first `size` leaves.

        Raises:
            ValueError: `index` or `size` is out of range.
        """
        size = self._resolve_size(size)
        if not 0 <= index < size:
            raise ValueError(f"a tree of {size} leaves has no leaf {index}: leaves are numbered from 0")
        proof = []
        last = size - 1
        for number in range(last.bit_length()):
            sibling = index ^ 1
            if sibling < last:
                proof.append(bytes(self._levels[number][sibling * HASH_SIZE : (sibling + 1) * HASH_SIZE]))
            elif sibling == last:
                proof.append(self._subtree_hash(sibling << number, size))
            # Otherwise the node is on the right edge and has no sibling at this level.
            index >>= 1
            last >>= 1
        return tuple(proof)

    def consistency_proof(self, old: int, size: int | None = None) -> tuple[bytes, ...]:
        """Return a proof that the first `old` leaves are a prefix of the first `size` leaves.  It is empty if `old` is 0 or `size`.

        Raises:
            ValueError: `old` exceeds `size`, or `size` exceeds the number of leaves.
        """
        size = self._resolve_size(size)
        if not 0 <= old <= size:
            raise ValueError(f"the old size {old} is not between 0 and the new size {size}: give the smaller size first")
        if old in (0, size):
            return ()
        proof = []
        first, last, whole = 0, size, True
        while old != last:
            middle = first + _left_subtree_size(last - first)
            if old <= middle:
                proof.append(self._subtree_hash(middle, last))
                last = middle
            else:
                proof.append(self._subtree_hash(first, middle))
                first, whole = middle, False
        if not whole:
            proof.append(self._subtree_hash(first, last))
        return tuple(reversed(proof))

    def _resolve_size(self, size: int | None) -> int:
        if size is None:
            return len(self)
        if not 0 <= size <= len(self):
            raise ValueError(f"size {size} is out of range: the tree has {len(self)} leaves")
        return size

    def _subtree_hash(self, first: int, last: int) -> bytes:
        """Return the hash of leaves `first` to `last` - 1, by joining their complete subtrees from right to left."""
        node = b""
        while first < last:
            rest = last - first
            width = rest & -rest
            number = width.bit_length() - 1
            last -= width
            place = (last >> number) * HASH_SIZE
            part = bytes(self._levels[number][place : place + HASH_SIZE])
            node = node_hash(part, node) if node else part
        return node


def _left_subtree_size(size: int) -> int:
    """Return the number of leaves in the left subtree: the greatest power of two below `size`."""
    return 1 << (size - 1).bit_length() - 1


def verify_inclusion(leaf: bytes, index: int, size: int, proof: Sequence[bytes], root: bytes) -> bool:
    """Return True if `proof` links the hash `leaf` at `index` to the `root` of a tree of `size` leaves (RFC 9162, 2.1.3.2)."""
    if not 0 <= index < size:
        return False
    node, last = leaf, size - 1
    for other in proof:
        if not last:
            return False
        if index & 1 or index == last:
            node = node_hash(other, node)
            while index and not index & 1:  # levels at which the node has no sibling
                index >>= 1
                last >>= 1
        else:
            node = node_hash(node, other)
        index >>= 1
        last >>= 1
    return not last and node == root
