"""Verify the consistency proofs that the log serves."""

from collections.abc import Sequence

from killpoint.model.transparency.merkle import EMPTY_ROOT, node_hash


def verify_consistency(old: int, size: int, proof: Sequence[bytes], old_root: bytes, root: bytes) -> bool:
    """Return True if `proof` shows that the tree of `old` leaves is a prefix of the tree of `size` leaves (RFC 9162, 2.1.4.2)."""
    if not 0 <= old <= size:
        return False
    if old == size:
        return not proof and old_root == root
    if not old:
        return not proof and old_root == EMPTY_ROOT
    position, last = old - 1, size - 1
    while position & 1:
        position >>= 1
        last >>= 1
    # If the old tree is a complete subtree, the proof omits its root, which the verifier already has.
    hashes = [old_root, *proof] if not position else [*proof]
    if not hashes:
        return False
    before = after = hashes[0]
    for other in hashes[1:]:
        if not last:
            return False
        if position & 1 or position == last:
            before, after = node_hash(other, before), node_hash(other, after)
            while position and not position & 1:
                position >>= 1
                last >>= 1
        else:
            after = node_hash(after, other)
        position >>= 1
        last >>= 1
    return not last and before == old_root and after == root
