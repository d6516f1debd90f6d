"""Run a machine that has rules or invariants of its own through Hypothesis's engine.

The engine cannot stop on a time limit, so it runs in batches whose sizes do not depend on the time.  A seed therefore always gives the same
examples in the same order.  A machine that plans each run by its number gets a batch for each run, because only a whole batch can force a
choice.
"""

from __future__ import annotations

import gc
from binascii import crc32
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import hypothesis
from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import run_state_machine_as_test

from ..explore.findings.finding import read_shrink_limit
from ..properties._support.gc_control import gc_frozen
from ..sim.activation.patching import rebind_imported_names
from ..sim.noise import keyed_integer
from ..sim.record import Record
from ..sim.schedule import Schedule
from ..sim.session import run as run_schedule
from .config import Config
from .errors import is_failure
from .hypothesis_adapter import StaleStepsError, limit_shrinking, list_rule_signatures, repeat_steps, take_blob, use_seed
from .numbered import explore_numbered
from .progress import Progress
from .step_player import MachineSource

if TYPE_CHECKING:
    from .base_machine import BaseMachine

__all__ = ["STEPS", "FailedCheck", "MachineRun", "RunPlan", "StepsFailure", "UnshrunkFailure", "explore_stateful", "replay_steps"]

__tracebackhide__ = True  # pytest shows the user's frames only

STEPS = "hypothesis steps"
"""The note in a schedule file that holds Hypothesis's version, a checksum of the rules, and the encoded failing steps."""

BATCH = 9
"""From its tenth example on, Hypothesis mutates earlier ones.  About one in six of those repeats a run, and runs are expensive."""

TARGETED_BATCH = 100
"""`hypothesis.target` works by mutation, so a machine that calls it gets larger batches."""


class UnshrunkFailure(BaseException):
    """Stops Hypothesis at a violation that Killpoint's own shrinker is going to shrink."""

    def __init__(self, record: Record) -> None:
        super().__init__()
        self.record = record


class FailedCheck(BaseException):
    """Stops Hypothesis at the exception of a user's rule or invariant.  `schedule` has the machine's steps."""

    def __init__(self, schedule: Schedule, error: BaseException) -> None:
        super().__init__()
        self.schedule = schedule
        self.error = error

    def repeat(self, kind: type[BaseMachine]) -> Record | None:
        """Run the schedule, and return its record if it fails in the same way."""
        assert self.schedule.machine is not None
        record = run_schedule(self.schedule, kind.scenario)
        if record.failure is None or record.failure.signature != (self.schedule.machine.check, type(self.error).__name__):
            return None
        return record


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

    progress: Progress | None = None
    """Counts the runs until the first failure.  Runs that only shrink are not counted."""
    batch: int = 0
    plan: RunPlan | None = None
    """The plan of the batch's only run, or None if Hypothesis draws the plans."""
    failing: Record | Schedule | None = None
    """The latest failing run.  Hypothesis runs its smallest example last."""
    shrinks_itself: bool = False
    """True if Killpoint's shrinker takes over when a property fails."""
    source: MachineSource | None = None
    """The machine, if Killpoint's shrinker takes over when a rule or an invariant fails."""
    before_shrinking: Callable[[Record | Schedule, BaseException], None] | None = None
    """Is called with the first failing run and its exception, if Hypothesis is going to shrink it."""


@dataclass(frozen=True)
class StepsFailure:
    """The smallest failing example: its exception, its run, and the note from which Hypothesis can repeat its steps."""

    error: BaseException
    run: Record | Schedule
    steps: str


def explore_stateful(
    kind: type[BaseMachine], progress: Progress, before_shrinking: Callable[[Record | Schedule, BaseException], None]
) -> StepsFailure | Record | None:
    """Run examples until the configuration is satisfied.  Return the shrunk failure, a failing run to shrink, or None."""
    state = MachineRun(progress, shrinks_itself=kind.shrinks_schedules, source=progress.config.source)
    if progress.config.has_phase(Phase.shrink) and read_shrink_limit():
        state.before_shrinking = before_shrinking
    rebind_imported_names()  # before freezing hides the modules' objects from `gc`
    gc.collect()  # frozen garbage would stay for the whole search
    with gc_frozen():  # spares the collections within runs a scan of everything that was imported
        return _run_batches(kind, progress, state)


def _run_batches(kind: type[BaseMachine], progress: Progress, state: MachineRun) -> StepsFailure | Record | None:
    config = progress.config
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
        skipped = {Phase.explain}
        if state.batch or not config.reuses_database:
            skipped.add(Phase.reuse)
        if not read_shrink_limit():
            skipped.add(Phase.shrink)
        chosen = _settings(config, skipped, max_examples=size, database=config.database)
        if state.plan is not None and config.max_actions is None:
            chosen = settings(chosen, stateful_step_count=state.plan.steps or chosen.stateful_step_count)
        seed = keyed_integer(config.seed, "batch", state.batch)
        try:
            with progress.statistics.collect(), _limit_shrinking(), use_seed(config.source.create, seed):
                failure = _run(config.source, state, chosen)
        except FailedCheck as failed:
            record = failed.repeat(kind)
            if record is not None:
                progress.add(record)
                return record
            # The failure needs more than its steps, so Hypothesis gets the batch again.  It must not be lost if it is flaky.
            state.source = state.failing = None
            with _limit_shrinking(), use_seed(config.source.create, seed):
                try:
                    failure = _run(config.source, state, chosen)
                except UnshrunkFailure as stop:
                    return stop.record
            return failure or StepsFailure(failed.error, failed.schedule.replace(machine=None), "")
        except UnshrunkFailure as stop:
            return stop.record
        if failure is not None:
            return failure
        if progress.tally.schedules == done:  # Hypothesis has tried everything, or may not generate
            break
        state.batch += 1
    return None


def replay_steps(kind: type[BaseMachine], config: Config, steps: str) -> StepsFailure | str | None:
    """Repeat saved steps.  Return their failure, None if they pass, or the reason why they cannot be repeated."""
    if not steps:
        return "Hypothesis could not repeat their failure"
    version, rules, blob = [*steps.split(" "), "", ""][:3]
    if version != hypothesis.__version__:
        return f"they were saved with Hypothesis {version}, and this is {hypothesis.__version__}"
    if rules != _signature(kind):
        return "the machine's rules have changed"
    printed: list[str] = []
    failure = None
    try:
        with repeat_steps(config.source.create, blob, printed):
            failure = _run(config.source, MachineRun(), _settings(config, set()))
    except StaleStepsError as error:
        return str(error)
    if failure is None:
        return None
    failure.error.add_note("\n".join(printed))
    return StepsFailure(failure.error, failure.run, steps)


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
        print_blob=True,
        suppress_health_check=list(HealthCheck),
        **more,  # type: ignore[arg-type]
    )


def _run(source: MachineSource, state: MachineRun, chosen: settings) -> StepsFailure | None:
    """Run one batch."""
    kind = source.kind
    try:
        with kind._kp_link(state):
            run_state_machine_as_test(source.create, settings=chosen)  # type: ignore[arg-type, unused-ignore]
    except BaseException as error:
        if state.failing is None or not is_failure(error):
            raise
        blob = take_blob(error)  # the Replay line replaces Hypothesis's advice
        steps = "" if blob is None else f"{hypothesis.__version__} {_signature(kind)} {blob}"
        return StepsFailure(error, state.failing, steps)
    return None


def _limit_shrinking() -> AbstractContextManager[None]:
    """Apply Killpoint's time limit to Hypothesis's shrinker."""
    limit = read_shrink_limit()
    return limit_shrinking(limit, f"Shrinking stopped after {limit:g} s.  Set KILLPOINT_SHRINKING to allow more seconds.")
