"""A crash sweep: plan the crashes of a workload, then run each of them to its verdict.

The workload runs once to plan the crashes and once more to carry them out.  At each planned boundary the second run forks: the child
crashes there and continues to its verdict.  Any crash that this run does not deliver is replayed from the start.

Each of these runs has a child process of its own, so all begin with the same state in imported modules.  Each is also compared with the
plan at every boundary.  A run that departs from the plan makes its crash `unknown`.
"""

import gc
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from multiprocessing.connection import Connection
from typing import TYPE_CHECKING, NoReturn

import msgspec

from ...properties._support.gc_control import gc_frozen
from ...properties.verdict import Status
from ...report.campaigns.doubts import find_baseline_doubts
from ...report.campaigns.ledger import collect_marks, find_excuses
from ...report.json_text import escape_surrogates
from ...sim.activation.patching import rebind_imported_names
from ...sim.base.user_errors import AuthorError, describe_user_error
from ...sim.engines.watchdog import watchdog
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Schedule
from ...sim.session import Session, check_own_memory
from ...sim.trials.learning import prepare_hosts
from ..crash_points.chooser import CrashChooser
from ..crash_points.points import KINDS, Crash, CrashOutcome, Point, crash_action
from ..support.reasons import place_of
from ..support.sources import LoadedSources
from ..support.workers import ForkError, Job, Worker, WorkerDiedError, WorkerError, messages
from .baseline import BaselineRun
from .fork import ForkPool, fork_is_safe
from .plan import BoundaryCount, ReachedBoundary, SweepPlan

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["BoundaryCount", "CrashSweep", "SweepPlan", "make_crash_outcome", "sample_crashes", "schedule_with", "state_limit"]

_REPLAY = "to be replayed from the start"
"""The `error` of a placeholder outcome, whose run must still be replayed from the start."""


def state_limit(scenario: type[Scenario], given: int | None) -> int:
    """Return the limit of disk states at one boundary: `given`, or the default for the scenario."""
    return scenario._kp_private_hooks().sweep_states if given is None else given


def sample_crashes(crashes: Sequence[Crash], most: int | None) -> tuple[int, ...]:
    """Return the indexes of at most `most` crashes, shared equally among the groups by host, event and kind of crash.

    A small group is taken whole.  A large group is sampled at even intervals.
    """
    if most is None or len(crashes) <= most:
        return tuple(range(len(crashes)))
    kinds: dict[tuple[str, str, str], list[int]] = {}
    for number, crash in enumerate(crashes):
        kinds.setdefault((crash.point.host, crash.point.event, crash.keep.partition(":")[0]), []).append(number)
    chosen: list[int] = []
    for place, numbers in enumerate(sorted(kinds.values(), key=len)):
        share = min((most - len(chosen)) // (len(kinds) - place), len(numbers))
        chosen += [numbers[index * len(numbers) // share] for index in range(share)]
    return tuple(sorted(chosen))


def schedule_with(workload: Schedule, crashes: Sequence[Crash], calls: int) -> Schedule:
    """Return the schedule with these crashes and the first `calls` calls of the workload."""
    return workload.replace(actions=(*map(crash_action, crashes), *workload.actions[:calls]))


class CrashSweep:
    """The crash sweep of one workload.

    Args:
        scenario: The system to crash.
        workload: A schedule without faults.  Its budget must allow the crashes.
        states: Try every disk state at an injection point that has at most this many (default: `state_limit`).
        samples: The number of pseudo-random disk states to try at some of the other points (see `Sampling`).  A few fixed states are tried
            at all of them.
        again: Follow each crash with a second one at each injection point of the recovery.
        together: Crash all hosts of the system at once.
        exhaustive: Try all crashes that differ only in the messages sent within the system, instead of a sample.
        kinds: The kinds of crash to try, from `KINDS`.
    """

    def __init__(
        self,
        scenario: type[Scenario],
        workload: Schedule,
        *,
        states: int | None = None,
        samples: int = 2,
        again: bool = False,
        together: bool = False,
        exhaustive: bool = False,
        kinds: Sequence[str] = KINDS,
    ) -> None:
        self._scenario = scenario
        self.workload = workload
        self._again = again
        script = not scenario._kp_private_hooks().serves_clients
        limit = state_limit(scenario, states)
        self._choice = partial(CrashChooser, limit, samples, together=together, exhaustive=exhaustive, script=script, kinds=kinds)
        self._calls: Sequence[Action] = workload.actions
        self._plan: SweepPlan | None = None

    # -- planning ---------------------------------------------------------------------------------

    def plan(self, sources: LoadedSources | None = None) -> SweepPlan:
        """Run the workload without a crash, and return the plan.  Later calls return the same plan.

        With `sources`, the plan lists the modules that the run has loaded.

        Raises:
            AuthorError: a property failed to check the run, or its process died.
        """
        if self._plan is None:
            rebind_imported_names()
            try:
                with _fork_worker(lambda parent: parent.send(_encode(self._make_plan(sources)))) as worker:
                    [(_, data)] = messages([worker])
                self._plan = msgspec.msgpack.decode(data, type=SweepPlan)
            except ForkError:
                self._plan = self._make_plan(sources)
            except WorkerDiedError:
                raise AuthorError("the run without a crash failed: its process died") from None
            except WorkerError as error:
                raise AuthorError(f"the run without a crash failed: {error}") from None
        return self._plan

    def _make_plan(self, sources: LoadedSources | None) -> SweepPlan:
        crashes: list[Crash] = []
        route: list[ReachedBoundary] = []
        rows: dict[tuple[str, str], BoundaryCount] = {}
        choice = self._choice()

        def note(point: Point, machine: Machine) -> None:
            route.append(ReachedBoundary.of(point, machine))
            row = rows.setdefault((point.host, point.event), BoundaryCount(point.host, point.event))
            row.crossed += 1
            fresh, skipped = choice.at(point, machine)
            crashes.extend(fresh)
            row.skipped += skipped

        with closing(BaselineRun.under(self.workload, self._scenario)) as trunk:
            trunk.follow(self._calls, _crashable_hosts(trunk), note)
            outcome = make_crash_outcome(0, (), len(self._calls), trunk.finish())
        patient = frozenset(number for number, crash in enumerate(crashes) if choice.patient(crash))
        loaded = {} if sources is None else sources.update()
        return SweepPlan(tuple(crashes), tuple(rows.values()), tuple(route), patient, choice.coverage, outcome, loaded)

    # -- running ----------------------------------------------------------------------------------

    def carry_out(self, tell: Callable[[Sequence[CrashOutcome]], object], numbers: Sequence[int], *, jobs: int = 1) -> None:
        """Run the planned crashes whose indexes are in `numbers`, `jobs` at a time.  `numbers` must be ascending.

        `tell` is called with the outcomes of each crash, in order, and no crash is left out.  This switches the watchdog off, because a
        process with threads cannot be forked.
        """
        watchdog.limit = 0.0
        plan = self.plan()
        prepare_hosts(self._scenario(), Session)  # or each child would apply the schema
        order = _ReorderBuffer(plan, numbers, tell)
        gc.collect()
        with gc_frozen():
            # After an error, the replays make up for the missing outcomes, and meet the same error.
            with suppress(ForkError, WorkerError), _fork_worker(partial(self._fork_crashes, plan, numbers, jobs)) as worker:
                for _, data in messages([worker]):
                    order.add(_decode(data))
            self._replay_missing(plan, order, jobs)

    def _fork_crashes(self, plan: SweepPlan, numbers: Sequence[int], jobs: int, parent: Connection) -> None:
        """Run the workload, and fork a child for each crash.  Send the outcomes of each child when it ends."""
        wanted: dict[Point, list[int]] = {}
        for number in numbers:
            wanted.setdefault(plan.crashes[number].point, []).append(number)
        pool = ForkPool(jobs, lambda number, data: parent.send(data or _encode([_make_dead_outcome(number, (plan.crashes[number],))])))
        recovery = _Recovery(pool, self._choice())
        route = _PlanMatcher(plan)

        def choose_crash(point: Point, machine: Machine) -> Crash | None:
            if pool.in_child:
                return recovery.choose_second(point, machine) if self._again and len(trunk.crashes) == 1 else None
            if not route.follows(point, machine):
                trunk.last = 0
                return None
            for number in wanted.get(point, ()):
                if _try_fork(pool, number):
                    trunk.patient = number in plan.patient
                    recovery.begin(number, plan.crashes[number], machine.incarnation)
                    return plan.crashes[number]
            return None

        trunk = BaselineRun.under(self.workload, self._scenario)
        trunk.again = self._again
        try:
            trunk.follow(self._calls, _crashable_hosts(trunk), choose_crash)
            trunk.calm()
        except BaseException as error:
            if pool.in_child:
                recovery.end(CrashOutcome(recovery.number, tuple(trunk.crashes), trunk.calls, error=f"{type(error).__name__}: {error}"))
            raise
        if pool.in_child:
            recovery.end(_conclude(recovery.number, trunk))
        pool.wait()

    def _replay_missing(self, plan: SweepPlan, order: _ReorderBuffer, jobs: int) -> None:
        """Replay from the start every run that has no outcome yet, each in a child process if possible."""
        queue = deque(order.missing())
        running: dict[int, CrashOutcome] = {}

        def finish(outcomes: Sequence[CrashOutcome]) -> None:
            order.add(outcomes)
            queue.extendleft(reversed(outcomes[1:]))  # second crashes, which the replay has only listed

        def receive_outcomes(ticket: int, data: bytes) -> None:
            wanted = running.pop(ticket)
            finish(_decode(data) if data else [_make_dead_outcome(wanted.number, wanted.crashes)])

        pool = ForkPool(jobs, receive_outcomes)
        ticket = 0
        try:
            while queue:
                ticket += 1
                wanted = running[ticket] = queue.popleft()
                replay = partial(self._replay, plan, wanted.number, wanted.crashes, patient=wanted.number in plan.patient)
                forked = _try_fork(pool, ticket)
                if forked:
                    pool.run(lambda: _encode(replay()))  # noqa: B023  # called at once
                if forked is None:
                    del running[ticket]
                    finish(replay())
                if not queue:
                    pool.wait()
        finally:
            pool.close()

    def _replay(self, plan: SweepPlan, number: int, crashes: tuple[Crash, ...], *, patient: bool) -> list[CrashOutcome]:
        """Run the workload with these crashes.  Return the outcome, and a placeholder for each second crash that could follow."""
        recovery = _Recovery(None, self._choice())
        route = _PlanMatcher(plan)

        def choose_crash(point: Point, machine: Machine) -> Crash | None:
            struck = len(trunk.crashes)
            if not struck and not route.follows(point, machine):
                trunk.last = 0
            elif struck < len(crashes) and crashes[struck].point == point:
                recovery.begin(number, crashes[struck], machine.incarnation)
                return crashes[struck]
            elif struck == len(crashes) == 1:
                recovery.choose_second(point, machine)
            return None

        trunk = BaselineRun.under(self.workload, self._scenario)
        trunk.again, trunk.patient = self._again, patient
        try:
            trunk.follow(self._calls, _crashable_hosts(trunk), choose_crash)
            trunk.calm()
            if len(trunk.crashes) < len(crashes):
                cause = "the recovery took another course in a second run" if trunk.crashes else route.departure()
                return [CrashOutcome(number, crashes, trunk.calls, Status.UNKNOWN.value, reason=cause, reached=False)]
            return [_conclude(number, trunk), *recovery.outcomes()]
        except Exception as error:  # noqa: BLE001  # the caller runs it again, and reports the error
            return [CrashOutcome(number, crashes, trunk.calls, error=describe_user_error(error))]
        finally:
            trunk.close()


class _PlanMatcher:
    """Compare a run with the plan, boundary by boundary."""

    def __init__(self, plan: SweepPlan) -> None:
        self._expected_route = iter(plan.route)
        self._departure = ""

    def follows(self, point: Point, machine: Machine) -> bool:
        """Return True if the run has matched the plan up to and including this boundary."""
        if not self._departure:
            expected, found = next(self._expected_route, None), ReachedBoundary.of(point, machine)
            if expected != found:
                self._departure = f"the first run reached {expected or 'its end'}, where a second run reached {found}"
        return not self._departure

    def departure(self) -> str:
        """Describe where a run that has ended left the plan."""
        return self._departure or f"the first run reached {next(self._expected_route, 'more boundaries')}, where a second run had ended"


class _Recovery:
    """The part of a run after its first crash.  It chooses second crashes, and forks a child for each if given a `ForkPool`."""

    def __init__(self, pool: ForkPool | None, choice: CrashChooser) -> None:
        self.number = 0
        self._pool = pool
        self._choice = choice
        self._first: tuple[Crash, ...] = ()
        self._outcomes: list[CrashOutcome] = []
        self._host = ""
        self._incarnation = 0
        self._sent = self._over = False

    def begin(self, number: int, crash: Crash, incarnation: int) -> None:
        """Note the first crash."""
        self.number, self._first, self._host, self._incarnation = number, (crash,), crash.point.host, incarnation
        if self._pool is not None:
            self._pool.on_exit = self._store_outcome
            self._pool.limit = 1

    def choose_second(self, point: Point, machine: Machine) -> Crash | None:
        """Choose the second crashes at a boundary.  Return one in the child that was forked for it, and None otherwise."""
        if not self.is_recovering(point, machine):
            return None
        for crash in self._choice.at(point, machine)[0]:
            self._outcomes.append(CrashOutcome(self.number, (*self._first, crash), 0, error=_REPLAY))
            if self._pool is not None and _try_fork(self._pool, len(self._outcomes) - 1):
                self._outcomes.clear()
                return crash
        return None

    def _store_outcome(self, place: int, data: bytes) -> None:
        self._outcomes[place] = _decode(data)[0] if data else _make_dead_outcome(self.number, self._outcomes[place].crashes)

    def outcomes(self) -> list[CrashOutcome]:
        """Wait for the forked processes and return one outcome for each second crash.  Those without a fork are marked for a replay."""
        if self._pool is not None:
            self._pool.wait()
        return self._outcomes

    def end(self, outcome: CrashOutcome) -> NoReturn:
        """In a child: send the outcomes of this crash and of its second crashes, and exit."""
        assert self._pool is not None, "only a child has a parent to send to"
        self._pool.run(lambda: _encode([outcome, *self.outcomes()]))

    def is_recovering(self, point: Point, machine: Machine) -> bool:
        """Return True while the crashed host is recovering: until it has sent a message and its phase no longer starts with `recover`.

        The boundary after its first message still counts, because the receiver then knows what was recovered.
        """
        if point.host != self._host or machine.incarnation != self._incarnation + 1:
            return False
        if self._over:
            return False
        self._over = self._sent and not point.phase.startswith("recover")
        self._sent = self._sent or point.event == "send"
        return True


class _ReorderBuffer:
    """A buffer that receives outcomes in any order, and passes them on in the order of the crashes' numbers."""

    def __init__(self, plan: SweepPlan, numbers: Sequence[int], tell: Callable[[Sequence[CrashOutcome]], object]) -> None:
        self._numbers = deque(numbers)
        self._deliver = tell
        self._held: dict[int, dict[tuple[Crash, ...], CrashOutcome]] = {}
        for number in numbers:
            crashes = (plan.crashes[number],)
            self._held[number] = {crashes: CrashOutcome(number, crashes, 0, error=_REPLAY)}

    def add(self, outcomes: Sequence[CrashOutcome]) -> None:
        """Replace placeholders with these outcomes."""
        for outcome in outcomes:
            self._held[outcome.number][outcome.crashes] = outcome
        while self._numbers and all(outcome.error != _REPLAY for outcome in self._held[self._numbers[0]].values()):
            self._deliver(list(self._held.pop(self._numbers.popleft()).values()))

    def missing(self) -> list[CrashOutcome]:
        """Return the placeholders that are left."""
        return [outcome for outcomes in self._held.values() for outcome in outcomes.values() if outcome.error == _REPLAY]


_decode = msgspec.msgpack.Decoder(list[CrashOutcome]).decode
_encode = msgspec.msgpack.Encoder().encode


def _fork_worker(job: Job) -> Worker:
    """Run `job` in a child process, so that the modules that it imports or changes never reach this one."""
    if not fork_is_safe():
        raise ForkError("the process has threads, or the system has no fork")
    return Worker.fork(job)


def _try_fork(pool: ForkPool, number: int) -> bool | None:
    """Fork.  Return True in the child, False in the parent, and None if the process cannot be forked now."""
    try:
        return pool.fork(number) if fork_is_safe() else None
    except ForkError:
        return None


def _make_dead_outcome(number: int, crashes: tuple[Crash, ...]) -> CrashOutcome:
    return CrashOutcome(number, crashes, 0, error="its process ended before it had an outcome")


def _crashable_hosts(trunk: BaselineRun) -> frozenset[str]:
    """Return the hosts that can crash: the system's hosts, and external hosts, which may have files too."""
    return frozenset(name for name, machine in trunk.world.machines.items() if machine.role in ("system", "outsider"))


def _conclude(number: int, trunk: BaselineRun) -> CrashOutcome:
    """Finish a run that has crashed, and return its outcome."""
    try:
        record = trunk.conclude()
        if record.statistics.changed_memory:
            trunk.close()  # a replay undoes only the changes of a closed run
            record = check_own_memory(record, trunk._declared_scenario)
        outcome = make_crash_outcome(number, trunk.crashes, trunk.calls, record)
        return outcome if trunk.patient else msgspec.structs.replace(outcome, digest="")
    except Exception as error:  # noqa: BLE001  # of a property; the caller runs it again, and reports the error
        return CrashOutcome(number, tuple(trunk.crashes), trunk.calls, error=describe_user_error(error))


def make_crash_outcome(number: int, crashes: Sequence[Crash], calls: int, record: Record) -> CrashOutcome:
    """Return the outcome of a run with these crashes.  It is valid only if all of them were injected."""
    doubts = (*record.doubts, *find_excuses(record)) if crashes else find_baseline_doubts(record)
    outcome = partial(CrashOutcome, number, tuple(crashes), calls, digest=record.digest, doubts=doubts, marks=collect_marks(record))
    if record.failure is not None:
        reason = escape_surrogates(record.failure.reason)
        return outcome(Status.INVALID.value, *record.failure.signature, reason, place=place_of(record.failure))
    if sum(strike.struck for strike in record.strikes) < len(crashes):
        effect = next((strike.effect for strike in record.strikes if not strike.struck), "never-reached")
        return outcome(Status.UNKNOWN.value, reason=f"the crash was not injected ({effect})", reached=False)
    undecided = next((verdict for verdict in record.verdicts if verdict.status is Status.UNKNOWN), None)
    if undecided is None:
        return outcome(record.status.value)
    return outcome(record.status.value, undecided.name, "", escape_surrogates(undecided.reason))
