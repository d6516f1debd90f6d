"""Independent faults and calls at random times, spread over the whole system or concentrated on one part of it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from ...sim.fault import AT_ONCE, Fault, draw_from_mix, vary_fault
from ...sim.faults import CompromiseKey
from ...sim.schedule import Action
from ..calibration import choose, log_uniform
from .base import built_in
from .context import Context, scale_to
from .kinds import aim

__all__ = ["poisson", "targeted"]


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
    if swarm.role is None:
        return vary_fault(fault, duration=duration)
    return aim(fault, swarm.role, duration, ctx.place.can_retarget)


@built_in("hosts that send messages, use their disks or pass kill points")
def targeted(ctx: Context) -> Iterator[Action] | None:
    """Hit one role, phase or group of kill points again and again with one or two kinds of fault.

    Protocol bugs need several faults in a row at a few places.  Faults spread over all places hardly ever line up like that.
    """
    random, swarm, roles = ctx.random, ctx.swarm, ctx.cast.roles
    if not swarm.points:
        return None
    swarm.fault_gap = log_uniform(random, 0.04, 0.2)
    swarm.call_gap = log_uniform(random, 0.1, 2.0)
    swarm.ordinal_rate = 1.5
    crashes = ctx.with_tag("crash")
    if crashes and random.random() < 0.6:
        swarm.faults = random.sample(crashes, random.randint(1, len(crashes)))
        swarm.restarts_at_once = random.choice([0.0, 0.5, 1.0])
        _narrow(ctx, 0.8, "sort", ["killpoint"])
    else:
        swarm.faults = random.sample(swarm.faults, min(random.choice([1, 2, 2]), len(swarm.faults)))
    if roles and random.random() < 0.5:
        swarm.role = _narrow(ctx, 1.0, "role", [roles[0], *roles])
        _ignore(ctx, "phase")
        swarm.at_point = 0.9
    else:
        _narrow(ctx, 1.0, "phase", ctx.scenario.phases)
        if random.random() < 0.5:
            _narrow(ctx, 1.0, "role", sorted({point.role for point in swarm.points}))
        else:
            _ignore(ctx, "role")
        swarm.at_point = 0.5
    # Kill points with the same first word, such as "raft-...", belong to one part of the system.
    _narrow(ctx, 0.8, "part", sorted({point.part for point in swarm.points}))
    if random.random() < 0.4:
        swarm.points = [choose(random, swarm.points) for _ in range(random.choice([1, 2, 3]))]
    return iter(poisson.draw(ctx) or ())


def _narrow(ctx: Context, probability: float, field: str, values: Sequence[str]) -> str | None:
    """With the given probability, pick a value and keep only the injection points that have it in `field`.  Return that value."""
    if not values or ctx.random.random() >= probability:
        return None
    value = ctx.random.choice(values)
    ctx.swarm.points = [point for point in ctx.swarm.points if getattr(point, field) == value] or ctx.swarm.points
    return value


def _ignore(ctx: Context, field: str) -> None:
    """Merge the injection points that differ only in `field`."""
    ctx.swarm.points = list(dict.fromkeys(msgspec.structs.replace(point, **{field: ""}) for point in ctx.swarm.points))
