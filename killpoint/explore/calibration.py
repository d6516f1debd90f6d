"""Calibration runs: find the injection points that a scenario's hosts reach, by role and phase.

Most injection points are hit in a few common situations, such as a leader that replicates.  Bugs hide in rare ones, such as a follower that
has just voted.  A fault that waits for the n-th hit of any point almost always lands in a common situation.  So Killpoint first traces a
few runs, and then aims faults at each observed situation with equal probability, however often it occurs.

ALICE (Pillai et al. 2014) and CrashTuner (Lu et al. 2019) also place faults at observed events.  Killpoint needs no program analysis for
this, because hosts report their role and phase.

A `Calibration` holds these points and all other measurements of a scenario.  It depends only on the scenario's code.  Cost of the points: up
to `RUNS` traced runs, once per process, and less than twice `event_budget` events.  One more run restarts the hosts that those have not
restarted.  The measurements of an expensive scenario are also kept on disk (`sim/trials/measurements.py`).
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import dataclass, field
from functools import cached_property, partial
from math import inf
from random import Random
from typing import NamedTuple, cast
from weakref import ref

import msgspec
from msgspec import UNSET

from ..properties.history import Observe
from ..sim.base.disk_points import name_disk_point
from ..sim.base.run_options import FULL, RunOptions
from ..sim.base.thread_observer import ThreadObserver, observe_threads
from ..sim.fault import draw_from_mix
from ..sim.faults import Kill
from ..sim.faults.contract import Contract
from ..sim.noise import LATENCY
from ..sim.processes import find_process_hosts
from ..sim.record import FailoverTime, Record
from ..sim.recording.trace import TraceEvent
from ..sim.scenario import Scenario
from ..sim.scenario.intent import read_jobs
from ..sim.schedule import UNLIMITED, Call, Inject, Noise, Place, Schedule
from ..sim.session import Session, execute
from ..sim.trials.measurements import MeasurementCache
from ..sim.workload.duration import await_programs, find_returned, is_server
from .inspection.cost import is_expensive, is_protocol
from .inspection.elections import SETTLED, await_first, await_successor, let_settle
from .inspection.reactions import Reactions
from .inspection.reloading import find_reloaded
from .inspection.scratch import drop_scratch_work
from .inspection.work_limit import apply_within, choose_most_work, run_within

__all__ = [
    "RUNS",
    "Calibration",
    "FailoverMeasurement",
    "InjectionPoint",
    "ProgramMeasurement",
    "RunObservation",
    "Target",
    "choose",
    "event_budget",
    "injection_point_hits",
    "log_uniform",
    "measure_failover",
    "measure_programs",
    "measure_work",
    "merge_points",
    "observe_run",
]

_JOB_SECONDS, _JOB_WORK = 60.0, 15_000
"""The virtual seconds and the work within which the first run of a job must return."""


RUNS = 6
"""The number of calibration runs, and of the opening schedules of each seed."""

EVENTS, EXPENSIVE_EVENTS = 200_000, 3_000
"""The number of traced events after which calibration ends, in general and for an expensive scenario without roles and phases."""

_WORK_FACTOR, _LEAST_WORK = 5, 15_000
"""The limit on work as a multiple of a calibration run's, and its least value.  Below that value, a cut would save under two CPU seconds."""

_DOWN = 0.01
"""The virtual seconds for which a host is down, if calibration restarts it only to see its recovery."""

_SMALL_RUN = 1_000
"""Runs with less work count as equal, because they differ only by milliseconds."""


class InjectionPoint(msgspec.Struct, frozen=True, order=True):
    """An injection point, together with the role and phase of the host that reached it.

    `role` and `phase` are empty if the scenario declares none or the host reported none.  `sort` is `killpoint`, `disk` or `message`.
    """

    phase: str
    role: str
    sort: str
    event: str

    @property
    def part(self) -> str:
        """The subsystem of this point: the first word of a kill point's name, or the `sort` of any other event."""
        return self.event.partition("-")[0] if self.sort == "killpoint" else self.sort


class FailoverMeasurement(NamedTuple):
    """A measured failover: the replacement of the host with the scenario's first role, without client load.

    Attributes:
        seconds: The duration of the failover in virtual seconds.
        meanwhile: The injection points that hosts reach during the failover.
        after: The injection points that the successor reaches afterwards.
    """

    seconds: float
    meanwhile: tuple[InjectionPoint, ...]
    after: tuple[InjectionPoint, ...]


class ProgramMeasurement(NamedTuple):
    """How the programs of the system hosts end in a run without faults, noise and calls.

    Attributes:
        seconds: The virtual time at which the last of them returned.
        servers: The hosts whose programs kept running or waited for requests.
    """

    seconds: float
    servers: tuple[str, ...]


class Target(NamedTuple):
    """A place at which the threads of a host may be preempted.

    Attributes:
        visits: An estimate of how often they reach it in one run.
        is_shared: Whether they conflict there on an object that they were seen to share.
    """

    host: str
    place: Place
    visits: int
    weight: float
    is_shared: bool


class RunObservation(NamedTuple):
    """The findings of one calibration run.

    Attributes:
        points: The injection points that the system's hosts reached.
        events: The number of traced events.
        has_threads: A host ran with several threads.
        aborted: A host hung or flooded the network.
        work: The events and wake-ups up to the last action.  Later ones may depend on whether the run is checked.
        seconds: The virtual time in which that work was done.
        recovered: The hosts that started again, if the trace has all that followed.
    """

    points: frozenset[InjectionPoint]
    events: int
    has_threads: bool
    aborted: bool
    work: int = 0
    seconds: float = 0.0
    recovered: tuple[str, ...] = ()


@dataclass(frozen=True, eq=False)
class Calibration:
    """The measurements of a scenario.  Each is made when it is first read and never changes, so a search pays only for those that it uses.

    `generate.calibrate` creates it, and supplies the functions that need the generator.
    """

    _scenario: ref[type[Scenario]]
    """A weak reference, so that a cache of calibrations does not keep scenarios alive."""
    _draw_runs: Callable[[Calibration], Sequence[Schedule]]
    _survey_threads: Callable[[Calibration, str | None], tuple[Target, ...]]
    _measure_sample: Callable[[Calibration, bool], int]
    _measure_turn: Callable[[Calibration, str], int]
    _measure_reactions: Callable[[Calibration], Reactions]
    _observations: dict[int, RunObservation] = field(default_factory=dict)
    _targets: dict[str | None, tuple[Target, ...]] = field(default_factory=dict)
    _caches: dict[str | None, MeasurementCache] = field(default_factory=dict)

    @property
    def scenario(self) -> type[Scenario]:
        """The measured scenario."""
        scenario = self._scenario()
        assert scenario is not None, "keep a reference to the scenario while its calibration is in use"
        return scenario

    @cached_property
    def points(self) -> tuple[InjectionPoint, ...]:
        """The injection points that the hosts reach in the calibration runs, and in their recovery from a crash."""
        observations = list(self.observe())
        recovered = {host for observation in observations for host in observation.recovered}
        hosts = [host for host in self._list_restarted() if host not in recovered]
        if hosts and not observations[-1].aborted:
            observe = partial(observe_restarts, self._schedules[RUNS // 2], self.scenario, hosts)
            observations.append(self._recall("restarts", RunObservation, observe))
        return merge_points(self.scenario, observations)

    def _list_restarted(self) -> list[str]:
        """Return the hosts that the scenario's faults may restart."""
        scenario = self.scenario
        kinds = [draw_from_mix(entry, Random(0), scenario.cast()) for entry in scenario.faults]
        if all(kind.tagged().isdisjoint(("crash", "restart")) for kind in kinds):
            return []
        contract = Contract(scenario.faults, scenario.cast())
        return [host for host in scenario.hosts if contract.allows_target(Inject(0.0, Kill(target=host)))]

    @cached_property
    def failover(self) -> FailoverMeasurement | None:
        """How the scenario replaces its leader, or None if it has no single leader."""
        if not self.scenario.roles:
            return None
        return self._recall("failover", FailoverMeasurement | None, partial(measure_failover, self.scenario))

    @cached_property
    def reactions(self) -> Reactions:
        """How the system reacts to each operation and to the outage of each host.  Cost: one or two runs."""
        if not self.scenario._kp_draws_calls():
            return Reactions()
        return self._recall("reactions", Reactions, partial(self._measure_reactions, self))

    @cached_property
    def election_seconds(self) -> float | None:
        """The virtual time that a failover takes, or None if there is none.  Without a single leader it is the slowest of all hosts."""
        if self.failover is not None:
            return self.failover.seconds
        slowest = self.reactions.find_slowest_failover() if is_protocol(self.scenario) else None
        return None if slowest is None else slowest.failover

    def report_failover(self) -> FailoverTime | None:
        """Return the failover time for a summary.  Return None if no schedule has needed it, or if the scenario can have none."""
        if "election_seconds" not in vars(self) or not is_protocol(self.scenario):
            return None
        slowest = self.reactions.find_slowest_failover() if self.failover is None else None
        host = "" if slowest is None else slowest.hosts[0]
        return FailoverTime(self.election_seconds, next(iter(self.scenario.roles), ""), self.scenario.calm, host)

    @cached_property
    def programs(self) -> ProgramMeasurement:
        """How the programs of the system's hosts end."""
        return self._recall("programs", ProgramMeasurement, partial(measure_programs, self.scenario))

    @cached_property
    def jobs(self) -> tuple[str, ...] | None:
        """The value of `Schedule.jobs`.  Cost: one run, unless the scenario declares its jobs."""
        scenario = self.scenario
        if not scenario.versions:
            return None
        if (declared := read_jobs(scenario)) is not None:
            return declared
        if not scenario._kp_draws_calls() and scenario.run_for is None:  # all its programs are meant to return
            return ()
        return self._recall("no jobs", tuple[str, ...], partial(_confirm_no_jobs, scenario))

    @cached_property
    def ordinary_work(self) -> int:
        """The work of an opening schedule of medium length, as `EventLog.work` counts it.  Cost: one run."""
        return self._recall_work("ordinary", lambda: measure_work(self._schedules[RUNS // 2], self.scenario))

    @cached_property
    def directed_work(self) -> int:
        """The work of a schedule of the director.  Cost: one run, or two if it has a violation."""
        return self._recall_work("directed", partial(self._measure_sample, self, True))

    @cached_property
    def usual_work(self) -> int:
        """The mean work of two runs, one of which is the director's in a protocol.  It scales long runs."""
        if is_protocol(self.scenario) and self.scenario.faults and self.scenario._kp_draws_calls():
            return (self.ordinary_work + self.directed_work) // 2
        return (self.ordinary_work + self._recall_work("second", partial(self._measure_sample, self, False))) // 2

    def measure_turn(self, nemesis: str) -> int:
        """Return the mean work of a schedule of the named nemesis, which must not be live.  Cost: up to three runs."""
        return self._recall_work(nemesis, partial(self._measure_turn, self, nemesis))

    def count_runs(self, work: float) -> float:
        """Return the number of ordinary runs that cost as much as one run with this work."""
        return max(work, _SMALL_RUN) / max(self.ordinary_work, _SMALL_RUN)

    def _recall_work(self, name: str, measure: Callable[[], int]) -> int:
        return self._recall(f"{name} work", int, lambda: max(measure(), 1))

    @property
    def most_work(self) -> float:
        """The events and wake-ups after its first fault for which an ordinary schedule takes actions.  Cost: that of `points`."""
        if is_expensive(self.scenario):  # its calibration runs are cut short
            return choose_most_work(self.scenario)
        works = [observation.work for observation in self.observe()]
        return max(_WORK_FACTOR * sum(works) // len(works), _LEAST_WORK)

    @property
    def most_seconds(self) -> float:
        """The virtual seconds in which the system does the director's most work.  Cost: one calibration run."""
        first = next(self.observe())
        if not first.seconds or not first.work:
            return inf
        return choose_most_work(self.scenario) * first.seconds / first.work

    @cached_property
    def _schedules(self) -> Sequence[Schedule]:
        return self._draw_runs(self)

    def find_targets(self, mutant: str | None) -> tuple[Target, ...]:
        """Return the places for planned preemptions.  A scenario without threads needs no runs beyond those for its points."""
        if mutant not in self._targets:
            observations = list(self.observe())
            has_threads = any(observation.has_threads for observation in observations)
            survey = partial(self._survey_threads, self, mutant)
            self._targets[mutant] = self._recall("targets", tuple[Target, ...], survey, mutant) if has_threads else ()
        return self._targets[mutant]

    def observe(self, stop: Callable[[], bool] = lambda: False) -> Iterator[RunObservation]:
        """Yield the observations of the calibration runs, until the budget of events is spent or `stop` returns True."""
        remaining = event_budget(self.scenario)
        for number, schedule in enumerate(self._schedules):
            if remaining <= 0 or stop():
                return
            if number not in self._observations:
                self._observations[number] = self._recall(f"run {number}", RunObservation, partial(observe_run, schedule, self.scenario))
            observation = self._observations[number]
            yield observation
            if observation.aborted:  # every further run might also wait for the watchdog
                return
            remaining -= observation.events

    def run(self, schedule: Schedule, number: int, *, may_cut: bool = True, options: RunOptions = FULL) -> Record:
        """Run and check a campaign's schedule.  If it is also the calibration run of that number, observe it, to spare a second run.

        With `may_cut`, the schedule keeps to the work limit, unless the scenario decides how long it runs.
        """
        if not may_cut:
            return execute(schedule, self.scenario, options)
        most_work = _choose_opening_work(self.scenario.mutant(schedule.mutant))
        if number >= RUNS and most_work < inf:
            most_work = self.most_work
        is_pending = 0 <= number < RUNS and number not in self._observations and schedule.mutant is None
        if not is_pending or options != FULL or schedule != self._schedules[number].replace(scenario=schedule.scenario):
            return run_within(schedule, self.scenario, most_work, options)
        cache, name = self._open_cache(), f"run {number}"
        if cache is not None and cache.load(name, RunObservation) is not UNSET:
            return run_within(schedule, self.scenario, most_work)
        with _measuring(cache) as results:
            record, observation = _observe_checked_run(schedule, self.scenario)
            if observation is not None:
                results[name] = self._observations[number] = observation
        return record

    def _recall[Measurement](self, name: str, kind: object, measure: Callable[[], Measurement], mutant: str | None = None) -> Measurement:
        """Return a measurement of the type `kind` from the disk, or else make it and store it."""
        cache = self._open_cache(mutant)
        stored = UNSET if cache is None else cache.load(name, kind)
        if stored is not UNSET:
            return cast("Measurement", stored)
        with _measuring(cache) as results:
            results[name] = value = measure()
        return value

    def _open_cache(self, mutant: str | None = None) -> MeasurementCache | None:
        """Return the stored measurements, or None for a scenario that is measured faster than its files are compared."""
        if mutant not in self._caches and is_expensive(self.scenario):
            self._caches[mutant] = MeasurementCache(lambda: dict.fromkeys([self.scenario, self.scenario.mutant(mutant)]), Session)
        return self._caches.get(mutant)


def _measuring(cache: MeasurementCache | None) -> AbstractContextManager[dict[str, object]]:
    return nullcontext({}) if cache is None else cache.measuring()


class _ThreadProbe(ThreadObserver):
    """An observer that only finds out whether a host has several threads.  It does not slow the run down."""

    found = False

    def on_threads(self, *, is_single_client: bool) -> bool:
        """Note the host, unless it is a client that runs one call at a time."""
        if not is_single_client:
            self.found = True
        return False


class _BoundedTrace(list[TraceEvent]):
    """A trace that keeps the first `limit` events, and calls `on_full` for each later one."""

    def __init__(self, limit: int, on_full: Callable[[], None] = lambda: None) -> None:
        super().__init__()
        self._limit = limit
        self._on_full = on_full

    def is_full(self) -> bool:
        return len(self) >= self._limit

    def extend(self, events: Iterable[TraceEvent]) -> None:
        for event in events:
            self.append(event)

    def append(self, event: TraceEvent) -> None:
        if event.time < 0 and event.kind != "observe":  # of a set-up, only the roles and phases matter
            return
        if event.kind == "step":  # scheduling points are many, and show no injection point
            return
        if len(self) < self._limit:
            super().append(event)
        else:
            self._on_full()


def measure_work(schedule: Schedule, scenario: type[Scenario]) -> int:
    """Run a schedule and its recovery phase without properties, and return the work."""
    with closing(Session.under(schedule, scenario, judge=False)) as session, session.world.drive:
        for action in schedule.actions:
            session.apply(action)
        session.calm()
    return session.world.event_log.work


def measure_programs(scenario: type[Scenario]) -> ProgramMeasurement:
    """Run a scenario until its programs return.  Cost: one run, of at most `MAX_INSTANTS` virtual instants."""
    with closing(Session(scenario, judge=False, until_return=True, reload=find_reloaded(scenario))) as session:
        world = session.world
        system = [world.machines[name] for name in world.system]
        with world.drive:
            await_programs(world, system)
        servers = () if world.stopped else tuple(machine.name for machine in system if is_server(world, machine))
        returned = find_returned(world.event_log.history)
        # Programs that never return still get faults for some time.
        times = [returned.get(name, SETTLED) for name in world.system]
        return ProgramMeasurement(max(0.0, *times), servers)


def _confirm_no_jobs(scenario: type[Scenario]) -> tuple[str, ...]:
    """Return no jobs.  Raise AuthorError if a version replaces a program that returns without calls or faults."""
    with closing(Session(scenario, budget=UNLIMITED, judge=False, reload=find_reloaded(scenario))) as session:
        world = session.world
        last_work = world.event_log.work + _JOB_WORK
        world.run_until(lambda: world.event_log.work >= last_work, within=_JOB_SECONDS)
        for version in scenario.versions:
            world.membership.find_jobs(version)
    return ()


def log_uniform(random: Random, least: float, most: float) -> float:
    """Draw a number between `least` and `most` whose logarithm is uniformly distributed."""
    return float(least * (most / least) ** random.random())


def choose(random: Random, among: Sequence[InjectionPoint]) -> InjectionPoint:
    """Draw an injection point by choosing uniformly a phase, then a role, then a sort of event, then an event.

    Kill points have twice the weight of each other sort, because the scenario's author marked them as dangerous.
    """
    for name in ("phase", "role", "sort", "event"):
        values = sorted({getattr(point, name) for point in among})
        if name == "sort" and "killpoint" in values:
            values.append("killpoint")
        value = random.choice(values)
        among = [point for point in among if getattr(point, name) == value]
    return among[0]


def event_budget(scenario: type[Scenario]) -> int:
    """Return the number of events that ends a calibration run, and after which no further one starts.

    Without roles and phases there are only a few injection points, and hosts reach them early.
    """
    if is_expensive(scenario) and not scenario.roles and not scenario.phases:
        return EXPENSIVE_EVENTS
    return EVENTS


def observe_run(schedule: Schedule, scenario: type[Scenario]) -> RunObservation:
    """Run a schedule for at most `event_budget` events.  Properties are not checked, so a slow one cannot delay this."""
    return _trace_run(schedule, scenario, judge=False)[1]


def observe_restarts(schedule: Schedule, scenario: type[Scenario], hosts: Sequence[str]) -> RunObservation:
    """Kill each host in turn between calls of a schedule's operations, and return the points that it reaches afterwards.

    Cost: one run, with up to `event_budget` events before the kills and after each.  A further run begins whenever the next host's program
    has ended before its turn.
    """
    calls = list({action.operation: action for action in schedule.actions if isinstance(action, Call)}.values())
    # The first action waits for the hosts to start, and comes before programs without calls return.
    begin = min((action.at for action in schedule.actions), default=0.0)
    header = schedule.replace(actions=(), budget=UNLIMITED, noise=Noise(), overrides=())
    waiting, points = deque(hosts), set[InjectionPoint]()
    while waiting:
        with closing(Session.under(header, scenario, trace=True, judge=False)) as session, session.world.drive:
            world, trace = session.world, _BoundedTrace(event_budget(scenario))
            world.event_log.trace_to(trace)
            world.run_until(trace.is_full, within=begin)
            _call_in_turn(session, calls, trace)
            while True:
                host = waiting.popleft()
                trace.clear()
                session.apply(Inject(world.now, Kill(target=host, duration=_DOWN)))
                world.run_until(trace.is_full, within=_DOWN + SETTLED)
                _call_in_turn(session, calls, trace)  # a program may recover only at its first request
                points.update(point for event, point in _list_useful_hits(trace, scenario) if event.host == host)
                if not waiting or world.stopped or not world.machines[waiting[0]].alive:
                    break
    return RunObservation(frozenset(points), 0, has_threads=False, aborted=False)


def _call_in_turn(session: Session, calls: Sequence[Call], trace: _BoundedTrace) -> None:
    def is_over(call: Call) -> bool:
        return trace.is_full() or session.is_idle(call.client)

    for call in calls:
        if trace.is_full():
            return
        session.apply(msgspec.structs.replace(call, at=session.now))
        session.world.run_until(partial(is_over, call), within=SETTLED)


def _choose_opening_work(scenario: type[Scenario]) -> float:
    """Return the work limit that needs no measurement.  There is none if the run would last as long without its actions."""
    if scenario._kp_draws_calls() and scenario.run_for is None:
        return choose_most_work(scenario)
    return inf


def _trace_run(schedule: Schedule, scenario: type[Scenario], *, judge: bool) -> tuple[Record, RunObservation]:
    """Run and observe a schedule.  Only a checked run continues when its trace is full."""
    probe = _ThreadProbe()
    budget = event_budget(scenario)
    with observe_threads(probe), closing(Session.under(schedule, scenario, trace=True, judge=judge)) as session:
        world = session.world
        world.event_log.trace_to(_BoundedTrace(budget) if judge else _BoundedTrace(budget, world.stop))
        with world.drive:
            apply_within(session, schedule.actions, _choose_opening_work(scenario))
            work, seconds = world.event_log.digest.length, world.now
            session.calm()
        record = session.finish()
    return record, _summarize(record, scenario, probe)._replace(work=work, seconds=seconds)


def _observe_checked_run(schedule: Schedule, scenario: type[Scenario]) -> tuple[Record, RunObservation | None]:
    """Run and check a whole schedule.  Return its record, and the result of `observe_run` if this run is known to be the same."""
    traced, observation = _trace_run(schedule, scenario, judge=True)
    record = msgspec.structs.replace(traced, trace=None, asked={})
    if record.failure is not None or observation.events >= event_budget(scenario):
        return record, None
    return record, observation


def _summarize(record: Record, scenario: type[Scenario], probe: _ThreadProbe) -> RunObservation:
    trace = record.trace or ()
    points = frozenset(point for _, point in _list_useful_hits(trace, scenario))
    restarted = {event.host for event in trace if event.kind == "restart" and event.host is not None}
    recovered = tuple(sorted(restarted)) if len(trace) < event_budget(scenario) else ()
    return RunObservation(points, len(trace), probe.found, aborted=record.failure is not None, recovered=recovered)


def _list_useful_hits(trace: Sequence[TraceEvent], scenario: type[Scenario]) -> Iterator[tuple[TraceEvent, InjectionPoint]]:
    useful = drop_scratch_work(trace, has_calls=scenario._kp_draws_calls()) if find_process_hosts(scenario) else trace
    return injection_point_hits(useful, scenario)


def merge_points(scenario: type[Scenario], observations: Iterable[RunObservation]) -> tuple[InjectionPoint, ...]:
    """Return the sorted injection points of some runs.

    Only declared roles and phases are distinguished.  If the scenario declares kill points, undeclared ones are ignored.  A declared kill
    point that was never reached is included with an empty role and phase.
    """
    found = {point for observation in observations for point in observation.points}
    reached = {point.event for point in found}
    missed = [InjectionPoint("", "", "killpoint", name) for name in scenario.killpoints if name not in reached]
    return tuple(sorted([*found, *missed]))


def measure_failover(scenario: type[Scenario]) -> FailoverMeasurement | None:
    """Measure the failover of the scenario's first role.  The duration is the median of three runs, and the points are their union.

    Return None if the scenario has no roles, no host takes over, a host hangs, or several hosts hold the role at once.  Cost: three traced
    runs without client calls, or one if the scenario is expensive.
    """
    if not scenario.roles:
        return None
    found: list[FailoverMeasurement] = []
    for seed in range(1 if is_expensive(scenario) else 3):
        one = _measure_one_failover(scenario, seed)
        if one is None:  # every further run would wait as long
            break
        found.append(one)
    found.sort()
    if not found:
        return None
    meanwhile = {point for one in found for point in one.meanwhile}
    after = {point for one in found for point in one.after}
    return FailoverMeasurement(found[len(found) // 2].seconds, tuple(sorted(meanwhile)), tuple(sorted(after)))


def _measure_one_failover(scenario: type[Scenario], seed: int) -> FailoverMeasurement | None:
    """Wait for a leader, kill it, and wait for its successor."""
    role = scenario.roles[0]
    session = Session(scenario, seed=seed, budget=UNLIMITED, judge=False, trace=True, reload=find_reloaded(scenario))
    world = session.world

    def count_leaders() -> int:
        return sum(machine.alive and machine.observed.get("role") == role for machine in world.machines.values())

    def has_leader() -> bool:
        return count_leaders() > 0

    with closing(session):
        if not await_first(world, has_leader):
            return None
        let_settle(world)
        if not await_successor(world, has_leader) or count_leaders() > 1:
            return None
        killed_at, killed_index = world.now, world.event_log.index
        session.apply(Inject(killed_at, Kill(target=role)))
        if session.stopped or not await_successor(world, has_leader):
            return None
        observations = (event for event in reversed(world.event_log.history) if isinstance(event, Observe))
        elected = next(event for event in observations if event.values.get("role") == role)
        seconds = max(elected.time - killed_at, LATENCY)
        world.advance(min(seconds, SETTLED))
        hits = list(injection_point_hits(world.event_log.trace or (), scenario))
        meanwhile = {point for event, point in hits if killed_index < event.index < elected.index}
        after = {point for event, point in hits if event.index > elected.index and point.role == role}
        return FailoverMeasurement(seconds, tuple(sorted(meanwhile)), tuple(sorted(after)))


def injection_point_hits(trace: Sequence[TraceEvent], scenario: type[Scenario]) -> Iterator[tuple[TraceEvent, InjectionPoint]]:
    """Yield each event of a trace at which a system host reached an injection point, together with that point."""
    situations: dict[str, tuple[str, str]] = {}
    for event in trace:
        host = event.host
        if host is None or host not in scenario.hosts:
            continue
        phase, role = situations.get(host, ("", ""))
        match event.kind:
            case "start" | "restart":
                situations[host] = ("", "")
            case "observe":
                phase, role = str(event.detail.get("phase", phase)), str(event.detail.get("role", role))
                situations[host] = (phase if phase in scenario.phases else "", role if role in scenario.roles else "")
            case _ if event.time < 0:  # no fault can strike during a set-up
                pass
            case "killpoint" if not scenario.killpoints or event.detail["name"] in scenario.killpoints:
                yield event, InjectionPoint(phase, role, "killpoint", str(event.detail["name"]))
            case "send" | "deliver":
                yield event, InjectionPoint(phase, role, "message", event.kind)
            case "disk":
                yield event, InjectionPoint(phase, role, "disk", name_disk_point(str(event.detail["operation"])))
