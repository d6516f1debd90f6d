"""The base of Killpoint's Hypothesis state machines, which ties each example to one run of a `Cluster`."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial, wraps
from typing import Any, ClassVar

import msgspec
from hypothesis import currently_in_test_context, event, reject
from hypothesis.stateful import RuleBasedStateMachine

from ..explore.campaign.coverage import make_empty_tally
from ..explore.catalog import reference_to
from ..explore.generate import calibrate
from ..explore.nemeses.base import NemesisLike
from ..explore.support.catch_up import repeat_with_catch_up
from ..report.campaigns.stats import Tally
from ..sim.apps.shared_state import add_machine
from ..sim.base.hypothesis_constants import exclude_own_constants
from ..sim.record import Record
from ..sim.scenario import Failed, Scenario, ScenarioError, Unknown
from ..sim.scenario.validation import first_scenario_problem
from ..sim.schedule import QUORUM_SAFE, UNLIMITED
from ..sim.session import run as run_schedule
from .case import MachineTestCase
from .cluster import Cluster
from .errors import PropertyFailedError, is_failure
from .following import Follower
from .function_style import offer_machine
from .hypothesis_adapter import encode_choices, is_users, list_strategies, postpone_initializers, watch_draws, wrap_rules
from .misplaced import refuse_misplaced_checks
from .progress import events_of
from .stateful import FailedRun, MachineRun, RunPlan
from .step_log import WHOLE_MACHINE, StepLog
from .step_player import MachineSource, StepPlayer, make_violation

__all__ = ["BaseMachine"]

exclude_own_constants()

__tracebackhide__ = True  # pytest shows the user's frames only

_OUTCOME_ADVICE = (
    "{name}() did not catch {outcome}.  Under faults, a call can end that way in a correct system too.  "
    "Catch it, as in `with contextlib.suppress(Failed, Unknown):`.  After Unknown, the call may still take effect."
)


class BaseMachine(RuleBasedStateMachine):
    """A state machine in which each example is one run of a `Cluster`.

    Attributes:
        scenario: The scenario class.
        mutant: The name of a planted bug.
        budget: `"quorum-safe"` or `"unlimited"`.  Each run draws one if this is None.
        examples: The number of schedules, instead of the profile's.
        require_sometimes: Fail the test if a `host.sometimes` condition holds in no run.
        fail_on_unknown: Fail the test if a property's verdict is `unknown` in any run.
        tally: The counts of the latest test.
        failing: The unshrunk failing run of the latest test, if Killpoint's shrinker took it.
    """

    scenario: ClassVar[type[Scenario]]
    mutant: ClassVar[str | None] = None
    budget: ClassVar[str | None] = None
    examples: ClassVar[int | None] = None
    require_sometimes: ClassVar[bool] = False
    fail_on_unknown: ClassVar[bool] = False
    reference: ClassVar[str]
    tally: ClassVar[Tally]
    failing: ClassVar[Record | None] = None
    shrinks_schedules: ClassVar[bool] = True
    """Has no effect: Killpoint's shrinker takes the failures of every machine."""
    _kp_opening_rule: ClassVar[str]
    """The `@initialize` rule that starts the cluster."""
    _kp_steps_format: ClassVar[int] = 0
    """Raise this when the same choices of Hypothesis come to mean other steps, so that saved steps count as stale."""
    _kp_machine_run: ClassVar[MachineRun | None] = None

    def __init_subclass__(cls) -> None:
        """Check the class's attributes, and give it a `TestCase` of its own.

        Raises:
            ScenarioError: the scenario is malformed, or has no such mutant or budget.
        """
        super().__init_subclass__()
        if cls.__module__.startswith(f"{__package__}."):
            return
        if cls.teardown is not BaseMachine.teardown and not hasattr(cls.teardown, "finishes_run"):
            cls.teardown = _then_finish(cls.teardown)  # type: ignore[method-assign, assignment]
        if not cls.__init__.__module__.startswith(f"{__package__}."):
            cls.__init__ = _require_base_init(cls.__init__)  # type: ignore[method-assign]
        case = type(f"Test{cls.__name__}", (MachineTestCase,), {"killpoint_machine": cls, "__module__": cls.__module__})
        cls.TestCase = case  # type: ignore[assignment]  # replaces Hypothesis's descriptor
        if not hasattr(cls, "scenario"):  # a base for other machines
            return
        if not (isinstance(cls.scenario, type) and issubclass(cls.scenario, Scenario)):
            raise ScenarioError(f"{cls.__name__}.scenario must be a Scenario class, not {cls.scenario!r}")
        refuse_misplaced_checks(cls, cls.__name__, cls.scenario)
        if cls.budget not in (None, QUORUM_SAFE, UNLIMITED):
            raise ScenarioError(f"budget {cls.budget!r} is neither quorum-safe nor unlimited")
        problem = first_scenario_problem(cls.scenario.mutant(cls.mutant))
        if problem is not None:
            raise ScenarioError(problem)
        cls.reference = reference_to(cls.scenario)
        cls.tally = Tally()
        add_machine(cls, cls.scenario)

    def __init__(self) -> None:
        super().__init__()
        self._kp_cluster: Cluster | None = None
        self._kp_follower: Follower | None = None
        self._kp_finished = False
        self._kp_log = StepLog(self)
        self._kp_player: StepPlayer | None = None
        self._kp_is_watched = False
        self._kp_failure: FailedRun | None = None
        self._kp_nemeses: tuple[str, ...] = ()
        self._kp_outer_error = sys.exception()
        # Hypothesis runs @initialize rules in any order, but the user's need a running cluster.
        self._kp_release_initializers = postpone_initializers(self, self._kp_opening_rule)
        rules = wrap_rules(self, _count_calls)
        if self._kp_machine_run is not None and self._kp_machine_run.progress is not None:
            for function in rules:
                if is_users(function):
                    self._kp_machine_run.progress.rule_calls.setdefault(function.__name__, 0)

    @property
    def cluster(self) -> Cluster:
        """The cluster of this run.  It exists from the first `@initialize` rule on."""
        if self._kp_cluster is None:
            raise ScenarioError(
                f"the cluster starts in {self._kp_opening_rule}(): use it in rules or in an @initialize rule, not in __init__"
            )
        return self._kp_cluster

    def check_invariants(self, *arguments: Any, **keywords: Any) -> None:
        """Run the invariants.  Hypothesis calls this before the first step, and after each."""
        if self._kp_machine_run is None:
            offer_machine(self)
        elif not self._kp_is_watched:
            self._kp_is_watched = True
            watch_draws(self, self._kp_log.note_draw)
        self._kp_log.note_check()
        super().check_invariants(*arguments, **keywords)

    @staticmethod
    @contextmanager
    def _kp_link(state: MachineRun | None) -> Iterator[None]:
        """Tie the machines that are created in the block to a test.  A factory may create a new class each time."""
        before, BaseMachine._kp_machine_run = BaseMachine._kp_machine_run, state
        try:
            yield
        finally:
            BaseMachine._kp_machine_run = before

    @classmethod
    def _kp_make_source(cls) -> MachineSource:
        return MachineSource(cls, cls)

    @classmethod
    def _kp_is_restricted(cls) -> bool:
        """Return True if the user has replaced or removed the rule of a call or a fault."""
        return cls._kp_find_drawn_scenario() is not cls.scenario

    def _kp_may_wait(self) -> bool:
        """Return True if time can pass without a rule of the user's."""
        advance = getattr(type(self), "advance", BaseMachine.teardown)
        return callable(advance) and not is_users(advance)

    @classmethod
    def is_stateful(cls) -> bool:
        """Return True if the test needs Hypothesis's engine."""
        return True

    @classmethod
    def _kp_plans_runs(cls) -> bool:
        """Return True if the machine takes each run's plan from `MachineRun.plan`."""
        return False

    @classmethod
    def _kp_plan_run(cls, earlier: int, /) -> RunPlan:
        """Return the plan of the run that comes after `earlier` runs."""
        return RunPlan(earlier)

    @classmethod
    def _kp_find_drawn_scenario(cls) -> type[Scenario]:
        """Return the scenario for which the nemeses draw this machine's schedules."""
        return cls.scenario

    @classmethod
    def chosen_nemesis(cls) -> str | NemesisLike | None:
        """Return the nemesis that replaces the scenario's, if any."""
        return None

    @classmethod
    def expected(cls) -> Tally:
        """Return an empty tally of everything that the test should exercise."""
        return make_empty_tally(cls.scenario, cls.mutant, cls.chosen_nemesis())

    def teardown(self) -> None:
        """End all faults, let the system recover and check every property.  This happens even if an override does not call it."""
        try:
            self._kp_finish_run()
        finally:
            self._kp_note_failure()
            if self._kp_failure is not None and not self._kp_log.is_busy:  # an override first completes its cleanup
                raise self._kp_failure

    def _kp_open(self, cluster: Cluster, *, simplest: bool = False) -> None:
        cluster._kp_hand_over()
        self._kp_cluster = cluster
        self._kp_release_initializers()
        # Hypothesis starts every batch with its simplest example.
        if simplest and self._kp_machine_run is not None and self._kp_machine_run.batch:
            reject()

    def _kp_join_replay(self, player: StepPlayer, cluster: Cluster) -> None:
        self._kp_player, self._kp_cluster = player, cluster

    def _kp_complete_example(self) -> None:
        """Do the work that is left when Hypothesis ends the example."""

    def _kp_finish_run(self) -> None:
        if self._kp_player is not None:
            if sys.exception() in (None, self._kp_outer_error):
                self._kp_player.recover()
            return
        cluster = self._kp_cluster
        if cluster is None or self._kp_finished:
            return
        self._kp_finished = True
        error = None if sys.exception() is self._kp_outer_error else sys.exception()
        try:
            if error is None:
                self._kp_complete_example()
                cluster._kp_record = repeat_with_catch_up(cluster._kp_finish(), partial(run_schedule, scenario=self.scenario))
                cluster._kp_conclude()
        except BaseException as raised:
            error = raised
            raise
        finally:
            if cluster._kp_record is None:
                cluster._kp_session.world.stop()  # so that no property judges the final state of an unfinished run
            cluster.close()
            if cluster._kp_record is not None and (error is None or is_failure(error)):
                cluster._kp_record = self._kp_count_run(cluster._kp_record)

    def _kp_count_run(self, run: Record) -> Record:
        """Add a run to the statistics, and return it with its nemeses."""
        run = msgspec.structs.replace(run, nemeses=self._kp_nemeses, failover=calibrate(self.scenario).report_failover())
        if self._kp_follower is not None and not self._kp_follower.remaining:
            run = msgspec.structs.replace(run, single_fault=self._kp_follower.single_fault)
        if currently_in_test_context():
            for name in events_of(run):
                event(name)
        state = self._kp_machine_run
        if state is not None and state.progress is not None:
            state.progress.add(run)
            state.progress.sought.update(self.cluster._kp_sought)
        return run

    def _kp_note_failure(self) -> None:
        """Keep the exception that is being raised, if it is the first failure of a run in a test."""
        state, error = self._kp_machine_run, sys.exception()
        if state is None or not self._kp_finished or self._kp_failure is not None:
            return
        if error is None or error is self._kp_outer_error or not is_failure(error):
            return
        session, failed = self.cluster._kp_session, self._kp_log.failed
        record = self.cluster._kp_record or session._make_record()
        check = WHOLE_MACHINE
        if isinstance(error, PropertyFailedError) and record.failure is not None:
            error = None
        else:
            if failed is not None and failed[0] is error:
                check = failed[1]
            violation = make_violation(session, error, check, len(session.world.event_log.history))
            record = msgspec.structs.replace(record, verdicts=(violation, *record.verdicts))
        if self.cluster._kp_record is None:
            record = self._kp_count_run(record)
        schedule = self._kp_log.complete(record.schedule, state.source.register(check))
        self._kp_failure = FailedRun(state.source.kind, record, schedule, error, encode_choices())


@cache
def _count_calls(function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a rule or an invariant, so that the summary can name those that never ran.  Add advice to an uncaught outcome."""
    if hasattr(function, "is_counted"):
        return function

    @wraps(function)
    def wrapped(self: Any, /, **arguments: object) -> Any:
        state = getattr(self, "_kp_machine_run", None)  # a mixin's rules may also serve a machine without Killpoint
        if state is not None and state.progress is not None and function.__name__ != self._kp_opening_rule:
            state.progress.rule_calls[function.__name__] += 1
        try:
            if not isinstance(self, BaseMachine) or not is_users(function):
                return function(self, **arguments)
            strategies = list_strategies(self, function.__name__)
            if strategies is not None:
                self._kp_log.note_rule(function.__name__, strategies, arguments)
            with self._kp_log.watch(function.__name__):
                return function(self, **arguments)
        except (Failed, Unknown) as error:
            if not hasattr(error, "__notes__"):  # an invariant can run inside a rule
                error.add_note(_OUTCOME_ADVICE.format(name=function.__name__, outcome="Failed" if isinstance(error, Failed) else "Unknown"))
            raise

    wrapped.is_counted = True  # type: ignore[attr-defined]
    return wrapped


def _require_base_init(init: Callable[..., None]) -> Callable[..., None]:
    """Wrap an `__init__` method, so that it raises ScenarioError if it does not call its base."""

    @wraps(init)
    def wrapped(self: BaseMachine, /, *arguments: object, **keywords: object) -> None:
        init(self, *arguments, **keywords)
        if "_kp_release_initializers" not in vars(self):
            raise ScenarioError(f"{init.__qualname__} does not set up the state machine: call super().__init__() in its first line")

    return wrapped


def _then_finish(teardown: Callable[[Any], None]) -> Callable[[BaseMachine], None]:
    """Wrap a `teardown` method.  One that forgot to call its base would otherwise skip the final checks and pass."""

    @wraps(teardown)
    def wrapped(self: BaseMachine) -> None:
        try:
            with self._kp_log.watch("teardown"):
                teardown(self)
        finally:
            BaseMachine.teardown(self)

    wrapped.finishes_run = True  # type: ignore[attr-defined]
    return wrapped
