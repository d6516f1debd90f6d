"""Turn partitions into holds, so that hosts receive stale messages."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from ...sim.faults import Hold, Partition
from ...sim.schedule import Action, Inject
from .base import REWRITE, built_in
from .context import Context

__all__ = ["held_messages"]


@built_in("partitions", REWRITE)
def held_messages(ctx: Context, actions: Sequence[Action]) -> list[Action] | None:
    """Let partitions deliver their messages when they end, instead of dropping them."""
    random = ctx.stream("held")
    share = random.choice([0.5, 1.0])
    changed = list(actions)
    for place, action in enumerate(actions):
        if isinstance(action, Inject) and isinstance(action.fault, Partition) and random.random() < share:
            changed[place] = replace(action, fault=Hold(target=action.fault.target, duration=action.fault.duration))
    return changed if changed != list(actions) else None
