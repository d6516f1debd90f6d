"""The tree's hashes match the published ones of Certificate Transparency, and its proofs match the definition."""

from hashlib import sha256

import pytest
from consistency_proofs import verify_consistency
from effort import effort
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from killpoint.model.transparency.merkle import EMPTY_ROOT, MerkleTree, leaf_hash, node_hash, verify_inclusion

LEAVES = tuple(map(bytes.fromhex, ("", "00", "10", "2021", "3031", "40414243", "5051525354555657", "606162636465666768696a6b6c6d6e6f")))
ROOTS = (
    "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
    "6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d",
    "fac54203e7cc696cf0dfcb42c92a1d9dbaf70ad9e621f4bd8d98662f00e3c125",
    "aeb6bcfe274b70a14fb067a5e5578264db0fa9b51af5e0ba159158f329e06e77",
    "d37ee418976dd95753c1c73862b9398fa2a2cf9b4ff0fdfe8b30cd95209614b7",
    "4e3bbb1f7b478dcfe71fb631631519a3bca12c9aefca1612bfce4c13a86264d4",
    "76e67dadbcdf1e10e1b74ddc608abd2f98dfb16fbce75277b5232a127f2087ef",
    "ddb89be403809e325750d3d263cd78929c2942b7942a34b77e122c9594a74c8c",
    "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328",
)
"""By size, the published roots of the well-known leaves."""

A = "96a296d224f285c67bee93c30f8a309157f0daa35dc5b87e410b78630a09cfc7"
B = "5f083f0a1a33ca076a95279832580db3e0ef4584bdff1f54c8a360f50de3031e"
C = "6b47aaf29ee3c2af9af889bc1fb9254dabd31177f16232dd6aab035ca39bf6e4"
D = "bc1a0643b12e4d2d7c77918f44e0f4f79a838b6cf9ec5b5c283e1f4d88599e6b"
E = "ca854ea128ed050b41b35ffc1b87b8eb2bde461e9e3b5596ece6b9d5975a0ae0"
F = "0ebc5d3437fbe2db158b9f126a1d118e308181031d0a949f8dededebc558ef6a"

INCLUSION = {
    (0, 1): (),
    (0, 2): (A,),
    (1, 2): (ROOTS[1],),
    (2, 3): (ROOTS[2],),
    (1, 5): (ROOTS[1], B, D),
    (0, 8): (A, B, C),
    (5, 8): (D, E, ROOTS[4]),
}
"""By leaf and size."""

CONSISTENCY = {(1, 1): (), (1, 8): (A, B, C), (2, 5): (B, D), (6, 8): (F, E, ROOTS[4])}
"""By old and new size."""


def test_published_roots() -> None:
    tree = MerkleTree()
    assert tree.root().hex() == ROOTS[0]
    for size, leaf in enumerate(LEAVES, 1):
        assert tree.append(leaf) == size - 1
        assert tree.root().hex() == ROOTS[size]
    assert [tree.root(size).hex() for size in range(9)] == [*ROOTS]


def test_published_proofs() -> None:
    tree = MerkleTree(LEAVES)
    for (index, size), proof in INCLUSION.items():
        assert tuple(part.hex() for part in tree.inclusion_proof(index, size)) == proof
    for (old, size), proof in CONSISTENCY.items():
        assert tuple(part.hex() for part in tree.consistency_proof(old, size)) == proof


# -- a literal, slow implementation of the definition ----------------------------------------------------


def half(entries: list[bytes]) -> int:
    size = 1
    while 2 * size < len(entries):
        size *= 2
    return size


def defined_root(entries: list[bytes]) -> bytes:
    if not entries:
        return sha256().digest()
    if len(entries) == 1:
        return leaf_hash(entries[0])
    k = half(entries)
    return node_hash(defined_root(entries[:k]), defined_root(entries[k:]))


def defined_path(index: int, entries: list[bytes]) -> list[bytes]:
    if len(entries) == 1:
        return []
    k = half(entries)
    if index < k:
        return [*defined_path(index, entries[:k]), defined_root(entries[k:])]
    return [*defined_path(index - k, entries[k:]), defined_root(entries[:k])]


def defined_subproof(old: int, entries: list[bytes], whole: bool) -> list[bytes]:
    if old == len(entries):
        return [] if whole else [defined_root(entries)]
    k = half(entries)
    if old <= k:
        return [*defined_subproof(old, entries[:k], whole), defined_root(entries[k:])]
    return [*defined_subproof(old - k, entries[k:], False), defined_root(entries[:k])]


ENTRIES = st.lists(st.binary(max_size=3), min_size=1, max_size=70)


@pytest.mark.medium
@seed(1)
@settings(max_examples=effort(60, 2000), deadline=None, database=None)
@given(ENTRIES, st.data())
def test_the_tree_matches_the_reference_definition(entries: list[bytes], data: st.DataObject) -> None:
    tree = MerkleTree(entries)
    size = data.draw(st.integers(1, len(entries)))
    index = data.draw(st.integers(0, size - 1))
    old = data.draw(st.integers(1, size))
    part = entries[:size]
    assert tree.root(size) == defined_root(part)
    assert tree.inclusion_proof(index, size) == (*defined_path(index, part),)
    assert tree.consistency_proof(old, size) == (*defined_subproof(old, part, True),)


def test_every_proof_of_small_trees_verifies() -> None:
    tree = MerkleTree(bytes([number]) for number in range(35))
    for size in range(36):
        for index in range(size):
            assert verify_inclusion(leaf_hash(bytes([index])), index, size, tree.inclusion_proof(index, size), tree.root(size))
        for old in range(size + 1):
            assert verify_consistency(old, size, tree.consistency_proof(old, size), tree.root(old), tree.root(size))


OTHER = sha256(b"another hash").digest()


@pytest.mark.medium
@seed(2)
@settings(max_examples=effort(150, 5000), deadline=None, database=None)
@given(st.integers(2, 70), st.data())
def test_a_proof_verifies_no_other_claim(count: int, data: st.DataObject) -> None:
    tree = MerkleTree(bytes([number]) for number in range(count))
    size = data.draw(st.integers(2, count))
    index, old = data.draw(st.integers(0, size - 1)), data.draw(st.integers(1, size - 1))
    root, leaf = tree.root(size), leaf_hash(bytes([index]))

    proof = tree.inclusion_proof(index, size)
    spoilt = data.draw(st.sampled_from(changed(proof)))
    assert not verify_inclusion(leaf, index, size, spoilt, root)
    assert not verify_inclusion(OTHER, index, size, proof, root)
    assert not verify_inclusion(leaf, index, size, proof, OTHER)
    assert not verify_inclusion(leaf, data.draw(st.integers(-1, size).filter(lambda other: other != index)), size, proof, root)

    proof = tree.consistency_proof(old, size)
    spoilt = data.draw(st.sampled_from(changed(proof)))
    assert not verify_consistency(old, size, spoilt, tree.root(old), root)
    assert not verify_consistency(old, size, proof, OTHER, root)
    assert not verify_consistency(old, size, proof, tree.root(old), OTHER)


def changed(proof: tuple[bytes, ...]) -> list[tuple[bytes, ...]]:
    """Generate every way to drop, replace or add one hash."""
    dropped = [proof[:place] + proof[place + 1 :] for place in range(len(proof))]
    replaced = [(*proof[:place], OTHER, *proof[place + 1 :]) for place in range(len(proof))]
    added = [(*proof[:place], OTHER, *proof[place:]) for place in range(len(proof) + 1)]
    return dropped + replaced + added


def test_proofs_between_equal_or_empty_trees_are_empty() -> None:
    root = MerkleTree(LEAVES).root()
    assert verify_consistency(0, 8, (), EMPTY_ROOT, root)
    assert not verify_consistency(0, 8, (), root, root)
    assert not verify_consistency(0, 8, (OTHER,), EMPTY_ROOT, root)
    assert verify_consistency(8, 8, (), root, root)
    assert not verify_consistency(8, 8, (), root, EMPTY_ROOT)
    assert not verify_consistency(8, 7, (), root, root)
    assert not verify_inclusion(leaf_hash(b""), 0, 0, (), EMPTY_ROOT)


def test_out_of_range_arguments_raise() -> None:
    tree = MerkleTree(LEAVES)
    with pytest.raises(ValueError, match="a tree of 3 leaves has no leaf 3"):
        tree.inclusion_proof(3, 3)
    with pytest.raises(ValueError, match="size 9 is out of range: the tree has 8 leaves"):
        tree.root(9)
    with pytest.raises(ValueError, match="the old size 5 is not between 0 and the new size 4"):
        tree.consistency_proof(5, 4)
