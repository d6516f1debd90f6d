"""Raft: a sans-I/O core (`core`), its storage (`storage`) and a trio driver that runs on a `Host` (`node`)."""

from .codec import decode_message, encode_message
from .config import Config
from .core import Raft
from .effects import Committed, Effects, HardState, Persist, Read, Saved
from .log import Log
from .membership import Members, MembershipError
from .messages import (
    Append,
    AppendReply,
    CandidateRequest,
    Entry,
    Forgotten,
    InstallSnapshot,
    RaftMessage,
    SnapshotReply,
    VoteReply,
    VoteRequest,
)
from .node import RaftNode
from .role import Role
from .sessions import Request, SessionTable
from .snapshot import Snapshot
from .state_machine import Snapshotting, StateMachine
from .storage import RaftStorage
from .waiting import Applied, LeadershipLostError, NotLeaderError

__all__ = [
    "Append",
    "AppendReply",
    "Applied",
    "CandidateRequest",
    "Committed",
    "Config",
    "Effects",
    "Entry",
    "Forgotten",
    "HardState",
    "InstallSnapshot",
    "LeadershipLostError",
    "Log",
    "Members",
    "MembershipError",
    "NotLeaderError",
    "Persist",
    "Raft",
    "RaftMessage",
    "RaftNode",
    "RaftStorage",
    "Read",
    "Request",
    "Role",
    "Saved",
    "SessionTable",
    "Snapshot",
    "SnapshotReply",
    "Snapshotting",
    "StateMachine",
    "VoteReply",
    "VoteRequest",
    "decode_message",
    "encode_message",
]
