"""Make the calls before, during and after a single fault."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import cycle
from math import inf

from ....sim.budget import impaired
from ....sim.fault import AT_ONCE, Fault, vary_fault
from ....sim.faults import Cancellation, Preemption
from ....sim.machine import Machine
from ....sim.noise import LATENCY
from ....sim.processes import find_process_hosts
from ....sim.scenario import OperationSpec
from ....sim.schedule import Boundary, Inject, Load
from ....sim.session import Session
from ....sim.threaded import ThreadEngine
from ...inspection.cost import is_expensive, is_replicated
from ...support.shortening import Cutoff
from ..context import MAX_ACTIONS, Context
from ..director.calls import Attempt, divide_operations
from ..director.live_run import LiveRun
from ..rehearsed.rehearsal import CLIENT, Rehearsal, Site
from .call_sites import SendMatcher
from .cases import OUTAGE_SECONDS, Case, Handshake, Request, list_deployments

__all__ = ["Player", "measure_unit"]

_MOST_OPERATIONS = 6
"""The most operations that are called in turn around a timed fault."""
_REPEATS = 20
"""The injections of a repeated fault.  SQLAlchemy's default pool has up to 15 connections."""
_AGES = (0.7, 0.25, 0.05)
"""The units between the last writes before a fault.  Work that they began in the background is then at different stages."""
_MOST_SENDS, _SEND_UNITS = 4, 0.25
"""The sends of its target among which a fault chooses, and the units for which it waits."""
_FAULT_UNITS = 3
"""The units for which a host is down, paused or cut off.  That is long enough for a failover, and for a call to time out."""
_ELECTIONS_PER_HOST = 2
"""The most elections that may return a crashed leader to its role.  If they are fair, one of three hosts then wins in 98 % of the runs."""
_LOAD_WRITES = 260
"""The most writes of a load.  They fill several sectors with small records, and reach a compaction at 100 entries twice."""
_WORK, _PROCESS_WORK = 60_000, 15_000
"""The most work of a load or of a long outage.  Either takes a few CPU seconds."""
_FIRST_PAUSE, _PAUSE_GROWTH = 0.003, 1.35
"""The seconds between the calls of a deployment after a host has started, and their growth.  A job may take any time."""
_LONGEST_PERIOD, _PERIOD_WORK = 3600.0, 15_000
"""The seconds of the longest sleep of a thread that a run waits for, and the most work of those waits."""


def measure_unit(ctx: Context, target: str = "") -> float:
    """Return the virtual seconds that scale the waits around a target's fault.  This may run the scenario, so call it before a run begins."""
    duration = ctx.scenario.mutant(ctx.header.mutant).run_for
    if not ctx.has_calls:
        return max(duration or ctx.calibration.programs.seconds, LATENCY)
    failover = ctx._kp_measure_reaction(target) if is_replicated(ctx.scenario) else None
    return min(max(failover or 1.0, 0.1), (duration or inf) / (2 * _FAULT_UNITS))


class Player:
    """Plays one run.  Without operations, `unit` is the time for which the programs work.

    Attributes:
        has_served: Whether the first call is over, and with it the first start.
        needs_load: Whether the survey has found that a load may reach further points.
        shortfall: The reason why a long outage or a repetition ended early, or an empty string.
        calls: The finished calls of each operation in turn, with None where no client was idle.
        operation: The operation of such a call that is under way.
    """

    def __init__(
        self,
        ctx: Context,
        session: Session,
        unit: float,
        cutoff: Cutoff | None = None,
        operations: Mapping[str, OperationSpec] | None = None,
    ) -> None:
        operations = session.operations if operations is None else operations
        most_actions = max(MAX_ACTIONS, 4 * (len(session.operations) + _REPEATS))
        self.run = LiveRun(session, ctx.contract, most_actions, session.scenario.run_for or inf, cutoff=cutoff)
        self.rehearsal = Rehearsal(ctx, self.run, operations)
        self.has_served = False
        self.needs_load = False
        self.shortfall = ""
        self.calls: list[Attempt | None] = []
        self.operation: OperationSpec | None = None
        self._most_operations = _MOST_OPERATIONS
        self._ctx = ctx
        self._unit = unit
        self._writers, self._readers = divide_operations(operations)
        self._latest: Attempt | None = None
        self._load: Load | None = None
        self._most_work = _PROCESS_WORK if find_process_hosts(ctx.scenario) else _WORK
        self._load_work = 0
        self._idle_rate = 0.0
        """The work of a virtual second without calls."""
        self._repeats_load = not is_replicated(ctx.scenario)
        """An interrupted compaction may break only the next one.  For replicas, a second load would cost too much."""
        self._reelects = is_replicated(ctx.scenario) and is_expensive(ctx.scenario) and bool(ctx.cast.roles) and ctx.has_calls
        """A host may read its damaged state only as the leader.  The director reaches that by chance, but apps get too few runs."""

    @property
    def is_loading(self) -> bool:
        """True once the load has begun."""
        return self._load is not None

    @property
    def fault_seconds(self) -> float:
        """The length of an ordinary pause or cut."""
        return _FAULT_UNITS * self._unit

    def play_timed(self, fault: Fault, *, is_long: bool, is_early: bool) -> None:
        """Inject a fault while a write is under way."""
        run, random = self.run, self._ctx.random
        if is_early:
            self._write()
        elif self._ctx.has_calls:
            self.rehearsal.await_service()
            self._call_each()
            self._write_together()
            for age in _AGES:
                self._write()
                run.wait(age * self._unit)
            self._write()
        else:
            run.wait(random.uniform(0.1, 0.7) * self._unit)
        if is_long:
            if not is_early:
                run.wait(_AGES[-1] * self._unit)
            number = run.begin(fault, OUTAGE_SECONDS)
            self._call_through_outage(run.world.now)
            run.end([number])
        else:
            if self._ctx.has_calls and not fault.tagged().isdisjoint(("crash", "halt")):
                fault = vary_fault(fault, duration=round(_FAULT_UNITS * self._unit, 4))
            if is_early:
                run.inject(fault)
            else:
                self._inject_at_send(fault)
            self._call_for(min(fault.duration, _FAULT_UNITS * self._unit))
        self._call_afterwards()

    def play_deployment(self, deployment: Fault, fault: Fault) -> None:
        """Deploy a version under steady calls.  If `fault` is another one, inject it at the first site of the job that it targets."""
        run, world = self.run, self.run.world
        if self._ctx.has_calls:
            self.rehearsal.await_service()
            self._call_each()
        else:
            run.wait(0.1 * self._unit)
        run.inject(deployment)
        if fault is not deployment:
            self.rehearsal.arm(fault, 1, lambda site: site.host in fault._kp_list_targets())
        deadline = world.now + OUTAGE_SECONDS + fault.duration
        pause = _FIRST_PAUSE
        while (world.troubled or world.membership.deploying) and world.now < deadline and not run.is_over:
            pause = _FIRST_PAUSE if self._await_start(pause) else pause * _PAUSE_GROWTH
            # A call to a host that is down may hang until the deployment is over, so one client stays free for the host's return.
            reserved = 1 if impaired(world) else 0
            if not self._ctx.has_calls or sum(map(run.session.is_idle, self._ctx.clients)) <= reserved:
                continue
            if self._readers and self._ctx.random.random() < 0.4:
                self.rehearsal.read(self._latest)
            else:
                self._write()
        self._call_afterwards()

    def _await_start(self, seconds: float) -> bool:
        """Wait at most this long for a host to start, or for a release to end.  Return True if either has happened."""
        world = self.run.world

        def read_state() -> tuple[int, bool]:
            return sum(machine.incarnation for machine in world.machines.values()), bool(world.membership.deploying)

        before = read_state()
        self.run.wait(seconds, lambda: read_state() != before)
        return read_state() != before

    def _inject_at_send(self, fault: Fault) -> None:
        """Inject a fault at one of its target's next sends, or else after a wait.  An idle host has little to lose."""
        run, applied = self.run, self.run.session.applied
        target = run.world.targeting.resolve(str(getattr(fault, "target", "")))
        ordinal = self._ctx.random.randint(1, _MOST_SENDS)
        if target is not None:
            self.rehearsal.arm(fault, ordinal, lambda site: site.event == "send" and run.world.machines.get(site.host) is target)
            run.wait(_SEND_UNITS * self._unit, self.rehearsal.has_hit)
            self.rehearsal.aim(None)
        if run.session.applied == applied:
            run.inject(fault)

    def _call_through_outage(self, began: float, seconds: float = OUTAGE_SECONDS) -> None:
        run = self.run
        calling = min(_FAULT_UNITS * self._unit, seconds / 4)
        others = [host for host in self._ctx.hosts if host not in impaired(run.world)]  # they must take over its lease
        self._call_for(calling, others)
        self._wait_within_limit(max(began + seconds - calling - run.world.now, 0.0), bool)
        self._call_for(calling, others)
        lasted = run.world.now - began
        if round(lasted) < int(seconds) and not run.world.stopped:
            self.shortfall = f"{'`run_for`' if run.is_over else 'the work limit'} ended it after {lasted:.0f} s"

    def play_surveyed(self, is_done: Callable[[], bool], *, has_load: bool = True) -> None:
        """Make the calls of the survey, until `is_done`.  With equal contexts, two runs are the same up to that moment."""
        run, rehearsal = self.run, self.rehearsal
        if not self._ctx.has_calls:
            self._wait_within_limit(self._unit + LATENCY, is_done)
            return
        rehearsal.await_service()
        self.has_served = True
        self._most_operations = len(rehearsal.operations)
        before = self._count_disk_operations()
        for _ in range(2):  # the second turn has data to overwrite
            self._call_each(is_done)
        began = run.world.now
        if not is_done():
            rehearsal.finish(self._write())
        gap = round(1.2 * max(run.world.now - began, LATENCY), 5)
        log = run.world.event_log
        work = log.work
        run.wait(self._unit, is_done)
        self._idle_rate = (log.work - work) / self._unit
        self._run_jobs(is_done)
        uses_disk = self._count_disk_operations() > before
        self.needs_load = uses_disk and self._ctx.scenario._kp_has_long_cases and bool(self._ctx.with_tag("crash"))
        if not has_load or not self.needs_load or is_done():
            return
        pattern = [self._ctx.calls.call(0.0, spec, self._ctx.random) for spec in self._writers]
        self._load = Load.repeat(0.0, pattern, _LOAD_WRITES, gap)
        work = log.work
        self._apply_load(self._load, is_done)
        self._load_work = log.work - work
        self._latest = Attempt(pattern[0])

    def estimate_work(self, case: Case) -> int:
        """Return the work of a case's run, after `play_surveyed`.  `case.work` must be the work before its point, if it has one."""
        calls = self.run.world.event_log.work - self._load_work
        work = (case.work or calls) + calls + self._idle_rate * _FAULT_UNITS * self._unit
        if case.request is not None:
            each = calls / max(len(self.calls), 1) + self._idle_rate * self._unit * _FAULT_UNITS
            work += min(2 * each * (_REPEATS if case.is_long else 2), self._most_work)
        elif case.work <= calls and case.is_long:
            work += min(self._idle_rate * OUTAGE_SECONDS, self._most_work)
        elif case.is_long and self._repeats_load:
            work += self._load_work
        return max(round(work), 1)

    def _run_jobs(self, is_done: Callable[[], bool]) -> None:
        """Deploy each version that has a job, because only a release reaches the points of its jobs."""
        roster = self.run.world.membership
        for deployment in list_deployments(self._ctx.scenario, self._ctx.header.mutant):
            if roster.find_jobs(deployment.version) and not is_done():
                self.run.inject(deployment)
                self._wait_within_limit(OUTAGE_SECONDS, lambda: is_done() or not roster.deploying)

    def play_point(self, fault: Fault, hit: int, *, is_outage: bool) -> None:
        """Inject a fault at the hit with this position in the survey, and make the calls that follow."""
        leader: Machine | None = None
        incarnation = 0

        def note_leader(_site: Site) -> bool:
            nonlocal leader, incarnation
            leader = self._find_leader() if self._reelects else None
            incarnation = 0 if leader is None else leader.incarnation
            return True

        self.rehearsal.arm(fault, hit + 1, note_leader)
        self.play_surveyed(self.rehearsal.has_hit)
        self.play_after_point(is_outage=is_outage)
        if leader is not None and leader.incarnation != incarnation:
            self._reelect(leader)
            # A write could repair the host before its recovery is checked.
            self.rehearsal.finish(self.rehearsal.read(self._latest))

    def play_after_point(self, *, is_outage: bool) -> None:
        """Make the calls that follow a fault at an injection point."""
        if is_outage and not self.is_loading and self.run.session.strikes:
            self._call_through_outage(self.run.session.strikes[-1].time)
        self._call_afterwards()
        if self._load is not None and self._repeats_load:
            self._apply_load(self._load, bool)

    def _find_leader(self) -> Machine | None:
        return self.run.world.targeting.resolve(self._ctx.cast.roles[0])

    def _has_successor(self, deposed: Machine) -> bool:
        return self._find_leader() not in (None, deposed)

    def _reelect(self, former: Machine) -> None:
        """Crash one successor after another until a former leader leads again, or has lost too many elections."""
        run = self.run
        for _ in range(_ELECTIONS_PER_HOST * len(self._ctx.hosts)):
            leader = self._find_leader()
            if leader is None or leader is former:
                return
            crash = self.rehearsal.choose_crash(leader.name, "all")
            if crash is None:
                return
            number = run.begin(crash)
            run.wait(self.fault_seconds, partial(self._has_successor, leader))
            run.end([number])
            run.wait(self._unit)  # the next election needs this host's vote

    def measure_stall(self, spec: OperationSpec) -> float:
        """Return the seconds of a stall, which leave time for other calls after the operation's timeout."""
        return round(min(spec.timeout, OUTAGE_SECONDS) + _FAULT_UNITS * self._unit, 4)

    def play_stall(self, fault: Fault, request: Request) -> None:
        """Stall one call at a send.  The other clients use its key before and after its timeout."""
        run, rehearsal, spec = self.run, self.rehearsal, self._play_up_to(request)
        run.apply(Inject(0.0, fault, request.boundary))
        stalled = self._call(spec)
        run.wait(spec.timeout, lambda: bool(run.session.strikes))
        end = run.world.now + self.measure_stall(spec)
        run.wait(_AGES[-1] * self._unit)
        rehearsal.finish(rehearsal.call(spec, stalled))
        rehearsal.finish(stalled)
        run.wait(max(end - self._unit - run.world.now, 0.0))
        rehearsal.finish(rehearsal.write(stalled))
        rehearsal.finish(rehearsal.read(stalled))
        run.wait(2 * self._unit)
        self._call_afterwards()

    def play_repeated(self, fault: Fault, request: Request) -> None:
        """Inject a fault into every second call of one operation.  One client makes them all, because it may own the pool."""
        run, rehearsal, spec = self.run, self.rehearsal, self._play_up_to(request)
        client, last_work = self._ctx.clients[0], run.world.event_log.work + self._most_work
        if fault.duration:
            fault = vary_fault(fault, duration=round(_FAULT_UNITS * self._unit, 4))
        matcher = SendMatcher(request.site, request.call_site, request.call_site_hits, rehearsal.sites)
        number = 0
        while number < _REPEATS:
            if run.is_over or run.world.event_log.work >= last_work:
                self.shortfall = f"{'`run_for`' if run.is_over else 'the work limit'} ended it after {number} of {_REPEATS} rounds"
                break
            if isinstance(fault, Cancellation):
                run.inject(fault)
            else:
                rehearsal.arm(fault, 1, matcher.matches)
            rehearsal.finish(self._call(spec, client))
            rehearsal.aim(None)
            if matcher.end_call():  # at most twice
                continue
            number += 1
            run.wait(fault.duration + _SEND_UNITS * self._unit)
            rehearsal.finish(self._call(spec, client))
        injected = sum(strike.struck for strike in run.session.strikes)
        if injected < 2:
            self.shortfall = "it could not be repeated"
        elif injected < _REPEATS and not self.shortfall:
            self.shortfall = f"it was injected in only {injected} of {_REPEATS} rounds"
        self._call_afterwards()

    def play_handshake(self, fault: Fault, handshake: Handshake) -> None:
        """Stall a handshake while one of its messages is in flight."""
        run = self.run
        if handshake.cause is not None:
            if self._ctx.has_calls:
                self.rehearsal.await_service()
                self._call_each()
                run.wait(self._unit)
            else:
                self._call_until(self._watch_handshake(handshake))
                run.wait(_AGES[-1] * self._unit)
            run.inject(handshake.cause)
        if self._call_until(self._watch_handshake(handshake)):
            number = run.begin(fault, fault.duration)
            self._call_through_outage(run.world.now, fault.duration)
            run.end([number])
        self.rehearsal.aim(None)
        self._call_afterwards()

    def _watch_handshake(self, handshake: Handshake) -> Callable[[], bool]:
        """Return a test of whether the next such handshake has reached its moment."""
        has_begun, sends = not handshake.has_connection, 0

        def count_send(site: Site, _boundary: Boundary) -> bool:
            nonlocal sends
            if has_begun and (site.host, site.event, site.peer) == (handshake.host, "send", handshake.peer):
                sends += 1
            return False

        def is_reached() -> bool:
            nonlocal has_begun
            has_begun = has_begun or self._is_connecting(handshake)
            return has_begun and sends >= handshake.sends

        self.rehearsal.aim(count_send)
        return is_reached

    def _is_connecting(self, handshake: Handshake) -> bool:
        """Return True during an attempt that the peer will not refuse."""
        world = self.run.world
        listening = world.machines[handshake.peer].stack
        for host in world.clients if handshake.host == CLIENT else [handshake.host]:
            stack = world.machines[host].stack
            if stack is None or listening is None:
                continue
            for end in stack.connections.values():
                if end.attempting and end.peer_name == handshake.peer and end.remote[1] in listening.listeners:
                    return True
        return False

    def _call_until(self, is_done: Callable[[], bool]) -> bool:
        """Call the operations at growing intervals, because a pool connects only on demand.  Return False if that takes too long."""
        run, log = self.run, self.run.world.event_log
        deadline, last_work = run.world.now + OUTAGE_SECONDS, log.work + self._most_work
        specs, pause = cycle(self.rehearsal.operations), _AGES[-1] * self._unit
        while run.world.now < deadline and log.work < last_work and not run.is_over:
            self._wait_within_limit(pause, is_done)
            if is_done():
                return True
            if self._ctx.has_calls:
                self._call(next(specs))
            pause *= _PAUSE_GROWTH
        return False

    def measure_period(self) -> float:
        """Return the seconds until each sleeping thread that could be held has woken, or 0 if there is none."""
        world = self.run.world
        if world.config.preemption is None:
            return 0.0
        sleeps = []
        for host in (*self._ctx.hosts, *self._ctx.cast.outsiders):
            engine = world.machines[host].engine
            if isinstance(engine, ThreadEngine) and len(engine.threads) > 1:
                sleeps += [thread.deadline - engine.now() for thread in engine.threads if thread.parked]
        longest = _LONGEST_PERIOD if self._ctx.scenario._kp_has_long_cases else self.fault_seconds
        return max((seconds + _AGES[-1] * self._unit for seconds in sleeps if seconds <= longest), default=0.0)

    def play_periods(self, hold: Fault | None = None) -> bool:
        """Write and wait for the periodic threads, twice.  Return True as soon as `hold` has stopped one of them."""
        forced, log = self.run.world.noise.forced, self.run.world.event_log
        last_work = log.work + _PERIOD_WORK

        def is_held() -> bool:
            return any(each.count_preemptions() for each in forced)

        for _ in range(2):  # the second turn has files to replace
            for spec in self._writers:
                self.operation = spec
                self.rehearsal.finish(self._call(spec))
            self.operation = None
            seconds = round(self.measure_period(), 4)
            if hold is not None:  # only between the calls, which may pass the same line
                self.run.inject(vary_fault(hold, duration=seconds))
            self.run.wait(seconds, lambda: is_held() or log.work >= last_work)
            if is_held():
                return True
            if log.work >= last_work:
                self.shortfall = "the work limit ended its wait"
                break
        return False

    def play_hold(self, hold: Fault | None, operation: str) -> None:
        """Call an operation while a periodic thread is held, and then let the thread go on."""
        run, rehearsal = self.run, self.rehearsal
        rehearsal.await_service()
        self._call_each()
        if self.play_periods(hold):
            assert isinstance(hold, Preemption)
            spec = run.session.operations[operation]
            attempt = rehearsal.call(spec, self._latest)
            rehearsal.finish(attempt)
            if spec in self._writers:
                self._latest = attempt
            run.wait(2 * hold.seconds)
        self._call_afterwards()

    def _play_up_to(self, request: Request) -> OperationSpec:
        self.play_surveyed(lambda: len(self.calls) >= request.number)
        self._await_client()
        return self.run.session.operations[request.operation]

    def _apply_load(self, load: Load, is_done: Callable[[], bool]) -> None:
        number = self.run.apply(load)
        self._wait_within_limit(load.count * load.gap + self._unit, is_done)
        if number is not None:
            self.run.session.end_load(number)

    def _call_afterwards(self) -> None:
        """Read before a write can hide a loss, and then call each operation."""
        if not self._ctx.has_calls:
            return
        self.run.wait(2 * AT_ONCE)
        self._await_client()
        if not self.rehearsal.finish(self.rehearsal.read(self._latest)):
            self.run.wait(self._unit)
            self.rehearsal.finish(self.rehearsal.read(self._latest))
        self._call_each()

    def _call_for(self, seconds: float, hosts: Sequence[str] = ()) -> None:
        """Write and read twice within this time.  The writes prefer `hosts`."""
        for _ in range(2):
            self.run.wait(0.1 * seconds)
            self._write(hosts)
            self.run.wait(0.3 * seconds)
            self.rehearsal.read(self._latest)
            self.run.wait(0.1 * seconds)

    def _call_each(self, is_done: Callable[[], bool] = bool) -> None:
        specs = [*self._writers, *self._readers]
        for place in sorted(self._ctx.random.sample(range(len(specs)), min(len(specs), self._most_operations))):
            if is_done():
                return
            self._await_client()
            self.operation = specs[place]
            attempt = self._call(self.operation)
            self.rehearsal.finish(attempt)
            self.operation = None
            self.calls.append(attempt)

    def _call(self, spec: OperationSpec, client: str | None = None) -> Attempt | None:
        if spec not in self._writers:
            return self.rehearsal.call(spec, self._latest, client)
        self._latest = self.rehearsal.call(spec, None, client)
        return self._latest

    def _write_together(self) -> None:
        """Overlap two writes of one key, and read it.  A simple race must not have to wait for the end of the list."""
        first = self._write()
        second = self.rehearsal.write(first)
        self.rehearsal.finish(first)
        self.rehearsal.finish(second)
        self.rehearsal.finish(self.rehearsal.read(first))

    def _write(self, hosts: Sequence[str] = ()) -> Attempt | None:
        attempt = self.rehearsal.write(hosts=hosts) if self._writers else None
        self._latest = attempt or self._latest
        return attempt

    def _await_client(self) -> None:
        self.run.wait(self.rehearsal.timeout, lambda: any(map(self.run.session.is_idle, self._ctx.clients)))

    def _wait_within_limit(self, seconds: float, is_done: Callable[[], bool]) -> None:
        log = self.run.world.event_log
        last_work = log.work + self._most_work
        self.run.wait(seconds, lambda: is_done() or log.work >= last_work)

    def _count_disk_operations(self) -> int:
        return sum(machine.disk_operations for name, machine in self.run.world.machines.items() if name not in self.rehearsal.servers)
