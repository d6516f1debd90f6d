"""Draw operation arguments from sequences, and from pools of examples of Hypothesis strategies."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random

from ...properties.history import Value
from ...sim.noise import keyed_integer
from ...sim.scenario import Unique
from ...sim.scenario.argument_pools import POOL, argument_pool
from ...sim.scenario.placeholders import fill

__all__ = ["POOL", "ArgumentDrawer", "argument_drawer", "argument_pool", "draw_argument", "draw_value"]

SCHEDULES_PER_POOL = 250
"""A campaign collects new pools after this many schedules, so that a long one is not limited to `POOL` values."""


def draw_argument(random: Random, description: object, pool_seed: int = 0) -> Value:
    """Draw one value from a sequence, or from the cached examples of a Hypothesis strategy.  It may hold placeholders."""
    if isinstance(description, Sequence) and not isinstance(description, str):
        return random.choice(description)
    return random.choice(argument_pool(description, pool_seed))


def draw_value(random: Random, source: object, numbers: Iterator[int]) -> Value:
    """Draw an argument from any source, and fill in its placeholders with the next numbers and the first few keys."""
    template = source if isinstance(source, Unique) else draw_argument(random, source)
    return fill(template, numbers, random.choice)


@dataclass(frozen=True)
class ArgumentDrawer:
    """Draws arguments, with the examples of strategies that belong to one seed."""

    pool_seed: int

    def __call__(self, random: Random, description: object) -> Value:
        """Draw one value."""
        return draw_argument(random, description, self.pool_seed)


def argument_drawer(seed: int, number: int) -> ArgumentDrawer:
    """Return `draw_argument`, bound to the pools of example values that schedule `number` of this seed uses."""
    block = number // SCHEDULES_PER_POOL
    return ArgumentDrawer(keyed_integer(seed, "pool", block) if seed or block else 0)
