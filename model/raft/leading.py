"""The leader's part of Raft: replication, commit, read confirmation and membership changes.

A joining host first catches up without counting towards a majority, so the cluster never waits for an empty disk (Ongaro's thesis, 4.2.1).
A removed host keeps receiving the log until it has the entry that removed it.
"""

from collections import deque
from collections.abc import Sequence
from random import Random

from ...properties.history import Value
from .config import Config
from .effects import Read, Saved
from .member import Member
from .membership import Members
from .messages import Append, AppendReply, Entry, Forgotten, InstallSnapshot, SnapshotReply
from .progress import Progress
from .role import Role
from .transfer import Outgoing

__all__ = ["LeaderRole"]

GIVE_UP_TIMEOUTS = 10
"""A leader gives up on a joining or leaving host after this many maximum election timeouts without a reply."""


class LeaderRole(Member):
    """The base class of `Raft` that implements the leader role."""

    __slots__ = (
        "_confirmed",
        "_early_reads",
        "_heartbeat_at",
        "_joining",
        "_reads",
        "_replicate_due",
        "_round",
        "_round_due",
    )

    def __init__(self, name: str, peers: Sequence[str] | None, random: Random, now: float, saved: Saved, config: Config) -> None:
        super().__init__(name, peers, random, now, saved, config)
        # The next heartbeat time, the number of the last heartbeat round, and the reads that wait for a round.
        self._heartbeat_at = now
        self._round = 0
        self._reads: deque[tuple[int, Read]] = deque()
        self._early_reads: list[int] = []
        self._confirmed: list[Read] = []
        self._round_due = False
        self._replicate_due = False
        self._joining: str | None = None

    def become_leader(self) -> None:
        """Become the leader: reset each follower's progress and append a no-op, which lets earlier entries commit."""
        self.role = Role.LEADER
        self.leader = self.name
        self._cut_off = False
        self._progress = self._targets = {peer: Progress(self.log.last + 1, self._now) for peer in self._progress}
        self._heartbeat_at = self._now + self.config.heartbeat
        self._round_due = True
        self.write_log(self.log.last + 1, (Entry(self.term),))
        self._advance_commit()

    def reset_leader_state(self) -> None:
        """Drop pending reads and abandon the joining host, if any."""
        super().reset_leader_state()
        self._round_due = self._replicate_due = False
        self._reads.clear()
        self._early_reads.clear()
        self._joining = None

    def propose(self, now: float, command: Value) -> tuple[int, int] | None:
        """Append a command to the log.  Return its (index, term), or None if this host is not the leader.

        The command is committed when `take` delivers a committed entry with that index and term.

        Raises:
            TypeError: msgspec cannot encode the command.
        """
        self._now = now
        if self.role is not Role.LEADER:
            return None
        self.write_log(self.log.last + 1, (Entry(self.term, command),))
        place = self.log.last, self.term
        self._replicate_due = True
        self._advance_commit()
        return place

    def has_quorum_contact(self, now: float | None = None) -> bool:
        """Return True if a majority, counting the leader, has replied within the longest election timeout (check-quorum)."""
        since = (self._now if now is None else now) - self.config.election_timeout[1]
        return self._own + sum(progress.heard >= since for progress in self._progress.values()) >= self._quorum

    # ---- replication

    def may_commit(self, index: int) -> bool:
        """Return True if the entry is from the current term.  Older entries commit only through a later one (figure 8 of the paper)."""
        return self.log.term(index) == self.term

    def _on_append_reply(self, sender: str, reply: AppendReply) -> None:
        if reply.term > self.term:
            self.become_follower(reply.term, None)
        if self.role is not Role.LEADER or reply.term != self.term:
            return
        progress = self._targets[sender]
        progress.heard = self._now
        if reply.round > progress.round:
            progress.round = reply.round
        if reply.accepted:
            if progress.record_match(reply.index, self._round):
                self._advance_commit()
            if progress.next <= self.log.last and not self._replicate_due:
                self._send_append(sender, progress)
        elif progress.has_forgotten(reply.index, reply.round):
            self._messages.append((sender, Forgotten(self.term, progress.match, self.log.term(progress.match))))
        elif progress.record_mismatch(reply.index, self.log.last_index_up_to_term(reply.hint, reply.hint_term)):
            self._send_append(sender, progress)

    def _advance_commit(self) -> None:
        matches = [progress.match for progress in self._progress.values()]
        if self._own:
            matches.append(self.log.last)
        matches.sort()
        index = matches[len(matches) - self._quorum]
        if index > self.commit and self.may_commit(index):
            self.commit = index
            self._replicate_due = True  # so that followers learn of it before the next heartbeat
            early, self._early_reads = self._early_reads, []
            for request in early:
                self.start_read(request)
            if not self._own and not self.change_is_under_way():
                self._step_down_after_removal()

    def _replicate(self) -> None:
        """Send new entries and the commit index to every follower that is not being probed."""
        self._replicate_due = False
        for peer, progress in self._targets.items():
            if not progress.probing:
                self._send_append(peer, progress)

    def _send_round(self) -> None:
        """Send a heartbeat round to every follower."""
        self._round_due = self._replicate_due = False
        self._round += 1
        for peer, progress in self._targets.items():
            self._send_append(peer, progress)
        if self._targets is not self._progress:
            self._drop_non_members()

    def _send_append(self, peer: str, progress: Progress) -> None:
        previous = progress.next - 1
        log = self.log
        if previous < log.last:
            if previous < log.base:
                self._send_snapshot(peer, progress)
                return
            entries = log.slice(previous + 1, self.config.append_batch)
            if not progress.probing:
                progress.next += len(entries)
        else:
            entries = ()
        self._messages.append((peer, Append(self.term, previous, log.term(previous), self.commit, self._round, entries)))

    # ---- snapshots

    def compaction_index(self, index: int) -> int:
        """Return the index up to which the in-memory log is compacted.

        A leader keeps up to `snapshot_every` entries that responsive followers still lack, because sending a snapshot costs more.
        """
        if self.role is not Role.LEADER:
            return index
        since = self._now - self.config.election_timeout[1]
        lacking = [progress.match for progress in self._targets.values() if progress.heard >= since]
        return max(min([index, *lacking]), index - self.config.snapshot_every)

    def _send_snapshot(self, peer: str, progress: Progress) -> None:
        """Send the first snapshot chunk that the follower has not acknowledged."""
        transfer = progress.transfer
        if transfer is None:
            snapshot = self.snapshot
            assert snapshot is not None, "the log was compacted"
            in_flight = (other.transfer for other in self._targets.values() if other.transfer is not None)
            data = next((other.data for other in in_flight if other.index == snapshot.index), None)
            transfer = progress.transfer = Outgoing(snapshot.index, snapshot.term, data or snapshot.encode())
        index, term, data, offset = transfer.index, transfer.term, transfer.data, transfer.offset
        part = data[offset : offset + self.config.snapshot_chunk]
        self._messages.append((peer, InstallSnapshot(self.term, index, term, self._round, len(data), offset, part)))

    def _on_snapshot_reply(self, sender: str, reply: SnapshotReply) -> None:
        if reply.term > self.term:
            self.become_follower(reply.term, None)
        if self.role is not Role.LEADER or reply.term != self.term:
            return
        progress = self._targets[sender]
        progress.heard = self._now
        progress.round = max(progress.round, reply.round)
        transfer = progress.transfer
        if transfer is not None and transfer.index == reply.index and transfer.advance(reply.received):
            self._send_snapshot(sender, progress)

    # ---- membership

    def own_term_is_committed(self) -> bool:
        """Return True if an entry of the current term is committed.

        Until then, the leader may not know of a membership change that an earlier leader committed.  A second change from the same
        membership could create two disjoint majorities.  Ongaro published this correction to the thesis in 2015.
        """
        return self.log.term(self.commit) == self.term

    def change_is_under_way(self) -> bool:
        """Return True if the current membership is not committed yet."""
        return self.membership.index > self.commit

    def may_change_members(self) -> bool:
        """Return True if no change is pending and the leader has committed an entry of its term."""
        return self.own_term_is_committed() and not self.change_is_under_way()

    def change_members(self, now: float, members: tuple[str, ...]) -> tuple[int, int] | None:
        """Propose a membership that differs by one host.  Return (index, term), or None if this host cannot make the change now."""
        self._now = now
        return self.propose(now, Members(members)) if self.role is Role.LEADER and self.may_change_members() else None

    def start_joining(self, now: float, name: str) -> None:
        """Start replicating the log to a host that is about to be added."""
        self._now = now
        if self.role is Role.LEADER and name not in self._progress:
            self._joining = name
            self._targets = {**self._targets, name: Progress(self.log.last + 1, now)}
            self._round_due = True

    def is_joining(self, name: str) -> bool:
        """Return True if the leader is still replicating to this joining host."""
        return self._joining == name

    def has_caught_up(self, name: str) -> bool:
        """Return True if the host has every committed entry."""
        progress = self._targets.get(name)
        return progress is not None and not progress.probing and progress.match >= self.commit

    def stop_joining(self, name: str) -> None:
        """End the host's joining state.  Stop replicating to it unless it became a member."""
        if self._joining == name:
            self._joining = None
            if name not in self._progress:
                self._targets = {peer: progress for peer, progress in self._targets.items() if peer != name}

    def _drop_non_members(self) -> None:
        """Stop replicating to non-members that are unresponsive or have received their committed removal."""
        since = self._now - GIVE_UP_TIMEOUTS * self.config.election_timeout[1]
        removed = self.membership.index
        for peer, progress in list(self._targets.items()):
            if peer in self._progress:
                continue
            informed = peer != self._joining and self.commit >= removed and progress.match >= removed
            if informed or progress.heard < since:
                del self._targets[peer]
                if peer == self._joining:
                    self._joining = None
        if len(self._targets) == len(self._progress):
            self._targets = self._progress

    def _step_down_after_removal(self) -> None:
        """Step down after this host's removal is committed, sending the commit index first."""
        self._replicate()
        self.become_follower(self.term, None)

    # ---- linearizable reads

    def may_read(self) -> bool:
        """Return True if an entry of the current term is committed.  Until then, the leader's commit index may be stale."""
        return self.log.term(self.commit) == self.term

    def start_read(self, request: int) -> None:
        """Queue a read at the current commit index.  It waits for the next heartbeat round to confirm leadership."""
        if not self.may_read():
            self._early_reads.append(request)
            return
        self._reads.append((self._round + 1, Read(request, self.commit)))
        self._round_due = True

    def confirmed_round(self) -> int:
        """Return the latest heartbeat round that a majority, counting the leader, has acknowledged."""
        rounds = [progress.round for progress in self._progress.values()]
        if self._own:
            rounds.append(self._round)
        rounds.sort()
        return rounds[len(rounds) - self._quorum]

    def _confirm_reads(self) -> None:
        confirmed = self.confirmed_round()
        while self._reads and self._reads[0][0] <= confirmed:
            self.confirm_read(self._reads.popleft()[1])

    def confirm_read(self, read: Read) -> None:
        """Release a read, which may be answered once its index is applied."""
        self._confirmed.append(read)
