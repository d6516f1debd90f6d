"""Run a machine that has rules or invariants of its own through Hypothesis's engine.

The engine cannot stop on a time limit, so it runs in batches whose sizes do not depend on the time.  A seed therefore always gives the same
examples in the same order.  A machine that plans each run by its number gets a batch for each run, because only a whole batch can force a
choice.

The first failure stops Hypothesis, and becomes a record for Killpoint's shrinker and report.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from unittest import SkipTest

import hypothesis
from hypothesis import HealthCheck, Phase, settings
from hypothesis.errors import Unsatisfiable

from ...explore.campaign.abandon import RunAbandoned
from ...explore.storage.unfinished_runs import attach_unfinished
from ...properties._support.gc_control import gc_frozen
from ...sim.activation.patching import rebind_imported_names
from ...sim.base.doubts import Doubt
from ...sim.base.marks import make_mark
from ...sim.noise import keyed_integer
from ...sim.record import Record
from ...sim.schedule import Inject, Schedule
from ..hypothesis_adapter.examples import collect_notes, encode_choices
from ..hypothesis_adapter.internals import StaleStepsError
from ..hypothesis_adapter.machine_tests import build_test, repeat_steps
from .config import Config
from .core import MachineCore
from .failed_run import FailedRun, hash_rules
from .link import RunPlan
from .numbered import explore_numbered
from .progress import Progress, events_of
from .source import MachineSource
from .step_log import WHOLE_MACHINE, StepLog

__all__ = ["explore_stateful", "replay_steps", "reuse_examples"]

__tracebackhide__ = True  # pytest shows the user's frames only


BATCH = 9
"""From its tenth example on, Hypothesis mutates earlier ones.  About one in six of those repeats a run, and runs are expensive."""

TARGETED_BATCH = 100
"""`hypothesis.target` works by mutation, so a machine that calls it gets larger batches."""


@dataclass
class MachineRun:
    """The `Link` between a test and the machines that Hypothesis creates for it.  A replay has no `progress`."""

    source: MachineSource
    progress: Progress | None = None
    seed: int = 0
    batch: int = 0
    plan: RunPlan | None = None
    latest: Schedule | None = None
    running: StepLog | None = None

    def build_test(self, chosen: settings, seed: int = 0) -> Callable[[], None]:
        """Return the Hypothesis test of one batch."""
        return build_test(self.source.create, self.make_machine, chosen, seed)

    def make_machine(self) -> MachineCore:
        """Return the machine of the next example.  An example that is rejected at once gets none."""
        self.source.kind._kp_begin_example(self)
        machine = self.source.make_machine()
        self.running = machine._kp_log
        return machine

    def note_interrupt(self, interrupt: BaseException) -> None:
        """Let an interrupt carry the unfinished run with its steps, so that it is saved."""
        log, schedule = self.running, None
        if log is not None and log.session is not None:
            schedule = log.complete(log.session.schedule, self.source.register(WHOLE_MACHINE))
        attach_unfinished(interrupt, self.source.kind.scenario, schedule, reference=self.source.kind.reference)

    def count_call(self, name: str) -> None:
        """Count a call of a rule or an invariant."""
        if self.progress is not None:
            self.progress.rule_calls[name] += 1

    def count_run(self, record: Record, sought: Iterable[str], doubts: Iterable[Doubt]) -> None:
        """Add a finished run to the statistics."""
        self.latest = record.schedule
        self.running = None
        if self.progress is None:
            return
        for name in events_of(record):
            hypothesis.event(name)
        self.progress.add(record)
        self.progress.sought.update(sought)
        tally = self.progress.tally
        for doubt in doubts:
            tally.checks.owe(f"{doubt.subject}() in recovery", make_mark(doubt))
            if doubt not in tally.given_doubts:
                tally.given_doubts.append(doubt)

    def make_failure(self, record: Record, log: StepLog, check: str, error: BaseException | None) -> FailedRun:
        """Return the exception that stops Hypothesis at a failing run."""
        schedule = log.complete(record.schedule, self.source.register(check))
        return FailedRun(self.source.kind, record, schedule, error, encode_choices())


def explore_stateful(kind: type[MachineCore], progress: Progress) -> FailedRun | Record | None:
    """Run examples until the configuration is satisfied.  Return a run to shrink, a failure that no schedule repeats, or None."""
    rebind_imported_names()  # before freezing hides the modules' objects from `gc`
    gc.collect()  # frozen garbage would stay for the whole search
    with gc_frozen():  # spares the collections within runs a scan of everything that was imported
        found = _run_batches(kind, progress)
    if not isinstance(found, FailedRun):
        return found
    progress.config.source.first_failure = found.record
    progress.config.source.blob = found.blob
    record = found.reproduce()
    if record is not None:
        return record
    with suppress(Exception):  # an error of the replay must not hide the failure
        again = replay_steps(kind, progress.config, found.steps, found.record.schedule)
        if isinstance(again, FailedRun):
            found.notes = again.notes
            return found
    if found.error is None:  # the system is not deterministic, and the usual report looks for the cause
        return found.record if found.needs_machine else found.drop_steps()
    found.steps = ""
    return found


def _run_batches(kind: type[MachineCore], progress: Progress) -> FailedRun | Record | None:
    config = progress.config
    state = MachineRun(config.source, progress, config.seed)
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
        with progress.statistics.collect():
            failure = _run(state, state.build_test(chosen, seed))
        if failure is not None:
            return failure
        if progress.tally.schedules == done:  # Hypothesis has tried everything, or may not generate
            break
        state.batch += 1
    return None


def reuse_examples(kind: type[MachineCore], config: Config) -> bool:
    """Run the examples that Hypothesis itself has stored in the database, and return True if one fails."""
    if config.database is None or not config.reuses_database or not kind.is_stateful():
        return False
    with suppress(SkipTest, Unsatisfiable):  # it has none
        state = MachineRun(config.source)
        return _run(state, state.build_test(_settings(config, set(Phase) - {Phase.reuse}))) is not None
    return False


def replay_steps(kind: type[MachineCore], config: Config, steps: str, saved: Schedule) -> FailedRun | str | None:
    """Repeat the steps behind a schedule.  Return their failure, None if they pass, or the reason why they cannot be repeated."""
    if not steps:
        return "Hypothesis could not repeat their failure"
    version, rules, blob = [*steps.split(" "), "", ""][:3]
    if version != hypothesis.__version__:
        return f"they were saved with Hypothesis {version}, and this is {hypothesis.__version__}"
    if rules != hash_rules(kind):
        return "the machine's rules have changed"
    failure = None
    state = MachineRun(config.source)
    try:
        test = state.build_test(_settings(config, set()))
        with repeat_steps(test, blob), collect_notes() as notes:
            failure = _run(state, test)
    except StaleStepsError as error:
        return str(error)
    if failure is not None:
        failure.notes = notes
        return failure
    # The choices hold only the seeds of drawn faults and schedules, whose meaning changes between releases.
    wanted = _outline(saved)
    if state.latest is None or _outline(state.latest)[: len(wanted)] != wanted:
        return "they no longer make the file's actions"
    return None


def _outline(schedule: Schedule) -> list[object]:
    """Return the faults and operations of a schedule, without the times and arguments that a fix may change."""
    return [(action.fault, action.boundary) if isinstance(action, Inject) else action.operation for action in schedule.actions]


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


def _run(state: MachineRun, test: Callable[[], None]) -> FailedRun | None:
    """Run one batch.  An exception from before the start of the cluster has no run to report, and propagates."""
    try:
        with state.source.kind._kp_link(state):
            test()
    except FailedRun as failed:
        return failed
    except (KeyboardInterrupt, RunAbandoned) as interrupt:
        state.note_interrupt(interrupt)
        raise
    return None
