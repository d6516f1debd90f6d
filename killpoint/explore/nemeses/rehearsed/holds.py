"""Choose a fault that holds one message, one sync or one thread while later ones pass, within the scenario's limits.

`Hold` would stop the later messages too.  A `Delay` that lasts for an instant affects only that instant's messages, and the later bytes of
their connections.  A loss or a partition does the same to TCP, which retransmits some time after the fault has ended.
"""

from ....sim.fault import Fault, vary_fault
from ....sim.faults import Delay, Hold, Loss, Partition, Pause, Preemption, Reorder, SlowDisk
from ....sim.noise import LATENCY
from ....sim.schedule import Inject, Place
from ..context import Context
from ..late_messages import MOST
from .rehearsal import Rehearsal, Site, sample_faults

__all__ = [
    "INSTANT",
    "MARGIN",
    "can_hold_back",
    "draw_delay",
    "draw_loss",
    "fit_hold",
    "hold_sync",
    "hold_thread",
    "is_held_at_site",
    "prolong",
]

INSTANT = LATENCY / 10
"""The duration of the fault that delays a message.  It ends before any reply is sent."""
MARGIN = LATENCY / 4
"""The seconds by which a hold that is injected by time precedes its step."""
_MOST_DRAWN = 1.0
"""The most seconds of a `Reorder` or a `SlowDisk`.  Their mixes promise that."""
_THREAD_SECONDS = 0.05
"""The longest random preemption.  A longer one could break a program whose mix has no pauses."""


def hold_thread(host: str, place: Place, hit: int) -> Preemption:
    """Return a fault that holds a thread beside a call that releases the GIL, so that it can stop there in a package too."""
    in_package = place.is_in_package
    return Preemption(host, place.file, place.line, _THREAD_SECONDS, hit, place.call, free_threaded=in_package, under_lock=in_package)


def hold_sync(rehearsal: Rehearsal, host: str, seconds: float) -> SlowDisk | None:
    """Return a fault that slows the next disk operation of a host by up to `seconds`, or None if the scenario allows none."""
    ctx = rehearsal.ctx
    if host not in ctx.hosts or host in rehearsal.servers:
        return None
    if any(isinstance(each, SlowDisk) for each in rehearsal.list_faults(host)):
        return SlowDisk(target=host, seconds=seconds, duration=INSTANT)
    if ctx.adds_faults:
        return SlowDisk(target=host, seconds=round(min(seconds, ctx.scenario.calm / 3), 4), duration=INSTANT)
    return None


def is_held_at_site(rehearsal: Rehearsal, site: Site) -> bool:
    """Return True if a hold can begin at a site itself.

    An in-process disk takes its time before the operation's own site, so its fault must begin at the host's previous one.  That is too
    late if another task has passed a site since the sync began.  The caller must therefore check that the sync has not passed.
    """
    return site.event == "send" or rehearsal.run.world.machines[site.host].processes is not None


def fit_hold(ctx: Context, fault: Fault | None) -> Fault | None:
    """Return a hold within the limits of the mix, or None if they spare its host."""
    if fault is None:
        return None
    if isinstance(fault, Reorder | SlowDisk):
        fault = vary_fault(fault, seconds=min(fault.seconds, _MOST_DRAWN))
    fitted = ctx.contract.fit(Inject(0.0, fault))
    if fitted is None or fitted.fault._kp_list_targets() != fault._kp_list_targets():
        return None
    return fitted.fault


def prolong(fault: Fault, seconds: float) -> Fault:
    """Return a fault that is still active for a hit after this many seconds."""
    return fault if seconds < INSTANT / 2 else vary_fault(fault, duration=round(fault.duration + seconds + MARGIN, 5))


def can_hold_back(ctx: Context) -> bool:
    """Return True if a fault may make one message later than the next."""
    return _may_add_delay(ctx) or any(isinstance(fault, Delay | Reorder | Loss | Partition) for fault in sample_faults(ctx))


def _may_add_delay(ctx: Context) -> bool:
    return ctx.adds_faults and ctx.allows(Delay)


def draw_delay(rehearsal: Rehearsal, request: Site, seconds: float) -> Delay | Reorder | None:
    """Return a fault that delays a request by up to `seconds`, or None if the scenario allows none."""
    ctx = rehearsal.ctx
    faults = _list_faults(rehearsal, request)
    remaining = rehearsal.duration - rehearsal.run.world.now  # the request must arrive before the recovery phase
    seconds = round(min(seconds, remaining, _find_longest_delay(ctx, faults, seconds)), 4)
    target = request.peer if request.peer in ctx.hosts else request.host
    return _make_delay(ctx, faults, target, seconds)


def _make_delay(ctx: Context, faults: list[Fault], target: str, seconds: float) -> Delay | Reorder | None:
    if seconds <= 0:
        return None
    for fault in faults:
        if isinstance(fault, Delay):
            return vary_fault(fault, seconds=seconds, jitter=0.0, duration=INSTANT)
    for fault in faults:
        if isinstance(fault, Reorder):
            return vary_fault(fault, seconds=seconds, rate=1.0, duration=INSTANT)
    if target not in ctx.hosts or not _may_add_delay(ctx):
        return None
    return Delay(target=target, seconds=seconds, duration=INSTANT)


def _find_longest_delay(ctx: Context, faults: list[Fault], wanted: float) -> float:
    """Return the seconds for which these faults may stall a message.  If none does that, return the limit of `late_messages`."""
    stalls = {type(fault): fault for fault in faults if isinstance(fault, Delay | Reorder | Loss | Hold | Partition | Pause)}
    fitted = [ctx.contract.fit(Inject(0.0, vary_fault(fault, duration=wanted))) for fault in stalls.values()]
    undeclared = min(MOST * ctx.time_scale, ctx.scenario.calm / 3)
    return max((action.fault.duration for action in fitted if action is not None), default=undeclared)


def draw_loss(rehearsal: Rehearsal, request: Site, seconds: float) -> Fault | None:
    """Return a fault that drops a request for `seconds`, or None if the mix has none."""
    faults = rehearsal.list_cuts(request)
    faults += [vary_fault(fault, rate=1.0) for fault in _list_faults(rehearsal, request) if isinstance(fault, Loss)]
    if not faults:
        return None
    return vary_fault(rehearsal.ctx.random.choice(faults), duration=round(seconds, 5))


def _list_faults(rehearsal: Rehearsal, request: Site) -> list[Fault]:
    return rehearsal.list_faults(request.peer) + rehearsal.list_faults(request.host)
