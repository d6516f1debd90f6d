"""`Converges` compares the final values of the live hosts, and counts them only if there are several."""

from itertools import product

import pytest

from killpoint.properties import Converges, Incident, Observe, Status

FATES = ("silent", "a", "b", "killed", "restarted")
"""A host reports nothing, or ends with one of two values, or is killed after a report and perhaps restarted."""


def play(fates, *, is_calm):
    monitor = Converges("hash").start()
    for number, fate in enumerate(fates):
        host, index = f"n{number}", 3 * number
        if fate != "silent":
            monitor.feed(Observe(index, 0.0, host, 1, {"hash": fate}))
        if fate in ("killed", "restarted"):
            monitor.feed(Incident(index + 1, 0.0, "kill", host=host))
        if fate == "restarted":
            monitor.feed(Incident(index + 2, 0.0, "restart", host=host))
    if is_calm:
        monitor.feed(Incident(10, 1.0, "calm"))
    return monitor


@pytest.mark.parametrize("is_calm", [True, False])
def test_every_fate_of_three_hosts_has_the_verdict_and_the_count_of_the_model(is_calm):
    for fates in product(FATES, repeat=3):
        monitor = play(fates, is_calm=is_calm)
        values = [fate for fate in fates if fate in ("a", "b")]
        status = Status.INVALID if len(set(fates) - {"silent", "killed"}) > 1 else Status.VALID
        count = len(values) if len(values) > 1 else 0
        expected = (status, count) if is_calm else (Status.UNKNOWN, 0)
        assert (monitor.finish().status, monitor.count_judged().count) == expected, fates
