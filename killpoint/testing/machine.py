"""Hypothesis state machines over a `Cluster`: their common base, and the machine whose schedules come from nemeses."""

from __future__ import annotations

import inspect
import sys
from collections import deque
from collections.abc import Callable
from functools import cache, wraps
from typing import Any, ClassVar

import msgspec
from hypothesis import currently_in_test_context, event, reject
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from ..explore.campaign.coverage import make_empty_tally
from ..explore.catalog import reference_to
from ..explore.generate import Generated, calibrate, check_nemesis
from ..explore.nemeses.base import NemesisLike
from ..explore.nemeses.default import LONG
from ..explore.support.options import current
from ..report.campaigns.stats import Tally
from ..report.formatting import format_count
from ..sim.execution import first_scenario_problem
from ..sim.record import Record
from ..sim.scenario import Scenario, ScenarioError
from ..sim.schedule import QUORUM_SAFE, UNLIMITED, Action, Schedule
from .case import MachineTestCase
from .cluster import Cluster
from .errors import NotDeterministicError, NothingSucceededError, PropertyFailedError, is_failure
from .hypothesis_adapter import is_step, postpone_initializers, run_invariants, wrap_steps
from .misplaced import refuse_misplaced_checks
from .progress import events_of
from .schedule_strategy import GeneratedSchedules
from .stateful import MachineRun, UnshrunkFailure

__all__ = ["BaseMachine", "NotDeterministicError", "NothingSucceededError", "PropertyFailedError", "ScenarioMachine", "machine"]

__tracebackhide__ = True  # pytest shows the user's frames only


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
    shrinks_schedules: ClassVar[bool] = False
    """True if Killpoint's shrinker, and not Hypothesis's, shrinks a violated property."""
    _opening_rule: ClassVar[str]
    _background_switch: ClassVar[str] = "the scenario's `nemesis` or --killpoint-nemesis NAMES"
    """The summary's advice on how to turn the background nemeses off."""
    _machine_run: ClassVar[MachineRun | None] = None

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

    def __init__(self) -> None:
        super().__init__()
        self._cluster: Cluster | None = None
        self._finished = False
        self._nemeses: tuple[str, ...] = ()
        self._outer_error = sys.exception()
        # Hypothesis runs @initialize rules in any order, but the user's need a running cluster.
        self._release_initializers = postpone_initializers(self, self._opening_rule)
        steps = wrap_steps(self, _count_calls)
        if self._machine_run is not None and self._machine_run.progress is not None:
            for function in steps:
                if not function.__module__.startswith(f"{__package__}."):
                    self._machine_run.progress.steps.setdefault(function.__name__, 0)

    @property
    def cluster(self) -> Cluster:
        """The cluster of this run.  It exists from the first `@initialize` rule on."""
        if self._cluster is None:
            raise ScenarioError(f"the cluster starts in {self._opening_rule}(): use it in rules or in an @initialize rule, not in __init__")
        return self._cluster

    @classmethod
    def is_stateful(cls) -> bool:
        """Return True if the test needs Hypothesis's engine."""
        return True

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
        self._finish_run()

    def _open(self, cluster: Cluster, *, simplest: bool) -> None:
        cluster._hand_over()
        self._cluster = cluster
        self._release_initializers()
        # Hypothesis starts every batch with its simplest example.
        if simplest and self._machine_run is not None and self._machine_run.batch:
            reject()

    def _complete_steps(self) -> None:
        """Run the steps that are left when Hypothesis ends the example."""

    def _finish_run(self) -> None:
        cluster = self._cluster
        if cluster is None or self._finished:
            return
        self._finished = True
        error = None if sys.exception() is self._outer_error else sys.exception()
        try:
            if error is None:
                self._complete_steps()
                cluster._conclude()
        except BaseException as raised:
            error = raised
            raise
        finally:
            run = cluster._record or cluster._session.pin(cluster.schedule) or cluster.schedule
            cluster.close()
            self._note_run(run, error)

    def _note_run(self, run: Record | Schedule, error: BaseException | None) -> None:
        """Count the run and remember it if it failed."""
        state = self._machine_run
        if isinstance(run, Record):
            run = msgspec.structs.replace(run, nemeses=self._nemeses, failover=calibrate(self.scenario).report_failover())
            if currently_in_test_context():
                for name in events_of(run):
                    event(name)
        if state is None or (error is not None and not is_failure(error)):
            return
        if state.progress is not None and state.failing is None and isinstance(run, Record):
            state.progress.add(run)
        if error is None:
            return
        is_first, state.failing = state.failing is None, run
        if not is_first:
            return
        shrinks_itself = state.shrinks_itself or LONG in self._nemeses  # Hypothesis would repeat a whole long run for every attempt
        if shrinks_itself and isinstance(error, PropertyFailedError) and isinstance(run, Record):
            raise UnshrunkFailure(run)
        if state.before_shrinking is not None:
            state.before_shrinking(run, error)


@cache
def _count_calls(function: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a rule or an invariant, so that the summary can name those that never ran."""
    if hasattr(function, "is_counted"):
        return function

    @wraps(function)
    def wrapped(self: Any, /, **arguments: object) -> Any:
        state = getattr(self, "_machine_run", None)  # a mixin's rules may also serve a machine without Killpoint
        if state is not None and state.progress is not None:
            state.progress.steps[function.__name__] += 1
        return function(self, **arguments)

    wrapped.is_counted = True  # type: ignore[attr-defined]
    return wrapped


def _then_finish(teardown: Callable[[Any], None]) -> Callable[[BaseMachine], None]:
    """Wrap a `teardown` method.  One that forgot to call its base would otherwise skip the final checks and pass."""

    @wraps(teardown)
    def wrapped(self: BaseMachine) -> None:
        try:
            teardown(self)
        finally:
            self._finish_run()

    wrapped.finishes_run = True  # type: ignore[attr-defined]
    return wrapped


class _Drawn:
    """A generated schedule that prints in one line among the steps.  The failure report lists its actions."""

    def __init__(self, generated: Generated, *, simplest: bool) -> None:
        self.generated = generated
        self.simplest = simplest

    def __repr__(self) -> str:
        return f"<{format_count(len(self.generated.schedule.actions), 'action')} from {', '.join(self.generated.nemeses)}>"


def _draw_schedule(state: ScenarioMachine) -> st.SearchStrategy[_Drawn]:
    return GeneratedSchedules(state.scenario, state.mutant, state.budget, state.chosen_nemesis(), _Drawn)


class ScenarioMachine(BaseMachine):
    """The base of the classes that `machine` returns.  Nemeses draw each schedule, as in `killpoint explore`.

    A subclass may add rules and invariants that use `self.cluster`.  Its rules run between the actions of the schedule, and its invariants
    after each action and each rule.  Hypothesis's engine then draws the schedules, so a seed gives other ones than without them.
    """

    nemesis: ClassVar[str | NemesisLike | None] = None
    shrinks_schedules = True
    _opening_rule = "begin"

    @classmethod
    def is_stateful(cls) -> bool:
        """Return True if a subclass or a mixin adds a rule or an invariant, or overrides a method such as `__init__` or `teardown`."""
        own = [base for base in cls.__mro__ if base not in ScenarioMachine.__mro__]
        return any(_needs_engine(cls, name) for base in own for name in vars(base))

    @classmethod
    def chosen_nemesis(cls) -> str | NemesisLike | None:
        """Return the nemesis of `--killpoint-nemesis`, or else the machine's."""
        return current().nemesis or cls.nemesis

    @classmethod
    def expected(cls) -> Tally:
        """Return an empty tally of everything that the test should exercise.

        Raises:
            ScenarioError: a chosen nemesis does not exist or does not apply.
        """
        nemesis = cls.chosen_nemesis()
        check_nemesis(cls.scenario, nemesis if isinstance(nemesis, str) else None, mutant=cls.mutant)
        return super().expected()

    @initialize(schedule=st.runner().flatmap(_draw_schedule))  # type: ignore[untyped-decorator, unused-ignore]
    def begin(self, schedule: _Drawn) -> None:
        """Start the cluster under a generated schedule."""
        drawn, self._nemeses, _ = schedule.generated
        self._actions: deque[Action] = deque(drawn.actions)
        self._delay = 0.0
        self._open(Cluster.from_schedule(self.scenario, drawn.replace(actions=())), simplest=schedule.simplest)
        self.cluster._reserve_unique(*drawn.actions)

    @rule()  # type: ignore[untyped-decorator, unused-ignore]
    def act(self) -> None:
        """Apply the next action of the schedule.  Time that the user's rules have taken delays the rest of the schedule."""
        if self._actions:
            action = self._actions.popleft()
            self._delay = max(self._delay, self.cluster.now - action.at)
            self.cluster._apply(msgspec.structs.replace(action, at=max(round(action.at + self._delay, 6), self.cluster.now)))

    def _complete_steps(self) -> None:
        while self._actions:
            self.act()
            run_invariants(self)


def _needs_engine(kind: type[ScenarioMachine], name: str) -> bool:
    """Return True if a member of a subclass takes effect only when Hypothesis's engine creates and runs the machine."""
    if is_step(getattr(kind, name, None)):
        return True
    overridden = inspect.getattr_static(ScenarioMachine, name, None)
    return inspect.isfunction(overridden) and name != "__repr__"


def machine(
    scenario: type[Scenario],
    *,
    mutant: str | None = None,
    budget: str | None = None,
    examples: int | None = None,
    nemesis: str | NemesisLike | None = None,
    require_sometimes: bool = False,
    fail_on_unknown: bool = False,
) -> type[ScenarioMachine]:
    """Return a state machine that explores a scenario.  `TestX = machine(X).TestCase` makes it a test.

    Args:
        scenario: The scenario class.
        mutant: The name of a planted bug.
        budget: `"quorum-safe"` or `"unlimited"`.  Each run draws one by default.
        examples: The number of schedules, instead of the profile's.
        nemesis: A nemesis, or names separated by commas, instead of the scenario's.
        require_sometimes: Fail the test if a `host.sometimes` condition holds in no run.
        fail_on_unknown: Fail the test if a property's verdict is `unknown` in any run.

    Raises:
        ScenarioError: the scenario is malformed, or has no such mutant or budget.
    """
    body = {"scenario": scenario, "mutant": mutant, "budget": budget, "examples": examples, "nemesis": nemesis}
    body |= {"require_sometimes": require_sometimes, "fail_on_unknown": fail_on_unknown}
    body["__module__"] = getattr(scenario, "__module__", "__main__")
    return type(f"{getattr(scenario, '__name__', '')}Machine", (ScenarioMachine,), body)
