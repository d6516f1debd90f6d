"""Check a shrunk argument against its source in `@operation`."""

from ...properties.history import Value
from ...sim.scenario import Unique, any_key
from ...sim.scenario.argument_pools import argument_pool
from ...sim.scenario.keys import is_pool
from ...sim.scenario.placeholders import matches

__all__ = ["can_yield"]

POOLS = 10
"""The pools of a strategy's examples in which a shorter value is looked up.  Collecting them takes about a second, once."""


def can_yield(source: object, value: Value) -> bool:
    """Return True if the source is known to yield the value."""
    if isinstance(source, Unique) or source is any_key:
        return matches(source, value)
    if is_pool(source):
        return any(matches(template, value) for template in source)
    return any(matches(template, value) for seed in range(POOLS) for template in argument_pool(source, seed))
