"""Transaction races: round after round, a few transactions meet on two keys that do not exist yet.

A store creates a key with other code than it updates one, and a read of a missing key has no row to lock.  Each key is created only once,
so calls at independent times seldom race for that.
"""

from collections.abc import Iterator

from ...sim.schedule import Action
from ..calibration import log_uniform
from .base import built_in
from .context import MAX_ACTIONS, Context

__all__ = ["transaction_races"]

_MOST_RIVALS = 4
"""With more transactions in a round, most of them would find both keys written."""


@built_in("two clients, and a write with `any_key` inside an argument, as from `transactions()`")
def transaction_races(ctx: Context) -> Iterator[Action] | None:
    """Let a few transactions at a time overlap on two new keys, while some of their messages are late."""
    if len(ctx.clients) < 2 or not ctx.calls.keys.writes_nested:
        return None
    # Rare and long delays let whole transactions fit between two statements of another one.  Equal delays would slow all alike.
    ctx.set_noise(latency=0.0, loss=0.0, tcp=0.0, disk=0.0, reorder=round(log_uniform(ctx.random, 0.08, 0.25), 4))
    rivals = min(len(ctx.clients), _MOST_RIVALS)
    width = log_uniform(ctx.random, 0.015, 0.04)
    gap = 5 * width  # a round usually ends before the next one, since a busy client skips its call
    rounds = MAX_ACTIONS // rivals
    ctx.swarm.span = rounds * gap
    return _draw_rounds(ctx, [ctx.swarm.start + number * gap for number in range(rounds)], rivals, width)


def _draw_rounds(ctx: Context, starts: list[float], rivals: int, width: float) -> Iterator[Action]:
    for start in starts:
        ctx.calls.keys.begin_pair()
        times = sorted(start + ctx.random.uniform(0.0, width) for _ in range(rivals))
        for at, client in zip(times, ctx.random.sample(ctx.clients, rivals), strict=True):
            yield ctx.call(at, client=client)
