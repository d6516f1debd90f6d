"""Crash an app while it creates its files.

An application creates its folders, keys and tables once, before the first request.  Other faults come too late for that code.
"""

from __future__ import annotations

from ...sim.fault import draw_from_mix
from ...sim.faults import Kill, PowerLoss
from ...sim.schedule import Action, Boundary, Inject
from ..inspection.cost import list_apps
from .base import BACKGROUND, built_in
from .context import Context
from .kinds import aim

__all__ = ["first_start"]

_DOWNTIME = 0.02
"""Seconds until the restart.  It is short, so that the rest of the schedule still tests something."""


@built_in("kills or power losses, and an app that changes files when it first starts", BACKGROUND)
def first_start(ctx: Context) -> list[Action] | None:
    """Crash an app at one of the disk operations before its first message."""
    apps = list_apps(ctx.scenario)
    kinds = ctx.with_tag("crash")
    if ctx.calibrating or not apps or not kinds:
        return None
    changes = [(host, ordinal) for host, ordinal in ctx.calibration.first_changes if host in apps]
    if not changes:
        return None
    random = ctx.stream("first start")
    host, ordinal = random.choice(changes)
    drawn = [draw_from_mix(kind, random, ctx.cast) for kind in kinds]
    aimed = [aim(fault, host, _DOWNTIME, ctx.place.can_retarget) for fault in drawn]
    crashes = [fault for fault in aimed if isinstance(fault, Kill | PowerLoss) and fault.target == host]
    if not crashes:
        return None
    if len(ctx.hosts) < 3:  # no minority can be impaired
        ctx.unlimited()
    return [Inject(0.0, random.choice(crashes), Boundary(host, "disk", ordinal))]
