"""The properties detect each way of rewriting the log, and name the host and the events."""

import pytest

from killpoint.model.transparency.invariants import AppendOnly, OneLeafPerDigest
from killpoint.model.transparency.merkle import MerkleTree
from killpoint.properties.history import Observe
from killpoint.properties.verdict import Evidence, Property, Verdict, link_events, verdict_of

A, B, C, D = (bytes([number]) * 32 for number in range(4))


def published(*batches: tuple[int, tuple[bytes, ...], tuple[int, bytes]], host: str = "log") -> list[Observe]:
    """Build a log host's observations from (first leaf, leaves, checkpoint) batches."""
    return [
        Observe(7 * number, 0.1 * number, host, 1, {"leaves": (first, leaves), "checkpoint": checkpoint})
        for number, (first, leaves, checkpoint) in enumerate(batches, 1)
    ]


def tree(*leaves: bytes) -> tuple[int, bytes]:
    return len(leaves), MerkleTree(leaves).root()


def judged(prop: Property, *events: Observe) -> Verdict:
    return verdict_of(prop, events)


def test_a_log_that_grows_is_valid_and_may_repeat_itself() -> None:
    events = published((0, (A,), tree(A)), (1, (B, C), tree(A, B, C)), (1, (B, C), tree(A, B, C)), (3, (D,), tree(A, B, C, D)))
    assert judged(AppendOnly(), *events).reason == "each of 4 checkpoints extends the one before"
    assert judged(OneLeafPerDigest(), *events).reason == "each of 4 digests has one leaf"


@pytest.mark.parametrize(
    ("second", "kind", "reason"),
    [
        ((0, (A,), tree(A)), "tree-shrank", "log published a tree of size 1 after one of 2"),
        ((1, (C,), tree(A, C)), "leaf-replaced", "log published 02020202 as leaf 1, which was 01010101 before"),
        ((2, (C,), tree(A, D, C)), "root-differs", "whose root is not that of the leaves that were published"),
        ((2, (), tree(A, C)), "root-differs", "whose root is not that of the leaves that were published"),
    ],
)
def test_a_rewritten_log_is_detected(second: tuple[int, tuple[bytes, ...], tuple[int, bytes]], kind: str, reason: str) -> None:
    verdict = judged(AppendOnly(), *published((0, (A, B), tree(A, B)), second))
    assert reason in verdict.reason
    assert verdict.evidence is not None
    assert (verdict.evidence.kind, verdict.evidence.events, verdict.evidence.hosts) == (kind, (7, 14), ("log",))


def test_a_first_checkpoint_that_is_wrong_contradicts_nothing_earlier() -> None:
    verdict = judged(AppendOnly(), *published((0, (A,), tree(B))))
    assert verdict.evidence is not None
    assert verdict.evidence.events == (7,)
    (line,) = verdict.evidence.lines
    roots = tree(B)[1].hex()[:8], tree(A)[1].hex()[:8]
    assert line == "0.100 s   log publishes a tree of size 1 with root {}; that of the published leaves is {}".format(*roots)
    assert judged(AppendOnly()).reason == "no checkpoint was published"


def test_a_second_leaf_is_detected() -> None:
    verdict = judged(OneLeafPerDigest(), *published((0, (A, B), tree(A, B)), (2, (C, A), tree(A, B, C, A))))
    assert verdict.reason == "digest 00000000 is leaf 0 of the log, and leaf 3 as well"
    lines = ("0.100 s   log publishes 00000000 as leaf 0", "0.200 s   log publishes 00000000 as leaf 3")
    assert verdict.evidence == Evidence("second-leaf", link_events(lines, (7, 14)), (), (7, 14), ("log",))


def test_two_hosts_that_publish_different_trees_are_detected() -> None:
    (one,), (other,) = published((0, (A,), tree(A))), published((0, (B,), tree(B)), host="log2")
    verdict = judged(AppendOnly(), one, other)
    assert verdict.evidence is not None
    assert verdict.evidence.hosts == ("log", "log2")
    assert verdict.evidence.lines == ("0.100 s   log publishes 00000000 as leaf 0", "0.100 s   log2 publishes 01010101 as leaf 0")
    (other,) = published((0, (B, A), tree(B, A)), host="log2")
    verdict = judged(OneLeafPerDigest(), one, other)
    assert verdict.reason == "log published digest 00000000 as leaf 0, and log2 as leaf 1"


def test_only_roots_are_compared_for_unobserved_leaves() -> None:
    verdict = judged(AppendOnly(), *published((2, (C,), tree(A, B, C)), (3, (D,), tree(A, B, C, D))))
    assert (verdict.status, verdict.reason) == ("unknown", "a checkpoint covers 4 leaves, and not all of them were observed")
    verdict = judged(AppendOnly(), *published((2, (C,), tree(A, B, C)), (2, (C,), tree(B, A, C))))
    assert verdict.evidence is not None
    assert verdict.evidence.kind == "root-differs"
    assert verdict.reason == "log published a tree of size 3 with another root than log had published before"
