"""Draw many schedules quickly."""

from killpoint.explore.generate import generate, generate_named


def draw_many(scenario, seed, count):
    """Return `count` timed schedules of the default mix, and two directed ones.  Each of those costs a run."""
    timed = [generate_named(scenario, seed, number, may_direct=False).schedule for number in range(count)]
    return timed + [generate(scenario, seed, number, nemesis="hand-overs") for number in range(2)]
