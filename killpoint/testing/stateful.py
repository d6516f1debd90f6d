"""Run a machine that has rules or invariants of its own through Hypothesis's engine.

The engine cannot stop on a time limit, so it runs in batches whose sizes do not depend on the time.  A seed therefore always gives the same
examples in the same order.  A machine that plans each run by its number gets a batch for each run, because only a whole batch can force a
choice.

Hypothesis only generates.  The first failure stops it, and becomes a record for Killpoint's shrinker and report.
"""

from __future__ import annotations

import gc
from binascii import crc32
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import hypothesis
from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import run_state_machine_as_test
from msgspec.structs import replace

from ..explore.campaign.loop import pin_failure
from ..properties._support.gc_control import gc_frozen
from ..sim.activation.patching import rebind_imported_names
from ..sim.engines.debugging import ignoring_breakpoints
from ..sim.noise import keyed_integer
from ..sim.record import Record
from ..sim.schedule import Schedule
from ..sim.session import run as run_schedule
from .config import Config
from .hypothesis_adapter import StaleStepsError, collect_notes, list_rule_signatures, repeat_steps, use_seed
from .numbered import explore_numbered
from .progress import Progress
from .step_player import MachineSource

if TYPE_CHECKING:
    from .base_machine import BaseMachine

__all__ = ["STEPS", "FailedRun", "MachineRun", "RunPlan", "explore_stateful", "replay_steps"]

__tracebackhide__ = True  # pytest shows the user's frames only

STEPS = "hypothesis steps"
"""The note in a schedule file that holds Hypothesis's version, a checksum of the rules, and the encoded failing steps.

Files up to release 0.7.0 have it, and those whose schedule does not repeat their failure.
"""

BATCH = 9
"""From its tenth example on, Hypothesis mutates earlier ones.  About one in six of those repeats a run, and runs are expensive."""

TARGETED_BATCH = 100
"""`hypothesis.target` works by mutation, so a machine that calls it gets larger batches."""


class FailedRun(BaseException):
    """Stops Hypothesis at a failure.

    Attributes:
        record: The run as Hypothesis has played it, with the machine's steps.
        error: The exception, or None if a property has failed.
        steps: The note `STEPS`, or "" if Hypothesis cannot repeat the failure.
        notes: The text of each `hypothesis.note`, once Hypothesis has repeated the failure.
    """

    def __init__(self, kind: type[BaseMachine], record: Record, schedule: Schedule, error: BaseException | None, blob: str) -> None:
        super().__init__()
        self._scenario = kind.scenario
        self._without_steps = record
        self.record = replace(record, schedule=schedule, pinned=None)
        self.error = error
        self.steps = f"{hypothesis.__version__} {_signature(kind)} {blob}"
        self.notes: list[str] = []

    def reproduce(self) -> Record | None:
        """Return a run whose schedule repeats the failure, or None.  A property needs the steps only if they act outside the cluster."""
        if self.error is None and self._repeat(self._without_steps.schedule) is not None:
            return self.drop_steps()
        return self._repeat(self.record.schedule)

    def drop_steps(self) -> Record:
        """Return the run of a failed property as a search without a machine would."""
        return pin_failure(self._without_steps, self._scenario)

    def _repeat(self, schedule: Schedule) -> Record | None:
        assert self.record.failure is not None
        with suppress(Exception), ignoring_breakpoints():  # an error of the replay must not hide the failure
            record = run_schedule(schedule, self._scenario)
            if record.failure is not None and record.failure.signature == self.record.failure.signature:
                return record
        return None


class RunPlan(NamedTuple):
    """The part of a run that Hypothesis does not choose.

    Attributes:
        number: The number of the schedule that the run follows, or else the count of the earlier runs.
        follows: Whether the run follows a schedule of `explore`.
        steps: The most steps, or None for Hypothesis's default.  With 0, the machine has nothing to add to the schedule.
    """

    number: int
    follows: bool = False
    steps: int | None = None


@dataclass
class MachineRun:
    """The link between a test and the machine instances that Hypothesis creates for it."""

    source: MachineSource
    progress: Progress | None = None
    """Counts the runs, except in a replay."""
    batch: int = 0
    plan: RunPlan | None = None
    """The plan of the batch's only run, or None if Hypothesis draws the plans."""


def explore_stateful(kind: type[BaseMachine], progress: Progress) -> FailedRun | Record | None:
    """Run examples until the configuration is satisfied.  Return a run to shrink, a failure that no schedule repeats, or None."""
    rebind_imported_names()  # before freezing hides the modules' objects from `gc`
    gc.collect()  # frozen garbage would stay for the whole search
    with gc_frozen():  # spares the collections within runs a scan of everything that was imported
        found = _run_batches(kind, progress)
    if not isinstance(found, FailedRun):
        return found
    progress.config.source.first_failure = found.record
    record = found.reproduce()
    if record is not None:
        return record
    with suppress(Exception):  # an error of the replay must not hide the failure
        again = replay_steps(kind, progress.config, found.steps)
        if isinstance(again, FailedRun):
            found.notes = again.notes
            return found
    if found.error is None:  # the system is not deterministic, and the usual report looks for the cause
        return found.drop_steps()
    found.steps = ""
    return found


def _run_batches(kind: type[BaseMachine], progress: Progress) -> FailedRun | Record | None:
    config = progress.config
    state = MachineRun(config.source, progress)
    while not config.is_enough(progress.tally.schedules, progress.seconds):
        done = progress.tally.schedules
        state.plan = None
        if progress.statistics.has_targets:
            size = min(TARGETED_BATCH, config.most - done)
        elif kind._kp_plans_runs():
            size = 1
            if done:  # the first batch may repeat examples from the database, which have their own plans
                state.plan = kind._kp_plan_run(done)
        else:
            size = min(BATCH, config.most - done)
        progress.batch_end = done + size
        if state.plan is not None and state.plan.steps == 0:
            record = explore_numbered(kind, progress, state.plan.number)
            if record is not None:
                return record
            continue
        skipped = {Phase.shrink, Phase.explain}
        if state.batch or not config.reuses_database:
            skipped.add(Phase.reuse)
        chosen = _settings(config, skipped, max_examples=size, database=config.database)
        if state.plan is not None and config.max_actions is None:
            chosen = settings(chosen, stateful_step_count=state.plan.steps or chosen.stateful_step_count)
        seed = keyed_integer(config.seed, "batch", state.batch)
        with progress.statistics.collect(), use_seed(config.source.create, seed):
            failure = _run(state, chosen)
        if failure is not None:
            return failure
        if progress.tally.schedules == done:  # Hypothesis has tried everything, or may not generate
            break
        state.batch += 1
    return None


def replay_steps(kind: type[BaseMachine], config: Config, steps: str) -> FailedRun | str | None:
    """Repeat saved steps.  Return their failure, None if they pass, or the reason why they cannot be repeated."""
    if not steps:
        return "Hypothesis could not repeat their failure"
    version, rules, blob = [*steps.split(" "), "", ""][:3]
    if version != hypothesis.__version__:
        return f"they were saved with Hypothesis {version}, and this is {hypothesis.__version__}"
    if rules != _signature(kind):
        return "the machine's rules have changed"
    failure = None
    try:
        with repeat_steps(config.source.create, blob), collect_notes() as notes:
            failure = _run(MachineRun(config.source), _settings(config, set()))
    except StaleStepsError as error:
        return str(error)
    if failure is not None:
        failure.notes = notes
    return failure


def _signature(kind: type[BaseMachine]) -> str:
    """Return a checksum of the rules' names and arguments.  Saved choices select rules by position, so they need the same ones."""
    return f"{crc32(repr(list_rule_signatures(kind)).encode(), kind._kp_steps_format):08x}"


def _settings(config: Config, skipped: set[Phase], **more: object) -> settings:
    return settings(
        config.settings,
        phases=[phase for phase in config.settings.phases if phase not in skipped],
        derandomize=False,  # the seed is already fixed in that case
        deadline=None,
        report_multiple_bugs=False,
        suppress_health_check=list(HealthCheck),
        **more,  # type: ignore[arg-type]
    )


def _run(state: MachineRun, chosen: settings) -> FailedRun | None:
    """Run one batch.  An exception from before the start of the cluster has no run to report, and propagates."""
    try:
        with state.source.kind._kp_link(state):
            run_state_machine_as_test(state.source.create, settings=chosen)  # type: ignore[arg-type, unused-ignore]
    except FailedRun as failed:
        return failed
    return None
