"""The recovery phase, which ends every run that no violation has stopped.  Settings and stored files call it **calm**.

While faults are active, a lost write looks like one that is only out of reach, and a stuck system like one that waits for a peer.  So all
faults end, dead hosts restart and noise stops.  The system then gets `Scenario.calm` virtual seconds before the keys are read back and the
final operations run.  That time is fixed, because a system with heartbeats never becomes idle.  A long run with `catch_up` also gets
the deadline of `NoHang`, because a correct host may still wait for its next retry, or copy a backlog.

A silently dropped connection is not repaired.  The deadline allows for TCP to give up on it.  With `catch_up`, so do the read-back and the
final operations, which may be the first to use it.

The phase is not made of actions.  If it were, the shrinker could delete a restart, and turn a real failure into a run that fails because its
hosts are down.
"""

from collections.abc import Callable
from math import ceil
from typing import Any

from ...properties.verdict import Verdict
from ..kernel.tcp import SILENCE
from ..recording.monitoring import excuse_progress
from ..recovery.allowance import charge_work
from ..recovery.caller import Caller
from ..recovery.case import Terms
from ..recovery.finals import call_final, list_final_calls
from ..recovery.promise import Recovery, classify_recovery, find_crash_limit, find_damaged, find_deadline, measure_longest_outage
from ..recovery.read_back import Unread, read_keys_back
from ..scenario import Scenario, ScenarioHooks
from ..schedule import Schedule
from ..workload.duration import check_returns, describe_stalled_release, find_finished, is_standalone
from .ending import has_survived, list_failovers, revive_hosts, take_steps
from .injection import has_active_faults
from .injector import Injector

__all__ = ["RecoveryPhase"]

_PROCESS_WORK = 200_000
"""The events and wake-ups that catching up may cost with process hosts or servers, where each takes about ten times as long."""


class RecoveryPhase:
    """Runs the recovery phase of one world, and keeps the facts that the verdicts need.

    Attributes:
        after_step: Called after each step of the phase.  It may stop the run.
        began: The virtual time at which the phase began.
        calmed: See `Record.calmed`.
        promise: Whether the scenario owes recovery from the faults of this run.
        is_worth_probing: Whether the lasting damage is so small that no other run can test it.  See `recovery/damage.py`.
        survived: Whether no more hosts than the system tolerates have lasting damage.  False until all faults have ended.
        is_hurried: Whether a limit on work has cut the time to catch up short.
        unfinished: The verdict of a run that ended before its programs or jobs returned.
        unread: The keys that the latest read-back could not read.
        read_back_ids: The history ids of the calls of all read-backs.
    """

    _header: Schedule

    def __init__(self, caller: Caller, scenario: Scenario, hooks: ScenarioHooks[Any], injector: Injector) -> None:
        self._caller = caller
        self._world = caller.world
        self._clients = caller.clients
        self._scenario = scenario
        self._hooks = hooks
        self._injector = injector
        self._caught_up = 0.0
        self._waits_for_tcp = 0
        """How often the final calls may still wait for TCP to give up on a dropped connection."""
        self.after_step: Callable[[], None] = lambda: None
        self.is_hurried = False
        self.began = 0.0
        self.calmed: float | None = None
        self.promise = Recovery.OWED
        self.is_worth_probing = False
        self.survived = False
        self.unfinished: Verdict | None = None
        self.unread = Unread()
        self.read_back_ids: list[int] = []

    def run(self, header: Schedule) -> None:
        """End the faults, let the system recover, and read its final state.  The caller holds `world.drive`."""
        world = self._world
        self._header = header
        failovers = list_failovers(self._injector.waiting, self._clients.operations)
        self._injector.disarm(keep=list(failovers))
        if header.calm_at or (self._injector.has_struck() and has_active_faults(world)):
            self.calmed = world.now
        for _ in take_steps(self, self._scenario, header, failovers):
            self.after_step()

    def is_stopped(self) -> bool:
        """Return True if the run has ended early."""
        return self._world.stopped

    def mark_start(self) -> None:
        """Record in the history that the phase begins now."""
        self._world.incident("calm")
        self.began = self._world.now

    def read_back(self, *, is_last: bool = True) -> None:
        """Read the written keys, unless the run has stopped.  Only the last read-back of a run has to reach them all."""
        if not self._world.stopped:
            first = self._clients.started + 1
            calm = self._scenario.calm if is_last else 0.0
            expects_all = is_last and self.promise is Recovery.OWED
            self.unread = read_keys_back(self._caller, calm, expects_all=expects_all)
            self.read_back_ids += range(first, self._clients.started + 1)

    def read_keys(self, *, is_last: bool) -> None:
        """Read the written keys.  The last read-back is repeated while a dropped connection may be in its way."""
        if not is_last:
            self.read_back(is_last=False)
            return
        self._check_deadlocks()
        self.read_back()
        while self.unread.keys and self._await_tcp():
            self.read_back()

    def read_final_state(self) -> None:
        """Call the final operations, and look for crash loops and unretrieved exceptions."""
        self.call_finals()
        self._world.supervisor.check_loops()
        self._world.unretrieved.check(self._world.machines)

    def strike(self, number: int, seconds: float) -> None:
        """Inject a waiting fault and let it last."""
        self._injector.strike(number, self._injector.waiting.pop(number))
        self._world.advance(seconds)

    def end_faults_early(self, header: Schedule) -> None:
        """End the active faults before the phase begins."""
        self._header = header
        self._end_faults()

    def _end_faults(self) -> None:
        """Stop the noise, end all faults and restart the dead hosts."""
        world = self._world
        world.noise.calm()
        world.end_faults()
        world.network.heal_all()
        revive_hosts(world, find_finished(world, standalone=is_standalone(type(self._scenario), self._header)))
        if world.membership.deploying:
            self._await_release()
        self.promise = classify_recovery(world, type(self._scenario))
        if self.promise is Recovery.IMPOSSIBLE:
            damaged = [world.machines[name] for name in find_damaged(world)]
            is_few = len(damaged) <= find_crash_limit(world, type(self._scenario))
            self.is_worth_probing = is_few and all(machine.alive and machine.lost_durable_data for machine in damaged)

    def _await_release(self) -> None:
        """Let a release with jobs finish.  Hurrying it would start new code before its migration."""
        world = self._world
        seconds = self._find_deadline()
        roster = world.membership
        while not world.run_until(lambda: not roster.deploying, within=seconds):
            if world.stopped or roster.guess is None or not roster.guess.accept_stalled(world.machines[roster.deploying], seconds):
                self.unfinished = describe_stalled_release(roster.deploying, seconds)
                break
        world.end_faults()  # its rollback

    def recover(self, *, is_last: bool) -> None:
        """End the faults, and give the system its time."""
        world = self._world
        if not is_last:
            self._end_faults()
            world.advance(self._scenario.calm)
            return
        world.unretrieved.begin_recovery()
        self._end_faults()
        self.survived = self.promise is not Recovery.IMPOSSIBLE or has_survived(world, self._scenario)
        if not self.survived:
            excuse_progress(world.event_log.monitors)
        world.advance(self._scenario.calm)
        if self._header.catch_up:
            before = world.now
            has_processes = any(machine.processes is not None for machine in world.machines.values())
            with charge_work():
                seconds = self._caller.options.limit_wait(self._find_deadline())
                self.is_hurried = not self._caller.wait(seconds, _PROCESS_WORK if has_processes else None)
            self._caught_up = world.now - before
            self._waits_for_tcp = len(world.network.list_dropped_ends())
        self._hooks.prolong_phase(world)

    def await_programs(self) -> None:
        """Wait for the programs that are to return."""
        unfinished = check_returns(self._world, self._header.servers, check_hangs=self._scenario.check_hangs)
        if unfinished is not None:
            self.unfinished = unfinished

    def _find_deadline(self) -> float:
        strikes = self._world.fault_ends.annotate(self._injector.strikes)
        deadline = find_deadline(self._scenario, measure_longest_outage(strikes, self.began))
        ends = self._world.network.list_dropped_ends()
        if not ends or self._scenario.recovery_time:
            return deadline
        # A program may try the dead connections of its pool one after another.
        in_a_row = max(sum(end.is_caller for end in ends), 1)
        return deadline + in_a_row * ceil(SILENCE)

    def _await_tcp(self) -> bool:
        """Wait until TCP gives up on the data sent over dropped connections.  Return True if another attempt may succeed now."""
        if not self._waits_for_tcp or self.is_hurried or self._world.stopped:
            return False
        if not any(end.has_undelivered for end in self._world.network.list_dropped_ends()):
            return False
        self._waits_for_tcp -= 1
        with charge_work():
            self.is_hurried = not self._caller.wait(self._caller.options.limit_wait(SILENCE) + self._scenario.calm)
        return not self.is_hurried

    def state_terms(self) -> Terms:
        """Return the facts that the check `NoHang` needs."""
        is_owed, may_restart = self.promise is not Recovery.POSSIBLE, self._scenario.clients_under_test is False
        return Terms(is_owed, self._find_deadline(), self.began, self._caught_up, self.unread.keys, may_restart)

    def call_finals(self) -> None:
        """Call the final operations on the first client, once it is idle."""
        for client in self._world.clients[:1]:
            self._caller.await_idle(client)
            for probe in list_final_calls(self._clients.operations, client):
                success = self._clients.last_success
                call_final(self._caller, probe)
                while self._clients.last_success is success and self._await_tcp():
                    call_final(self._caller, probe)
                self._check_deadlocks()

    def _check_deadlocks(self) -> None:
        for machine in self._world.machines.values():
            if machine.engine is not None and not self._world.stopped:
                machine.engine.check_deadlocks()
