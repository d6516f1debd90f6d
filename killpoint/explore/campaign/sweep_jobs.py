"""The jobs that a crash sweep gives to worker processes (see `explore/support/workers.py`)."""

from collections.abc import Mapping, Sequence
from multiprocessing.connection import Connection

import msgspec

from ...properties.history import Value
from ...properties.verdict import Status
from ...report.campaigns.crashes import DiskStateCoverage
from ...sim.engines.watchdog import watchdog
from ...sim.schedule import Schedule
from ...sim.session import check_own_memory, run
from ..catalog import find_scenario
from ..crash_points.points import KINDS, Crash, CrashOutcome
from ..crashes.sweep import BoundaryCount, CrashSweep, make_crash_outcome, sample_crashes, schedule_with
from ..crashes.workload import workload
from ..storage.schedule_files import encode_run
from ..storage.unchanged import note_inputs
from ..support.sources import LoadedSources, ModuleSource

__all__ = ["CrashFinished", "SweepRequest", "SweepStarted", "rerun", "run_sweep"]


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


def run_sweep(asked: SweepRequest, parent: Connection) -> None:
    """Run a sweep.  Send `SweepStarted`, and then `CrashFinished` for each crash."""
    watchdog.limit = 0.0  # start no watchdog thread, which would prevent forking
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
    sweep = CrashSweep(scenario, schedule, kinds=asked.kinds.split(","), **options)
    plan = sweep.plan(sources)
    numbers = sample_crashes(plan.crashes, asked.most)
    left_out = len(plan.crashes) - len(numbers)
    verdict = Status(plan.outcome.verdict)
    parent.send(SweepStarted(plan.boundaries, len(numbers), left_out, verdict, plan.outcome, plan.coverage, plan.sources))
    if verdict is not Status.INVALID:
        sweep.carry_out(lambda outcomes: parent.send(CrashFinished(tuple(outcomes))), numbers[asked.first :], jobs=asked.jobs)


def rerun(workload: Schedule, number: int, crashes: Sequence[Crash], calls: int, parent: Connection) -> None:
    """Run a workload with these crashes as `killpoint replay` would, and send `CrashFinished`."""
    scenario = find_scenario(workload.scenario)
    record = check_own_memory(run(schedule_with(workload, crashes, calls), scenario), scenario)
    replay_file = "" if record.failure is None else encode_run(record, scenario, note_inputs(record, scenario))
    parent.send(CrashFinished((make_crash_outcome(number, crashes, calls, record),), replay_file))
