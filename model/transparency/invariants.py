"""Safety properties of a transparency log.

The log's host observes `checkpoint=(size, root)` for each published checkpoint, and `leaves=(first, digests)` for the newly covered leaves.
It may repeat the latest observation after a restart.  Observations from all hosts are checked as one log, so two hosts that publish
different trees are detected.
"""

from dataclasses import dataclass, field

from ...properties.history import Event, Observe
from ...properties.judged import Judged, Need
from ...properties.verdict import Evidence, Status, Verdict, link_events
from .merkle import MerkleTree

__all__ = ["AppendOnly", "OneLeafPerDigest"]


@dataclass(frozen=True)
class AppendOnly:
    """Each checkpoint that the log publishes extends all earlier ones.

    Formula: sizes never shrink, and every root matches the leaves observed so far.  The verdict is `unknown` if a checkpoint covers leaves
    that were never observed, for example because the log existed before the run.

    Cost: two hashes per leaf, and O(log n) per checkpoint.

    Evidence: `tree-shrank`, `leaf-replaced` or `root-differs`.
    """

    name: str = "AppendOnly"

    def start(self) -> _TreeMonitor:
        """Return a new monitor."""
        return _TreeMonitor(self.name)


@dataclass(frozen=True)
class OneLeafPerDigest:
    """A digest has at most one leaf in the log, despite repeated submissions and crashes.

    Formula: for all observed leaves, digest(i) = digest(j) implies i = j.  Cost: a dictionary look-up per leaf.

    Evidence: `second-leaf`.
    """

    name: str = "OneLeafPerDigest"

    def start(self) -> _LeafMonitor:
        """Return a new monitor."""
        return _LeafMonitor(self.name)


@dataclass
class _TreeMonitor:
    name: str
    tree: MerkleTree = field(default_factory=MerkleTree)
    leaves: list[tuple[bytes, Observe]] = field(default_factory=list)
    """Each leaf with the event that first reported it."""
    latest: tuple[int, Observe] | None = None
    """The size of the latest checkpoint and the event that reported it."""
    checkpoints: int = 0
    unseen: dict[int, tuple[bytes, Observe]] = field(default_factory=dict)
    """The root and event of each checkpoint that covers unobserved leaves, by size."""

    kinds = (Observe,)
    observations = ("leaves", "checkpoint")

    def feed(self, event: Event) -> Verdict | None:
        if not isinstance(event, Observe):
            return None
        match event.values.get("leaves"):
            case (int(first), tuple(digests)):
                verdict = self._check_new_leaves(first, digests, event)
                if verdict is not None:
                    return verdict
        match event.values.get("checkpoint"):
            case (int(size), bytes(root)):
                return self._check_publication(size, root, event)
        return None

    def _check_new_leaves(self, first: int, digests: tuple[bytes, ...], event: Observe) -> Verdict | None:
        for index, digest in enumerate(digests, first):
            if index < len(self.leaves):
                known, earlier = self.leaves[index]
                if known != digest:
                    reason = f"{event.host} published {digest.hex()[:8]} as leaf {index}, which was {known.hex()[:8]} before"
                    leaves = (f"{one.hex()[:8]} as leaf {index}" for one in (known, digest))
                    return self._conflict_verdict("leaf-replaced", reason, earlier, event, *leaves)
            elif index == len(self.leaves):
                self.tree.append(digest)
                self.leaves.append((digest, event))
        return None

    def _check_publication(self, size: int, root: bytes, event: Observe) -> Verdict | None:
        self.checkpoints += 1
        latest, self.latest = self.latest, (size, event)
        if latest is not None and size < latest[0]:
            reason = f"{event.host} published a tree of size {size} after one of {latest[0]}"
            return self._conflict_verdict("tree-shrank", reason, latest[1], event, f"a tree of size {latest[0]}", f"a tree of size {size}")
        if size > len(self.leaves):
            other, earlier = self.unseen.setdefault(size, (root, event))
            if root != other:
                reason = f"{event.host} published a tree of size {size} with another root than {earlier.host} had published before"
                roots = (f"a tree of size {size} with root {one.hex()[:8]}" for one in (other, root))
                return self._conflict_verdict("root-differs", reason, earlier, event, *roots)
        elif root != self.tree.root(size):
            reason = f"{event.host} published a tree of size {size} whose root is not that of the leaves that were published"
            now = f"a tree of size {size} with root {root.hex()[:8]}; that of the published leaves is {self.tree.root(size).hex()[:8]}"
            before, earlier = latest if latest is not None else (size, event)
            return self._conflict_verdict("root-differs", reason, earlier, event, f"a tree of size {before}", now)
        return None

    def _conflict_verdict(self, kind: str, reason: str, earlier: Observe, event: Observe, before: str, now: str) -> Verdict:
        """Return an invalid verdict that cites two conflicting publications.  Both may be the same event."""
        publications = [(earlier, before)] * (earlier is not event) + [(event, now)]
        lines = tuple(f"{one.time:.3f} s   {one.host} publishes {what}" for one, what in publications)
        return _invalid_verdict(self.name, kind, reason, lines, earlier, event)

    def finish(self) -> Verdict:
        """Return a valid verdict, or `unknown` if some leaves were never observed."""
        if self.unseen:
            reason = f"a checkpoint covers {max(self.unseen)} leaves, and not all of them were observed"
            return Verdict(self.name, Status.UNKNOWN, reason)
        if not self.checkpoints:
            return Verdict(self.name, Status.VALID, "no checkpoint was published")
        return Verdict(self.name, Status.VALID, f"each of {self.checkpoints} checkpoints extends the one before")

    def count_judged(self) -> Judged:
        """Count the published checkpoints."""
        return Judged(self.checkpoints, "checkpoint", (Need.for_observation("checkpoint", met=self.checkpoints > 0),))


@dataclass
class _LeafMonitor:
    name: str
    places: dict[bytes, tuple[int, Observe]] = field(default_factory=dict)

    kinds = (Observe,)
    observations = ("leaves",)

    def feed(self, event: Event) -> Verdict | None:
        if not isinstance(event, Observe):
            return None
        match event.values.get("leaves"):
            case (int(first), tuple(digests)):
                for index, digest in enumerate(digests, first):
                    place, earlier = self.places.setdefault(digest, (index, event))
                    if place != index:
                        return self._second_leaf_verdict(digest, place, earlier, index, event)
        return None

    def _second_leaf_verdict(self, digest: bytes, place: int, earlier: Observe, index: int, event: Observe) -> Verdict:
        what = digest.hex()[:8]
        lines = (
            f"{earlier.time:.3f} s   {earlier.host} publishes {what} as leaf {place}",
            f"{event.time:.3f} s   {event.host} publishes {what} as leaf {index}",
        )
        reason = f"digest {what} is leaf {place} of the log, and leaf {index} as well"
        if earlier.host != event.host:  # two hosts may have published different trees
            reason = f"{earlier.host} published digest {what} as leaf {place}, and {event.host} as leaf {index}"
        return _invalid_verdict(self.name, "second-leaf", reason, lines, earlier, event)

    def finish(self) -> Verdict:
        """Return a valid verdict, since no digest had two leaves."""
        return Verdict(self.name, Status.VALID, f"each of {len(self.places)} digests has one leaf")

    def count_judged(self) -> Judged:
        """Count the published digests."""
        return Judged(len(self.places), "digest")


def _invalid_verdict(name: str, kind: str, reason: str, lines: tuple[str, ...], earlier: Observe, event: Observe) -> Verdict:
    hosts = tuple(dict.fromkeys((earlier.host, event.host)))
    events = tuple(dict.fromkeys((earlier.index, event.index)))
    return Verdict(name, Status.INVALID, reason, Evidence(kind, link_events(lines, events), (), events, hosts))
