"""The Hypothesis strategy that draws numbered schedules, for `strategies.schedules` and the state machines."""

from collections.abc import Callable
from random import Random
from typing import Any

from hypothesis import strategies as st

from ..explore.generate import Generated, generate_named
from ..explore.inspection.arguments import draw_argument
from ..explore.nemeses.base import NemesisLike
from ..properties.history import Value
from ..sim.base.hypothesis_constants import exclude_own_constants
from ..sim.scenario import Scenario
from ..sim.schedule import Noise, drop_needless_keys, pin_choices
from .hypothesis_adapter.strategies import WeightedStrategy

__all__ = ["KEEP", "GeneratedSchedules", "uniform_integers"]

exclude_own_constants()


KEEP = 1 - 2**-24
"""The probability of keeping an action.  The choice exists only so that Hypothesis's shrinker can flip it."""


def uniform_integers() -> st.SearchStrategy[int]:
    """Return a strategy for 48-bit integers that shrink to 0.  `st.integers` favours a few values, which would repeat runs."""
    return st.binary(min_size=6, max_size=6).map(int.from_bytes)


class GeneratedSchedules[T](WeightedStrategy[T]):
    """A strategy that draws a schedule number, generates that schedule, and returns the result of passing it to `wrap`."""

    def __init__(
        self, scenario: type[Scenario], mutant: str | None, budget: str | None, nemesis: str | NemesisLike | None, wrap: Callable[..., T]
    ) -> None:
        super().__init__()
        self._scenario, self._mutant, self._budget, self._nemesis, self._wrap = scenario, mutant, budget, nemesis, wrap

    def __repr__(self) -> str:
        return f"schedules({self._scenario.__name__})"

    def build(self, draw: Callable[..., Any], draw_boolean: Callable[[float], bool]) -> T:
        """Draw the number, then the arguments, then which actions stay."""

        def argument(random: Random, description: object) -> Value:
            return draw(description) if isinstance(description, st.SearchStrategy) else draw_argument(random, description)

        number = draw(uniform_integers())
        schedule, nemeses, *_ = generate_named(
            self._scenario, 0, number, mutant=self._mutant, budget=self._budget, nemesis=self._nemesis, arguments=argument
        )
        noise = schedule.noise if draw_boolean(KEEP) else Noise()
        actions = drop_needless_keys(action for action in pin_choices(schedule.actions) if draw_boolean(KEEP))
        return self._wrap(Generated(schedule.replace(noise=noise, actions=actions), nemeses))
