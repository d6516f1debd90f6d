"""Measure CPU time on a machine whose speed drifts, by taking medians and alternating the compared functions."""

import statistics
import time
from collections.abc import Callable


def measure_cpu[Found](function: Callable[[], Found], repeats: int = 1) -> tuple[float, Found]:
    """Call `function` `repeats` times.  Return the median CPU seconds and the last result."""
    seconds = []
    for _ in range(repeats):
        began = time.process_time()
        found = function()
        seconds.append(time.process_time() - began)
    return statistics.median(seconds), found


def measure_growth(small: Callable[[], object], large: Callable[[], object], repeats: int) -> float:
    """Return the median ratio of the time of `large` to the time of `small`, which is measured before and after each run."""
    ratios = []
    before = _measure_mean(small)
    for _ in range(repeats):
        spent, _found = measure_cpu(large)
        after = _measure_mean(small)
        ratios.append(2 * spent / (before + after))
        before = after
    return statistics.median(ratios)


def _measure_mean(function: Callable[[], object]) -> float:
    """Return the mean CPU seconds of three calls."""
    return measure_cpu(lambda: [function() for _ in range(3)])[0] / 3
