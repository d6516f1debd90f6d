"""Independent faults and calls at random times."""

from collections.abc import Iterator

from ...sim.fault import AT_ONCE, Fault, draw_from_mix, vary_fault
from ...sim.faults import CompromiseKey
from ...sim.schedule import Action
from .base import built_in
from .context import Context, scale_to

__all__ = ["poisson"]


@built_in()
def poisson(ctx: Context) -> Iterator[Action]:
    """Inject faults and call operations at independent random times."""
    ctx.swarm.scale_times(ctx.time_scale)
    return _draw_actions(ctx)


def _draw_actions(ctx: Context) -> Iterator[Action]:
    swarm = ctx.swarm
    fault_rate, call_rate = 1.0 / swarm.fault_gap if swarm.faults else 0.0, 1.0 / swarm.call_gap
    stolen: set[str] = set()
    time = 0.0
    while (time := time + ctx.random.expovariate(fault_rate + call_rate)) <= swarm.span:
        at = round(swarm.start + time, 4)
        if ctx.random.random() * (fault_rate + call_rate) < fault_rate:
            yield ctx.place.anywhere(at, _draw_fault(ctx, stolen), ctx.random)
        else:
            yield ctx.calls.any_call(at, ctx.random)


def _draw_fault(ctx: Context, stolen: set[str]) -> Fault:
    random, swarm = ctx.random, ctx.swarm
    kind = random.choice(swarm.faults)
    fault = draw_from_mix(kind, random, ctx.cast)
    if isinstance(fault, CompromiseKey) and fault.issuer in stolen and len(swarm.faults) > 1:
        # Stealing a key twice adds nothing, so another kind gets the turn.
        fault = draw_from_mix(random.choice([other for other in swarm.faults if other[1] is not kind[1]]), random, ctx.cast)
    if isinstance(fault, CompromiseKey):
        stolen.add(fault.issuer)
    duration = AT_ONCE
    if fault.duration > AT_ONCE:
        own_scale = max(scale_to(ctx._kp_measure_reaction(getattr(fault, "target", ""))), 1.0) / max(ctx.time_scale, 1.0)
        duration = max(round(fault.duration * swarm.duration_scale * own_scale, 4), AT_ONCE)
    if "crash" in fault.tagged() and random.random() < swarm.restarts_at_once:
        duration = AT_ONCE
    return vary_fault(fault, duration=duration)
