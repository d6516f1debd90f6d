"""The process that carries out a survey: it has no threads and nothing else in it, so that it can be copied at any moment."""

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
    """What is to be surveyed, and how: everything but `first` and `jobs` decides what comes out."""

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
    """Those of the workload, as whoever asks has chosen them."""
    states: int | None = None
    workload: Schedule | None = None
    """The workload, if the caller has drawn it.  Drawing it runs the scenario, which may leave state in imported modules."""
    persistence: str | None = None
    kinds: str = ",".join(KINDS)


class Begun(msgspec.Struct, frozen=True, tag="begun"):
    """The run without a crash: its boundaries, how many crashes are to come of them, how many are left out, and how it ended.

    `outcome` has the details of its verdict, and `sources` the modules that it loaded.
    """

    boundaries: tuple[Crossed, ...]
    crashes: int
    left_out: int
    verdict: Status
    outcome: Outcome = Outcome(0, (), 0)
    coverage: Coverage = msgspec.field(default_factory=Coverage)
    sources: dict[str, Source] = {}


class Told(msgspec.Struct, frozen=True, tag="told"):
    """All outcomes of the next crash.  From `rerun`, `schedule` is the file that replays a failure."""

    outcomes: tuple[Outcome, ...]
    schedule: str = ""


class Ended(msgspec.Struct, frozen=True, tag="ended"):
    """That was all."""


class Broken(msgspec.Struct, frozen=True, tag="broken"):
    """The survey could not go on."""

    why: str


Message: TypeAlias = Begun | Told | Ended | Broken

_decoder: msgspec.msgpack.Decoder[Message] = msgspec.msgpack.Decoder(Message)
decode = _decoder.decode
"""One message of `serve`."""


def serve(connection: Connection, asked: Asked) -> None:
    """Carry out a survey and say what comes of it; ends at once when nobody listens any more."""

    def say(message: Message) -> None:
        try:
            connection.send_bytes(msgspec.msgpack.encode(message))
        except OSError:
            os._exit(1)

    def tell(outcomes: Sequence[Outcome]) -> None:
        say(Told(tuple(outcomes)))

    watchdog.limit = 0.0  # from the beginning: its thread would be missing in every copy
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
        say(Begun(plan.boundaries, len(numbers), len(plan.crashes) - len(numbers), verdict, plan.outcome, plan.coverage, plan.sources))
        if verdict is not Status.INVALID:
            survey.carry_out(tell, numbers[asked.first :], jobs=asked.jobs)
        say(Ended())
    except Exception as error:  # noqa: BLE001  # of the scenario; whoever asked says it
        say(_broken(error))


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
