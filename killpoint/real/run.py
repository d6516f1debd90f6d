"""The supervisor of a real run, which starts the processes, executes a schedule and checks the properties.

The phases match a simulated run: the timed actions, a short wait for armed faults, the recovery phase, the final operations and the
verdicts.  Times are real seconds, so a schedule does not determine the run, and a real run has no digest.  Properties are checked at the
end, when the order of all events is known.
"""

import inspect
import secrets
import socket
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import count
from pathlib import Path

import msgspec
import trio

from ..explore.catalog import find_scenario
from ..properties._support.unmasked_files import check_folder
from ..properties.history import Event, History, Outcome
from ..properties.verdict import Property, Status, Verdict, is_about_final_state
from ..sim import codec
from ..sim.apps.app_hosts import list_programs
from ..sim.apps.entry import App
from ..sim.base.marks import RECOVERY, skip
from ..sim.fault import ANY, list_forks
from ..sim.http.client import HttpCalls, Login
from ..sim.injecting.membership import SPARE
from ..sim.injecting.targeting import ArmedFault
from ..sim.processes import find_process_hosts
from ..sim.record import ENDED, Record, Statistics, Strike
from ..sim.recording.monitoring import excuse_progress, replay_events, start_monitor
from ..sim.recovery.finals import list_final_calls
from ..sim.recovery.read_back import ATTEMPTS, PAUSE, ReadBack
from ..sim.scenario import CLIENTS, HOSTS, Scenario, ScenarioError
from ..sim.scenario.earlier_results import EarlierResults
from ..sim.scenario.intent import read_jobs, read_start
from ..sim.scenario.keys import list_read_back
from ..sim.scenario.unique_values import count_unused, renew_unique
from ..sim.scenario.validation import first_scenario_problem
from ..sim.schedule import QUORUM_SAFE, Action, Call, Inject, Load, Schedule, Trigger
from ..sim.session import run as simulate
from ..sim.session.ending import LINGER, choose_late_properties, choose_properties, has_survived, list_failovers, revive_hosts, take_steps
from ..sim.session.injection import has_active_faults
from ..sim.workload.call_targets import find_call_targets
from ..sim.workload.duration import describe_stalled_release, describe_unfinished, find_returned, is_standalone, list_clients
from ..sim.workload.loads import LoadCalls, choose_client, list_turns
from ..sim.workload.set_ups import STARTUP
from ..sim.workload.written_keys import list_written_keys
from .bridge import ThreadedClient, TrioBridge
from .client_threads import needs_threads
from .clients import ClientRunner, LocalChannel
from .control_channel import crash_detail
from .control_messages import Setup
from .host import RealClient, RealHostConfig
from .machine import OUTPUT, RealMachine
from .set_ups import run_set_up
from .sockets import addresses_for, resolving
from .wire import SECRET_SIZE
from .world import BOOT_TIMEOUT, RealWorld

__all__ = ["SCHEDULE", "FolderError", "run_for_real"]

SCHEDULE = "schedule.json"
"""The file in the run's folder to which the schedule is written first."""

POLL_INTERVAL = 0.1
"""The seconds between checks for a stop request."""

LONGEST_PROGRAM = 60.0
"""The real seconds for which a run waits, after its recovery phase, for programs that are to return."""

LONGEST_OPERATION = 60.0
"""The seconds to wait for the first client's operation, before and during the final operations."""


class FolderError(ValueError):
    """The folder for a real run is not empty or cannot be written."""


def run_for_real(
    schedule: Schedule,
    scenario: type[Scenario],
    folder: Path,
    *,
    reference: str,
    each: Callable[[float, str], None] = lambda _seconds, _what: None,
    stop: Callable[[], bool] = lambda: False,
    judge: bool = True,
) -> Record:
    """Execute a schedule as a real run on this machine.

    Args:
        schedule: The actions to execute.  Their times are real seconds.  A simulated run first decides when triggered faults strike.
        scenario: The scenario class, without a mutant applied.
        folder: The folder for the hosts' files.  It must be empty or not exist.
        reference: The name by which the host processes find the scenario.
        each: A progress callback, called with the elapsed seconds and a description of an injected fault or "".
        stop: Polled several times a second.  If it returns True, the run ends and the history so far is checked.
        judge: If False, check no properties and leave that to the caller.

    Returns:
        The record of the run.  Its digest is empty.

    Raises:
        FolderError: The folder is not empty or cannot be created.
        ScenarioError: The scenario cannot run, or lacks a mutant, operation or client that the schedule names.
        PropertyError: A property raised an error.
    """
    kind = scenario.mutant(schedule.mutant).fitted(schedule.settings)
    problem = first_scenario_problem(kind)
    if problem is not None:
        raise ScenarioError(problem)
    if kind.shared_localhost:
        raise ScenarioError(f"{kind.label()} does not support real runs: `shared_localhost` works only in the simulator")
    if read_start(kind) is not None or schedule.wall_clock_start is not None:
        raise ScenarioError(f"{kind.label()} does not support real runs: `wall_clock_start` works only in the simulator")
    injected = (action.fault.kind() for action in schedule.actions if isinstance(action, Inject))
    if forks := list_forks((*kind.faults.names(), *injected)):
        raise ScenarioError(f"{kind.label()} does not support real runs: the fault {forks[0]} works only in the simulator")
    if schedule.jobs is None:
        schedule = schedule.replace(jobs=read_jobs(kind))
    for name, set_up in kind._kp_list_set_ups().items():
        if isinstance(set_up, App):
            raise ScenarioError(f"{kind.label()} has a set-up ({name}) that is an app, which runs only in the simulator: leave out --real")
    if servers := find_process_hosts(kind):
        name, program = servers[0]
        raise ScenarioError(f"{kind.label()} does not support real runs: {name} is {program}, which runs only in the simulator")
    for entry in list_programs(kind):
        if isinstance(entry, App) and entry.restarts:
            raise ScenarioError(f"{kind.label()} does not support real runs: the restart policy of {entry} works only in the simulator")
    if any(isinstance(action, Inject) and isinstance(action.boundary, Trigger) for action in schedule.actions):
        schedule = simulate(schedule, scenario, judge=False).pinned or schedule
    try:
        folder.mkdir(parents=True, exist_ok=True)
        if any(folder.iterdir()):
            raise FolderError(f"{folder} is not empty: give a new or empty folder for a real run")
        codec.write(folder / SCHEDULE, schedule, strict=False)
    except OSError as error:
        raise FolderError(f"{folder} cannot be used: {error.strerror}") from None
    try:
        run = _RealRun(schedule, kind, folder.absolute(), reference, each, stop, judge=judge)
        with resolving(run.addresses), run.cleanup:  # the clients run in this process
            return trio.run(run.run)
    except BaseExceptionGroup as group:
        raise _first_error(group) from None
    finally:
        check_folder(folder)


class Resized(Scenario):
    """A pseudo-scenario through which a host process loads a scenario with a different number of hosts or clients."""

    @classmethod
    def mutant(cls, name: str | None) -> type[Scenario]:
        """Return the resized scenario.  `name` is a JSON list of the scenario's reference, the mutant and the sizes."""
        reference, planted, sizes = msgspec.json.decode(name or "")
        return find_scenario(reference).mutant(planted).fitted(sizes)


class _StoppedError(Exception):
    """The `stop` callback asked to end the run."""


def _first_error(error: BaseException) -> BaseException:
    """Return the first exception inside nested exception groups."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


class _RealRun:
    def __init__(
        self,
        schedule: Schedule,
        kind: type[Scenario],
        folder: Path,
        reference: str,
        each: Callable[[float, str], None],
        stop: Callable[[], bool],
        *,
        judge: bool,
    ) -> None:
        self.schedule = schedule
        self.kind = kind
        self.scenario = kind()
        self.operations = kind.operations()
        self.settings = {name: values[0] for name, values in kind.settings.items()} | dict(schedule.settings)
        self.folder = folder
        self.reference = reference
        self.each = each
        self.stop = stop
        self.judge = judge
        self.path = tuple(str(Path(entry).absolute()) for entry in sys.path)
        self.secret = secrets.token_bytes(SECRET_SIZE)
        self.strikes: list[Strike] = []
        self.waiting: dict[int, Inject] = {}
        self.numbers = count(1)
        self.busy = 0
        self.started: list[Call] = []
        self._results = EarlierResults()
        self.cleanup = ExitStack()
        self.calmed: float | None = None
        self.missed = dict.fromkeys(range(len(schedule.actions)), ENDED)
        self.clients = list_clients(kind, schedule)
        self.unfinished: list[str] = []
        self._release_seconds = self.kind.recovery_time or BOOT_TIMEOUT
        self.survived: bool | None = None
        """Whether the system tolerates its lasting damage.  None until all faults have ended."""
        names = [*self.scenario.hosts, *self.clients, *self.scenario.outsiders, *self.scenario.spares, *kind._kp_set_ups]
        self.ports = dict(zip(names, _find_free_ports(len(names)), strict=True))
        self.addresses = addresses_for(names)

    async def run(self) -> Record:
        """Execute all phases and return the record.  Always kill the remaining processes."""
        async with trio.open_nursery() as nursery:
            world = RealWorld(
                self._create_machines(),
                self.scenario,
                nursery,
                seed=self.schedule.seed,
                tolerates=self.kind._kp_count_tolerated(self.schedule.jobs) if self.schedule.budget == QUORUM_SAFE else None,
            )
            world.expect_jobs(self.schedule.jobs, lambda world: find_returned(world.diary.sort_events()[0]))
            self.world = world
            self.nursery = nursery
            nursery.start_soon(world.flush_queues_forever)
            try:
                self.desks = desks = await self._create_clients()
                await self._boot_hosts()
                if await self._run_set_ups(desks):
                    await self._perform_actions(desks)
                    await self._run_recovery_phase()
            except _StoppedError:
                world.incident("stopped")
            finally:
                world.over = True
                for machine in world.machines.values():
                    machine.stopping = None  # nothing restarts any more
                    if machine.running:
                        machine.kill()
            with trio.move_on_after(BOOT_TIMEOUT):
                for machine in world.machines.values():
                    await machine.silent.wait()
            nursery.cancel_scope.cancel()
        return self._build_record()

    # -- startup ----------------------------------------------------------------------------------

    def _create_machines(self) -> Mapping[str, RealMachine]:
        roles = dict.fromkeys(self.scenario.hosts, "system") | dict.fromkeys(self.scenario.outsiders, "outsider")
        roles |= dict.fromkeys(self.scenario.spares, SPARE)
        return {
            name: RealMachine(name, role, self.folder / name, self._build_setup, self.kind.hash_seed or 0) for name, role in roles.items()
        }

    def _build_setup(self, machine: RealMachine) -> Setup:
        identity = self._build_host_config(machine.name, machine.incarnation)
        sizes = {name: value for name, value in self.schedule.settings.items() if name in (HOSTS, CLIENTS)}
        if not sizes:
            return Setup(self.reference, self.schedule.mutant, machine.version, identity, self.path)
        resized = msgspec.json.encode([self.reference, self.schedule.mutant, sizes]).decode()
        return Setup(f"{Resized.__module__}:{Resized.__name__}", resized, machine.version, identity, self.path)

    def _build_host_config(self, name: str, incarnation: int) -> RealHostConfig:
        root = self.folder / name / "disk"
        root.mkdir(parents=True, exist_ok=True)
        return RealHostConfig(
            name, self.world.members, incarnation, root, self.schedule.seed, self.settings, self.ports, self.secret, self.addresses
        )

    async def _create_clients(self) -> dict[str, ClientRunner]:
        desks: dict[str, ClientRunner] = {}
        for name in self.clients:
            if desks and self.kind._kp_clients_share_host:
                desks[name] = desks[self.clients[0]].create_guest(name, self.schedule.seed)
                continue
            client = await self._start_client(name, threaded=needs_threads(self.kind))
            desks[name] = ClientRunner(
                client, self.scenario, self.world.diary, lambda: self.world.now, lambda: next(self.numbers), self._has_ended, self._results
            )
            self.cleanup.callback(desks[name].threads.close)
        return desks

    async def _start_client(self, name: str, *, threaded: bool) -> RealClient:
        identity, line = self._build_host_config(name, 1), LocalChannel(name, self.world.diary)
        client = ThreadedClient(identity, line, TrioBridge(self.nursery)) if threaded else RealClient(identity, line)
        await self.nursery.start(client.transport.run)
        return client

    def _has_ended(self, server: str, since: float) -> bool:
        """Return True if the host with a name or address is stopping, or was killed after a time of the run.  Any thread may call this."""
        for name, machine in self.world.machines.items():
            if server in (name.lower(), self.addresses[name]):
                return machine.stopping is not None or machine.ended_at >= self.world.diary.began + since
        return False

    async def _boot_hosts(self) -> None:
        """Start all processes, wait until they have loaded, and start their programs together at time 0."""
        machines = {name: machine for name, machine in self.world.machines.items() if machine.role != SPARE}
        loaded = {name: trio.Event() for name in machines}
        for name, machine in machines.items():
            self.world.boot(machine, loaded[name].set)
        with trio.move_on_after(BOOT_TIMEOUT):
            for name, machine in machines.items():
                while machine.state == "starting" and not loaded[name].is_set():
                    await self._sleep_and_check_stop()
        for name, event in loaded.items():
            if not event.is_set():
                output = self.folder / name / OUTPUT
                raise ScenarioError(f"the process of {name} did not load {self.reference}; what it printed is in {output}")
        self.world.diary.began = time.monotonic()
        for machine in machines.values():
            self.world.incident("start", machine.name, incarnation=1)
            machine.start_program()

    async def _run_set_ups(self, desks: Mapping[str, ClientRunner]) -> bool:
        """Run the set-ups in turn, and move time 0 to their end.  Return False if one has crashed."""
        if not self.kind._kp_set_ups:
            return True
        world, login = self.world, Login()
        await self._sleep_until(STARTUP)
        for name, spec in self.kind._kp_set_ups.items():
            program = getattr(self.scenario, name)
            client = await self._start_client(name, threaded=self.kind.loop == "asyncio" or not inspect.iscoroutinefunction(program))
            calls = HttpCalls(spec.timeout, lambda server, _port: partial(self._has_ended, server, 0.0))
            try:
                login = await run_set_up(program, client, calls, login)
            except trio.Cancelled, KeyboardInterrupt:
                raise
            except BaseException as error:  # noqa: BLE001  # as for an operation, this is a crash of its host
                world.diary.write(world.now, "crash", name, crash_detail(error))
                return False
        for desk in desks.values():
            desk.login = login
        world.diary.move_origin(world.now)
        return True

    # -- actions ----------------------------------------------------------------------------------

    async def _perform_actions(self, desks: Mapping[str, ClientRunner]) -> None:
        calls = LoadCalls(self.operations, ())
        repeated: dict[int, Iterator[Call]] = {}
        for at, number in list_turns(self.schedule.actions):
            await self._sleep_until(at)
            self.missed.pop(number, None)
            action = self._admit(calls, number)
            if isinstance(action, Load):
                self._take_turn(desks, repeated.setdefault(number, calls.repeat(action)))
            elif isinstance(action, Call):
                if not self._start_call(desks, action):
                    self.missed[number] = f"{action.client} was {'down' if desks[action.client].dead else 'busy'}"
            elif action.boundary is None:
                self._inject_fault(number, action)
            else:
                self._arm_fault(number, action)
        await self._sleep_until(max(self.world.now + LINGER, self.schedule.calm_at, self.kind.run_for or 0.0))

    def _admit(self, calls: LoadCalls, number: int) -> Action:
        """Return an action without the `unique` values that loads have taken, and keep it in the schedule."""
        actions = self.schedule.actions
        action = calls.admit(actions[number])
        if action != actions[number]:
            self.schedule = self.schedule.replace(actions=(*actions[:number], action, *actions[number + 1 :]))
        return action

    def _take_turn(self, desks: Mapping[str, ClientRunner], calls: Iterator[Call]) -> None:
        """Start the next call of a load, unless all clients are busy."""
        idle = [name for name, desk in desks.items() if desk.idle.is_set() and not desk.dead]
        if not idle:
            self.busy += 1
            return
        call = next(calls)
        self._start_call(desks, msgspec.structs.replace(call, at=self.world.now, client=choose_client(call, idle)))

    async def _sleep_until(self, time: float) -> None:
        while True:
            left = time - self.world.now
            await trio.sleep(min(max(left, 0.0), POLL_INTERVAL))
            self.each(self.world.now, "")
            if self.world.failed is not None:
                raise self.world.failed
            if self.stop():
                raise _StoppedError
            if left <= POLL_INTERVAL:
                return

    async def _sleep_and_check_stop(self) -> None:
        """Sleep for 5 ms, then raise `_StoppedError` if a stop was requested."""
        await trio.sleep(0.005)
        if self.stop():
            raise _StoppedError

    def _start_call(self, desks: Mapping[str, ClientRunner], action: Call) -> bool:
        spec, desk = self.operations.get(action.operation), desks.get(action.client)
        if spec is None or desk is None:
            what = f"operation {action.operation!r}" if spec is None else f"client {action.client!r}"
            raise ScenarioError(f"{self.reference} has no {what}; it has {', '.join(self.operations if spec is None else desks)}")
        if desk.dead or not desk.idle.is_set():
            self.busy += 1
            return False
        arguments = self._results.resolve(spec, action.arguments)
        if arguments is None:
            return False
        desk.mark_busy()
        self.started.append(action)
        self.nursery.start_soon(desk.call, spec, Call(action.at, action.client, action.operation, dict(arguments)))
        return True

    def _inject_fault(self, number: int, action: Inject) -> None:
        phases = {name: str(machine.observed.get("phase", "")) for name, machine in self.world.machines.items()}
        self.world.set_choice_key(number, action.choice_key)
        index, result = self.world.strike(number, action.fault)
        phase = phases[result.hosts[0]] if result.hosts else ""
        self.strikes.append(Strike(number, action.fault.kind(), result.effect, self.world.now, index, phase, result.hosts, result.detail))
        self.each(self.world.now, f"{action.fault.describe()}: {result.effect}")

    def _arm_fault(self, number: int, action: Inject) -> None:
        boundary = action.boundary
        assert boundary is not None
        if not action.fault.for_real:
            self._inject_fault(number, action)
            return
        world = self.world
        machine = world.machines.get(boundary.host)
        machines = [machine] if machine is not None else [world.machines[name] for name in world.system]
        self.waiting[number] = action

        def on_point_reached() -> None:
            if self.waiting.pop(number, None) is not None:
                self._inject_fault(number, action)

        role = None if machine is not None or boundary.host == ANY else boundary.host
        armed = ArmedFault(number, boundary.event, role, boundary.phase, max(boundary.ordinal, 1), on_point_reached)
        for each in machines:
            each.arm(armed)

    # -- recovery and results ---------------------------------------------------------------------

    async def _run_recovery_phase(self) -> None:
        world = self.world
        for machine in world.machines.values():
            machine.disarm_all()
        if self.schedule.calm_at or (any(strike.struck for strike in self.strikes) and has_active_faults(world)):
            self.calmed = world.now
        for step in take_steps(self, self.scenario, self.schedule, list_failovers(self.waiting, self.operations)):
            await step

    def is_stopped(self) -> bool:
        """Return False, because a real run stops by raising `_StoppedError`."""
        return False

    async def strike(self, number: int, seconds: float) -> None:
        """Inject a waiting fault and let it last."""
        self._inject_fault(number, self.waiting.pop(number))
        await self._sleep_until(self.world.now + seconds)

    async def mark_start(self) -> None:
        """Record the start of the recovery phase, and the faults that never reached their boundaries."""
        world = self.world
        index = world.incident("calm")
        for number, action in self.waiting.items():
            self.strikes.append(Strike(number, action.fault.kind(), "never-reached", world.now, index))
        self.waiting.clear()

    async def read_final_state(self) -> None:
        """Call the final operations on the first client, each again after an unknown outcome."""
        desks = self.desks
        if not desks:
            return
        desk = next(iter(desks.values()))
        await self._wait_idle(desk)
        unused = count_unused(self.operations, self.started)
        client = desk.client.name
        finals = [(each.operation, each.arguments) for each in list_final_calls(self.operations, client)]
        calls = [(name, each) for name, given in finals for each in self._results.expand(self.operations[name], given)]
        for name, template in calls:
            for attempt in range(ATTEMPTS):
                if attempt:
                    await self._sleep_until(self.world.now + PAUSE)
                arguments = renew_unique(self.operations[name], template, unused)
                if not self._start_call(desks, Call(self.world.now, client, name, arguments)):
                    break
                await self._wait_idle(desk)
                if desk.outcome is not Outcome.INFO:
                    break

    async def _end_faults(self) -> None:
        while self.world.troubled:
            self.world.end_faults()
            while self.world.is_any_stopping():
                await self._sleep_and_check_stop()

    async def recover(self, *, is_last: bool) -> None:
        """End all faults, restart the dead hosts, and wait for the scenario's `calm` seconds."""
        world = self.world
        await self._end_faults()
        world.network.heal_all()
        returned = find_returned(world.diary.sort_events()[0]) if is_standalone(self.kind, self.schedule) else {}
        revive_hosts(world, returned)
        with trio.move_on_after(self._release_seconds):
            while world.deploying:
                await self._sleep_and_check_stop()
        await self._end_faults()  # the rollback of that release
        if is_last:  # decide before the programs run, so that a failed start excuses nothing
            booting = [name for name, machine in world.machines.items() if machine.state == "starting" and not machine.lost_durable_data]
            self.survived = has_survived(world, self.scenario, booting)
        with trio.move_on_after(BOOT_TIMEOUT):
            while any(machine.state == "starting" for machine in world.machines.values()):
                await self._sleep_and_check_stop()
        await self._sleep_until(world.now + self.scenario.calm)

    async def read_keys(self, *, is_last: bool) -> None:
        """Read every key that was written with `any_key`."""
        desks = self.desks
        readers = list_read_back(self.operations)
        if not readers:
            return
        for desk in desks.values():
            await self._wait_idle(desk)
        plan = ReadBack(readers, list_written_keys(self.operations, self.world.diary.sort_events()[0]))
        for attempt in plan.attempts():
            if attempt:
                await self._sleep_until(self.world.now + PAUSE)
            while True:
                idle = [desk for desk in desks.values() if desk.idle.is_set() and not desk.dead]
                reads = list(zip(plan.take(len(idle)), idle, strict=False))
                if not reads:
                    break
                for read, desk in reads:
                    self._start_call(desks, read.call(self.world.now, desk.client.name))
                for read, desk in reads:
                    await self._wait_idle(desk)
                    plan.report(read, is_ok=desk.outcome is Outcome.OK)
        for read, client in plan.reread_contested([name for name, desk in desks.items() if not desk.dead]):
            self._start_call(desks, read.call(self.world.now, client))
            await self._wait_idle(desks[client])
            plan.report(read, is_ok=desks[client].outcome is Outcome.OK)
        if is_last:
            await self._sleep_until(self.world.now + min(self.scenario.calm, LINGER))  # reads may have changed the hosts' states

    async def await_programs(self) -> None:
        """Wait for the programs that are to return.  A process that is stuck looks like a slow one, so there is a limit."""
        system = [machine for machine in self.world.machines.values() if machine.role == "system"]
        with trio.move_on_after(LONGEST_PROGRAM):
            while any(machine.running for machine in system if machine.name not in self.schedule.servers):
                await self._sleep_until(self.world.now + POLL_INTERVAL)
        self.unfinished = [machine.name for machine in system if machine.running]

    async def _wait_idle(self, desk: ClientRunner) -> None:
        with trio.move_on_after(LONGEST_OPERATION):
            while not desk.idle.is_set():
                await self._sleep_and_check_stop()
        await self._sleep_until(self.world.now)

    def _check_property(self, prop: Property, events: Sequence[Event]) -> Verdict:
        monitor = start_monitor(prop)
        if self.survived is False:
            excuse_progress([monitor])
        verdict = replay_events(prop, monitor, events)
        if verdict.status is not Status.INVALID:
            return verdict
        if self.schedule.catch_up and is_about_final_state(prop, monitor, verdict):
            problem = "a real run gets no time to catch up; remove `catch_up` from the schedule and raise `calm`"
            return Verdict(verdict.name, Status.UNKNOWN, f"{verdict.reason.rstrip('.')}, but {problem}")
        return verdict

    def _build_record(self) -> Record:
        world = self.world
        ended = world.now
        events, trace, indices = world.diary.sort_events()
        properties = choose_properties(self.scenario, self.schedule.budget)
        properties += choose_late_properties(self.scenario, self.schedule.budget, survived=bool(self.survived))
        verdicts = [self._check_property(prop, events) for prop in properties] if self.judge else []
        if self.judge and self.unfinished:
            verdicts.append(describe_unfinished(self.unfinished))
        elif self.judge and self.world.deploying:
            verdicts.append(describe_stalled_release(self.world.deploying, self._release_seconds))
        counts = world.diary.count_by_kind()
        missed = self.missed | dict.fromkeys(self.waiting, ENDED)
        strikes = sorted((self._reindex_fault(strike, indices) for strike in self.strikes), key=lambda strike: strike.index)
        return Record(
            schedule=self.schedule,
            digest="",
            ended=ended,
            history=History(events),
            verdicts=tuple(verdicts),
            strikes=world.fault_ends.annotate(strikes),
            statistics=Statistics(
                events=len(trace),
                messages_sent=counts.get("send", 0),
                messages_delivered=counts.get("deliver", 0),
                messages_dropped=counts.get("drop", 0),
                busy=self.busy,
            ),
            hosts=(*self.scenario.hosts, *self.clients, *self.scenario.outsiders, *self.scenario.spares, *self.kind._kp_set_ups),
            trace=trace,
            calmed=self.calmed,
            missed=missed,
            marks={RECOVERY: skip("a real run is not probed", code="")},
            asked=find_call_targets(self.schedule.actions, missed, trace, world.system),
        )

    @staticmethod
    def _reindex_fault(strike: Strike, indices: Mapping[int, int]) -> Strike:
        return Strike(
            strike.action, strike.fault, strike.effect, strike.time, indices[strike.index], strike.phase, strike.hosts, strike.detail
        )


def _find_free_ports(number: int) -> list[int]:
    """Return `number` distinct loopback ports that are currently free."""
    sockets = [socket.socket() for _ in range(number)]
    try:
        for one in sockets:
            one.bind(("127.0.0.1", 0))
        return [one.getsockname()[1] for one in sockets]
    finally:
        for one in sockets:
            one.close()
