"""Run a machine that has rules or invariants of its own through Hypothesis's engine.

The engine cannot stop on a time limit, so it runs in batches whose sizes do not depend on the time.  A seed therefore always gives the same
examples in the same order.  A machine that plans each run by its number gets a batch for each run, because only a whole batch can force a
choice.

A run that spends its allowance of work defers its batch.  The batch is repeated from its start, because the earlier examples decide the
later ones.  Hypothesis reports no targets for such a batch, so a search with a count can give the next batches other sizes.

The directed search (`directed.py`) repeats drawn steps without the engine.

The first failure stops Hypothesis, and becomes a record for Killpoint's shrinker and report.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from functools import partial
from unittest import SkipTest

import hypothesis
from hypothesis import HealthCheck, Phase, settings
from hypothesis.errors import Unsatisfiable

from ...explore.campaign.abandon import RunAbandoned
from ...explore.storage.unfinished_runs import attach_unfinished
from ...sim.base.doubts import Doubt
from ...sim.noise import keyed_integer
from ...sim.record import Record
from ...sim.recovery import AllowanceSpent, grant_allowance, pause_allowance, renew_allowance
from ...sim.schedule import Inject, Schedule
from ..hypothesis_adapter.examples import collect_notes, encode_choices
from ..hypothesis_adapter.internals import StaleStepsError
from ..hypothesis_adapter.machine_tests import build_test, repeat_steps
from .batch import Batch
from .batches import BatchSearch
from .config import Config
from .core import MachineCore
from .database import CheckedDatabase
from .directed import DirectedSearch
from .failed_run import FailedRun, hash_rules
from .link import RunDeferred, RunPlan
from .numbered import run_numbered
from .progress import Progress, events_of
from .run_plans import ROUND, plan_sequence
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
    counted: int = 0
    """The number of next runs that were counted before their batch was deferred."""
    number: int = -1
    latest: Schedule | None = None
    running: StepLog | None = None
    newest: StepLog | None = None

    def read_steps(self) -> Schedule | None:
        """Return the schedule of the newest machine with its steps, or None if it has not started a cluster."""
        log = self.newest
        if log is None or log.session is None:
            return None
        return log.complete(log.session.schedule, self.source.register(WHOLE_MACHINE))

    def build_test(self, chosen: settings, seed: int = 0) -> Callable[[], None]:
        """Return the Hypothesis test of one batch."""
        return build_test(self.source.create, self.make_machine, chosen, seed)

    def make_machine(self) -> MachineCore:
        """Return the machine of the next example.  An example that is rejected at once gets none."""
        renew_allowance()
        self.source.kind._kp_begin_example(self)
        with pause_allowance():
            machine = self.source.make_machine()
        self.running = self.newest = machine._kp_log
        return machine

    def note_interrupt(self, interrupt: BaseException) -> None:
        """Let an interrupt carry the unfinished run with its steps, so that it is saved."""
        schedule = None if self.running is None else self.read_steps()
        attach_unfinished(interrupt, self.source.kind.scenario, schedule, reference=self.source.kind.reference)

    def count_call(self, name: str) -> None:
        """Count a call of a rule or an invariant."""
        if self.progress is not None:
            self.progress.rule_calls[name] += 1

    def count_run(self, record: Record, sought: Iterable[str], doubts: Iterable[Doubt]) -> None:
        """Add a finished run to the statistics."""
        self.latest = record.schedule
        self.running = None
        self.number += 1
        if self.progress is None:
            return
        for name in events_of(record):
            hypothesis.event(name)
        if self.counted:
            self.counted -= 1
            return
        self.progress.add(record)
        self.progress.sought.update(sought)
        self.progress.add_doubts(doubts)

    def make_failure(self, record: Record, log: StepLog, check: str, error: BaseException | None) -> FailedRun:
        """Return the exception that stops Hypothesis at a failing run."""
        schedule = log.complete(record.schedule, self.source.register(check))
        return FailedRun(self.source.kind, record, schedule, error, encode_choices())


def explore_stateful(kind: type[MachineCore], progress: Progress) -> FailedRun | Record | None:
    """Run examples until the configuration is satisfied.  Return a run to shrink, a failure that no schedule repeats, or None."""
    config = progress.config
    directed = DirectedSearch(config.source, config.seed, partial(_draw_uncounted, config))
    found = BatchSearch(progress, partial(_plan_batch, kind, progress), partial(_run_batch, kind, directed)).find_failure()
    if not isinstance(found, FailedRun):
        return found
    progress.config.source.first_failure = found.record
    progress.config.source.blob = found.blob
    assert found.record.failure is not None
    with progress.suspicions.hold(progress.position - 1, found.record.failure, found.record.schedule, found.record.logs):
        return _repeat_failure(kind, progress, found)


def _repeat_failure(kind: type[MachineCore], progress: Progress, found: FailedRun) -> FailedRun | Record:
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


def _plan_batch(kind: type[MachineCore], progress: Progress, done: int, number: int) -> Batch:
    remaining = progress.config.length.most - done
    if progress.statistics.has_targets:
        return Batch(done, min(TARGETED_BATCH, remaining), number)
    if not kind._kp_plans_runs():
        return Batch(done, min(BATCH, remaining), number)
    # The first batch may repeat examples from the database, which have their own plans.
    return Batch(done, 1, number, kind._kp_plan_run(done) if done else None)


def _run_batch(kind: type[MachineCore], directed: DirectedSearch, batch: Batch, progress: Progress) -> FailedRun | Record | None:
    config, plan = progress.config, batch.plan
    progress.batch_end = batch.done + batch.size
    watch = partial(progress.suspicions.watch, batch.done, is_last=batch.is_deferred)
    if plan is not None and plan.steps == 0:  # a whole schedule is one step, so `max_actions` does not apply
        numbers = range(plan.number, plan.number + 1)
        return run_numbered(kind, progress, numbers, defer=lambda _number: progress.defer(batch), watch=lambda _number: watch())
    turn = None if plan is None else plan.turn
    state = MachineRun(config.source, progress, config.seed, batch.number, plan, batch.counted, batch.done - 1)
    seed = keyed_integer(config.seed, "batch", batch.number)
    try:
        if turn is not None and turn % ROUND:
            record = _repeat_sequence(directed, turn, batch, progress, watch)
            if record is not None:
                return None if record.failure is None else record
        elif turn is not None:
            state.plan, seed = plan_sequence(kind, turn // ROUND), keyed_integer(config.seed, "sequence", turn // ROUND)
        test = _build_batch(state, config, batch.size, seed)
        with progress.statistics.collect(), watch():
            return _run(state, test)
    except (RunDeferred, AllowanceSpent):
        progress.defer(batch)
        return None
    finally:
        if turn is not None and not turn % ROUND:
            directed.keep(turn // ROUND, state.read_steps())


def _build_batch(state: MachineRun, config: Config, size: int, seed: int) -> Callable[[], None]:
    skipped = {Phase.shrink, Phase.explain}
    if state.batch or not config.reuses_database:
        skipped.add(Phase.reuse)
    database = None if config.database is None or state.progress is None else CheckedDatabase(config.database)
    chosen = _settings(config, skipped, max_examples=size, database=database)
    if state.plan is not None and config.max_actions is None:
        chosen = settings(chosen, stateful_step_count=state.plan.steps or chosen.stateful_step_count)
    return state.build_test(chosen, seed)


def _draw_uncounted(config: Config, number: int) -> Schedule | None:
    """Draw the sequence of a round again.  Another process has counted and judged it."""
    state = MachineRun(config.source, None, config.seed, 1, plan_sequence(config.source.kind, number))
    with grant_allowance(), suppress(RunDeferred):
        _run(state, _build_batch(state, config, 1, keyed_integer(config.seed, "sequence", number)))
    return state.read_steps()


def _repeat_sequence(
    directed: DirectedSearch, turn: int, batch: Batch, progress: Progress, watch: Callable[[], AbstractContextManager[None]]
) -> Record | None:
    """Run and count a turn of the directed search.  Return None if it has nothing to count."""
    began = time.perf_counter()
    directed.catch_up(turn)
    with watch():
        record, doubts = directed.run(turn, batch.done)
    progress.add_doubts(doubts)
    if record is not None:
        progress.add(record)
        progress.statistics.add_example(time.perf_counter() - began, [*events_of(record)], failed=record.failure is not None)
    return record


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
    except RunDeferred:
        raise
    except (KeyboardInterrupt, RunAbandoned) as interrupt:
        state.note_interrupt(interrupt)
        raise
    return None
