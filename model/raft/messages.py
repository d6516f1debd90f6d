"""Raft messages and the log entry.

All are frozen and hashable, and encode as arrays.  The transport supplies the sender's name.  A heartbeat is an `Append` without entries.
"""

import msgspec

from ...properties.history import Value

__all__ = [
    "Append",
    "AppendReply",
    "CandidateRequest",
    "Entry",
    "Forgotten",
    "InstallSnapshot",
    "RaftMessage",
    "SnapshotReply",
    "VoteReply",
    "VoteRequest",
]


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """A log entry.  The command is opaque to Raft.  None is the no-op that starts each leader's term."""

    term: int
    command: Value = None


class RaftMessage(msgspec.Struct, frozen=True, array_like=True):
    """Base class of all messages.  A receive loop can recognize them with `isinstance(body, RaftMessage)`."""

    term: int


class Append(RaftMessage, frozen=True, array_like=True):
    """The leader's AppendEntries request: the entries after (`previous`, `previous_term`) and the commit index.

    `round` numbers the leader's heartbeat rounds.  A reply in the same term echoes it, which lets the leader confirm reads.
    """

    previous: int
    previous_term: int
    commit: int
    round: int
    entries: tuple[Entry, ...] = ()


class AppendReply(RaftMessage, frozen=True, array_like=True):
    """The reply to an `Append`.

    If accepted, the follower's log matches the leader's up to `index`.  If rejected, `index` echoes `previous`, and (`hint`, `hint_term`)
    is the last entry that may still match.
    """

    accepted: bool
    index: int
    round: int
    hint: int = 0
    hint_term: int = 0


class Forgotten(RaftMessage, frozen=True, array_like=True):
    """The leader's notice to a follower that it has lost the entry (`index`, `entry_term`), which it had acknowledged."""

    index: int
    entry_term: int


class VoteRequest(RaftMessage, frozen=True, array_like=True):
    """A request for a vote, or a pre-vote if `pre`, from a candidate whose log ends at (`last`, `last_term`)."""

    last: int
    last_term: int
    pre: bool = False


class CandidateRequest(VoteRequest, frozen=True, array_like=True):
    """A `VoteRequest` that includes the candidate's logged membership, because the voter may not know the candidate yet."""

    members: tuple[str, ...] = ()


class VoteReply(RaftMessage, frozen=True, array_like=True):
    """The reply to a `VoteRequest`.  A granted pre-vote echoes the requested term.  Other replies carry the voter's term."""

    granted: bool
    pre: bool = False


class InstallSnapshot(RaftMessage, frozen=True, array_like=True):
    """One chunk of the snapshot up to (`index`, `last_term`), for a follower that needs compacted entries.

    `data` starts at `offset` in a snapshot of `size` bytes.  The follower answers the last chunk with an `AppendReply`.
    """

    index: int
    last_term: int
    round: int
    size: int
    offset: int
    data: bytes


class SnapshotReply(RaftMessage, frozen=True, array_like=True):
    """The reply to a non-final `InstallSnapshot`: the follower has the first `received` bytes of the snapshot up to `index`."""

    index: int
    round: int
    received: int
