"""`machine`: the Hypothesis state machine whose schedules come from nemeses."""

import inspect
from typing import ClassVar

from hypothesis import strategies as st
from hypothesis.stateful import initialize, rule

from ...report.campaigns.stats import Tally
from ...sim.scenario import Scenario
from ..hypothesis_adapter.rules import is_rule_or_invariant, run_invariants
from .base_machine import BaseMachine
from .runs.members import list_member_names
lazy from ...explore.generate import Generated, check_nemesis
lazy from ...explore.nemeses.base import NemesisLike
lazy from ...explore.nemeses.context import find_contract
lazy from ...report.formatting import format_count
lazy from ..cluster import Cluster
lazy from ..errors import NotDeterministicError, NothingSucceededError, PropertyFailedError
lazy from ..hypothesis_adapter.internals import require_internals
lazy from ..schedule_strategy import GeneratedSchedules
lazy from .runs.following import Follower

__all__ = ["BaseMachine", "NotDeterministicError", "NothingSucceededError", "PropertyFailedError", "ScenarioMachine", "machine"]

__tracebackhide__ = True  # pytest shows the user's frames only


class _Drawn:
    """A generated schedule that prints in one line among the rules.  The failure report lists its actions."""

    def __init__(self, generated: Generated) -> None:
        self.generated = generated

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
    _kp_follower: Follower
    _kp_opening_rule = "begin"

    @classmethod
    def is_stateful(cls) -> bool:
        """Return True if a subclass or a mixin adds a rule or an invariant, or overrides a method such as `__init__` or `teardown`."""
        own = [base for base in cls.__mro__ if base not in ScenarioMachine.__mro__]
        return any(_needs_engine(cls, name) for base in own for name in list_member_names(base))

    @classmethod
    def chosen_nemesis(cls) -> str | NemesisLike | None:
        """Return the nemesis of `--killpoint-nemesis`, or else the machine's."""
        return super().chosen_nemesis() or cls.nemesis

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
        drawn, self._kp_nemeses, *_ = schedule.generated
        self._kp_open(Cluster.from_schedule(self.scenario, drawn.replace(actions=())))
        self._kp_follower = Follower(self.cluster, schedule.generated, contract=find_contract(self.scenario, self.mutant))

    @rule()  # type: ignore[untyped-decorator, unused-ignore]
    def act(self) -> None:
        """Apply the next action of the schedule.  Time that the user's rules have taken delays the rest of the schedule."""
        if self._kp_follower.remaining:
            self._kp_follower.apply(self._kp_follower.remaining.popleft())

    def _kp_complete_example(self) -> None:
        while self._kp_follower.remaining:
            self.act()
            run_invariants(self)


def _needs_engine(kind: type[ScenarioMachine], name: str) -> bool:
    """Return True if a member of a subclass takes effect only when Hypothesis's engine creates and runs the machine."""
    if inspect.isfunction(getattr(kind, name, None)):
        require_internals()  # without them, a rule could pass for a plain method and be skipped
    if is_rule_or_invariant(getattr(kind, name, None)):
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
        fail_on_unknown: Fail the test if a property's verdict is `unknown` in any run, even if the scenario waives that.

    Raises:
        ScenarioError: the scenario is malformed, or has no such mutant or budget.
    """
    body = {"scenario": scenario, "mutant": mutant, "budget": budget, "examples": examples, "nemesis": nemesis}
    body |= {"require_sometimes": require_sometimes, "fail_on_unknown": fail_on_unknown}
    body["__module__"] = getattr(scenario, "__module__", "__main__")
    return type(f"{getattr(scenario, '__name__', '')}Machine", (ScenarioMachine,), body)
