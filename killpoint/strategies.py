"""Hypothesis strategies for use with `@given`.

For example::

    @settings(deadline=None)
    @given(schedules(Store))
    def test_store(schedule):
        run = Cluster.from_schedule(Store, schedule).finish()
        assert all(row["outcome"] != "fail" for row in run.operations)
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any, TypeVar

from hypothesis import strategies as st

from .explore.arguments import draw_argument
from .explore.catalog import reference_to
from .explore.generate import Generated, check_nemesis, generate_named
from .explore.nemeses.base import NemesisLike
from .properties.history import Value
from .sim.execution.validation import first_scenario_problem
from .sim.scenario import Scenario, ScenarioError
from .sim.schedule import Noise, Schedule
from .testing.hypothesis_adapter import WeightedStrategy

__all__ = ["schedules"]

_T = TypeVar("_T")

_KEEP = 1 - 2**-24
"""The probability of keeping an action.  The choice exists only so that Hypothesis's shrinker can flip it."""


def schedules(
    scenario: type[Scenario], *, mutant: str | None = None, budget: str | None = None, nemesis: str | NemesisLike | None = None
) -> st.SearchStrategy[Schedule]:
    """Return a strategy for the schedules that `killpoint explore` draws.

    Hypothesis draws the arguments of operations from their own strategies.  It shrinks a schedule by dropping actions and noise, and by
    simplifying those arguments.

    Args:
        scenario: The scenario class.
        mutant: The name of a planted bug.
        budget: `"quorum-safe"` or `"unlimited"`.  Each schedule draws one by default.
        nemesis: A nemesis, or names separated by commas, instead of the scenario's.

    Raises:
        ScenarioError: the scenario is malformed, or has no such mutant or nemesis.
    """
    problem = first_scenario_problem(scenario.mutant(mutant))
    if problem is not None:
        raise ScenarioError(problem)
    check_nemesis(scenario, nemesis if isinstance(nemesis, str) else None, mutant=mutant)
    reference = reference_to(scenario)
    return GeneratedSchedules(scenario, mutant, budget, nemesis, lambda generated, **_: generated.schedule.replace(scenario=reference))


def uniform_integers() -> st.SearchStrategy[int]:
    """Return a strategy for 48-bit integers that shrink to 0.  `st.integers` favours a few values, which would repeat runs."""
    return st.binary(min_size=6, max_size=6).map(int.from_bytes)


class GeneratedSchedules(WeightedStrategy[_T]):
    """A strategy that draws a schedule number, generates that schedule, and returns the result of passing it to `wrap`."""

    def __init__(
        self, scenario: type[Scenario], mutant: str | None, budget: str | None, nemesis: str | NemesisLike | None, wrap: Callable[..., _T]
    ) -> None:
        super().__init__()
        self._scenario, self._mutant, self._budget, self._nemesis, self._wrap = scenario, mutant, budget, nemesis, wrap

    def __repr__(self) -> str:
        return f"schedules({self._scenario.__name__})"

    def build(self, draw: Callable[..., Any], draw_boolean: Callable[[float], bool]) -> _T:
        """Draw the number, then the arguments, then which actions stay."""

        def argument(random: Random, description: object) -> Value:
            return draw(description) if isinstance(description, st.SearchStrategy) else draw_argument(random, description)

        number = draw(uniform_integers())
        schedule, nemeses = generate_named(
            self._scenario, 0, number, mutant=self._mutant, budget=self._budget, nemesis=self._nemesis, arguments=argument
        )
        noise = schedule.noise if draw_boolean(_KEEP) else Noise()
        actions = tuple(action for action in schedule.actions if draw_boolean(_KEEP))
        return self._wrap(Generated(schedule.replace(noise=noise, actions=actions), nemeses), simplest=not number)
