"""The leader's view of one follower's log, like etcd's `Progress`.

While **replicating**, the leader sends entries without waiting for replies.  After a rejection it is **probing**: it sends one message at a
time until the follower accepts one.  A follower that needs compacted entries is probed with snapshot chunks.
"""

from .transfer import Outgoing

__all__ = ["Progress"]


class Progress:
    """The replication state of one follower.

    Attributes:
        match: The highest index known to be in the follower's log.
        next: The next index to send.
        round: The latest heartbeat round that the follower answered.
        heard: The time of its latest reply.
        learned: The round in which the leader learned `match`.  Any later message must find those entries in the follower's log.
        transfer: The snapshot being sent, if any.
    """

    __slots__ = ("heard", "learned", "match", "next", "probing", "round", "transfer")

    def __init__(self, next_index: int, now: float) -> None:
        self.match = 0
        self.learned = 0
        self.next = next_index
        self.probing = True
        self.round = 0
        self.heard = now
        self.transfer: Outgoing | None = None

    def record_match(self, index: int, round: int = 0) -> bool:  # noqa: A002  # the field's name
        """Record that the follower's log matches up to `index`, as learned in `round`.  Return True if `match` increased.

        Replies may arrive late or out of order.
        """
        news = index > self.match
        if news:
            self.match = index
            self.learned = round
            if self.transfer is not None and index >= self.transfer.index:
                self.transfer = None
        if self.probing and index >= self.match:
            self.probing = False
            self.next = self.match + 1
        elif index >= self.next:
            self.next = index + 1
        return news

    def record_mismatch(self, previous: int, hint: int) -> bool:
        """Record that the follower's log does not match at `previous`.  Return False if the rejection is stale."""
        if not self.probing:
            if previous <= self.match:
                return False
            self.probing = True
            self.next = self.match + 1
            return True
        # Never probe below `match`.  A follower that lost acknowledged entries gets `Forgotten` and must be replaced.
        if previous != self.next - 1 or previous <= self.match:
            return False
        self.next = max(self.match + 1, min(previous, hint + 1))
        return True

    def has_forgotten(self, previous: int, round: int) -> bool:  # noqa: A002
        """Return True if rejecting `previous` in this round proves that the follower lost acknowledged entries."""
        return previous <= self.match and round > self.learned
