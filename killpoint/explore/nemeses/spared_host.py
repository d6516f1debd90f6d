"""Keep one host running through a schedule, because a restart repairs whatever an earlier fault has broken in its memory."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from ...sim.fault import vary_fault
from ...sim.schedule import Action, Inject
from .base import REWRITE, built_in
from .context import Context
from .poisson import poisson, targeted

__all__ = ["has_independent_faults", "spared_host"]


def has_independent_faults(ctx: Context) -> bool:
    """Return True unless the main nemesis plays a sequence, which needs each of its faults on the chosen host."""
    return poisson.name in ctx.used or targeted.name in ctx.used


@built_in("several hosts, and a fault tagged crash or restart", REWRITE)
def spared_host(ctx: Context, actions: Sequence[Action]) -> list[Action] | None:
    """Drop the aimed faults that could restart one host, and move the random ones to the other hosts."""
    if len(ctx.hosts) + len(ctx.cast.outsiders) < 2 or not ctx.with_tag("crash", "restart"):
        return None
    random = ctx.stream("spared host")
    _spared, *others = random.sample(ctx.hosts, len(ctx.hosts))

    def is_harmless(action: Inject) -> bool:
        return getattr(action.fault, "target", None) in (*others, *ctx.cast.outsiders) and ctx.contract.allows_target(action)

    may_move = bool(others) and has_independent_faults(ctx)
    kept = []
    for action in actions:
        if not isinstance(action, Inject) or action.fault.tagged().isdisjoint(("crash", "restart")) or is_harmless(action):
            kept.append(action)
        elif may_move and action.boundary is None and ctx.place.can_retarget(action.fault):
            moved = replace(action, fault=vary_fault(action.fault, target=random.choice(others)))
            if is_harmless(moved):
                kept.append(moved)
    return kept
