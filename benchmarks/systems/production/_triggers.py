"""Builders for the trigger schedules."""

from killpoint import Schedule
from killpoint.sim.schedule import Load


def put(at, count=1, *, key="k1", gap=0.02, fresh_keys=False):
    """Return an action that writes `count` times."""
    return Load(at, "c1", "put", {"key": key, "value": 1}, count, gap, fresh_keys=fresh_keys)


def make_schedule(scenario, *actions, **fields):
    """Return a schedule without noise."""
    return Schedule(scenario, seed=0, actions=actions, **fields)
