"""Run Hypothesis's shrinker from a known example."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from random import Random
from typing import Any

from hypothesis import Phase, Verbosity, settings
from hypothesis.errors import Flaky

from .internals import (
    Runner,
    encode_failure,
)


def shrink_choices[T](choices: Sequence[object], attempt: Callable[[Any], T | None], keep: Callable[[T], None]) -> None:
    """Search for simpler choices that still fail.

    Args:
        choices: The choices of a failing example.
        attempt: Runs an example that draws from the given source.  Returns its failure, or None.
        keep: Gets the simplest failure, if it is simpler than the first.  It is called even if `attempt` raises an exception.
    """
    failures: dict[bytes, T] = {}

    def test(data: Any) -> None:
        failure = attempt(data)
        if failure is not None:
            failures[encode_failure(data.choices)] = failure

    def fails(result: Any) -> bool:
        return hasattr(result, "choices") and encode_failure(result.choices) in failures  # an example that ran out of choices has none

    chosen = settings(settings.get_profile("default"), database=None, phases=[Phase.shrink], verbosity=Verbosity.quiet)
    runner = Runner(test, settings=chosen, random=Random(0), ignore_limits=True)
    first = runner.cached_test_function(tuple(choices))
    if not fails(first):
        return
    shrinker = runner.new_shrinker(first, fails)
    try:
        with suppress(Flaky):  # a strategy depends on more than the run
            shrinker.shrink()
    finally:
        best = encode_failure(shrinker.shrink_target.choices)
        if best != encode_failure(first.choices):
            keep(failures[best])
