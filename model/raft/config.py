"""Configuration that all hosts of a Raft cluster share."""

import msgspec

__all__ = ["SNAPSHOT_CHUNK", "Config"]

SNAPSHOT_CHUNK = 65_536
"""Default number of snapshot bytes per message."""


class Config(msgspec.Struct, frozen=True):
    """Raft parameters.  Times are in seconds.

    Attributes:
        heartbeat: Interval between the leader's heartbeats.
        election_timeout: Range from which each host draws its timeout.  After hearing from a leader, a follower refuses pre-votes for the
            lower bound.  A leader steps down if no majority answers within the upper bound.
        append_batch: Maximum number of entries per message.
        pre_vote: Whether a host holds a pre-vote before it starts an election.
        check_quorum: Whether a leader steps down when it loses contact with a majority.
        snapshot_every: Number of applied entries between snapshots.  0 disables automatic snapshots.
        snapshot_chunk: Maximum number of snapshot bytes per message.

    Raises:
        ValueError: The times do not satisfy 0 < heartbeat < lower bound <= upper bound, a batch or chunk size is below 1, or
            `snapshot_every` is negative.
    """

    heartbeat: float = 0.05
    election_timeout: tuple[float, float] = (0.15, 0.3)
    append_batch: int = 64
    pre_vote: bool = True
    check_quorum: bool = True
    snapshot_every: int = 0
    snapshot_chunk: int = SNAPSHOT_CHUNK

    def __post_init__(self) -> None:
        low, high = self.election_timeout
        if not 0 < self.heartbeat < low <= high:
            times = f"heartbeat {self.heartbeat} s, election timeout {low} .. {high} s"
            raise ValueError(f"{times}: a heartbeat must be positive and shorter than every election timeout")
        if self.append_batch < 1:
            raise ValueError(f"append_batch is {self.append_batch}: it must be at least 1 entry per message")
        if self.snapshot_chunk < 1:
            raise ValueError(f"snapshot_chunk is {self.snapshot_chunk}: it must be at least 1 byte per message")
        if self.snapshot_every < 0:
            raise ValueError(f"snapshot_every is {self.snapshot_every}: give a number of entries, or 0 for no snapshots")
