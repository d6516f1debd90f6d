"""Draw operation arguments from Hypothesis strategies outside of a Hypothesis test.

A strategy can only be drawn from inside a running test.  So a test with a fixed seed collects a pool of examples, and schedules pick from
that pool.  Its values depend on the version of Hypothesis.  Saved schedules carry their arguments, so they do not depend on the pool.
Only a secret is stored as its position in `list_choices`.
"""

import json
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import lru_cache
from typing import TYPE_CHECKING

from ...properties.history import Value
from ...properties.values import StoreError, to_json
from ...properties.values.snapshots import take_template
from ..base.hypothesis_constants import exclude_own_constants
from . import ScenarioError

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

__all__ = ["POOL", "argument_pool", "list_choices"]

POOL = 100
"""Examples in a pool."""


def argument_pool(strategy: object, seed: int = 0) -> list[Value]:
    """Return examples of a strategy, simple ones among them.  The first call for a strategy and seed takes about 50 ms.

    Raises:
        ScenarioError: it is not a valid Hypothesis strategy.
    """
    from hypothesis.errors import InvalidArgument  # noqa: PLC0415
    from hypothesis.strategies import SearchStrategy  # noqa: PLC0415  # half a second that only scenarios with strategies pay

    if not isinstance(strategy, SearchStrategy):
        use = "use a Hypothesis strategy, a list of values, or `unique`"
        raise ScenarioError(f"cannot draw an argument from {strategy!r}: {use}")
    try:
        return _cached_pool(strategy, seed)
    except InvalidArgument as error:
        use = "a strategy takes `unique` and `any_key` as st.just(unique) and st.just(any_key)"
        raise ScenarioError(f"cannot draw an argument from a strategy: {error} ({use})") from error


def list_choices(source: object) -> list[Value]:
    """Return the values that an argument or a setting lists.  A strategy lists them if it has fewer than `POOL`, as `st.just` has.

    A strategy's values are sorted by their JSON, because the order of a pool depends on the version of Hypothesis.
    """
    if isinstance(source, list | tuple):
        return list(source)
    try:
        pool = argument_pool(source)
    except ScenarioError:
        return []
    values = {}
    for value in pool if len(pool) < POOL else ():
        with suppress(StoreError):
            values[json.dumps(to_json(value))] = value
    return [values[text] for text in sorted(values)]


@lru_cache(maxsize=256)
def _cached_pool(strategy: SearchStrategy[Value], seed: int) -> list[Value]:
    from hypothesis import currently_in_test_context  # noqa: PLC0415

    if not currently_in_test_context():
        return _collect(strategy, seed)
    # Hypothesis refuses a test within a test, and keeps that state per thread.
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(_collect, strategy, seed).result()


def _collect(strategy: SearchStrategy[Value], pool_seed: int) -> list[Value]:
    from hypothesis import HealthCheck, Phase, Verbosity, given, seed, settings  # noqa: PLC0415

    exclude_own_constants()
    values: list[Value] = []

    # The parent is given so that the user's profile cannot change the pool.
    @seed(pool_seed)
    @settings(
        settings.get_profile("default"),
        max_examples=POOL,
        database=None,
        phases=[Phase.generate],
        deadline=None,
        verbosity=Verbosity.quiet,
        suppress_health_check=list(HealthCheck),
    )
    @given(strategy)
    def collect(value: Value) -> None:
        values.append(take_template(value))

    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        collect()
    return values
