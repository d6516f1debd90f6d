"""Key theft: make sure that a schedule steals a key.

Most nemeses draw only crashes and partitions, so a mix with many kinds would rarely get to key compromise.
"""

from bisect import bisect_right
from collections.abc import Sequence

from ...sim.fault import draw_from_mix
from ...sim.schedule import Action, Inject
from .base import REWRITE, built_in
from .context import MAX_ACTIONS, Context

__all__ = ["key_theft"]


@built_in("faults.key_compromise() among the faults", REWRITE)
def key_theft(ctx: Context, actions: Sequence[Action]) -> list[Action] | None:
    """Steal a key at a random time, unless the schedule already does."""
    thefts = ctx.with_tag("theft")
    if not thefts:
        return None
    # A theft that waits for an injection point may never happen.
    if any(isinstance(action, Inject) and action.boundary is None and "theft" in action.fault.tagged() for action in actions):
        return list(actions)
    random = ctx.stream("theft")
    kept = list(actions[: MAX_ACTIONS - 1])
    at = round(random.uniform(0.0, kept[-1].at if kept else 1.0), 4)
    kept.insert(bisect_right(kept, at, key=lambda action: action.at), Inject(at, draw_from_mix(random.choice(thefts), random, ctx.cast)))
    return kept
