"""Count the real seconds that hosts with real processes take, for the summary of a slow search.  No run depends on them."""

from __future__ import annotations

from collections import defaultdict
from time import perf_counter

__all__ = ["REQUESTS", "SERVERS", "STARTS", "add_cost", "read_clock", "take_costs"]

STARTS, REQUESTS, SERVERS = "starts", "requests", "servers"

read_clock = perf_counter

_seconds: defaultdict[str, float] = defaultdict(float)


def add_cost(kind: str, began: float) -> None:
    """Count the time since `began`, which is a result of `read_clock`."""
    _seconds[kind] += read_clock() - began


def take_costs() -> dict[str, float]:
    """Return the seconds by kind that this process has counted since the previous call."""
    taken = dict(_seconds)
    _seconds.clear()
    return taken
