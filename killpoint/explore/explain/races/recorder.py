"""Record the lines that each thread and task executes during a replay, and the decisions of the schedule that disturb their order."""

import asyncio
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable, Collection, Mapping
from types import CodeType, FrameType
from typing import TYPE_CHECKING, Any

import trio

from ....report.failures.races import DisturbanceKind
from ....sim.base.frames import is_simulator
from ....sim.base.thread_observer import ThreadObserver
from ....sim.cpython.bytecode import Instruction, describe_code
from ....sim.cpython.switch_points import find_point_after
from ....sim.engines.debugging import call_as_debugger
from ....sim.interpose.inspection import creates_thread_or_task, handles_job
from ....sim.recording.trace import TraceEvent
from ....sim.rerun import Observer
from ....sim.schedule import CollectionNoise, DelayNoise, Override, Place, PreemptNoise
from ..recording import get_type_name
from .actors import Actors
from .files import is_observed
from .jobs import JobTracker
from .timeline import LOCK, Access, Actor, Decision, Disturbance, LineVisit, Timeline
from .variables import VariableFinder

if TYPE_CHECKING:
    from ....sim.world import World

__all__ = ["MAX_INSTRUCTIONS", "RaceRecorder"]

MAX_INSTRUCTIONS = 2_000_000
"""The most instructions that are recorded.  Each takes a few microseconds."""

_DELAYS: dict[str, DisturbanceKind] = {"timer": "timer", "wakeup": "wakeup", "timeout": "timeout", "job": "job", "order": "sockets"}
_DELAYS["cancel"] = "cancellation"
"""The kind of disturbance for each `DelayNoise.what`."""


class _ObservedDecisions(list[Override]):
    """The list of a run's noise decisions, which reports each delay when it is decided."""

    def __init__(self, on_delay: Callable[[DelayNoise], None]) -> None:
        super().__init__()
        self._on_delay = on_delay

    def append(self, decision: Override) -> None:
        super().append(decision)
        if isinstance(decision, DelayNoise):
            call_as_debugger(self._on_delay, decision)


class RaceRecorder(Observer, ThreadObserver):
    """The observer of `rerun` and `observe_threads`, and the listener of `watch_instructions`.

    Args:
        hosts: The hosts to record.
        handlers: The `await` of each cancelled handler as `Decision.where`, by the index of the fault's event.
        variables: Whether to record accesses to variables, which keeps some of the program's objects alive.

    Attributes:
        timelines: The timeline of each host and incarnation.
        stopped_at: The virtual time at which `MAX_INSTRUCTIONS` was reached, or None.
    """

    def __init__(self, hosts: Collection[str], handlers: Mapping[int, str], *, variables: bool) -> None:
        self.timelines: dict[tuple[str, int], Timeline] = {}
        self.stopped_at: float | None = None
        self._hosts = hosts
        self._handlers = handlers
        self._variables = VariableFinder() if variables else None
        self._actors: dict[Timeline, Actors] = {}
        self._world: World | None = None
        self._codes: dict[int, tuple[CodeType, dict[int, Instruction]]] = {}
        self._jobs = JobTracker()
        self._count = 0

    # -- the run ----------------------------------------------------------------------------------

    def begin(self, world: World) -> None:
        """Start recording, and intercept the decisions about the order of threads and tasks."""
        self._world = world
        world.intercept_task_order(self._order)
        world.noise.keep_in(_ObservedDecisions(self._delay))

    def event(self, _world: World, event: TraceEvent) -> None:
        """Record a cancellation.  The task of an operation is still running, but a handler is cancelled from outside."""
        if event.kind != "strike" or event.detail.get("fault") != "cancellation":
            return
        where = self._handlers.get(event.index)
        if where is None:
            self._disturb("cancellation", 0.0)
        elif (timeline := self._find_timeline()) is not None:
            timeline.decisions.append(Decision("cancellation", len(timeline.visits), self._now(), 0.0, where))

    def end(self, _world: World) -> None:
        """Stop recording, because the hosts' code also runs during teardown."""
        self._world = None

    def _find_timeline(self) -> Timeline | None:
        """Return the timeline of the running host, or None if it is not recorded."""
        world = self._world
        machine = None if world is None else world.running
        if world is None or machine is None or world.stopped or machine.name not in self._hosts:
            return None
        key = machine.name, machine.incarnation
        timeline = self.timelines.get(key)
        if timeline is None:
            timeline = self.timelines[key] = Timeline(machine.name)
            self._actors[timeline] = Actors(timeline)
        return timeline

    def _find_actor(self) -> Actor | None:
        timeline = self._find_timeline()
        return None if timeline is None else self._actors[timeline].find_running()

    def _now(self) -> float:
        assert self._world is not None
        return self._world.now

    # -- disturbances -----------------------------------------------------------------------------

    def _disturb(self, kind: DisturbanceKind, seconds: float) -> Disturbance | None:
        """Record a disturbance of the running actor."""
        timeline, actor = self._find_timeline(), self._find_actor()
        if timeline is None or actor is None:
            return None
        disturbance = Disturbance(kind, actor, len(timeline.visits), self._now(), seconds)
        timeline.disturbances.append(disturbance)
        return disturbance

    def on_preemption(self, thread: object, frame: FrameType, decision: PreemptNoise) -> None:  # noqa: ARG002
        """Record that the running thread is about to be suspended."""
        disturbance = self._disturb("preemption", decision.seconds)
        if disturbance is None:
            return
        disturbance.gil_switches = not decision.free_threaded
        disturbance.actor.preempted = True
        assert self._world is not None
        for forced in self._world.noise.forced:
            if not forced.hit and (forced.host, forced.place) == (decision.host, decision.place):
                disturbance.repeats, disturbance.hit = forced.place, forced.seen
        self._locate(disturbance, frame, decision.place)

    def on_collection(self, thread: object, frame: FrameType, decision: CollectionNoise) -> None:  # noqa: ARG002
        """Record that the running thread is about to run finalizers."""
        if (disturbance := self._disturb("collection", 0.0)) is not None:
            self._locate(disturbance, frame, decision.place)

    def _locate(self, disturbance: Disturbance, frame: FrameType, place: Place) -> None:
        disturbance.place = frame.f_code, place.line
        instructions = self._describe(frame.f_code)
        if place.store:
            disturbance.before_store = instructions.get(frame.f_lasti)
        elif place.call:
            disturbance.after_call = instructions[max(offset for offset in instructions if offset < frame.f_lasti)]
            point = find_point_after(frame.f_code, frame.f_lasti - 1)
            disturbance.after_entry = point is not None and point.is_entry

    def _delay(self, decision: DelayNoise) -> None:
        if decision.what == "pool":  # it has no place
            return
        if decision.what == "mock":  # the only delay that a task decides itself
            if (disturbance := self._disturb("mock", 0.0)) is not None:
                disturbance.origin = decision.where
            return
        timeline, kind = self._find_timeline(), _DELAYS[decision.what]
        if timeline is None:
            return
        worker = self._actors[timeline].find_running()
        submission = None if worker is None else self._jobs.running.get(worker)
        if submission is not None and kind in ("job", "timeout") and (disturbance := self._disturb("job", decision.seconds)):
            disturbance.submission = submission
            disturbance.origin = decision.where if kind == "timeout" else ""
        else:
            timeline.decisions.append(Decision(kind, len(timeline.visits), self._now(), decision.seconds, decision.where))

    def _order(self, arrange: Callable[[list[Any]], None], batch: list[Any]) -> None:
        usual = batch[::-1]
        arrange(batch)
        call_as_debugger(self._compare_orders, usual, batch[::-1])

    def _compare_orders(self, usual: list[object], chosen: list[object]) -> None:
        """Record a disturbance for each thread or task that a later one has overtaken."""
        timeline = self._find_timeline()
        if timeline is None or all(old is new for old, new in zip(usual, chosen, strict=True)):
            return
        actors = self._actors[timeline]
        before, after = [*map(actors.find, usual)], [*map(actors.find, chosen)]
        for place, actor in enumerate(after):
            if ahead := tuple(other for other in after[:place] if before.index(other) > before.index(actor)):
                timeline.disturbances.append(Disturbance("order", actor, len(timeline.visits), self._now(), ahead=ahead))

    # -- instructions -----------------------------------------------------------------------------

    def enter(self, frame: FrameType) -> None:
        """Count the start of a function as a point where the GIL can pass.  The simulator's functions stand for functions in C."""
        caller = frame.f_back
        if creates_thread_or_task(frame) and (timeline := self._find_timeline()):
            self._actors[timeline].record_creation(frame)
        if is_simulator(frame.f_code.co_filename):
            if handles_job(frame) and (actor := self._find_actor()):
                self._jobs.enter(frame, actor)
        elif caller is not None and is_observed(caller.f_code.co_filename) and (actor := self._find_actor()):
            actor.switches += 1

    def fail(self, frame: FrameType, error: type[BaseException]) -> None:
        """Record an exception, unless it only ends an iteration or an `await`."""
        timeline, actor = self._find_timeline(), self._find_actor()
        if timeline is None or actor is None or not frame.f_lineno or issubclass(error, StopIteration | StopAsyncIteration | GeneratorExit):
            return
        # A nursery passes on the cancellation of its tasks as a group, which is not an `ExceptionGroup`.
        cancelled = issubclass(error, asyncio.CancelledError | trio.Cancelled) or error is BaseExceptionGroup
        if cancelled:  # the task has waited since the first part of the line
            visit = self._add_visit(timeline, actor, frame.f_code, frame.f_lineno)
        else:
            visit = self._find_visit(timeline, actor, frame.f_code, frame.f_lineno)
        visit.raised, visit.cancelled = get_type_name(error), cancelled

    def execute(self, frame: FrameType, offset: int) -> None:
        """Record an instruction."""
        timeline = self._find_timeline()
        if timeline is None:
            return
        self._count += 1
        if self._count > MAX_INSTRUCTIONS:
            self.stopped_at, self._world = self._now(), None
            return
        code = frame.f_code
        instruction = self._describe(code).get(offset)
        if instruction is None or not (instruction.visible or instruction.switches):
            return
        actor = self._actors[timeline].find_running()
        if actor is None:
            return
        if instruction.visible:
            self._add_accesses(self._find_visit(timeline, actor, code, instruction.line), frame, instruction)
        actor.switches += instruction.switches

    def _describe(self, code: CodeType) -> dict[int, Instruction]:
        if id(code) not in self._codes:
            self._codes[id(code)] = code, describe_code(code)
        return self._codes[id(code)][1]

    def _find_visit(self, timeline: Timeline, actor: Actor, code: CodeType, line: int) -> LineVisit:
        """Return the last visit if the instruction continues it, and otherwise add one."""
        visits, now = timeline.visits, self._now()
        last = visits[-1] if visits else None
        if last is not None and last.actor is actor and last.time == now:
            if last.line == line and last.code.co_filename == code.co_filename:  # also for a comprehension or lambda in the line
                return last
        elif not actor.preempted:  # it has waited, and so released the GIL
            actor.switches += 1
        return self._add_visit(timeline, actor, code, line)

    def _add_visit(self, timeline: Timeline, actor: Actor, code: CodeType, line: int) -> LineVisit:
        actor.preempted = False
        actor.visits.append(len(timeline.visits))
        timeline.visits.append(LineVisit(actor, code, line, self._now()))
        return timeline.visits[-1]

    def _add_accesses(self, visit: LineVisit, frame: FrameType, instruction: Instruction) -> None:
        if self._variables is not None:
            for use in self._variables.find(frame, instruction):
                visit.accesses.append(Access(use.variable, use.writes, visit.actor.switches, instruction, use.owner_type))
                if use.variable.member == LOCK:  # a thread that has to wait for a lock releases the GIL
                    visit.actor.switches += 1
