"""Keep one host running through a schedule, because a restart repairs whatever an earlier fault has broken in its memory."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from ...sim.fault import vary_fault
from ...sim.schedule import Action, Inject
from .base import REWRITE, built_in
from .context import Context

__all__ = ["spared_host"]


@built_in("several hosts, and a fault tagged crash or restart", REWRITE)
def spared_host(ctx: Context, actions: Sequence[Action]) -> list[Action] | None:
    """Move the faults that could restart one host to the other hosts, or else drop them."""
    if len(ctx.hosts) + len(ctx.cast.outsiders) < 2 or not ctx.with_tag("crash", "restart"):
        return None
    random = ctx.stream("spared host")
    _spared, *others = random.sample(ctx.hosts, len(ctx.hosts))

    def is_harmless(action: Inject) -> bool:
        return getattr(action.fault, "target", None) in (*others, *ctx.cast.outsiders) and ctx.contract.allows_target(action)

    kept = []
    for action in actions:
        if not isinstance(action, Inject) or action.fault.tagged().isdisjoint(("crash", "restart")) or is_harmless(action):
            kept.append(action)
        elif others and ctx.place.can_retarget(action.fault):
            moved = replace(action, fault=vary_fault(action.fault, target=random.choice(others)))
            if is_harmless(moved):
                kept.append(moved)
    return kept
