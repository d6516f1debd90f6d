"""The worker process of a crash sweep.  It starts no threads, so that it can fork at any moment."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from multiprocessing.connection import Connection
from typing import TypeAlias

import msgspec

from ...properties.history import Value
from ...properties.verdict import Status
from ...report.crashes import DiskStateCoverage
from ...sim.base.user_errors import AuthorError, describe_user_error
from ...sim.runtime.watchdog import watchdog
from ...sim.schedule import Schedule
from ...sim.session import run
from ..campaign.sources import LoadedSources, ModuleSource
from ..catalog import find_scenario
from ..finding import encode_run
from .points import KINDS, Crash, CrashOutcome
from .sweep import BoundaryCount, CrashSweep, make_crash_outcome, sample_crashes, schedule_with
from .workload import workload

__all__ = ["CrashFinished", "SweepFailed", "SweepFinished", "SweepRequest", "SweepStarted", "decode", "rerun", "serve"]


class SweepRequest(msgspec.Struct, frozen=True):
    """The parameters of a sweep.  All fields except `first` and `jobs` affect the outcomes."""

    scenario: str
    operations: int
    seed: int = 0
    mutant: str | None = None
    samples: int = 2
    again: bool = False
    noise: bool = False
    together: bool = False
    exhaustive: bool = False
    most: int | None = None
    first: int = 0
    jobs: int = 1
    settings: Mapping[str, Value] | None = None
    """The scenario settings of the workload, if the caller has chosen them."""
    states: int | None = None
    workload: Schedule | None = None
    """The workload, if the caller has drawn it.  Drawing it runs the scenario, which may leave state in imported modules."""
    persistence: str | None = None
    kinds: str = ",".join(KINDS)


class SweepStarted(msgspec.Struct, frozen=True, tag="begun"):
    """The worker's first message: the plan of the sweep, and the verdict of the run without a crash.

    `crashes` is the number of crashes to run, and `left_out` the number that `most` excludes.  `outcome` has the details of the verdict,
    and `sources` lists the modules that the run loaded.
    """

    boundaries: tuple[BoundaryCount, ...]
    crashes: int
    left_out: int
    verdict: Status
    outcome: CrashOutcome = CrashOutcome(0, (), 0)
    coverage: DiskStateCoverage = msgspec.field(default_factory=DiskStateCoverage)
    sources: dict[str, ModuleSource] = {}


class CrashFinished(msgspec.Struct, frozen=True, tag="told"):
    """A message with all outcomes of the next crash.  When `rerun` sends a failure, `schedule` is the content of its replay file."""

    outcomes: tuple[CrashOutcome, ...]
    schedule: str = ""


class SweepFinished(msgspec.Struct, frozen=True, tag="ended"):
    """The message that the sweep has finished."""


class SweepFailed(msgspec.Struct, frozen=True, tag="broken"):
    """The message that an error aborted the sweep."""

    why: str


Message: TypeAlias = SweepStarted | CrashFinished | SweepFinished | SweepFailed

_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)
decode = _decoder.decode
"""Decode one message from `serve`."""


def serve(connection: Connection, asked: SweepRequest) -> None:
    """Run a sweep and send its messages over `connection`.  Exit the process if a message cannot be sent."""

    def send(message: Message) -> None:
        try:
            connection.send_bytes(msgspec.msgpack.encode(message))
        except OSError:
            os._exit(1)

    def send_outcomes(outcomes: Sequence[CrashOutcome]) -> None:
        send(CrashFinished(tuple(outcomes)))

    watchdog.limit = 0.0  # start no watchdog thread, which would prevent forking
    try:
        sources = LoadedSources()
        scenario = find_scenario(asked.scenario)
        schedule = asked.workload or workload(
            scenario,
            asked.operations,
            seed=asked.seed,
            mutant=asked.mutant,
            noise=asked.noise,
            together=asked.together,
            reference=asked.scenario,
            settings=asked.settings,
            persistence=asked.persistence,
        )
        options = {name: getattr(asked, name) for name in ("states", "samples", "again", "together", "exhaustive")}
        survey = CrashSweep(scenario, schedule, kinds=asked.kinds.split(","), **options)
        plan = survey.plan(sources)
        numbers = sample_crashes(plan.crashes, asked.most)
        verdict = Status(plan.outcome.verdict)
        send(
            SweepStarted(
                plan.boundaries, len(numbers), len(plan.crashes) - len(numbers), verdict, plan.outcome, plan.coverage, plan.sources
            )
        )
        if verdict is not Status.INVALID:
            survey.carry_out(send_outcomes, numbers[asked.first :], jobs=asked.jobs)
        send(SweepFinished())
    except Exception as error:  # noqa: BLE001  # user code may raise anything, and the parent reports it
        send(_broken(error))


def rerun(connection: Connection, workload: Schedule, number: int, crashes: Sequence[Crash], calls: int) -> None:
    """Run a workload with these crashes as `killpoint replay` would, and send the outcome.  Call it in a new process."""
    message: Message
    try:
        scenario = find_scenario(workload.scenario)
        record = run(schedule_with(workload, crashes, calls), scenario)
        message = CrashFinished(
            (make_crash_outcome(number, crashes, calls, record),), "" if record.failure is None else encode_run(record, scenario)
        )
    except Exception as error:  # noqa: BLE001  # of the scenario; the caller reports it
        message = _broken(error)
    connection.send_bytes(msgspec.msgpack.encode(message))


def _broken(error: Exception) -> SweepFailed:
    return SweepFailed(str(error) if isinstance(error, AuthorError) else describe_user_error(error))
