"""The job of a worker process in the determinism check: run schedules and report their digests.

If the request sets `unlike`, the worker shuffles its heap first and collects garbage after every run.  This exposes runs that depend on
addresses or on the timing of collections, which two identical processes could hide.
"""

from __future__ import annotations

import gc
import traceback
from binascii import crc32
from collections.abc import Iterator
from multiprocessing.connection import Connection
from pathlib import Path
from random import Random

import msgspec

from ...sim import codec
from ...sim.base.frames import is_program
from ...sim.control.patching import rebind_imported_names
from ...sim.record import Record
from ...sim.recording.trace import TraceEvent
from ...sim.scenario import Scenario
from ...sim.session import run
from ..calibration import InjectionPoint
from ..catalog import find_scenario, with_faults
from ..generate import Generated, generate_named
from ..nemeses.default import is_directed
from .leaks import Leaks

__all__ = ["Event", "Request", "ScheduleResult", "run_schedules"]

COLLECT_EVERY = 64
"""The number of runs between two garbage collections, unless the request sets `unlike`."""


class Request(msgspec.Struct, frozen=True):
    """A request to run the schedules `numbers` in that order.

    `traced` selects the schedule whose events are returned, and `stack_at` the event whose stack is captured.  `faults` overrides the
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
    reached.  Only the traced schedule has `events`, `leaked` (see `leaks.py`) and `stack`, which lists the user's frames at the requested
    event, outermost first.  It also has `generators`, the shared random generators that the runs have drawn from.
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


def run_schedules(request: Request, parent: Connection) -> None:
    """Run the requested schedules, and send a `ScheduleResult` for each."""
    scenario = with_faults(find_scenario(request.scenario), request.faults)
    if request.saved:
        scenario = scenario.fitted(codec.header(Path(request.saved)).settings)
    scenario.mutant(request.mutant)
    scattered = scatter() if request.unlike else []
    leaks = Leaks() if request.traced is not None else None
    rebind_imported_names()  # before freezing hides the modules' objects from `gc`
    gc.collect()
    gc.freeze()
    for done, number in enumerate(request.numbers):
        generated = _select_schedule(request, scenario, number)
        schedule = generated.schedule.replace(scenario=request.scenario)
        traced = number == request.traced
        stack: list[str] = []
        if traced:
            record = run(schedule, scenario, trace=True, trace_to=_StackCapturingTrace(request.stack_at, stack))
        else:
            record = generated.find_run(schedule) or run(schedule, scenario)
        struck = tuple(sorted({strike.fault for strike in record.strikes if strike.struck}))
        crossed = tuple(sorted(name for name, count in record.statistics.boundaries.items() if count))
        answer = ScheduleResult(number, record.digest, crc32(repr(schedule).encode()), stack=tuple(stack), struck=struck, crossed=crossed)
        if traced and leaks is not None:
            answer = msgspec.structs.replace(answer, events=tuple(_events(record)), leaked=tuple(leaks.find_changes()))
            answer = msgspec.structs.replace(answer, generators=leaks.list_used_generators())
        elif leaks is not None:
            leaks.add_imported()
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


class _StackCapturingTrace(list[TraceEvent]):
    """A trace that captures the user's stack when the event at index `place` is appended."""

    def __init__(self, place: int | None, stack: list[str]) -> None:
        super().__init__()
        self._place = place
        self._stack = stack

    def append(self, event: TraceEvent) -> None:
        if len(self) == self._place:
            frames = (frame for frame in traceback.extract_stack() if is_program(frame.filename))
            self._stack += [f"{frame.filename}:{frame.lineno} in {frame.name}" for frame in frames if not _is_harness_file(frame.filename)]
        super().append(event)


def _is_harness_file(filename: str) -> bool:
    """Return True for a file of `explore`, which runs the schedule and is not part of a host."""
    return Path(filename).resolve().is_relative_to(Path(__file__).resolve().parents[1])


def _events(record: Record) -> Iterator[Event]:
    """Yield the events of a trace, except log lines, which the digest ignores."""
    for place, event in enumerate(record.trace or ()):
        if event.kind != "log":
            yield Event(event.index, event.time, event.kind, event.host or "", repr(event.detail), place)
