"""A trio driver that runs a Raft core, its storage and a state machine on a host.

The host's receive loop passes messages to `handle`, and `run` fires the timers::

    node = RaftNode(host, machine)
    await node.recover()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(node.run)
        while True:
            message = await host.receive()
            if not await node.handle(message):
                nursery.start_soon(serve, message)      # which may await node.propose(...)

Only one task performs effects at a time, and it continues until none are left.  Other tasks just step the core, and their effects join the
next batch.  So entries that arrive during an fsync share the next fsync, and an idle heartbeat costs no extra task switch.

Call `propose`, `read_barrier`, `change_members` and `take_snapshot` from other tasks, because they wait for the receive loop.  They are
safe to cancel.  Cancelling `handle` or `run` leaves the node unusable.

The node reports these values through `host.observe`.  An idle heartbeat reports nothing.

- `phase` (recovery, election, commit or idle), as soon as it changes.
- `role`, `term` and `leader`, once a change is durable.
- `log=(first, ((term, chain), ...))`, once a change of the log from index `first` on is durable.
- `vote=(term, name)`, after voting and after a restart.
- `commit=index` and `applied=(index, chain)`, once per batch.
- `snapshot=(index, term, chain)` and the log after it, once a taken or received snapshot is durable.
- `members`, when a membership change is applied.

The kill points of a batch are, in order: raft-before-persist, raft-after-persist (nothing is sent yet), raft-after-commit (the commit is
observed but not sent), raft-after-send, raft-before-restore and raft-before-apply (once per entry).
"""

import trio

from ...properties.history import Value
from ...sim.host import Message
from .core import Raft
from .membership import MembershipError, apply_member_change
from .messages import RaftMessage
from .performer import EffectRunner
from .role import Role
from .snapshot import Snapshot
from .state_machine import Snapshotting, StateMachine
from .waiting import Applied, LeadershipLostError, NotLeaderError, Waiter

__all__ = [
    "Applied",
    "LeadershipLostError",
    "MembershipError",
    "NotLeaderError",
    "RaftNode",
    "Snapshotting",
    "StateMachine",
]


class RaftNode(EffectRunner):
    """One Raft member running on one host.

    A subclass can replace `core_class` or `session_class`.

    Args:
        host: The host to run on.
        machine: The state machine that committed commands are applied to.
        storage: Durable storage.  The default is a `RaftStorage` on the host's disk.
        members: The other members, used until the log lists them.  The default is the host's peers.
        config: Raft parameters.
        joining: If True and the disk is empty, wait until a leader adds this host.
    """

    @property
    def members(self) -> tuple[str, ...]:
        """The sorted members according to this host's log.  Excludes this host if it was removed or is not added yet."""
        return self.core.members

    @property
    def has_quorum(self) -> bool:
        """False while this host knows that it cannot reach a majority."""
        return self.core.reaches_majority(trio.current_time())

    # ---- public interface

    async def recover(self) -> None:
        """Load the saved state from disk.  Call this first, on every start.

        Raises:
            WalCorruptionError: The log or the snapshot is corrupt.
            TypeError: There is a snapshot, but the state machine does not support snapshots.
        """
        self.host.observe(phase="recovery")
        saved = await self.storage.recover()
        core = self._core = self.core_class(self.host.name, self.peers, self.host.random, trio.current_time(), saved, self._config)
        if saved.snapshot is not None:
            self.report_snapshot(saved.snapshot, core.log.terms_and_hashes(core.log.base + 1))
            await self.restore(saved.snapshot)
        elif core.log.last:
            self.host.observe(log=(1, core.log.terms_and_hashes(1)))
        self._plan_snapshot()
        self.report_phase()
        self.report_vote(saved.hard_state)
        self.report_state(core.role, core.term, core.leader)

    async def run(self) -> None:
        """Fire election and heartbeat timers until cancelled or until the disk fails."""
        core = self.core
        while True:
            now = trio.current_time()
            if now >= core.deadline:
                core.tick(now)
            await self._perform_pending_effects()
            self._wake_at = core.deadline
            with trio.CancelScope(deadline=self._wake_at) as self._timer:
                await trio.sleep_forever()

    async def handle(self, message: Message) -> bool:
        """Process a Raft message and return True.  Return False for any other message."""
        body = message.body
        if not isinstance(body, RaftMessage):
            return False
        now = trio.current_time()
        core = self.core
        core.receive(now, message.sender, body)
        await self._perform_pending_effects()
        deadline = core.deadline
        if deadline < self._wake_at or (deadline != self._wake_at and self._wake_at - now < self._slack):
            self._wake_at = self._timer.deadline = deadline
        return True

    async def propose(self, command: Value) -> Applied:
        """Replicate and apply a command, and return its index and result.  A repeated `Request` takes effect once.

        Raises:
            NotLeaderError: This host is not the leader.  The command had no effect.
            LeadershipLostError: This host lost leadership.  The command may still be committed.
        """
        return await self._wait_applied(self._core.propose(trio.current_time(), command) if self._core else None)

    async def _wait_applied(self, place: tuple[int, int] | None) -> Applied:
        """Wait until the entry at this (index, term) is applied."""
        if place is None:
            raise self._not_leader_error()
        waiter = self._proposals[place] = Waiter(place[1])
        self._wake_timer_task()
        try:
            return Applied(place[0], await waiter.wait())
        finally:
            self._proposals.pop(place, None)

    async def change_members(self, *, add: str | None = None, remove: str | None = None) -> Applied:
        """Add or remove one host.  The result of the returned `Applied` is the new membership.

        A new host first catches up with the log, which may take a while.  A leader that removes itself leads until the change is committed.

        Raises:
            NotLeaderError: This host is not the leader.  Nothing changed.
            LeadershipLostError: This host lost leadership.  The change may still be committed.
            MembershipError: Another change is in progress, or the host is already a member, unknown or unresponsive.  Nothing changed.
        """
        core = self._require_leader()
        apply_member_change(core.members, add, remove)
        if self._changing or core.change_is_under_way():
            raise MembershipError("another change of the membership is under way; try again when it is done")
        self._changing = True
        try:
            if add is not None:
                await self._catch_up_joining_host(add)
            while not core.may_change_members():
                await trio.sleep(self._config.heartbeat)
                self._require_leader()
            # An earlier leader's change may have taken effect during the wait.
            members = apply_member_change(core.members, add, remove)
            return await self._wait_applied(core.change_members(trio.current_time(), members))
        finally:
            self._changing = False
            if add is not None:
                core.stop_joining(add)

    async def take_snapshot(self) -> Snapshot:
        """Take a durable snapshot, compact the log and return the snapshot.  Reuse the last one if nothing was applied since.

        Raises:
            TypeError: The state machine does not support snapshots.
        """
        self._require_snapshotting_machine()
        waiter = Waiter(0)
        self._snapshots.append(waiter)
        self._snapshot_at = 0
        self._wake_timer_task()
        snapshot = await waiter.wait()
        assert isinstance(snapshot, Snapshot)
        return snapshot

    async def read_barrier(self) -> int:
        """Wait until a read of the local state is linearizable.  Return the last applied index.

        Raises:
            NotLeaderError: This host is not the leader, or stepped down during the wait.
        """
        self._next_read += 1
        number = self._next_read
        if self._core is None or not self._core.read(trio.current_time(), number):
            raise self._not_leader_error()
        waiter = self._reads[number] = Waiter(self._core.term)
        self._wake_timer_task()
        try:
            await waiter.wait()
        finally:
            self._reads.pop(number, None)
        return self.applied

    # ---- helpers for waiting tasks

    def _wake_timer_task(self) -> None:
        """Wake the timer task to perform pending effects, unless another task is already performing them."""
        if not self._performing:
            self._timer.cancel()

    def _require_leader(self) -> Raft:
        """Return the core, or raise `NotLeaderError` if this host is not the leader."""
        if self._core is None or self._core.role is not Role.LEADER:
            raise self._not_leader_error()
        return self._core

    async def _catch_up_joining_host(self, name: str) -> None:
        """Replicate the log to a joining host and wait until it has caught up."""
        core = self._require_leader()
        core.start_joining(trio.current_time(), name)
        self._wake_timer_task()
        while not core.has_caught_up(name):
            await trio.sleep(self._config.heartbeat)
            self._require_leader()
            if not core.is_joining(name):
                raise MembershipError(f"{name} does not answer, so it was not added; see that it runs, then try again")
