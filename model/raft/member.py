"""The state that a Raft member has in every role: term, vote, log, membership, snapshot and pending effects."""

from collections.abc import Sequence
from random import Random

from .config import Config
from .effects import Committed, HardState, Persist, Saved
from .log import Log
from .membership import Membership
from .messages import Entry, RaftMessage
from .progress import Progress
from .role import Role
from .snapshot import Snapshot
from .transfer import Incoming

__all__ = ["Member"]


class Member:
    """The base class of `Raft` that holds the shared state.  `peers` is None for a host that waits to be added to a cluster."""

    # In CPython, an object with over 30 attributes is slow without slots.  That would slow down every heartbeat.
    __slots__ = (
        "_cut_off",
        "_delivered",
        "_election_at",
        "_first_changed",
        "_hard_state",
        "_heard_leader",
        "_incoming",
        "_installed",
        "_messages",
        "_now",
        "_own",
        "_progress",
        "_quorum",
        "_random",
        "_snapshot_changed",
        "_targets",
        "_timeout",
        "commit",
        "config",
        "leader",
        "log",
        "membership",
        "name",
        "role",
        "snapshot",
        "term",
        "vote",
    )

    def __init__(self, name: str, peers: Sequence[str] | None, random: Random, now: float, saved: Saved, config: Config) -> None:
        self.name = name
        self.config = config
        self.role = Role.FOLLOWER
        self.term = saved.hard_state.term
        self.vote = saved.hard_state.vote
        self.leader: str | None = None
        snapshot = self.snapshot = saved.snapshot
        if snapshot is None:
            self.log = Log(saved.entries)
            self.membership = Membership(0, () if peers is None else (name, *peers))
        else:
            self.log = Log(saved.entries, snapshot.index, snapshot.term, snapshot.chain)
            self.membership = Membership(snapshot.index, snapshot.members)
        self.commit = self._delivered = self.log.base
        self._now = now
        self._random = random
        # `_targets` are the hosts that the leader replicates to, and `_progress` those that count towards a majority.  They differ only
        # while a host joins or leaves.
        self._targets: dict[str, Progress] = {}
        self._progress: dict[str, Progress] = {}
        self.membership.replace(self.log.base + 1, saved.entries)
        self.reconfigure()
        self._cut_off = not self.membership.members
        self._heard_leader = now
        self._arm_election_timer()
        self._incoming = Incoming()
        # Pending effects, collected by `take`.
        self._hard_state = saved.hard_state
        self._first_changed = 0
        self._snapshot_changed = False
        self._installed: Snapshot | None = None
        self._messages: list[tuple[str, RaftMessage]] = []

    @property
    def members(self) -> tuple[str, ...]:
        """The current members, sorted, including this host if it is one."""
        return tuple(sorted(self.membership.members))

    def reset_leader_state(self) -> None:
        """Reset the state of a leader or candidate that steps down."""
        self._targets = self._progress

    def become_follower(self, term: int, leader: str | None) -> None:
        """Become a follower in `term`.  The vote is cleared only if the term increases."""
        if term > self.term:
            self.term = term
            self.vote = None
        if self.role is not Role.FOLLOWER:
            self.role = Role.FOLLOWER
            self.reset_leader_state()
            self._arm_election_timer()
        self.leader = leader

    def _arm_election_timer(self) -> None:
        self._timeout = self._random.uniform(*self.config.election_timeout)
        self._election_at = self._now + self._timeout

    # ---- log and membership

    def write_log(self, first: int, entries: tuple[Entry, ...]) -> None:
        """Replace the log from index `first` on with `entries`, skipping any that the snapshot covers."""
        covered = self.snapshot.index if self.snapshot else 0
        if first <= covered:
            first, entries = covered + 1, entries[covered + 1 - first :]
        self.log.replace(first, entries)
        self._first_changed = min(first, self._first_changed or first)
        if self.membership.replace(first, entries):
            self.reconfigure()

    def reconfigure(self) -> None:
        """Recompute the quorum and the replication targets after a membership change.

        A leader keeps replicating to removed hosts until they learn of their removal or stop responding.
        """
        members, known = self.membership.members, self._targets
        self._own = 1 if self.name in members else 0
        self._quorum = len(members) // 2 + 1
        self._progress = {peer: known.get(peer) or Progress(self.log.last + 1, self._now) for peer in members if peer != self.name}
        leaving = {peer: progress for peer, progress in known.items() if peer not in self._progress}
        self._targets = {**self._progress, **leaving} if leaving and self.role is Role.LEADER else self._progress

    # ---- snapshots

    def compact(self, snapshot: Snapshot) -> None:
        """Replace the log up to the snapshot's index with the snapshot.  The next `take` persists it."""
        if snapshot.index <= (self.snapshot.index if self.snapshot else 0):
            return
        self.snapshot = snapshot
        self._snapshot_changed = True
        self._first_changed = snapshot.index + 1
        base = max(self.log.base, self.compaction_index(snapshot.index))
        self.log.compact(base)
        self.membership.compact(base)

    def compaction_index(self, index: int) -> int:
        """Return the index up to which the in-memory log is compacted after a snapshot at `index`."""
        return index

    @property
    def is_installing(self) -> bool:
        """True if a leader's snapshot has replaced the log but has not been passed to the state machine yet."""
        return self._installed is not None

    def install_snapshot(self, snapshot: Snapshot) -> None:
        """Replace the whole log with a leader's snapshot."""
        self.snapshot = self._installed = snapshot
        self._snapshot_changed = True
        self._first_changed = snapshot.index + 1
        self.log = Log((), snapshot.index, snapshot.term, snapshot.chain)
        self.membership = Membership(snapshot.index, snapshot.members)
        self.reconfigure()
        self.commit = self._delivered = snapshot.index

    # ---- effects

    def _take_persist(self) -> Persist | None:
        hard_state: HardState | None = None
        if self._hard_state.term != self.term or self._hard_state.vote != self.vote:
            hard_state = self._hard_state = HardState(self.term, self.vote)
        first, self._first_changed = self._first_changed, 0
        if first:
            if self._snapshot_changed:
                return self._take_snapshot()
            return Persist(hard_state, first, self.log.slice(first), self.log.terms_and_hashes(first))
        return Persist(hard_state) if hard_state is not None else None

    def _take_snapshot(self) -> Persist:
        """Return a `Persist` with the complete state, because a snapshot rewrites the stored log."""
        assert self.snapshot is not None, "it has changed"
        self._snapshot_changed = False
        self._hard_state = HardState(self.term, self.vote)
        first = self.snapshot.index + 1
        return Persist(self._hard_state, first, self.log.slice(first), self.log.terms_and_hashes(first), self.snapshot)

    def _take_committed(self) -> list[Committed]:
        if self._delivered == self.commit:
            return []
        log, first = self.log, self._delivered + 1
        self._delivered = self.commit
        return [Committed(index, log.chain_hash(index), log.entry(index)) for index in range(first, min(self.commit, log.last) + 1)]
