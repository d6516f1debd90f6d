"""The worker process of a crash sweep.  It starts no threads, so that it can fork at any moment."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from multiprocessing.connection import Connection
from typing import TypeAlias

import msgspec

from ...properties.history import Value
from ...properties.verdict import Status
from ...report.crashes import Coverage
from ...sim.runtime.watchdog import watchdog
from ...sim.schedule import Schedule
from ...sim.session import run
from ...sim.user_errors import AuthorError, told
from ..campaign.sources import LoadedSources, Source
from ..catalog import find_scenario
from ..finding import encode_run
from .points import KINDS, Crash, Outcome
from .sweep import Crossed, Survey, judged, schedule_with, thinned
from .workload import workload

__all__ = ["Asked", "Begun", "Broken", "Ended", "Told", "decode", "rerun", "serve"]


class Asked(msgspec.Struct, frozen=True):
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


class Begun(msgspec.Struct, frozen=True, tag="begun"):
    """The worker's first message: the plan of the sweep, and the verdict of the run without a crash.

    `crashes` is the number of crashes to run, and `left_out` the number that `most` excludes.  `outcome` has the details of the verdict,
    and `sources` lists the modules that the run loaded.
    """

    boundaries: tuple[Crossed, ...]
    crashes: int
    left_out: int
    verdict: Status
    outcome: Outcome = Outcome(0, (), 0)
    coverage: Coverage = msgspec.field(default_factory=Coverage)
    sources: dict[str, Source] = {}


class Told(msgspec.Struct, frozen=True, tag="told"):
    """A message with all outcomes of the next crash.  When `rerun` sends a failure, `schedule` is the content of its replay file."""

    outcomes: tuple[Outcome, ...]
    schedule: str = ""


class Ended(msgspec.Struct, frozen=True, tag="ended"):
    """The message that the sweep has finished."""


class Broken(msgspec.Struct, frozen=True, tag="broken"):
    """The message that an error aborted the sweep."""

    why: str


Message: TypeAlias = Begun | Told | Ended | Broken

_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)
decode = _decoder.decode
"""Decode one message from `serve`."""


def serve(connection: Connection, asked: Asked) -> None:
    """Run a sweep and send its messages over `connection`.  Exit the process if a message cannot be sent."""

    def send(message: Message) -> None:
        try:
            connection.send_bytes(msgspec.msgpack.encode(message))
        except OSError:
            os._exit(1)

    def send_outcomes(outcomes: Sequence[Outcome]) -> None:
        send(Told(tuple(outcomes)))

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
        survey = Survey(scenario, schedule, kinds=asked.kinds.split(","), **options)
        plan = survey.plan(sources)
        numbers = thinned(plan.crashes, asked.most)
        verdict = Status(plan.outcome.verdict)
        send(Begun(plan.boundaries, len(numbers), len(plan.crashes) - len(numbers), verdict, plan.outcome, plan.coverage, plan.sources))
        if verdict is not Status.INVALID:
            survey.carry_out(send_outcomes, numbers[asked.first :], jobs=asked.jobs)
        send(Ended())
    except Exception as error:  # noqa: BLE001  # user code may raise anything, and the parent reports it
        send(_broken(error))


def rerun(connection: Connection, workload: Schedule, number: int, crashes: Sequence[Crash], calls: int) -> None:
    """Run a workload with these crashes as `killpoint replay` would, and send the outcome.  Call it in a new process."""
    message: Message
    try:
        scenario = find_scenario(workload.scenario)
        record = run(schedule_with(workload, crashes, calls), scenario)
        message = Told((judged(number, crashes, calls, record),), "" if record.failure is None else encode_run(record, scenario))
    except Exception as error:  # noqa: BLE001  # of the scenario; the caller reports it
        message = _broken(error)
    connection.send_bytes(msgspec.msgpack.encode(message))


def _broken(error: Exception) -> Broken:
    return Broken(str(error) if isinstance(error, AuthorError) else told(error))
