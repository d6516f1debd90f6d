"""The session, which executes a schedule.

A Hypothesis machine applies actions one at a time, and the shrinker and `killpoint replay` apply whole schedules.  Applying an action
processes every event before the action's time, then the action, and nothing later.  Both ways therefore give the same run.

A run ends with a recovery phase, called **calm** in the code.  Shortly after the last action all faults end, dead hosts restart, noise
stops, and the system gets a fixed virtual time to recover.  Then the final operations run and the properties give their verdicts.  Monitors
see events during the run, and the first violation stops it.
"""

from __future__ import annotations

import gc
import inspect
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial

from msgspec.structs import asdict, replace

from ..properties.history import INFO, OK, Complete, History, Invoke, Outcome, Value
from ..properties.invariants.safety import add_no_crash
from ..properties.judged import Judged
from ..properties.verdict import Property, Verdict
from .base.decisions import PreemptionScope
from .base.frames import defined_at
from .budget import impaired
from .devices.clock import UPTIME
from .execution.call_targets import find_call_targets
from .execution.cancelling import Canceller
from .execution.duration import check_returns, find_finished, is_standalone, list_clients
from .execution.following_calls import FollowingCalls
from .execution.hangs import Prober, add_waits, describe_waits, find_silence
from .execution.hash_seed import require_hash_seed
from .execution.injection import has_active_faults, inject_fault, outcome_detail
from .execution.key_use import count_key_use
from .execution.keys import list_chosen_keys, list_readers
from .execution.learning import prepare_hosts
from .execution.operations import execute_in_thread, execute_operation
from .execution.read_back import read_keys_back
from .execution.reloading import choose_reload
from .execution.set_ups import bind_set_ups, find_start_time, run_set_ups
from .execution.shared_clients import serve_together
from .execution.shared_state import shared_state_of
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
from .record import ENDED, Record, Statistics, Strike
from .recording.digest import Tag
from .recording.monitoring import check_same_read, count_judged, finish_monitor, replay_events, start_monitor, verdict_after_stop
from .recording.payload import copy_values, encode_recorded
from .recording.trace import TraceEvent
from .runtime.engine import Waiter
from .scenario import Client, OperationSpec, Scenario, ScenarioError
from .schedule import QUORUM_SAFE, Action, Call, Inject, Noise, Override, Schedule, Trigger, follows_read_back
from .state.resets import Resets
from .world import World

__all__ = ["LINGER", "Session", "run", "run_with"]

LINGER = 1.0
"""The virtual seconds between the last action and the recovery phase.  Armed faults can still be injected during this time."""

_ENDED = {outcome: str(outcome) for outcome in Outcome}

_OBSERVED = "observed"
"""A key in `Machine.armed` that makes the machine report its boundaries."""

_holders = 0
_collecting = True


class _ClientState:
    """The state of one client: its waiter, its open operation and its process name in the history."""

    def __init__(self, name: str, machine: Machine) -> None:
        self.name = name
        self.machine = machine
        self.processes = 1
        self.process = name
        self.waiter: Waiter | None = None  # set while the client waits for a call
        self.open: Invoke | None = None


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
        kind = scenario.mutant(mutant).fitted(settings or {})
        problem = first_scenario_problem(kind)
        if problem is not None:
            raise ScenarioError(problem)
        require_hash_seed(kind)
        persistence = scenario.persistence if persistence is None else persistence
        if persistence not in (*MODELS, LEGACY):
            raise ScenarioError(f"persistence {persistence!r} is neither {' nor '.join(MODELS)}")
        reload = choose_reload(kind, reload, Session)
        self.scenario = kind()
        self._hooks = kind._private_hooks()
        prepare_hosts(self.scenario, Session)
        self._shared = shared_state_of(kind)
        self._resets = Resets()
        self.operations = kind.operations()
        self._blocking = {name for name, spec in self.operations.items() if not inspect.iscoroutinefunction(spec.function)}
        noise = noise or Noise()
        usual = {name: values[0] for name, values in kind.settings.items()}
        chosen = copy_values(usual | dict(settings or {}))
        self._header = Schedule(
            scenario=reference or kind.label(),
            seed=seed,
            noise=noise,
            overrides=tuple(overrides),
            settings=chosen,
            mutant=mutant,
            budget=budget,
            uptime=uptime,
            calm_at=calm_at,
            persistence=persistence,
            repeatable=repeatable,
            until_return=until_return,
            servers=servers,
            reload=reload,
        )
        clients = list_clients(kind, self._header)
        self._changed = {name: value for name, value in chosen.items() if name not in usual or value != usual[name]}
        self._actions: list[Action] = []
        self._strikes: list[Strike] = []
        self._waiting: dict[int, Inject] = {}
        self._triggers: TriggerQueue | None = None
        self._on_outcome: Callable[[str, Outcome], None] | None = None
        self._canceller = Canceller()
        self._operations = 0
        self._read_back_ids: list[int] = []
        self._unreadable = ""
        self._busy = 0
        self._missed: dict[int, str] = {}
        self._calm = False
        self._lingers_from: float | None = None
        self._calmed: float | None = None
        self._survived = False
        """Whether no more hosts than the system tolerates have lasting damage; known when all faults have ended."""
        self._last_unanswered = -1.0
        """When an operation last ended without success."""
        self._waits: list[str] = []
        """The stacks of all hosts, if a call did not succeed after faults had ended."""
        self._unfinished: Verdict | None = None
        """The verdict of a run that ended before its programs returned."""
        self._record: Record | None = None
        self._cut_short: bool | None = None
        """Whether the run was stopped before teardown, which always sets `world.stopped`.  None until teardown."""
        self._release = _hold_collector(self)
        self.world = World(
            self.scenario.hosts,
            clients=dict.fromkeys(clients, self._client_program()),
            outsiders=self.scenario.outsiders,
            spares={**self.scenario.spares, **bind_set_ups(self.scenario)},
            seed=seed,
            noise=NoiseSource(seed, noise, self._header.overrides, keep=keep_noise),
            settings=chosen,
            tolerates=kind.survives() if budget == QUORUM_SAFE else None,
            uptime=uptime,
            persistence=persistence,
            trace=trace,
            loop=kind.loop,
            start=find_start_time(kind),
        )
        self.world.scenario = self.scenario
        scope = PreemptionScope(kind.preempt_packages, kind.preempt_exclude, self._hooks.brief_preemptions)
        self.world.preemption = scope if kind.preemption else None
        self.world.event_log.repeatable = repeatable
        self.world.exact_timers = self._hooks.exact_timers
        self.world.reloaded = frozenset(reload)
        self.world.repeatable_ids = tuple(kind.repeatable_ids)
        if isinstance(kind.shared_localhost, bool):  # anything else is a member of the user's own
            self.world.network.localhost.shared = kind.shared_localhost
        self.world.errors.tolerated_refusals = kind.tolerated_refusals
        if self._shared is not None:
            self._shared.begin_run()
            self.world.drive.import_hook = self._shared.execute
        self.world.on_death = self._died
        self._clients: dict[str, _ClientState] = {}
        for name in clients:
            machine = self.world.machines[clients[0] if kind._clients_share_host else name]
            machine.handle_type = Client
            machine.is_single_client = not kind._clients_share_host
            self._clients[name] = _ClientState(name, machine)
        self.world.errors.tolerated = self.scenario.tolerated_errors
        self.properties: list[Property] = add_no_crash(self.scenario.properties)
        if budget == QUORUM_SAFE:
            self.properties += self.scenario.liveness
        if not judge:
            self.properties = []
        self.world.event_log.properties = self.properties
        self.world.event_log.monitors = [start_monitor(prop) for prop in self.properties]
        self.world.boot()
        self._begin()

    def _begin(self) -> None:
        self._start_clients()
        run_set_ups(self.world, self.scenario)

    def _start_clients(self) -> None:
        """Let clients start, so that a call at time 0 finds its client ready."""
        with self.world.drive:
            for client in self._clients.values():
                self.world.run_now(client.machine)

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
        header = asdict(schedule)  # every other field is an argument of the same name
        del header["scenario"], header["actions"]
        return cls(scenario, **header, reference=reference or schedule.scenario, trace=trace, keep_noise=keep_noise, judge=judge)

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
    def strikes(self) -> Sequence[Strike]:
        """The effects of the faults so far, in order."""
        return self._strikes

    def pin(self, schedule: Schedule) -> Schedule | None:
        """Return the run's schedule with ordinary actions for the triggered faults that have struck, or None if it has no triggers."""
        return None if self._triggers is None else self._triggers.pin(schedule, LINGER)

    def is_idle(self, client: str) -> bool:
        """Return True if the client can begin an operation now."""
        state = self._clients[client]
        return state.waiter is not None and not state.machine.paused

    def _list_idle(self) -> list[str]:
        return [name for name in self._clients if self.is_idle(name)]

    def end_faults_at(self, calm_at: float) -> None:
        """Set the schedule's `calm_at`, and end the faults when a replay would, although time has passed since the last action."""
        self._header = self._header.replace(calm_at=calm_at)
        self._lingers_from = self._actions[-1].at if self._actions else 0.0

    def advance_to(self, time: float) -> None:
        """Process every event before `time`."""
        self.world.advance_before(time)

    def apply(self, action: Action) -> None:
        """Process every event before the action's time, then execute the action.  After a violation, actions are only recorded.

        Args:
            action: A `Call` or an `Inject`.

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
        if world.stopped:
            self._missed[number] = ENDED
        elif isinstance(action, Call):
            if not self._call(action):
                self._missed[number] = self._skip_reason(self._clients[action.client])
        elif action.boundary is None:
            self._strike(number, action)
        elif isinstance(action.boundary, Trigger):
            self._triggers = self._triggers or self._create_trigger_queue()
            self._triggers.add(number, action, action.boundary)
        else:
            self._arm(number, action)

    @contextmanager
    def report_events(
        self, on_boundary: Callable[[Machine, str, str, object], None] | None, on_outcome: Callable[[str, Outcome], None]
    ) -> Iterator[None]:
        """Report events while the block runs.  That does not change the run.

        Args:
            on_boundary: Gets the machine, the event, the peer and the message of each boundary.
            on_outcome: Gets the client's name and the outcome of each call that ends.
        """
        world = self.world
        machines = [machine for name, machine in world.machines.items() if name not in world.clients]
        world.targeting.observer, self._on_outcome = on_boundary, on_outcome
        for machine in machines:
            machine.armed[_OBSERVED] = []
        try:
            with world.drive:
                yield
        finally:
            world.targeting.observer = self._on_outcome = None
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
        def list_open() -> list[Invoke]:
            return [client.open for client in self._clients.values() if client.open is not None]

        calls = FollowingCalls(self.world, self.operations, self._list_idle, list_open, self._call)
        return TriggerQueue(self.world, self._strike, calls)

    def _call(self, action: Call) -> bool:
        """Start an operation on a client.  Return False if the client is busy, paused or down."""
        spec = self.operations.get(action.operation)
        client = self._clients.get(action.client)
        if spec is None or client is None:
            what = f"operation {action.operation!r}" if spec is None else f"client {action.client!r}"
            have = ", ".join(self.operations if spec is None else self._clients)
            raise ScenarioError(f"{self._header.scenario} has no {what}; it has {have or 'none'}")
        arguments = action.arguments
        if (arguments or spec.arguments) and arguments.keys() != spec.arguments.keys():
            raise ScenarioError(f"operation {spec.name} takes {', '.join(spec.arguments) or 'no arguments'}, not {arguments}")
        machine = client.machine
        if client.waiter is None or machine.paused:
            self._busy += 1
            return False
        world = self.world
        argument: Value = None
        if arguments:
            argument = tuple([arguments[name] for name in spec.arguments]) if len(arguments) > 1 else next(iter(arguments.values()))
        self._operations += 1
        log = world.event_log
        log.index = index = log.index + 1
        invoke = client.open = Invoke(index, world.now, client.process, self._operations, spec.name, argument)
        try:
            code = encode_recorded(argument, "operation %s is called with", "draw a tuple (of a strategy: .map(tuple))", spec.name)
        except TypeError as error:
            raise ScenarioError(f"{self._header.scenario}: {error}") from None
        world.note((Tag.INVOKE, world.now, client.process, spec.name, code))
        if log.trace is not None:
            detail = {"process": client.process, "operation": invoke.operation, "function": spec.name, "argument": argument}
            log.traced(index, "invoke", machine.name, None, detail)
        log.record(invoke)
        if self._canceller.waiting:
            spec = self._canceller.wrap(spec, self.scenario.loop)
        waiter, client.waiter = client.waiter, None
        waiter.give((spec, action, invoke))
        world.run(machine)
        return True

    @staticmethod
    def _skip_reason(client: _ClientState) -> str:
        """Return the reason why a client cannot start an operation now."""
        machine = client.machine
        if not machine.alive:
            return f"{machine.name} was down"
        if machine.paused:
            return f"{machine.name} was paused"
        if client.open is not None:
            return f"{client.name} was busy"
        return f"{machine.name} was starting"

    def _strike(self, number: int, action: Inject, delivered: FaultOutcome | None = None) -> None:
        """Inject a fault now and record its outcome.  A cancellation waits for its await, and then comes back as `delivered`."""
        world = self.world
        fault = action.fault
        if isinstance(fault, Cancellation):
            if delivered is None:
                self._waiting[number] = action
                self._canceller.arm(fault, world, lambda outcome: self._strike(number, action, outcome))
                return
            del self._waiting[number]
        target = str(getattr(fault, "target", getattr(fault, "issuer", "")))
        client = self._clients.get(target)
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

    # -- clients ----------------------------------------------------------------------------------

    async def _serve(self, host: Client) -> None:
        """Run a client host: wait for a call, execute it and record its outcome, forever.

        One event loop serves all calls, so connection pools last.
        """
        client, engine = self._clients[host.name], host.engine
        handle = client.machine.handle
        limit = engine.create_limiter()
        while True:
            client.waiter = engine.create_waiter()
            spec, action, invoke = await client.waiter.wait()
            host.begin(invoke.time)
            host.http.begin(spec.timeout)
            arguments = copy_values(action.arguments)
            is_abandoned = partial(self._canceller.has_abandoned, invoke.index)
            if spec.name in self._blocking:
                ended = await execute_in_thread(self.scenario, spec, host, arguments, is_abandoned)
            else:
                ended = await execute_operation(self.scenario, spec, host, arguments, limit, engine.timeout_type, is_abandoned)
            if client.machine.handle is not handle:  # the client was killed
                return
            if not self._finish_call(client, spec, invoke, *ended):
                await engine.create_waiter().wait()

    async def _serve_all(self, host: Client) -> None:
        """Serve all clients on the first client's host."""
        first, *guests = self._clients
        if host.name == first:
            await serve_together(host, guests, self._serve)
        else:
            await host.engine.create_waiter().wait()

    def _client_program(self) -> Callable[[Client], object]:
        """Return the clients' program.  Blocking operations without asyncio need a plain function, which gets the thread engine."""
        serve = self._serve_all if self.scenario._clients_share_host else self._serve
        if self._blocking and self.scenario.loop == "trio":
            return lambda host: host.engine.call(serve(host))
        return serve

    def _finish_call(
        self, client: _ClientState, spec: OperationSpec, invoke: Invoke, ended: Outcome, result: Value, error: str | None
    ) -> bool:
        """Record the outcome of an operation.  Return False if its result cannot be recorded, which ends the run."""
        try:
            code = encode_recorded(result, "operation %s returned", "return a tuple", spec.name)
        except TypeError as unfit:
            # The operation has returned, so a traceback would not show it.  Report a crash at its definition.
            self.world.crash(client.machine, "TypeError", str(unfit), defined_at(spec.function), ())
            return False
        self._complete(client, invoke, ended, result, error, code)
        return True

    def _complete(self, client: _ClientState, invoke: Invoke, ended: Outcome, result: Value, error: str | None, code: bytes) -> None:
        world = self.world
        log = world.event_log
        log.index = index = log.index + 1
        client.open = None
        world.note((Tag.COMPLETE, world.now, invoke.operation, _ENDED[ended], code))
        if log.trace is not None:
            detail = {"process": invoke.process, "operation": invoke.operation, "outcome": str(ended), "result": result, "error": error}
            log.traced(index, "complete", client.machine.name, invoke.index, detail)
        if ended is not OK:
            self._last_unanswered = world.now
        elif self._triggers is not None:
            self._triggers.count_success()
        if self._on_outcome is not None:
            self._on_outcome(client.name, ended)
        if ended is INFO:
            client.processes += 1
            client.process = f"{client.name}.{client.processes}"
        log.record(Complete(index, world.now, invoke.process, invoke.operation, ended, result, error))

    def _died(self, machine: Machine) -> None:
        """Complete the open operation of a killed client as `info`."""
        for client in self._clients.values():
            if client.machine is not machine:
                continue
            client.waiter = None
            if client.open is not None:
                self._complete(client, client.open, Outcome.INFO, None, "the client died", encode_recorded(None, "", ""))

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
        for client in self._clients.values():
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
        earliest = max(self._header.calm_at, self.scenario._duration() or 0.0)
        with self.world.drive:
            if self._actions or self._clients or earliest or self._header.until_return:
                self.world.run_to(start + max(LINGER, earliest - start), last=True)
            self._hooks.prolong_phase(self.world)

    def _calm_down(self) -> None:
        world = self.world
        self.linger()
        if self.stopped:
            return
        for machine in world.machines.values():
            machine.armed.clear()
        failovers = [number for number, action in self._waiting.items() if follows_read_back(action) and list_readers(self.operations)]
        for number in [number for number in self._waiting if number not in failovers]:
            self._strikes.append(Strike(number, self._waiting.pop(number).fault.kind(), "never-reached", world.now, world.event_log.index))
        self._canceller.disarm()
        if self._header.calm_at or (any(one.struck for one in self._strikes) and has_active_faults(world)):
            self._calmed = world.now
        for number in failovers:
            self._strike_after_read_back(number)
            if self.stopped:
                return
        world.incident("calm")
        began = world.now
        world.unretrieved.begin_recovery()
        self._end_faults()
        self._survived = len(impaired(world)) <= self.scenario.survives()
        world.advance(self.scenario.calm)
        self._hooks.prolong_phase(world)
        if self._header.until_return and self.scenario._duration() is None:
            self._unfinished = check_returns(world, self._header.servers, check_hangs=self.scenario.check_hangs)
        self._check_deadlocks()
        self._read_back()
        client = next(iter(self._clients.values()), None)
        if client is not None and client.open is not None:
            # The final operations run on this client, so wait until it is idle.
            world.run_until(lambda: client.open is None, within=max(spec.timeout for spec in self.operations.values()))
        for spec in self.operations.values():
            if spec.final and client is not None and not self.stopped:
                self._final(client, spec)
                self._check_deadlocks()
        world.supervisor.check_loops()
        world.unretrieved.check(world.machines)
        if self._last_unanswered >= began or self._has_open_call():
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

    def _strike_after_read_back(self, number: int) -> None:
        """Let the system recover and read the keys back.  Then inject a waiting fault and let it last."""
        self._end_faults()
        self.world.advance(self.scenario.calm)
        self._read_back(is_last=False)
        if not self.stopped:
            action = self._waiting.pop(number)
            self._strike(number, action)
            self.world.advance(action.fault.duration or LINGER)

    def _has_open_call(self) -> bool:
        return any(client.open is not None for client in self._clients.values())

    def _may_hang(self) -> bool:
        """Return True if a call did not succeed although no fault was injected and no message was lost."""
        if self.stopped or not self.properties or not self.scenario.check_hangs:
            return False
        if self.world.network.dropped or any(strike.struck for strike in self._strikes):
            return False
        return self._last_unanswered >= 0.0 or self._has_open_call()

    def _check_hang(self, record: Record) -> Record:
        """Add an invalid verdict to a record if the system has stopped answering for good.  See `execution/hangs.py`."""
        if record.failure is not None or not self._may_hang():
            return record
        silence = find_silence(record.history)
        if silence is None:
            return record
        verdict = Prober(self.world, self.operations, self._actions, self._call, self._has_open_call).check(silence)
        if verdict is None:
            return record
        return replace(record, verdicts=(*record.verdicts, self.world.errors.doubt(verdict)))

    def _check_deadlocks(self) -> None:
        for machine in self.world.machines.values():
            if machine.engine is not None and not self.stopped:
                machine.engine.check_deadlocks()

    def _read_back(self, *, is_last: bool = True) -> None:
        if not self.stopped:
            first = self._operations + 1
            calm = self.scenario.calm if is_last else 0.0
            # If no impaired host is tolerated, as for a single server, only unlimited runs have crashes.
            must_recover = self._header.budget == QUORUM_SAFE or self.scenario.survives_outages or not self.scenario.survives()
            expects_all = is_last and self._survived and must_recover
            self._unreadable = read_keys_back(self.world, self.operations, self._list_idle, self._call, calm, expects_all=expects_all)
            self._read_back_ids += range(first, self._operations + 1)

    def _final(self, client: _ClientState, spec: OperationSpec) -> None:
        if list_chosen_keys(spec):  # the read-back has called it
            return
        if self._call(Call(self.world.now, client.machine.name, spec.name)):
            self.world.run_until(lambda: client.open is None, within=spec.timeout + 1.0)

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
        return [add_waits(verdict, self._waits) for verdict in verdicts], count_judged(monitors, world.event_log.history)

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
                busy=self._busy,
                boundaries=boundaries,
                conditions=dict(world.event_log.conditions),
                servers={name: server.version for name, server in servers.items()},
                unused_servers=tuple(name for name, server in servers.items() if not server.is_used),
                threaded_code=tuple(sorted(world.noise.threaded_code)),
                shared_state=() if self._shared is None else self._shared.inspect(),
                key_use=count_key_use(self.operations, world.system, history, set(self._read_back_ids)),
                unreadable=self._unreadable,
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
            asked=find_call_targets(self._actions, missed, world.event_log.trace, world.system)
            if world.event_log.trace is not None
            else {},
            judged=judged,
            errors=world.errors.summarize(),
            pinned=self.pin(self.schedule),
            read_back=tuple(self._read_back_ids),
        )


class _BatchSession(Session):
    """The session of `run`, which starts the clients itself so that the whole run enters `world.drive` only once."""

    def _begin(self) -> None:
        pass


def _may_cut_power(action: Action) -> bool:
    """Return True for a power loss, and for a fault of the user's, which can do anything."""
    if not isinstance(action, Inject):
        return False
    return isinstance(action.fault, PowerLoss) or not type(action.fault).__module__.startswith(f"{__package__}.faults.")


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
    session = _BatchSession.under(schedule, scenario, trace=trace, keep_noise=keep_noise, judge=judge)
    session.world.may_lose_power = any(map(_may_cut_power, schedule.actions))
    if trace_to is not None:
        session.world.event_log.trace_to(trace_to)

    def apply_all(session: Session) -> None:
        for action in schedule.actions:
            session._apply(action)

    return _play_to_end(session, apply_all)


def run_with(play: Callable[[Session], None], header: Schedule, scenario: type[Scenario], faults: Iterable[Fault]) -> Record:
    """Execute a run whose actions the function `play` applies.  `faults` has an example of each kind that it may inject."""
    session = _BatchSession.under(header, scenario)
    session.world.may_lose_power = any(_may_cut_power(Inject(0.0, fault)) for fault in faults)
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
    session._triggers = None
    session._clients.clear()  # breaks the cycle through the clients' programs
    del session.world
    return record


def _hold_collector(session: Session) -> weakref.finalize[[], Session]:
    """Disable automatic garbage collection while any session is open.  Return a finalizer that releases this session's hold."""
    global _holders, _collecting  # noqa: PLW0603  # the collector is process-wide
    if _holders == 0:
        _collecting = gc.isenabled()
        gc.disable()
    _holders += 1
    return weakref.finalize(session, _release_collector)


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
