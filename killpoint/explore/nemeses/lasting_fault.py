"""Runs for `Available`: let the system serve, and then inject one fault that does not end.

The run itself makes the calls that decide (`sim/recovery/availability.py`), so that no shrinker can delete them.
"""

from collections.abc import Callable, Sequence
from math import inf
from random import Random

from ...sim.fault import Fault, draw_from_mix, vary_fault
from ...sim.faults import Partition
from ...sim.recovery import can_last, find_patience, list_promises
from ...sim.schedule import QUORUM_SAFE, Action, Call, Inject, Load, Noise
from ...sim.session import LINGER
from ..calibration import log_uniform
from ..inspection.cost import is_protocol, list_apps
from .base import built_in
from .context import Context
from .director.allowed_faults import AllowedFaults
from .kinds import aim

__all__ = ["can_keep_fault", "lasting_fault"]

_TAGS = ("crash", "halt")

_SAMPLES = 20
"""The draws from each entry of the mix that show which shapes it has."""

_SHAPE_WEIGHTS = {"inbound": 5, "outbound": 2, "bridge": 2}
"""Other faults weigh 1.  These cuts leave their target half alive, and a host that sends but does not hear disturbs the quorum most."""

_AT_LEADER = 0.5
"""The share of faults that hit the first role.  Without roles they hit the first or the last host, which often leads by its name."""

_WARM_UP_CALLS = 12
"""The calls before the fault.  One must succeed, although clients may choose their hosts at random."""

_WARM_UP_FACTORS = (1, 1, 2, 2, 2, 10)
"""The lengths of the warm-up, in units of the time to recover.  The longest suits a slow start that calibration has not seen."""

_WITH_HISTORY, _MOST_EARLIER = 0.4, 3
"""The share of runs with ordinary faults first, and their most.  They move the leader, and leave logs of different lengths."""

_HELD, _HOLD_SECONDS, _HOLD_CALLS = 0.25, (3.0, 150.0), (10, 300)
"""The share of runs in which the fault ages under load before the check, and the ranges.  Some stalls follow a timeout or a full queue."""

_LAGGING = 0.25
"""The share of later runs in which the quorum needs hosts that had fallen behind."""
_MISSED_CALLS = 40
"""The calls that those hosts miss.  That passes the low thresholds for a snapshot that tests set."""


def can_keep_fault(ctx: Context) -> bool:
    """Return True if the scenario promises availability, and the budget lets a run check that."""
    return bool(list_promises(ctx.scenario.mutant(ctx.header.mutant))) and (ctx.budget_is_free or ctx.header.budget == QUORUM_SAFE)


@built_in("`Available()` in `liveness`, and kills, pauses or partitions")
def lasting_fault(ctx: Context) -> list[Action] | None:
    """Keep one kill, pause or partition for good, and demand that the other hosts serve."""
    scenario = ctx.scenario.mutant(ctx.header.mutant)
    if not can_keep_fault(ctx):
        return None
    random = ctx.stream("lasting fault")
    patience = find_patience(list_promises(scenario)[0], scenario)
    # A short search has few of these runs, so the first two are the decisive ones: a deaf leader, and then followers that lag.
    is_lagging = ctx.earlier == 1 or (ctx.earlier > 1 and random.random() < _LAGGING)
    lagging = ctx.hosts[len(ctx.hosts) - scenario.survives() :] if is_lagging and ctx.has_calls else ()
    if lagging:
        fault = _draw_lasting(ctx, random, patience, lambda: _choose_follower(ctx), preferred="")
    elif ctx.earlier == 0:
        fault = _draw_lasting(ctx, random, patience, lambda: (*ctx.cast.roles, *ctx.hosts)[0], preferred="inbound")
    else:
        fault = _draw_lasting(ctx, random, patience, lambda: _draw_target(ctx, random))
    if fault is None and getattr(ctx.scenario, "chosen_faults", False):
        return None
    ctx.header = ctx.header.replace(keeps_fault=True, budget=QUORUM_SAFE, noise=Noise(tasks=ctx.header.noise.tasks))
    recovery = max(scenario.calm, 2 * (ctx.election_seconds or 0.0), LINGER)
    at = recovery * random.choice(_WARM_UP_FACTORS)
    actions: list[Action] = [*_draw_calls(ctx, random, at / 2, at, _WARM_UP_CALLS)]
    if fault is None:  # the run then reports that the declaration leaves nothing to check
        return actions
    if lagging:
        at = _add_lag(ctx, random, actions, lagging, at, recovery)
    elif ctx.earlier > 0 and random.random() < _WITH_HISTORY:
        at = _add_history(ctx, random, actions, at, recovery)
        if not set(fault._kp_list_targets()).isdisjoint(ctx.cast.roles):  # during an election, no host has the role
            at += recovery / 2
    if ctx.contract.fit(Inject(at, fault), ctx.contract.enforce(actions)) is None:  # limited faults must stay apart
        at *= 2
    actions.append(Inject(round(at, 4), fault))
    if ctx.has_calls and random.random() < _HELD:
        actions.append(_draw_load(ctx, random, at, ((fault.duration or inf) - patience - LINGER) / 2))
    return actions


def _draw_lasting(ctx: Context, random: Random, patience: float, target: Callable[[], str], preferred: str | None = None) -> Fault | None:
    """Return a declared fault that may outlast the patience, or None.  It has the `preferred` shape if the mix allows that."""
    by_shape: dict[tuple[str, str], Fault] = {}
    for kind in ctx.with_tag(*_TAGS) * _SAMPLES:
        drawn = aim(draw_from_mix(kind, random, ctx.cast), target(), 0.0, ctx.place.can_retarget)
        if isinstance(drawn, Partition) and not can_last(drawn, ctx.clients):
            drawn = vary_fault(drawn, system=True, outsiders=False, clients=False)
        fitted = ctx.contract.fit(Inject(0.0, drawn))
        if fitted is None or not can_last(fitted.fault, ctx.clients):
            continue
        shape = getattr(fitted.fault, "shape", "")
        leaves_quorum = shape != "majorities-ring" and set(fitted.fault._kp_list_targets()).isdisjoint(ctx.cast.outsiders)
        if leaves_quorum and (fitted.fault.duration or inf) > patience + LINGER:
            by_shape.setdefault((fitted.fault.kind(), shape), fitted.fault)
    if not by_shape:
        return None
    by_shape = {key: fault for key, fault in by_shape.items() if key[1] == preferred} or by_shape
    weights = [_SHAPE_WEIGHTS.get(shape, 1) for _, shape in by_shape]
    return random.choices(list(by_shape.values()), weights)[0]


def _draw_target(ctx: Context, random: Random) -> str:
    if random.random() >= _AT_LEADER:
        return random.choice(ctx.hosts)
    if ctx.cast.roles:
        return ctx.leader
    return random.choice((ctx.hosts[0], ctx.hosts[0], ctx.hosts[-1]))


def _choose_follower(ctx: Context) -> str:
    """Return a target that is unlikely to lead.  A new leader would restart the repair of lagging hosts."""
    if len(ctx.cast.roles) > 1:
        return ctx.cast.roles[1]
    return ctx.hosts[(len(ctx.hosts) - 1) // 2]


def _add_lag(ctx: Context, random: Random, actions: list[Action], hosts: Sequence[str], at: float, recovery: float) -> float:
    """Append an outage of the hosts under load from `at` on.  Return the time at which they should have caught up."""
    allowed, seconds = AllowedFaults(ctx.kinds, ctx.cast, random), round(2 * recovery, 3)
    if allowed.can_split(hosts):
        actions.append(Inject(round(at, 4), Partition(target=hosts[0], companions=tuple(hosts[1:]), duration=seconds)))
    else:
        faults = [allowed.draw_for(host, "crash", seconds) for host in hosts]
        actions += [Inject(round(at, 4), fault) for fault in faults if fault is not None]
    pattern = _draw_calls(ctx, random, at, at, _WARM_UP_CALLS)
    actions.append(Load.repeat(round(at, 4), pattern, _MISSED_CALLS, round(0.8 * seconds / _MISSED_CALLS, 4)))
    if ctx.earlier == 1:  # the first values of settings are the simplest, and seldom make a host fall far behind
        ctx.header = ctx.header.replace(settings={name: values[-1] for name, values in ctx.scenario.settings.items()})
    return at + seconds + 2 * recovery


def _draw_calls(ctx: Context, random: Random, start: float, end: float, count: int) -> list[Call]:
    times = sorted(random.uniform(start, end) for _ in range(count))
    return [ctx.calls.any_call(round(time, 4), random) for time in times]


def _add_history(ctx: Context, random: Random, actions: list[Action], at: float, recovery: float) -> float:
    """Append ordinary faults with calls from `at` on.  Return the time for the lasting fault."""
    latest = at + ctx.calibration.most_seconds
    for _ in range(random.randint(1, _MOST_EARLIER)):
        if at > latest:
            break
        drawn = draw_from_mix(random.choice(ctx.with_tag(*_TAGS)), random, ctx.cast)
        duration = round(recovery * random.uniform(0.1, 2.0), 3)
        actions.append(Inject(round(at, 4), aim(drawn, _draw_target(ctx, random), duration, ctx.place.can_retarget)))
        actions += _draw_calls(ctx, random, at, at + duration, _WARM_UP_CALLS // 2)
        at += duration + recovery * log_uniform(random, 0.01, 1.0)
        if "crash" in drawn.tagged():  # a host that is still recovering does not count for the quorum
            at += recovery
    return at


def _draw_load(ctx: Context, random: Random, at: float, most_seconds: float) -> Load:
    seconds = min(log_uniform(random, *_HOLD_SECONDS), most_seconds, ctx.calibration.most_seconds)
    count = round(log_uniform(random, *_HOLD_CALLS))
    if not is_protocol(ctx.scenario) or list_apps(ctx.scenario):  # their calls are expensive
        count = min(_HOLD_CALLS)
    pattern = _draw_calls(ctx, random, at, at, min(_HOLD_CALLS))
    return Load.repeat(round(at, 4), pattern, count, max(round(seconds / count, 3), 0.001))
