"""Raft as a sans-I/O state machine, in the style of etcd/raft.

The core uses no clock, socket or disk.  A driver feeds it inputs (`receive`, `tick`, `propose`, `read`), each with the time in seconds on a
monotonic clock.  The driver then collects the effects with `take_effects`: it persists first, then sends, applies and answers.  It calls
`tick` when `deadline` is reached.  All inputs between two calls of `take_effects` share one batch of effects, which gives group commit.
The driver supplies a `random.Random`, which is used when an election timer is re-armed but not at every heartbeat.

Each protocol rule is one small method, so that a test can check it and a mutant can override it.  This module holds elections and the
follower.  `member` holds the state common to all roles, and `leading` holds the leader.

No message makes the core raise, even if it violates the protocol.  Safety is checked by the properties of a run.

Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014), and Ongaro's thesis: single-server membership
changes (4), log compaction (5), pre-vote (9.6), check-quorum (6.2), the no-op at the start of a term and the read index (6.4).  Flow
control and conflict hints follow etcd.

Cost: a heartbeat and its reply take 2.5 microseconds in total (leader, follower, leader).  An entry costs one hash per host.
"""

from collections.abc import Sequence
from random import Random

from .config import Config
from .effects import Effects, Saved
from .leading import LeaderRole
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
from .role import Role
from .snapshot import Snapshot

__all__ = ["Raft"]


class Raft(LeaderRole):
    """The Raft state machine of one member.

    Callers may read, but not set, `role`, `term`, `vote`, `leader` (None if unknown), `log`, `commit`, `members`, `snapshot` and
    `forgotten`.

    `forgotten` is 0 unless the leader reports that this host lost entries that it had acknowledged.  It is then the last acknowledged
    index.  Such a host may have lost a vote too, so it must leave the cluster and rejoin with an empty disk.

    Args:
        name: This host's name.
        peers: The other members, used until the log or a snapshot lists the members.  None means wait to be added to a cluster.
        random: Source of election timeouts.
        now: Time of this start or restart, in seconds.
        saved: State recovered from storage.
        config: Raft parameters.
    """

    __slots__ = (
        "_answers",
        "_votes",
        "forgotten",
    )

    def __init__(self, name: str, peers: Sequence[str] | None, random: Random, now: float, saved: Saved, config: Config) -> None:
        super().__init__(name, peers, random, now, saved, config)
        self._votes: set[str] = set()
        self._answers: set[str] = set()
        self.forgotten = 0

    # ---- driver interface (`propose`, `compact` and membership changes are in the base classes)

    @property
    def deadline(self) -> float:
        """The time at which the driver must call `tick`.  Other inputs may move it."""
        return self._heartbeat_at if self.role is Role.LEADER else self._election_at

    def tick(self, now: float) -> None:
        """Advance the clock to `now`.  Campaign, step down or send a heartbeat if one of these is due."""
        self._now = now
        if self.role is not Role.LEADER:
            if now >= self._election_at:
                self.campaign()
        elif self.config.check_quorum and not self.has_quorum_contact():
            self._cut_off = True
            self.become_follower(self.term, None)
        elif now >= self._heartbeat_at:
            self._heartbeat_at = now + self.config.heartbeat
            self._round_due = True

    def receive(self, now: float, sender: str, message: RaftMessage) -> None:
        """Process a message.  Ignore a sender that is not a member, unless `accepts_from_non_member` allows it."""
        self._now = now
        if sender not in self._targets and not self.accepts_from_non_member(message):
            return
        kind = type(message)
        if kind is Append:
            self._on_append(sender, message)  # type: ignore[arg-type]  # narrowing by type() costs half of isinstance here
        elif kind is AppendReply:
            self._on_append_reply(sender, message)  # type: ignore[arg-type]
        elif kind is VoteRequest or kind is CandidateRequest:
            self._on_vote_request(sender, message)  # type: ignore[arg-type]
        elif kind is VoteReply:
            self._on_vote_reply(sender, message)  # type: ignore[arg-type]
        elif kind is InstallSnapshot:
            self._on_install_snapshot(sender, message)  # type: ignore[arg-type]
        elif kind is SnapshotReply:
            self._on_snapshot_reply(sender, message)  # type: ignore[arg-type]
        elif kind is Forgotten:
            self._on_forgotten(sender, message)  # type: ignore[arg-type]

    def read(self, now: float, request: int) -> bool:
        """Start a linearizable read.  Return False if this host is not the leader.  Pending reads are dropped when it steps down."""
        self._now = now
        if self.role is not Role.LEADER:
            return False
        self.start_read(request)
        return True

    def take_effects(self) -> Effects | None:
        """Return and clear the effects produced since the last call, or None if there are none."""
        if self._round_due:
            self._send_round()
        elif self._replicate_due:
            self._replicate()
        if self._reads:
            self._confirm_reads()
        persist = self._take_persist()
        if persist is None and not (self._messages or self._confirmed or self._delivered < self.commit):
            return None
        committed, confirmed = self._take_committed(), self._confirmed
        effects = Effects(persist, self._messages, committed, confirmed, self.role, self.term, self.leader)
        self._messages, self._confirmed = [], []
        if persist is not None and self._installed is not None:
            effects.install, self._installed = self._installed, None
        return effects

    def reaches_majority(self, now: float) -> bool:
        """Return False from the moment this host knows that it cannot reach a majority until it hears from one again.

        A leader knows when too few hosts have replied within the longest election timeout.  A candidate knows when too few have replied to
        its vote or pre-vote requests before its timer expires again.
        """
        return self.has_quorum_contact(now) if self.role is Role.LEADER else not self._cut_off

    # ---- elections

    def may_campaign(self) -> bool:
        """Return True if this host is a member, or if a membership change is uncommitted and may still be undone."""
        return self._own == 1 or self.change_is_under_way()

    def campaign(self) -> None:
        """Handle an election timeout: start a pre-vote, or an election if pre-vote is off."""
        if self.role is not Role.FOLLOWER and self._own + len(self._answers) < self._quorum:
            self._cut_off = True
        self._arm_election_timer()
        self.leader = None
        if not self.may_campaign():
            self._cut_off = True
            return
        if not self.config.pre_vote:
            self.start_election()
            return
        self.role = Role.PRE_CANDIDATE
        self._ask_for_votes(self.term + 1, pre=True)
        if len(self._votes) >= self._quorum:
            self.start_election()

    def start_election(self) -> None:
        """Increment the term, vote for this host and request votes."""
        self.role = Role.CANDIDATE
        self.leader = None
        self.term += 1
        self.vote = self.name
        self._arm_election_timer()
        self._ask_for_votes(self.term, pre=False)
        if len(self._votes) >= self._quorum:
            self.become_leader()

    def log_is_current(self, request: VoteRequest) -> bool:
        """Return True if the candidate's log is at least as up to date as this host's.  Compare last terms, then lengths."""
        return (request.last_term, request.last) >= (self.log.last_term, self.log.last)

    def grant_vote(self, candidate: str, request: VoteRequest) -> bool:
        """Return True if this host has not voted for another candidate in this term and the candidate's log is up to date."""
        return request.term == self.term and self.vote in (None, candidate) and self.log_is_current(request)

    def grant_pre_vote(self, request: VoteRequest) -> bool:
        """Return True if this host would vote for the candidate in the proposed term and knows of no live leader."""
        return request.term > self.term and not self.leader_is_alive() and self.log_is_current(request)

    def leader_is_alive(self) -> bool:
        """Return True if this host is the leader or has heard from one within the shortest election timeout."""
        silence = self._now - self._heard_leader
        return self.role is Role.LEADER or (self.leader is not None and silence < self.config.election_timeout[0])

    def is_current_vote(self, reply: VoteReply) -> bool:
        """Return True if `reply` grants a vote in the current election or pre-vote."""
        if reply.pre:
            return reply.granted and self.role is Role.PRE_CANDIDATE and reply.term == self.term + 1
        return reply.granted and self.role is Role.CANDIDATE and reply.term == self.term

    def accepts_from_non_member(self, message: RaftMessage) -> bool:
        """Return True if this message should be processed although its sender is not a known member.

        The local log may lack the entry that added the sender.  So appends and snapshots are accepted.  A vote request is accepted if the
        candidate lists this host as a member, except in two cases:

        - A leader is alive.  Otherwise removed hosts could disrupt the cluster (Ongaro's thesis, 4.2.3).
        - The local log is empty.  A host receives the log before it is added, so an empty log means that it lost its disk and its votes.
          It may vote again after it is removed and added back.
        """
        kind = type(message)
        if kind is CandidateRequest:
            known = self.name in message.members  # type: ignore[attr-defined]  # narrowed by type()
            return known and self.log.last > 0 and not self.leader_is_alive()
        return kind is Append or kind is InstallSnapshot

    def _on_vote_request(self, sender: str, request: VoteRequest) -> None:
        if request.pre:
            granted = self.grant_pre_vote(request)
            self._messages.append((sender, VoteReply(request.term if granted else self.term, granted, True)))
            return
        if request.term > self.term:
            self.become_follower(request.term, None)
        granted = self.grant_vote(sender, request)
        if granted:
            self.vote = sender
            self._arm_election_timer()
        self._messages.append((sender, VoteReply(self.term, granted)))

    def _on_vote_reply(self, sender: str, reply: VoteReply) -> None:
        self._answers.add(sender)
        if self._own + len(self._answers) >= self._quorum:
            self._cut_off = False
        if reply.term > self.term and not (reply.pre and reply.granted):
            self.become_follower(reply.term, None)
        elif self.is_current_vote(reply):
            self._votes.add(sender)
            if len(self._votes) >= self._quorum:
                if reply.pre:
                    self.start_election()
                else:
                    self.become_leader()

    def _ask_for_votes(self, term: int, *, pre: bool) -> None:
        self._votes = {self.name} if self._own else set()
        self._answers = set()
        log, membership = self.log, self.membership
        if membership.index:
            request: VoteRequest = CandidateRequest(term, log.last, log.last_term, pre, membership.members)
        else:
            request = VoteRequest(term, log.last, log.last_term, pre)
        self._messages += [(peer, request) for peer in self._progress]

    # ---- the follower's log

    def accept_leader(self, sender: str, term: int) -> bool:
        """Follow `sender` in `term`, which is at least the current term, and postpone the election.  Return False if this host leads that
        term.
        """
        if term > self.term or self.role is not Role.FOLLOWER or self.leader != sender:
            if term == self.term and self.role is Role.LEADER:
                return False  # Two leaders in one term mean that a vote was lost.  Neither has the better claim.
            self.become_follower(term, sender)
            self._cut_off = False
        self._heard_leader = self._now
        self._election_at = self._now + self._timeout
        return True

    def accept_entries(self, previous: int, entries: tuple[Entry, ...]) -> None:
        """Append the leader's entries after index `previous`.  Truncate only on a conflict, because messages may be late or duplicated."""
        for position, entry in enumerate(entries):
            index = previous + 1 + position
            if not self.log.matches(index, entry.term):
                self.write_log(index, entries[position:])
                return

    def commit_from_leader(self, message: Append) -> int:
        """Return the leader's commit index, capped at the last entry that `message` proves to match."""
        return min(message.commit, message.previous + len(message.entries))

    def _reject_old_term(self, sender: str, index: int) -> None:
        """Send the current term to the leader of an earlier one.

        The reply does not echo the round.  The sender may have restarted and won the current term since, and then counts rounds from 1
        again.  It would take the old round for an answer to heartbeats that it has not sent yet.
        """
        self._messages.append((sender, AppendReply(self.term, False, index, 0)))

    def _on_append(self, sender: str, message: Append) -> None:
        if message.term < self.term:
            self._reject_old_term(sender, message.previous)
            return
        if not self.accept_leader(sender, message.term):
            return
        previous = message.previous
        if not self.log.matches(previous, message.previous_term):
            hint = self.log.last_index_up_to_term(previous, message.previous_term)
            self._messages.append((sender, AppendReply(self.term, False, previous, message.round, hint, self.log.term(hint))))
            return
        self.accept_entries(previous, message.entries)
        if message.commit > self.commit:
            self.commit = max(self.commit, self.commit_from_leader(message))
        self._messages.append((sender, AppendReply(self.term, True, previous + len(message.entries), message.round)))

    # ---- the follower and snapshots

    def snapshot_is_stale(self, index: int, term: int) -> bool:
        """Return True if the log already covers the snapshot.  Installing it could then discard acknowledged entries."""
        return index <= self.commit or self.log.matches(index, term)

    def _on_forgotten(self, sender: str, message: Forgotten) -> None:
        """Record that acknowledged entries were lost, unless the log has caught up since."""
        if (message.term, sender) == (self.term, self.leader) and not self.log.matches(message.index, message.entry_term):
            self.forgotten = message.index

    def _on_install_snapshot(self, sender: str, part: InstallSnapshot) -> None:
        if part.term < self.term:
            self._reject_old_term(sender, part.index)
            return
        if not self.accept_leader(sender, part.term):
            return
        if self.snapshot_is_stale(part.index, part.last_term):
            self._incoming.clear()
            self.commit = max(self.commit, part.index)
        else:
            data = self._incoming.add(sender, part)
            if data is None or not self._try_install_snapshot(data, part.index):
                self._messages.append((sender, SnapshotReply(self.term, part.index, part.round, self._incoming.received)))
                return
        self._messages.append((sender, AppendReply(self.term, True, part.index, part.round)))

    def _try_install_snapshot(self, data: bytes, index: int) -> bool:
        """Install the encoded snapshot.  Return False if it is invalid and must be sent again."""
        try:
            snapshot = Snapshot.decode(data)
        except ValueError:
            return False
        if snapshot.index != index:
            return False
        self.install_snapshot(snapshot)
        return True
