"""The roles of a Raft member."""

from enum import StrEnum

__all__ = ["Role"]


class Role(StrEnum):
    """A member's role.  A pre-candidate checks whether it could win an election, without incrementing its term."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"
