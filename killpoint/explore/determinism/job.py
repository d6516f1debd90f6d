"""The job of a worker process in the determinism check: run schedules and report their digests.

If the request sets `unlike`, the worker shuffles its heap first and collects garbage after every run.  This exposes runs that depend on
addresses or on the timing of collections, which two identical processes could hide.
"""

import gc
import sys
from binascii import crc32
from collections.abc import Iterator
from multiprocessing.connection import Connection
from pathlib import Path
from random import Random
from types import FrameType

import msgspec

from ...sim import codec
from ...sim.activation.patching import rebind_imported_names
from ...sim.base.frames import is_module, is_program
from ...sim.engines.driving import driven
from ...sim.processes import find_process_hosts
from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ...sim.scenario import Scenario
from ...sim.session import run
from ..calibration import InjectionPoint
from ..catalog import find_scenario, with_faults
from ..generate import Generated, generate_named
from ..inspection.import_values import ImportValues
from ..nemeses.default import is_directed
from ..references import read
from .leaks import Leaks

__all__ = ["Event", "Request", "ScheduleResult", "run_schedules"]

COLLECT_EVERY = 64
"""The number of runs between two garbage collections, unless the request sets `unlike`."""

_SIMULATED_ID = "killpoint.sim.interpose.entropy.object_ids"


class Request(msgspec.Struct, frozen=True):
    """A request to run the schedules `numbers` in that order.

    `traced` selects the schedule whose events are returned, unless `traces_all` is set, and `stack_at` one event.  `faults` overrides the
    scenario's fault kinds (see `catalog.with_faults`).  `census` holds the calibrated injection points, so that all workers generate the
    same schedules even if calibration is nondeterministic.  The director's schedules follow the run, so they may still differ.
    `traced_schedule` is an encoded schedule that replaces the one with the number `traced`.  The schedule in the file `saved` replaces all.
    """

    scenario: str
    seed: int
    numbers: tuple[int, ...]
    mutant: str | None = None
    unlike: bool = False
    traced: int | None = None
    census: tuple[InjectionPoint, ...] = ()
    faults: str | None = None
    stack_at: int | None = None
    traced_schedule: str = ""
    saved: str = ""
    traces_all: bool = False


class Event(msgspec.Struct, frozen=True):
    """One trace event, with its details converted to a string.  `place` is its position in the trace."""

    index: int
    time: float
    kind: str
    host: str
    detail: str
    place: int = 0


class ScheduleResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of one schedule.

    `schedule` is a checksum of the schedule.  `struck` lists the injected fault kinds, and `crossed` the injection points that were
    reached.  Only a traced schedule has `events`, `leaked` (see `leaks.py`), `values` (see `import_values.py`) and `stacks`, which has the
    user's frames at each place of the trace, outermost first.  `stack` is the one of the requested event.  It also has `generators`, the
    shared random generators that the runs have drawn from, and the names of its `process_hosts`.
    """

    number: int
    digest: str
    schedule: int
    events: tuple[Event, ...] = ()
    leaked: tuple[str, ...] = ()
    stack: tuple[str, ...] = ()
    struck: tuple[str, ...] = ()
    crossed: tuple[str, ...] = ()
    generators: tuple[str, ...] = ()
    stacks: dict[int, tuple[str, ...]] = {}
    values: ImportValues | None = None
    process_hosts: tuple[str, ...] = ()
    id_callers: dict[str, int] = {}
    """The functions that got an address from `id`, each with the place of the trace at its first call."""


def run_schedules(request: Request, parent: Connection) -> None:
    """Run the requested schedules, and send a `ScheduleResult` for each."""
    scenario = read(Path(request.saved))[1] if request.saved else find_scenario(request.scenario)
    scenario = with_faults(scenario, request.faults)
    scenario.mutant(request.mutant)
    scattered = scatter() if request.unlike else []
    leaks = Leaks() if request.traces_all or request.traced is not None else None
    trace: _TraceWithStacks | None = None

    def audit(event: str, _arguments: object) -> None:
        if event == "builtins.id" and trace is not None:
            trace.note_id_call(sys._getframe().f_back)

    if leaks is not None:
        sys.addaudithook(audit)
    rebind_imported_names()  # before freezing hides the modules' objects from `gc`
    gc.collect()
    gc.freeze()
    for done, number in enumerate(request.numbers):
        generated = _select_schedule(request, scenario, number)
        schedule = generated.schedule.replace(scenario=request.scenario)
        trace = _TraceWithStacks() if request.traces_all or number == request.traced else None
        if trace is None:
            record = generated.find_run(schedule) or run(schedule, scenario)
        else:
            if leaks is not None and done:
                leaks.begin_run()
            record = run(schedule, scenario, trace=True, trace_to=trace)
        struck = tuple(sorted({strike.fault for strike in record.strikes if strike.struck}))
        crossed = tuple(sorted(name for name, count in record.statistics.boundaries.items() if count))
        text = codec.encode(schedule.replace(certificates=(), wall_clock_start=None))  # each process may have its own dates
        answer = ScheduleResult(number, record.digest, crc32(text.encode()), struck=struck, crossed=crossed)
        if leaks is not None:
            leaks.add_imported()
        if leaks is not None and trace is not None:
            answer = msgspec.structs.replace(answer, id_callers=dict(trace.id_callers))
            stacks = trace.format_stacks()
            stack = () if request.stack_at is None else stacks.get(request.stack_at, ())
            answer = msgspec.structs.replace(answer, events=tuple(_events(record)), stacks=stacks, stack=stack, values=leaks.values)
            answer = msgspec.structs.replace(answer, leaked=tuple(leaks.find_changes()), generators=leaks.list_used_generators())
            answer = msgspec.structs.replace(answer, process_hosts=tuple(name for name, _ in find_process_hosts(scenario)))
        parent.send(answer)
        if request.unlike or done % COLLECT_EVERY == COLLECT_EVERY - 1:
            gc.collect()
        if done % COLLECT_EVERY == COLLECT_EVERY - 1:
            gc.freeze()  # the survivors are in caches, so later collections can skip them
    scattered.clear()


def _select_schedule(request: Request, scenario: type[Scenario], number: int) -> Generated:
    if request.saved:
        return Generated(codec.read(Path(request.saved), scenario).schedule, ())
    if number == request.traced and request.traced_schedule:
        return Generated(codec.decode(request.traced_schedule.encode(), f"schedule {number}", scenario).schedule, ())
    where = None if is_directed(scenario, number) else request.census
    return generate_named(scenario, request.seed, number, mutant=request.mutant, where=where)


def scatter() -> list[bytes]:
    """Shuffle the allocator's free lists, so that small objects get addresses in another order.  The caller must keep the result alive."""
    random = Random(1)
    blocks = [bytes(size) for size in range(8, 480, 16) for _ in range(1500)]
    random.shuffle(blocks)
    del blocks[: len(blocks) // 2]
    return blocks


_Stack = tuple[tuple[str, int, str], ...]


class _TraceWithStacks(list[TraceEvent]):
    """A trace that keeps the user's stack at each event, which spares a second run for the event that differs."""

    def __init__(self) -> None:
        super().__init__()
        self._numbers: dict[_Stack, int] = {}
        self._stacks: dict[int, int] = {}
        self.id_callers: dict[str, int] = {}

    def note_id_call(self, caller: FrameType | None) -> None:
        """Keep the program's function that has called `id` during the run, directly or through the simulator's replacement."""
        if caller is not None and caller.f_globals.get("__name__") == _SIMULATED_ID:
            caller = caller.f_back
        if caller is None or not driven():
            return
        module = str(caller.f_globals.get("__name__"))
        package = module.partition(".")[0]
        if package not in sys.stdlib_module_names and package != "killpoint" and is_program(caller.f_code.co_filename):
            self.id_callers.setdefault(f"{module}.{caller.f_code.co_qualname}", len(self))

    def append(self, event: TraceEvent) -> None:
        frames = []
        frame: FrameType | None = sys._getframe(1)
        while frame is not None:
            if is_program(frame.f_code.co_filename):
                frames.append((frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name))
            frame = frame.f_back
        self._stacks[len(self)] = self._numbers.setdefault(tuple(reversed(frames)), len(self._numbers))
        super().append(event)

    def format_stacks(self) -> dict[int, tuple[str, ...]]:
        """Return the lines of the stack at each place of the trace."""
        texts = [tuple(f"{file}:{line} in {name}" for file, line, name in stack if not _is_harness_file(file)) for stack in self._numbers]
        return {place: texts[number] for place, number in self._stacks.items()}


def _is_harness_file(filename: str) -> bool:
    """Return True for a file of `explore`, which runs the schedule and is not part of a host."""
    return is_module(filename, "killpoint.explore")


def _events(record: Record) -> Iterator[Event]:
    """Yield the events of a trace, except log lines, which the digest ignores."""
    for place, event in enumerate(record.trace or ()):
        if event.kind != "log":
            yield Event(event.index, event.time, event.kind, event.host or "", repr(event.detail), place)
