"""The arrays of the compiled stack checker describe their intervals."""

from random import Random

import pytest


@pytest.mark.medium
def test_the_arrays_count_the_starts_and_hold_the_latest_end():
    pytest.importorskip("numba", reason="the extra `fast` is not installed")
    import numpy as np

    from killpoint.properties.linearizability.compiled.sweeps import _build_span_arrays

    random = Random(0)
    for count in range(1, 20):
        lows = [random.randrange(10) for _ in range(count)]
        highs = [random.randint(low, 10) for low in lows]
        order, ends, until = _build_span_arrays.py_func(np.array(lows), np.array(highs), 11)
        assert list(order) == sorted(range(count), key=lows.__getitem__)
        assert list(until) == [sum(low <= moment for low in lows) for moment in range(12)]
        assert ends[1] == max(highs)
