"""Execution of the Raft core's effects, one batch at a time and in the order that safety requires.

This is the base class of `RaftNode`.  The public interface is in `node`.
"""

from math import inf

import trio

from ...properties.history import Value
from ...sim.host import Host
from .config import Config
from .core import Raft
from .effects import Effects, HardState, Persist
from .membership import Members
from .messages import Entry
from .role import Role
from .sessions import Request, SessionTable
from .snapshot import Snapshot
from .state_machine import Snapshotting, StateMachine
from .storage import RaftStorage
from .waiting import LeadershipLostError, NotLeaderError, Waiter

__all__ = ["EffectRunner"]

_STATE = ("role", "term", "leader")


class EffectRunner:
    """Performs effects and reports state through `host.observe`.  See `RaftNode` for the arguments."""

    core_class: type[Raft] = Raft
    session_class: type[SessionTable] = SessionTable

    def __init__(
        self,
        host: Host,
        machine: StateMachine,
        *,
        storage: RaftStorage | None = None,
        members: tuple[str, ...] | None = None,
        config: Config | None = None,
        joining: bool = False,
    ) -> None:
        self.host = host
        self.machine = machine
        self.storage = storage or RaftStorage(host.disk)
        self.sessions = self.session_class()
        self.applied = 0
        """The index of the last entry applied to the state machine."""
        self.peers = None if joining else host.peers if members is None else members
        """The other members until the log lists them, or None if this host waits to be added to a cluster."""
        self._config = config or Config()
        self._core: Raft | None = None
        self._performing = False
        self._timer = trio.CancelScope()
        self._wake_at = 0.0
        # Moving a follower's timer at every heartbeat is slow, so it is moved only when it is about to expire.
        self._slack = self._config.election_timeout[0] / 2
        self._proposals: dict[tuple[int, int], Waiter] = {}
        self._reads: dict[int, Waiter] = {}
        self._next_read = 0
        self._snapshots: list[Waiter] = []
        self._changing = False
        # The applied index at which the next snapshot is due.
        self._snapshot_at: float = inf
        self._reported_state: tuple[str, int, str | None] = ("", -1, "")
        self._reported_vote: tuple[int, str | None] = (0, None)
        self._reported_phase = "recovery"

    @property
    def core(self) -> Raft:
        """The Raft core, for inspection only.  Available after `recover`."""
        assert self._core is not None, "recover() comes first"
        return self._core

    # ---- performing effects

    async def _perform_pending_effects(self) -> None:
        """Perform batches of effects until none are left.  Return at once if another task is already doing so."""
        if self._performing:
            return
        core = self.core
        self._performing = True
        try:
            while True:
                if self.applied >= self._snapshot_at:
                    self.compact()
                effects = core.take_effects()
                if effects is None:
                    break
                await self.perform_effects(effects)
        finally:
            self._performing = False
        self.report_phase()
        self.report_state(core.role, core.term, core.leader)
        if self._proposals or self._reads:
            self._fail_waiters()

    async def perform_effects(self, effects: Effects) -> None:
        """Perform one batch.  Nothing is sent or applied before the batch is durable."""
        if effects.persist is not None:
            await self.persist(effects.persist)
            self.report_state(effects.role, effects.term, effects.leader)
            # Report the role first, so that a fault aimed at the leader can hit the leader's first entry.
            await self.host.killpoint("raft-after-persist")
        if effects.committed:
            self.host.observe(commit=effects.committed[-1].index)
            await self.host.killpoint("raft-after-commit")
        self.send(effects)
        if effects.persist is not None:
            await self.host.killpoint("raft-after-send")
        if effects.install is not None:
            await self.host.killpoint("raft-before-restore")
            await self.restore(effects.install)
        if effects.committed:
            await self.apply(effects)
        if effects.reads:
            self.confirm_reads(effects)

    async def persist(self, persist: Persist) -> None:
        """Save `persist` durably, then report the vote, snapshot and log that changed."""
        self.report_phase()
        await self.host.killpoint("raft-before-persist")
        await self.storage.save(persist)
        if persist.hard_state is not None and persist.hard_state.vote is not None:
            self.report_vote(persist.hard_state)
        if persist.snapshot is not None:
            self.report_snapshot(persist.snapshot, persist.summary)
            self._finish_snapshot(persist.snapshot)
        elif persist.first:
            self.host.observe(log=(persist.first, persist.summary))

    def send(self, effects: Effects) -> None:
        """Send the batch's messages."""
        send = self.host.send
        for to, message in effects.messages:
            send(to, message)

    async def apply(self, effects: Effects) -> None:
        """Apply the committed entries and pass each result to the task that proposed it."""
        for committed in effects.committed:
            await self.host.killpoint("raft-before-apply")
            result = await self.apply_entry(committed.index, committed.entry)
            self.applied = committed.index
            waiter = self._proposals.get((committed.index, committed.entry.term))
            if waiter is not None:
                waiter.finish(result)
        self.host.observe(applied=(committed.index, committed.chain))

    async def apply_entry(self, index: int, entry: Entry) -> Value:
        """Apply one entry and return its result.  A repeated client request is answered from the session table."""
        command = entry.command
        if command is None:
            return None
        if type(command) is Members:
            self.host.observe(members=command.names)
            return command.names
        if not isinstance(command, Request):
            return await self.machine.apply(index, command)
        if self.sessions.seen(command):
            return self.sessions.result(command)
        result = await self.machine.apply(index, command.command)
        self.sessions.record_result(command, result)
        return result

    def confirm_reads(self, effects: Effects) -> None:
        """Wake the confirmed reads.  Their read indices have been applied by now."""
        for read in effects.reads:
            waiter = self._reads.pop(read.request, None)
            if waiter is not None:
                waiter.finish()

    # ---- snapshots

    def make_snapshot(self) -> Snapshot:
        """Return a snapshot of the state machine, the session table and the membership at the last applied entry."""
        log, index = self.core.log, self.applied
        members = tuple(sorted(self.core.membership.members_at(index)))
        return Snapshot(
            index, log.term(index), log.chain_hash(index), members, self.sessions.rows(), self._require_snapshotting_machine().snapshot()
        )

    def compact(self) -> None:
        """Take a snapshot, which the next batch persists.  Do nothing while a leader's snapshot is being installed."""
        if self.core.is_installing:
            return
        if self.applied > self._snapshot_index():
            self.core.compact(self.make_snapshot())
            self._plan_snapshot()
        else:
            self._finish_snapshot(self.core.snapshot or self.make_snapshot())  # the initial state needs no file

    async def restore(self, snapshot: Snapshot) -> None:
        """Reset the state machine and the session table to a durable snapshot."""
        await self._require_snapshotting_machine().restore(snapshot.index, snapshot.data)
        self.sessions = self.session_class()
        self.sessions.restore(snapshot.sessions)
        self.applied = snapshot.index
        self._plan_snapshot()
        self.host.observe(applied=(snapshot.index, snapshot.chain))

    def _require_snapshotting_machine(self) -> Snapshotting:
        if not isinstance(self.machine, Snapshotting):
            raise TypeError(f"{type(self.machine).__name__} does not support snapshots: give it the methods snapshot and restore")
        return self.machine

    def _plan_snapshot(self) -> None:
        """Set when the next snapshot is due."""
        every = self._config.snapshot_every
        self._snapshot_at = self._snapshot_index() + every if every and isinstance(self.machine, Snapshotting) else inf

    def _snapshot_index(self) -> int:
        """Return the last index that the snapshot covers, or 0 if there is no snapshot."""
        snapshot = self.core.snapshot
        return 0 if snapshot is None else snapshot.index

    def _finish_snapshot(self, snapshot: Snapshot) -> None:
        self._plan_snapshot()
        waiters, self._snapshots = self._snapshots, []
        for waiter in waiters:
            waiter.finish(snapshot)

    # ---- observations

    def report_snapshot(self, snapshot: Snapshot, behind: tuple[tuple[int, str], ...]) -> None:
        """Report a snapshot and the log entries after it."""
        self.host.observe(snapshot=(snapshot.index, snapshot.term, snapshot.chain), log=(snapshot.index + 1, behind))

    def report_phase(self) -> None:
        """Report the current phase if it changed."""
        core = self.core
        phase = "election" if core.leader is None else "commit" if self.applied < core.log.last else "idle"
        if phase != self._reported_phase:
            self._reported_phase = phase
            self.host.observe(phase=phase)

    def report_state(self, role: Role, term: int, leader: str | None) -> None:
        """Report any of the role, term and leader that changed.  They must already be durable."""
        state = (role.value, term, leader)
        if state != self._reported_state:
            changed = {name: new for name, new, old in zip(_STATE, state, self._reported_state, strict=True) if new != old}
            self._reported_state = state
            self.host.observe(**changed)

    def report_vote(self, state: HardState) -> None:
        """Report this host's term and vote if they changed."""
        vote = state.term, state.vote
        if vote != self._reported_vote:
            self._reported_vote = vote
            self.host.observe(vote=vote)

    # ---- helpers for waiting tasks

    def _fail_waiters(self) -> None:
        """Fail the proposals and reads from terms that this host no longer leads."""
        core = self.core
        leading = core.term if core.role is Role.LEADER else 0
        for (index, term), waiter in self._proposals.items():
            if term != leading and not waiter.done.is_set():
                waiter.finish(error=LeadershipLostError(core.name, index, term))
        for waiter in self._reads.values():
            if waiter.term != leading:
                waiter.finish(error=self._not_leader_error())

    def _not_leader_error(self) -> NotLeaderError:
        return NotLeaderError(self.host.name, self._core.leader if self._core else None)
