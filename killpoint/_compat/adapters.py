"""Adapters for released names that Killpoint itself no longer uses.  `moved.py` serves them under their old paths."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from types import SimpleNamespace
from typing import Any, TextIO, TypeAlias

import msgspec
import outcome
from trio.lowlevel import Abort, Task, current_task, wait_task_rescheduled

from ..explore.campaign.batch import Campaign, run_for_parent
from ..explore.campaign.executors import enter_folder
from ..explore.campaign.sweep_jobs import CrashFinished, SweepRequest, SweepStarted, run_sweep
from ..explore.determinism.job import Request, run_schedules
from ..explore.nemeses.double_crash import DoubleCrash
from ..explore.nemeses.fault_pairs import FaultPairs
from ..explore.nemeses.leader_churn import LeaderChurn
from ..explore.nemeses.leader_pause import LeaderPause
from ..explore.nemeses.pause_race import PauseRace
from ..properties.batch_monitor import BatchProperty, add_scenario_advice
from ..properties.readers.errors import ReadError
from ..properties.readers.field_names import TIMES, UnknownFields, normalize_field_name
from ..properties.readers.jepsen import add_operation_map
from ..properties.readers.records import NANOSECONDS, Recording
from ..properties.specification import UnknownFunctionError
from ..sim.trio_engine.timers import Timer

__all__ = ["Bell", "Parking", "Rounds", "advice", "inline_threads", "refuse_other_order", "refuse_unknown"]

Rounds: TypeAlias = FaultPairs | PauseRace | DoubleCrash | LeaderPause | LeaderChurn


class _InlineThreads:
    """A replacement for trio's thread cache that runs each job at once, in the calling thread."""

    def start_thread_soon(
        self, call: Callable[[], object], deliver: Callable[[outcome.Outcome[object]], object], _name: str | None = None
    ) -> None:
        """Run `call` and pass its outcome to `deliver`."""
        deliver(outcome.capture(call))


inline_threads = _InlineThreads()


class Bell(Timer):
    """A timer of a host's trio runner, which calls `ring` after `seconds`."""

    def __init__(self, runner: Any, seconds: float, ring: Callable[[], None]) -> None:
        super().__init__()
        self.ring = ring  # type: ignore[method-assign]
        runner.deadlines.set(self, runner.clock.current_time() + seconds)


class Parking:
    """An awaitable on which one trio `task` waits until it is rescheduled.  `abort` replaces the default handling of cancellation."""

    def __init__(self, abort: Callable[[Any], Abort] | None = None) -> None:
        self._abort = abort or self._leave
        self.task: Task | None = None

    def _leave(self, _: object) -> Abort:
        self.task = None
        return Abort.SUCCEEDED

    def __await__(self) -> Generator[Any, Any, Any]:
        self.task = current_task()
        return wait_task_rescheduled(self._abort).__await__()  # noqa: ASYNC105  # the caller awaits it


@contextmanager
def advice(prop: BatchProperty) -> Iterator[None]:
    """Convert an `UnknownFunctionError` into a `SpecificationError` that explains how to restrict `prop` to its functions."""
    try:
        yield
    except UnknownFunctionError as error:
        raise add_scenario_advice(prop, error) from None


def refuse_unknown(
    records: Iterable[Mapping[str, object]], known: Callable[[str], bool], ignored: Collection[str], path: str, roles: str
) -> None:
    """Raise `ReadError` if a field that may affect the verdict is neither `known` nor `ignored`.  The message suggests `roles`."""
    unknown = UnknownFields(ignored)
    with suppress(ReadError):  # the last record may be cut off
        for record in records:
            for name, value in record.items():
                if value is not True and not known(name):
                    unknown.inspect_field(name, value, record.get("type"))
    unknown.report_fields(path, roles)


def refuse_other_order(records: Iterable[object], path: str) -> None:
    """Raise `ReadError` if records without `time` and `index` have another time field that contradicts their order."""
    recording, field = Recording(), None
    with suppress(ValueError):  # the last record may be cut off
        for record in records:
            if not isinstance(record, dict) or "time" in record or "index" in record:
                return
            field = field or next((name for name in record if normalize_field_name(name) in TIMES), None)
            time = record.get(field)
            if not isinstance(time, int | float):
                return
            nanoseconds = time if isinstance(time, int) else int(time * NANOSECONDS)
            add_operation_map({key: record.get(key) for key in ("process", "type", "f")} | {"time": nanoseconds}, recording)
    if recording.operation_count:
        try:
            recording.build_history(path)
        except ReadError as error:
            raise ReadError(f"{error.what} (the times are from the field {field}; remove it if it means something else)", path) from None


class SweepFinished(msgspec.Struct, frozen=True, tag="ended"):
    """The last message of `serve_sweep` after a complete sweep."""


class SweepFailed(msgspec.Struct, frozen=True, tag="broken"):
    """The last message of `serve_sweep` after an error."""

    why: str


Message: TypeAlias = SweepStarted | CrashFinished | SweepFinished | SweepFailed
decode = msgspec.msgpack.Decoder(Message).decode


def serve_sweep(connection: Any, asked: SweepRequest) -> None:
    """Run a sweep, and send each message over `connection` as MessagePack."""
    parent: Any = SimpleNamespace(send=lambda message: connection.send_bytes(msgspec.msgpack.encode(message)))
    try:
        run_sweep(asked, parent)
        parent.send(SweepFinished())
    except Exception as error:  # noqa: BLE001  # the receiver reports it
        parent.send(SweepFailed(str(error)))


def answer_digests(source: TextIO, answers: TextIO) -> None:
    """Read a request of the determinism check, and write one line of JSON for each schedule."""
    parent: Any = SimpleNamespace(send=lambda result: print(msgspec.json.encode(result).decode(), file=answers, flush=True))
    run_schedules(msgspec.json.decode(source.read(), type=Request), parent)


def answer_batches(folder: str) -> None:
    """Run a batch in `folder` for each line of JSON on standard input, and print its error and its result."""
    enter_folder(folder)
    for line in sys.stdin:
        try:
            answer: object = "", run_for_parent(*msgspec.json.decode(line, type=tuple[Campaign, int, int]))
        except Exception as error:  # noqa: BLE001  # the receiver reports it
            answer = str(error), None
        print(msgspec.json.encode(answer).decode(), flush=True)  # noqa: T201
