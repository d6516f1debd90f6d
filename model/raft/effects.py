"""The effects that the Raft core returns to its driver, and the state that the driver passes back after a restart.

Safety depends on the order: `persist` must be durable before any other effect is performed.
"""

import msgspec

from .messages import Entry, RaftMessage
from .role import Role
from .snapshot import Snapshot

__all__ = ["Committed", "Effects", "HardState", "Persist", "Read", "Saved"]


class HardState(msgspec.Struct, frozen=True, array_like=True):
    """The durable state besides the log: the current term and this host's vote in it."""

    term: int = 0
    vote: str | None = None


class Persist(msgspec.Struct, frozen=True):
    """A change that must become durable atomically.

    Attributes:
        hard_state: The new term and vote, or None if they did not change.
        first: The first changed log index (indices start at 1), or 0 if the log did not change.
        entries: Entries that replace the whole log from `first` on.
        summary: The (term, chain) of each entry, for observers.
        snapshot: If set, this object holds the complete state and `first` is the index after the snapshot.  The earlier log may be deleted
            once the snapshot is durable.
    """

    hard_state: HardState | None
    first: int = 0
    entries: tuple[Entry, ...] = ()
    summary: tuple[tuple[int, str], ...] = ()
    snapshot: Snapshot | None = None


class Saved(msgspec.Struct, frozen=True):
    """The state recovered from a host's storage.  `entries` follow the snapshot, if there is one."""

    hard_state: HardState = HardState()
    entries: tuple[Entry, ...] = ()
    snapshot: Snapshot | None = None


class Committed(msgspec.Struct, frozen=True):
    """A committed entry to apply.  `chain` is the hash of the log up to and including it."""

    index: int
    chain: str
    entry: Entry


class Read(msgspec.Struct, frozen=True):
    """Read `request` is linearizable once the state machine has applied the log up to `index`."""

    request: int
    index: int


class Effects(msgspec.Struct):
    """The effects since the last `take`.  Perform `persist` first, and the rest once it is durable.

    Attributes:
        messages: (receiver, message) pairs to send.
        committed: Newly committed entries, in order.  Each index is delivered once.
        reads: Reads that a majority has confirmed.
        role: The core's role at the time of `take`.  Report it, `term` and `leader` only once they are durable.
        install: A snapshot from the leader.  Restore the state machine from it before applying `committed`.
    """

    persist: Persist | None
    messages: list[tuple[str, RaftMessage]]
    committed: list[Committed]
    reads: list[Read]
    role: Role
    term: int
    leader: str | None
    install: Snapshot | None = None
