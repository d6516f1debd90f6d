"""The session, which executes a schedule.

A Hypothesis machine applies actions one at a time, and the shrinker and `killpoint replay` apply whole schedules.  Applying an action
processes every event before the action's time, then the action, and nothing later.  Both ways therefore give the same run.

A run ends with a recovery phase, called **calm** in the code.  Shortly after the last action all faults end, dead hosts restart, noise
stops, and the system gets a fixed virtual time to recover.  Then the final operations run and the properties give their verdicts.  Monitors
see events during the run, and the first violation stops it.
"""

from __future__ import annotations

import gc
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from math import inf

from msgspec.structs import asdict, replace

from ..properties.history import History, Outcome, Value
from ..properties.invariants.safety import add_no_crash
from ..properties.judged import Judged
from ..properties.verdict import Property, Verdict
from .base.decisions import PreemptionScope
from .base.thread_observer import observe_threads
from .budget import impaired
from .devices.clock import UPTIME
from .execution import hangs
from .execution.availability import check_availability, is_service_owed
from .execution.call_targets import find_call_targets
from .execution.catch_up import let_catch_up
from .execution.clients import Clients
from .execution.duration import check_returns, find_finished, is_standalone, list_clients
from .execution.following_calls import FollowingCalls
from .execution.hash_seed import require_hash_seed
from .execution.injection import has_active_faults, inject_fault, outcome_detail
from .execution.key_use import count_key_use
from .execution.keys import list_read_back
from .execution.learning import prepare_hosts
from .execution.loads import LoadCalls, Loads
from .execution.probes import Prober
from .execution.read_back import Unread, read_keys_back
from .execution.reloading import choose_reload
from .execution.set_ups import bind_set_ups, find_start_time, run_set_ups
from .execution.shared_state import shared_state_of
from .execution.stuck import describe_waits
from .execution.triggers import TriggerQueue
from .execution.validation import first_scenario_problem
from .execution.warm_up import warm_up
from .fault import ANY, Fault, FaultOutcome
from .faults import PowerLoss
from .faults.cancellation import Cancellation
from .fs.models import LEGACY, MODELS
from .injecting.targeting import ArmedFault
from .machine import Machine
from .noise import NoiseSource
from .record import ENDED, Doubt, Record, Statistics, Strike
from .recording.digest import Tag
from .recording.monitoring import (
    check_same_read,
    count_judged,
    excuse_progress,
    finish_monitor,
    replay_events,
    start_monitor,
    verdict_after_stop,
)
from .recording.payload import copy_values
from .recording.trace import TraceEvent
from .runtime.debugging import ignoring_breakpoints
from .runtime.world_config import WorldConfig
from .scenario import Client, Scenario, ScenarioError
from .schedule import QUORUM_SAFE, Action, Call, Inject, Load, Noise, Override, Schedule, Trigger, follows_read_back
from .state.resets import Resets
from .world import World

__all__ = ["LINGER", "Session", "run", "run_with"]

LINGER = 1.0
"""The virtual seconds between the last action and the recovery phase.  Armed faults can still be injected during this time."""

_OBSERVED = "observed"
"""A key in `Machine.armed` that makes the machine report its boundaries."""

_holders = 0
_collecting = True


class Session:
    """One run in progress.  Callers may inspect and step `world` between actions.

    Args:
        scenario: The scenario class.
        seed: The seed of all random decisions.
        noise: The levels of background randomness.  The default is none.
        overrides: Noise decisions that replace the drawn ones.
        settings: Values for the scenario's settings.  They may also change the number of hosts (see `Scenario.sized`).
        mutant: The name of a planted bug.
        budget: `quorum-safe` or `unlimited`.  See `Schedule`.
        uptime: See `Schedule`.
        calm_at: See `Schedule`.
        reference: The scenario's name in the recorded schedule.  The default is its label.
        trace: Record the full trace.
        keep_noise: Record the noise decisions as overrides.
        judge: If false, no property is checked, so a violation does not stop the run.
        persistence: The disk model.  The default is the scenario's.
        repeatable: See `Schedule`.
        until_return: See `Schedule`.
        servers: See `Schedule`.
        reload: See `Schedule`.  By default, a run without client calls finds the packages.

    Raises:
        ScenarioError: The scenario is malformed or has no such mutant.
        PropertyError: A property cannot start.  Later calls raise it too, if a property raises an exception.
    """

    _may_lose_power = True

    def __init__(
        self,
        scenario: type[Scenario],
        *,
        seed: int = 0,
        noise: Noise | None = None,
        overrides: Iterable[Override] = (),
        settings: Mapping[str, Value] | None = None,
        mutant: str | None = None,
        budget: str = QUORUM_SAFE,
        uptime: int = UPTIME,
        calm_at: float = 0.0,
        reference: str | None = None,
        trace: bool = False,
        keep_noise: bool = False,
        judge: bool = True,
        persistence: str | None = None,
        repeatable: bool = True,
        until_return: bool = False,
        servers: tuple[str, ...] = (),
        reload: tuple[str, ...] | None = None,
    ) -> None:
        header = Schedule(
            scenario=reference or "",
            seed=seed,
            noise=noise or Noise(),
            overrides=tuple(overrides),
            settings=settings or {},
            mutant=mutant,
            budget=budget,
            uptime=uptime,
            calm_at=calm_at,
            persistence=scenario.persistence if persistence is None else persistence,
            repeatable=repeatable,
            until_return=until_return,
            servers=servers,
        )
        self._open(header, scenario, reload, trace=trace, keep_noise=keep_noise, judge=judge)

    def _open(
        self, header: Schedule, scenario: type[Scenario], reload: tuple[str, ...] | None, *, trace: bool, keep_noise: bool, judge: bool
    ) -> None:
        """Fill in the header's defaults, and boot a world with its parameters."""
        kind = scenario.mutant(header.mutant).fitted(header.settings)
        problem = first_scenario_problem(kind)
        if problem is not None:
            raise ScenarioError(problem)
        require_hash_seed(kind)
        if header.persistence not in (*MODELS, LEGACY):
            raise ScenarioError(f"persistence {header.persistence!r} is neither {' nor '.join(MODELS)}")
        reload = choose_reload(kind, reload, Session)
        self.scenario = kind()
        self._hooks = kind._private_hooks()
        prepare_hosts(self.scenario, Session)
        self._shared = shared_state_of(kind)
        self._resets = Resets()
        self.operations = kind.operations()
        usual = {name: values[0] for name, values in kind.settings.items()}
        chosen = copy_values(usual | dict(header.settings))
        self._header = header = header.replace(
            scenario=header.scenario or kind.label(), actions=(), overrides=tuple(header.overrides), settings=chosen, reload=reload
        )
        self._clients = Clients(self.scenario, self.operations, header.scenario)
        self._changed = {name: value for name, value in chosen.items() if name not in usual or value != usual[name]}
        self._actions: list[Action] = []
        self._strikes: list[Strike] = []
        self._waiting: dict[int, Inject] = {}
        self._triggers: TriggerQueue | None = None
        self._loads: Loads | None = None
        self._availability_calls: list[Call] = []
        self._read_back_ids: list[int] = []
        self._unread = Unread()
        self._declared = scenario
        self._recovery = hangs.Recovery.OWED
        self._recovery_began = 0.0
        self._missed: dict[int, str] = {}
        self._calm = False
        self._lingers_from: float | None = None
        self._calmed: float | None = None
        self._survived = False
        """Whether no more hosts than the system tolerates have lasting damage; known when all faults have ended."""
        self._waits: list[str] = []
        """The stacks of all hosts, if a call did not succeed after faults had ended."""
        self._unfinished: Verdict | None = None
        """The verdict of a run that ended before its programs returned."""
        self._record: Record | None = None
        self._cut_short: bool | None = None
        """Whether the run was stopped before teardown, which always sets `world.stopped`.  None until teardown."""
        self._release = _hold_collector(self._clients)  # the world keeps its clients alive, but not its session
        self.world = World(
            self.scenario.hosts,
            clients=dict.fromkeys(list_clients(kind, header), self._clients.create_program()),
            outsiders=self.scenario.outsiders,
            spares={**self.scenario.spares, **bind_set_ups(self.scenario)},
            noise=NoiseSource(header.seed, header.noise, header.overrides, keep=keep_noise),
            scenario=self.scenario,
            client_type=Client,
            on_death=self._clients.record_death,
            config=self._build_config(trace=trace),
        )
        self._clients.attach(self.world)
        if self._shared is not None:
            self._shared.begin_run()
        self.properties: list[Property] = add_no_crash(self.scenario.properties)
        if header.budget == QUORUM_SAFE:
            self.properties += self.scenario.liveness
        if not judge:
            self.properties = []
        self.world.event_log.start_monitors(self.properties)
        self.world.boot()
        self._begin()

    def _build_config(self, *, trace: bool) -> WorldConfig:
        header, kind = self._header, type(self.scenario)
        scope = PreemptionScope(kind.preempt_packages, kind.preempt_exclude, self._hooks.brief_preemptions)
        return WorldConfig(
            seed=header.seed,
            settings=header.settings,
            uptime=header.uptime,
            persistence=header.persistence,
            repeatable=header.repeatable,
            reload=frozenset(header.reload),
            loop=kind.loop,
            repeatable_ids=tuple(kind.repeatable_ids),
            # A value of another type is a member of the user's own.
            shared_localhost=kind.shared_localhost if isinstance(kind.shared_localhost, bool) else None,
            tolerated_errors=self.scenario.tolerated_errors,
            tolerated_refusals=kind.tolerated_refusals,
            exact_timers=self._hooks.exact_timers,
            tolerates=kind.survives() if header.budget == QUORUM_SAFE else None,
            trace=trace,
            start=find_start_time(kind),
            preemption=scope if kind.preemption else None,
            clients_share_host=kind._clients_share_host,
            may_lose_power=self._may_lose_power,
            import_hook=None if self._shared is None else self._shared.execute,
        )

    def _begin(self) -> None:
        self._clients.start()
        run_set_ups(self.world, self.scenario)

    @classmethod
    def under(
        cls,
        schedule: Schedule,
        scenario: type[Scenario],
        *,
        trace: bool = False,
        keep_noise: bool = False,
        reference: str | None = None,
        judge: bool = True,
    ) -> Session:
        """Create a session with the parameters of `schedule`, without applying its actions."""
        warm_up(schedule, scenario, run)
        reference = reference or schedule.scenario
        if cls.__init__ is not Session.__init__:  # a subclass's constructor expects the keywords
            keywords = asdict(schedule)
            del keywords["scenario"], keywords["actions"], keywords["catch_up"], keywords["keeps_fault"]
            session = cls(scenario, **keywords, reference=reference, trace=trace, keep_noise=keep_noise, judge=judge)
            if schedule.catch_up:
                session.allow_catch_up()
            if schedule.keeps_fault:
                session.keep_faults()
            return session
        session = cls.__new__(cls)
        session._open(schedule.replace(scenario=reference), scenario, schedule.reload, trace=trace, keep_noise=keep_noise, judge=judge)
        return session

    # -- applying ---------------------------------------------------------------------------------

    @property
    def now(self) -> float:
        """The virtual time in seconds."""
        return self.world.now

    @property
    def stopped(self) -> bool:
        """True once the run has stopped, for example at a violation or at the event limit."""
        return self.world.stopped

    @property
    def schedule(self) -> Schedule:
        """The schedule of the actions that have been applied."""
        return self._header.replace(actions=tuple(self._actions))

    @property
    def applied(self) -> int:
        """The number of actions that have been applied."""
        return len(self._actions)

    @property
    def last_call(self) -> Call | None:
        """The latest action as it was executed, if it is a call and the run goes on."""
        action = self._actions[-1] if self._actions and not self.stopped else None
        return action if isinstance(action, Call) else None

    @property
    def strikes(self) -> Sequence[Strike]:
        """The effects of the faults so far, in order."""
        return self._strikes

    def pin(self, schedule: Schedule) -> Schedule | None:
        """Return the run's schedule with ordinary actions for the triggered faults that have struck, or None if it has no triggers."""
        return None if self._triggers is None else self._triggers.pin(schedule, LINGER)

    def is_idle(self, client: str) -> bool:
        """Return True if the client can begin an operation now."""
        state = self._clients.states[client]
        return state.waiter is not None and not state.machine.paused

    def _list_idle(self) -> list[str]:
        return self._clients.list_idle()

    def end_faults_at(self, calm_at: float) -> None:
        """Set the schedule's `calm_at`, and end the faults when a replay would, although time has passed since the last action."""
        self._header = self._header.replace(calm_at=calm_at)
        self._lingers_from = self._actions[-1].at if self._actions else 0.0

    def allow_catch_up(self) -> None:
        """Set the schedule's `catch_up`."""
        self._header = self._header.replace(catch_up=True)

    def keep_faults(self) -> None:
        """Set the schedule's `keeps_fault`."""
        self._header = self._header.replace(keeps_fault=True)

    def _owes_service(self) -> bool:
        return is_service_owed(self.world, self.scenario, self._strikes)

    def advance_to(self, time: float) -> None:
        """Process every event before `time`."""
        self.world.advance_before(time)

    def apply(self, action: Action) -> None:
        """Process every event before the action's time, then execute the action.  After a violation, actions are only recorded.

        Args:
            action: A `Call`, a `Load` or an `Inject`.

        Raises:
            ScenarioError: A call names an unknown operation or client, or has the wrong arguments.
        """
        with self.world.drive:
            self._apply(action)

    def _apply(self, action: Action) -> None:
        number = len(self._actions)
        self._actions.append(action)
        world = self.world
        if not world.stopped:
            world.run_to(action.at)
        if self._loads is not None:
            action = self._actions[number] = self._loads.calls.admit(action)
        if world.stopped:
            self._missed[number] = ENDED
        elif isinstance(action, Load):
            self._begin_load(number, action)
        elif isinstance(action, Call):
            if not self._clients.call(action):
                self._missed[number] = self._clients.explain_skip(action.client)
        elif action.boundary is None:
            self._strike(number, action)
        elif isinstance(action.boundary, Trigger):
            self._triggers = self._triggers or self._create_trigger_queue()
            self._triggers.add(number, action, action.boundary)
        else:
            self._arm(number, action)

    def _begin_load(self, number: int, load: Load) -> None:
        for call in load.pattern:
            self._clients.resolve(call)
        if self._loads is None:
            self._loads = Loads(self.world, LoadCalls(self.operations, self._actions[:number]), self._clients)
        self._loads.add(number, load)

    def end_load(self, number: int) -> None:
        """End a load now, and lower its count in the schedule to the turns that it has had.

        Args:
            number: The position of a `Load`.
        """
        if self._loads is not None and number not in self._missed:
            self._actions[number] = self._loads.stop(number)

    def _list_used(self) -> Sequence[Action]:
        """Return actions among which is the highest `unique` value of the run."""
        loaded = () if self._loads is None else self._loads.calls.latest
        return [*self._actions, *loaded, *self._availability_calls]

    @contextmanager
    def report_events(
        self,
        on_boundary: Callable[[Machine, str, str, object], None] | None,
        on_outcome: Callable[[str, Outcome], None],
        *,
        clients: bool = False,
    ) -> Iterator[None]:
        """Report events while the block runs.  That does not change the run.

        Args:
            on_boundary: Gets the machine, the event, the peer and the message of each boundary.
            on_outcome: Gets the client's name and the outcome of each call that ends.
            clients: Report the boundaries of client hosts too.
        """
        world = self.world
        machines = [machine for name, machine in world.machines.items() if clients or name not in world.clients]
        world.targeting.observer = on_boundary
        self._clients.listeners.append(on_outcome)
        for machine in machines:
            machine.armed[_OBSERVED] = []
        try:
            with world.drive:
                yield
        finally:
            world.targeting.observer = None
            self._clients.listeners.remove(on_outcome)
            for machine in machines:
                machine.armed.pop(_OBSERVED, None)

    def apply_at_hit(self, action: Inject) -> None:
        """Inject a fault at the boundary that `report_events` is reporting.

        Args:
            action: Its time is now, and its boundary counts the hits of this instant, as a replay does.
        """
        self._actions.append(action)
        self._arm(len(self._actions) - 1, action, hits=1)

    def set_duration(self, number: int, duration: float) -> None:
        """Change the duration of an active fault, in the run and in its schedule.

        Args:
            number: The position of an `Inject` without a boundary.  Its fault must use its duration only for `end_later`.
            duration: Virtual seconds from the injection.  They must not be over yet.
        """
        action = self._actions[number]
        assert isinstance(action, Inject)
        self._actions[number] = replace(action, fault=replace(action.fault, duration=duration))
        self.world.move_end(number, action.at + duration)

    def _create_trigger_queue(self) -> TriggerQueue:
        calls = FollowingCalls(self.world, self.operations, self._list_idle, self._clients.list_open, self._clients.call)
        triggers = TriggerQueue(self.world, self._strike, calls)
        self._clients.listeners.append(triggers.count_outcome)
        return triggers

    def _strike(self, number: int, action: Inject, delivered: FaultOutcome | None = None) -> None:
        """Inject a fault now and record its outcome.  A cancellation waits for its await, and then comes back as `delivered`."""
        world = self.world
        fault = action.fault
        if isinstance(fault, Cancellation):
            if delivered is None:
                self._waiting[number] = action
                self._clients.canceller.arm(fault, world, lambda outcome: self._strike(number, action, outcome))
                return
            del self._waiting[number]
        target = str(getattr(fault, "target", getattr(fault, "issuer", "")))
        client = self._clients.states.get(target)
        if client is not None and client.machine.name != target:
            host = client.machine.name
            raise ScenarioError(f"{self._header.scenario}: with shared_memory=True, {target} runs on {host}; aim the fault at {host}")
        outer = world.strike_index, world.strike_action, world.striking
        index = world.strike_index = world.incident("strike", None, None, action=number, fault=fault.kind(), target=target)
        world.strike_action, world.striking = number, fault
        # Read the phases before the fault can change them.
        phases = {name: str(machine.observed.get("phase", "")) for name, machine in world.machines.items()}
        with world.drive:
            result = delivered or inject_fault(fault, number, world)
        world.strike_index, world.strike_action, world.striking = outer
        if world.event_log.trace is not None:
            world.event_log.amend(index, outcome_detail(result))
        if result.effect == "struck":
            world.injected[number] = fault, result.hosts
        phase = phases[result.hosts[0]] if result.hosts else ""
        strike = Strike(number, fault.kind(), result.effect, world.now, index, phase, result.hosts, result.detail, losses=result.losses)
        self._strikes.append(replace(strike, cancelled=result.cancelled))
        world.note((Tag.FAULT, world.now, number, result.effect, result.detail))

    def _arm(self, number: int, action: Inject, hits: int | None = None) -> None:
        """Arm a fault at a boundary: on the named host, or on all system hosts if the boundary names a role or `any`."""
        boundary = action.boundary
        assert boundary is not None
        machine = self.world.machines.get(boundary.host)
        machines = [machine] if machine is not None else [self.world.machines[name] for name in self.world.system]
        self._waiting[number] = action

        def reached() -> None:
            del self._waiting[number]
            self._strike(number, action)

        role = None if machine is not None or boundary.host == ANY else boundary.host
        armed = ArmedFault(number, boundary.event, role, boundary.phase, hits or max(boundary.ordinal, 1), reached)
        for machine in machines:
            machine.arm(armed)

    # -- ending -----------------------------------------------------------------------------------

    def finish(self) -> Record:
        """Run the recovery phase and the final operations, collect the verdicts and free the world.

        Returns:
            The record of the run.  A second call returns the same record.
        """
        if self._record is None:
            try:
                self.calm()
                self._record = self._check_hang(self._make_record())
                if self._cut_short is None and self.stopped:
                    self._cut_short = True
                    self._hooks.clean_up(self.world)
            finally:
                self.close()
        return self._record

    def close(self) -> None:
        """Free the world without a verdict."""
        self._tear_down()
        if self._release.alive:
            self._resets.restore()
            if self._shared is not None:
                self._shared.inspect()  # a run without a record has not done so
        self._release()

    def _tear_down(self) -> None:
        if self._cut_short is None:
            self._cut_short = self.world.stopped
        for client in self._clients.states.values():
            client.waiter = None  # the task would keep its whole host alive
        if self._triggers is not None:
            self._triggers.close()
        self.world.tear_down()

    def calm(self) -> None:
        """Run the recovery phase and the final operations, like `finish`, but keep the world available for inspection."""
        if not self._calm:
            self._calm = True
            with self.world.drive:
                self._calm_down()

    def conclude(self) -> Record:
        """Call `calm` and return the record, without the check for hangs.  The world stays available until `close`."""
        self.calm()
        return self._make_record()

    def linger(self) -> None:
        """Advance from the last action to the start of the recovery phase."""
        start = self.world.now if self._lingers_from is None else self._lingers_from
        if self._triggers is not None:
            start = max(start, self._triggers.drain())
        if self._loads is not None:
            start = max(start, self._loads.end)
        earliest = max(self._header.calm_at, self.scenario._duration() or 0.0)
        with self.world.drive:
            if self._actions or self.world.clients or earliest or self._header.until_return:
                self.world.run_to(start + max(LINGER, earliest - start), last=True)
            self._hooks.prolong_phase(self.world)
            if self._header.keeps_fault:
                self._availability_calls = check_availability(self.world, self.scenario, self._clients, self._list_used(), self._strikes)

    def _calm_down(self) -> None:
        world = self.world
        self.linger()
        if self.stopped:
            return
        for machine in world.machines.values():
            machine.armed.clear()
        failovers = [number for number, action in self._waiting.items() if follows_read_back(action) and list_read_back(self.operations)]
        for number in [number for number in self._waiting if number not in failovers]:
            self._strikes.append(Strike(number, self._waiting.pop(number).fault.kind(), "never-reached", world.now, world.event_log.index))
        self._clients.canceller.disarm()
        if self._header.calm_at or (any(one.struck for one in self._strikes) and has_active_faults(world)):
            self._calmed = world.now
        for number in failovers:
            self._strike_after_read_back(number)
            if self.stopped:
                return
        world.incident("calm")
        began = self._recovery_began = world.now
        world.unretrieved.begin_recovery()
        self._end_faults()
        self._survived = len(impaired(world)) <= self.scenario.survives()
        if not self._survived:
            excuse_progress(world.event_log.monitors)
        world.advance(self.scenario.calm)
        if self._header.catch_up:
            let_catch_up(world, self._strikes, self._clients.started, self.scenario.calm)
        self._hooks.prolong_phase(world)
        if self._header.until_return and self.scenario._duration() is None:
            self._unfinished = check_returns(world, self._header.servers, check_hangs=self.scenario.check_hangs)
        self._check_deadlocks()
        self._read_back()
        client = next(iter(self._clients.states.values()), None)
        if client is not None and client.open is not None:
            # The final operations run on this client, so wait until it is idle.
            world.run_until(lambda: client.open is None, within=max(spec.timeout for spec in self.operations.values()))
        for spec in self.operations.values():
            if spec.final and client is not None and not self.stopped:
                self._clients.call_final(spec)
                self._check_deadlocks()
        world.supervisor.check_loops()
        world.unretrieved.check(world.machines)
        if self._clients.last_unanswered >= began or self._clients.has_open_call():
            self._waits = describe_waits(world.machines.values(), fold_idle=True)

    def _end_faults(self) -> None:
        """Stop the noise, end all faults and restart the dead hosts."""
        world = self.world
        world.noise.calm()
        world.end_faults()
        world.network.heal_all()
        finished = find_finished(world, standalone=is_standalone(type(self.scenario), self._header))
        for machine in world.machines.values():
            world.resume(machine)
            if machine.name not in finished:
                world.restart(machine)
        self._recovery = hangs.classify_recovery(world, type(self.scenario), self._header.budget)

    def _strike_after_read_back(self, number: int) -> None:
        """Let the system recover and read the keys back.  Then inject a waiting fault and let it last."""
        self._end_faults()
        self.world.advance(self.scenario.calm)
        self._read_back(is_last=False)
        if not self.stopped:
            action = self._waiting.pop(number)
            self._strike(number, action)
            self.world.advance(action.fault.duration or LINGER)

    def _is_disturbed(self) -> bool:
        """Return True if a fault was injected or a message was lost."""
        return self.world.network.dropped > 0 or any(strike.struck for strike in self._strikes)

    def _may_hang(self) -> bool:
        """Return True if the system has to be probed after the verdicts."""
        if self.stopped or not self.properties or not self.scenario.check_hangs:
            return False
        if not self.operations or not self.world.clients:
            return False
        if self._is_disturbed():
            return self._recovery is not hangs.Recovery.IMPOSSIBLE
        return self._clients.last_unanswered >= 0.0 or self._clients.has_open_call()

    def _check_hang(self, record: Record) -> Record:
        """Add a verdict or a doubt to a record if the system has stopped working for good.  See `execution/hangs.py`."""
        if record.failure is not None or not self._may_hang():
            return record
        self._cut_short = False
        result: Verdict | Doubt | None = None
        if self._is_disturbed():
            result = self._check_recovery(record)
        elif (silence := hangs.find_silence(record.history)) is not None:
            prober = Prober(self.world, self._clients, self.operations, self._list_used(), since=inf)
            result = hangs.check_silence(self.world, prober, silence)
        if isinstance(result, Verdict):
            return replace(record, verdicts=(*record.verdicts, self.world.errors.doubt(result)))
        if isinstance(result, Doubt):
            return replace(record, doubts=(*record.doubts, result))
        return record

    def _create_prober(self) -> Prober:
        return Prober(self.world, self._clients, self.operations, self._list_used(), self._recovery_began, self._unread.keys)

    def _check_recovery(self, record: Record) -> Verdict | Doubt | None:
        calls = self._clients.started

        def catch_up(waited: float) -> None:
            if not self._header.catch_up:  # otherwise the system has had that time before the verdicts
                let_catch_up(self.world, self._strikes, calls, self.scenario.calm, waited)

        stall = hangs.find_stall(self.world, self._create_prober(), self._recovery, catch_up, self._tear_down)
        if stall is None:
            return None
        self.close()  # the control run needs the modules in their original state
        schedule = hangs.make_control(record, self._recovery_began)
        with observe_threads(None), ignoring_breakpoints(), closing(Session.under(schedule, self._declared, judge=False)) as control:
            with control.world.drive:
                for action in schedule.actions:
                    control.apply(action)
                control.calm()
            prober = control._create_prober()
            hangs.probe_control(prober, stall)
        return hangs.judge_stall(stall, prober, record)

    def _check_deadlocks(self) -> None:
        for machine in self.world.machines.values():
            if machine.engine is not None and not self.stopped:
                machine.engine.check_deadlocks()

    def _read_back(self, *, is_last: bool = True) -> None:
        if not self.stopped:
            first = self._clients.started + 1
            calm = self.scenario.calm if is_last else 0.0
            expects_all = is_last and self._recovery is hangs.Recovery.OWED
            self._unread = read_keys_back(self.world, self.operations, self._list_idle, self._clients.call, calm, expects_all=expects_all)
            self._read_back_ids += range(first, self._clients.started + 1)

    def _owes_liveness(self) -> bool:
        """Return True if this is an unlimited run that must check liveness.  Quorum-safe runs monitor liveness from the start."""
        return self.scenario.survives_outages and self._header.budget != QUORUM_SAFE

    def _collect_verdicts(self) -> tuple[list[Verdict], dict[str, Judged]]:
        """Return the verdicts of the run, and what each property judged."""
        world = self.world
        if world.event_log.inconclusive is not None and world.event_log.verdict is None:
            return [world.event_log.inconclusive], {}
        cut_short = world.stopped if self._cut_short is None else self._cut_short
        # A run without properties can still have a verdict, such as for a flood of events or a host that never yields.
        verdicts = [world.event_log.verdict] if world.event_log.verdict is not None and not self.properties else []
        monitors = list(zip(self.properties, world.event_log.monitors, strict=True))
        further = []  # these come last, so that the violation that stopped the run remains its failure
        for prop, monitor in monitors:
            if world.event_log.verdict is not None and monitor is world.event_log.violated:
                verdicts.append(world.event_log.verdict)
            elif (also := check_same_read(prop, world.event_log.history, world.event_log.verdict)) is not None:
                further.append(also)
            elif cut_short:
                verdicts.append(verdict_after_stop(prop, monitor))
            else:
                verdicts.append(finish_monitor(prop, monitor, world.event_log.history))
        verdicts += further
        if self.properties and self._survived and not cut_short and self._owes_liveness():
            for prop in self.scenario.liveness:
                monitor = start_monitor(prop)
                monitors.append((prop, monitor))
                verdicts.append(replay_events(prop, monitor, world.event_log.history))
        if self.properties and not cut_short and self._unfinished is not None:
            verdicts.append(self._unfinished)
        if self.properties:
            verdicts = world.errors.check_refusals(verdicts)
        return [hangs.add_waits(verdict, self._waits) for verdict in verdicts], count_judged(monitors, world.event_log.history)

    def _make_record(self) -> Record:
        world = self.world
        verdicts, judged = self._collect_verdicts()
        boundaries = {"send": 0, "deliver": 0, "disk": 0}
        for machine in world.machines.values():
            boundaries["send"] += machine.sends
            boundaries["deliver"] += machine.deliveries
            boundaries["disk"] += machine.disk_operations
            for name, number in machine.hits.items():
                boundaries[name] = boundaries.get(name, 0) + number
        servers = {name: each.instance for name, each in world.machines.items() if each.instance is not None and each.instance.version}
        network = world.network
        missed = self._missed | dict.fromkeys(self._waiting, ENDED)
        loads = {} if self._loads is None else {number: tuple(ids) for number, ids in self._loads.started.items()}
        history = History.simulated(world.event_log.history)
        return Record(
            schedule=self.schedule,
            digest=world.event_log.digest.hexdigest(),
            ended=world.now,
            history=history,
            verdicts=tuple(verdicts),
            strikes=world.fault_ends.annotate(self._strikes),
            statistics=Statistics(
                events=world.event_log.index,
                messages_sent=network.sent,
                messages_delivered=network.delivered,
                messages_dropped=network.dropped,
                disk_operations=boundaries["disk"],
                busy=self._clients.skipped,
                boundaries=boundaries,
                conditions=dict(world.event_log.conditions),
                servers={name: server.version for name, server in servers.items()},
                unused_servers=tuple(name for name, server in servers.items() if not server.is_used),
                threaded_code=tuple(sorted(world.noise.threaded_code)),
                shared_state=() if self._shared is None else self._shared.inspect(),
                key_use=count_key_use(self.operations, world.system, history, set(self._read_back_ids)),
                unreadable=self._unread.problem,
                unreached=tuple(network.localhost.list_unreached()),
                reached=network.localhost.list_reached(),
            ),
            logs=tuple(world.event_log.logs),
            hosts=tuple(world.machines),
            noise=tuple(world.noise.kept),
            trace=tuple(world.event_log.trace) if world.event_log.trace is not None else None,
            calmed=self._calmed,
            changed=self._changed,
            missed=missed,
            asked=find_call_targets(self._actions, missed, world.event_log.trace, world.system, loads)
            if world.event_log.trace is not None
            else {},
            judged=judged,
            loads=loads,
            errors=world.errors.summarize(),
            pinned=self.pin(self.schedule),
            read_back=tuple(self._read_back_ids),
            doubts=tuple(world.event_log.doubts.values()),
        )


class _BatchSession(Session):
    """The session of `run`, which starts the clients itself so that the whole run enters `world.drive` only once."""

    def __init__(self, header: Schedule, scenario: type[Scenario], faults: Iterable[Fault], **options: bool) -> None:
        warm_up(header, scenario, run)
        self._may_lose_power = any(map(_may_cut_power, faults))
        self._open(header, scenario, header.reload, **options)

    def _begin(self) -> None:
        pass


def _may_cut_power(fault: Fault) -> bool:
    """Return True for a power loss, and for a fault of the user's, which can do anything."""
    return isinstance(fault, PowerLoss) or not type(fault).__module__.startswith(f"{__package__}.faults.")


def run(
    schedule: Schedule,
    scenario: type[Scenario],
    *,
    trace: bool = False,
    keep_noise: bool = False,
    trace_to: list[TraceEvent] | None = None,
    judge: bool = True,
) -> Record:
    """Execute a whole schedule.

    Args:
        schedule: The schedule to execute.
        scenario: The scenario class.
        trace: Record the full trace.
        keep_noise: Record the noise decisions as overrides.
        trace_to: A list that receives the trace events as they happen.
        judge: If false, no property is checked, so a violation does not stop the run.

    Returns:
        The record of the run.
    """
    faults = [action.fault for action in schedule.actions if isinstance(action, Inject)]
    session = _BatchSession(schedule, scenario, faults, trace=trace, keep_noise=keep_noise, judge=judge)
    if trace_to is not None:
        session.world.event_log.trace_to(trace_to)

    def apply_all(session: Session) -> None:
        for action in schedule.actions:
            session._apply(action)

    return _play_to_end(session, apply_all)


def run_with(play: Callable[[Session], None], header: Schedule, scenario: type[Scenario], faults: Iterable[Fault]) -> Record:
    """Execute a run whose actions the function `play` applies.  `faults` has an example of each kind that it may inject."""
    session = _BatchSession(header, scenario, faults, trace=False, keep_noise=False, judge=True)
    return _play_to_end(session, play)


def _play_to_end(session: Session, play: Callable[[Session], None]) -> Record:
    try:
        with session.world.drive:  # entering once, not per action, halves the time of a run with many short actions
            Session._begin(session)
            play(session)
            session.calm()
            if not session._may_hang() and not session.stopped:
                session._tear_down()  # teardown also needs the drive
        record = session.finish()
    finally:
        session.close()
    session.world.dissolve()
    session._triggers = session._loads = None
    session._clients.dissolve()
    del session.world
    return record


def _hold_collector(holder: Clients) -> weakref.finalize[[], Clients]:
    """Disable automatic garbage collection while any session is open.  Return a finalizer that releases this hold."""
    global _holders, _collecting  # noqa: PLW0603  # the collector is process-wide
    if _holders == 0:
        _collecting = gc.isenabled()
        gc.disable()
    _holders += 1
    return weakref.finalize(holder, _release_collector)


def _release_collector() -> None:
    global _holders  # noqa: PLW0603
    _holders -= 1
    if _holders == 0 and _collecting:
        gc.enable()
        if gc.get_count()[1] > gc.get_threshold()[1] > 0:
            _offer_collection()


def _offer_collection() -> None:
    """Give CPython a chance to collect older generations, which hold dead worlds.

    CPython considers a collection only after many allocations with the collector enabled.  Few happen between two runs, so dead worlds
    would pile up.  This function allocates enough objects.
    """
    [set() for _ in range(gc.get_threshold()[0] + 1)]
