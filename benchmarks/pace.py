"""Measure CPU time on a machine whose speed drifts, by taking medians and alternating the compared functions."""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable
from typing import TypeVar

__all__ = ["growth", "timed"]

Found = TypeVar("Found")


def timed(function: Callable[[], Found], repeats: int) -> tuple[float, Found]:
    """Call `function` `repeats` times.  Return the median CPU seconds and the last result."""
    seconds = []
    for _ in range(repeats):
        spent, found = _spent(function)
        seconds.append(spent)
    return statistics.median(seconds), found


def growth(small: Callable[[], object], large: Callable[[], object], repeats: int) -> float:
    """Return the median ratio of the time of `large` to the time of `small`, which is measured before and after each run."""
    ratios = []
    before = _mean_of_three(small)
    for _ in range(repeats):
        spent, _found = _spent(large)
        after = _mean_of_three(small)
        ratios.append(2 * spent / (before + after))
        before = after
    return statistics.median(ratios)


def _mean_of_three(function: Callable[[], object]) -> float:
    """Return the mean CPU seconds of three calls."""
    return _spent(lambda: [function() for _ in range(3)])[0] / 3


def _spent(function: Callable[[], Found]) -> tuple[float, Found]:
    began = time.process_time()
    found = function()
    return time.process_time() - began, found
