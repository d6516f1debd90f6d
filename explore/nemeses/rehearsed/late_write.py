"""Let an abandoned write arrive after the next one.

A cancellation or a timeout ends a call, but not the requests that it has sent.  A round counts the requests of one write, and holds back one
request of a second write until its caller has given up.  It then writes the same key again, lets the request arrive, and reads.

`Hold` would stop the newer write too.  A `Delay` that lasts for an instant affects only that instant's messages, and the later bytes of
their connections.  A loss or a partition does the same to TCP, which retransmits some time after the fault has ended.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from inspect import iscoroutinefunction

from ....sim.fault import Fault, vary_fault
from ....sim.faults import Cancellation, Delay, Hold, Loss, Partition, Pause, Reorder
from ....sim.noise import LATENCY
from ....sim.schedule import Boundary, Inject
from ..context import Context
from ..late_messages import MOST
from .rehearsal import CLIENT, Rehearsal, Site, sample_faults

__all__ = ["can_hold_back", "play_late_writes"]

_INSTANT = LATENCY / 10
"""The duration of the fault that delays a request.  It ends before any reply is sent."""
_IDLE = 0.5
"""The seconds for which the system is watched without calls, to recognize heartbeats and polls."""
_RECONNECTION = 20 * LATENCY
"""The seconds that a write may need beyond the rehearsed one, to open a connection and log in."""
_RETRANSMISSION = 1.0
"""The most seconds until TCP first sends a lost segment again."""
_OVERTAKING = 2, 4, 16
"""The time for the newer write, in durations of a write.  The longer ones allow for a pause before a retry."""
_CANCELLED = 0.7
"""The share of writes that are cancelled, if the mix allows that.  The others time out, which takes longer."""
_LAST_REQUEST = 0.4
"""The extra share of a write's last request, which is usually the one that takes effect."""
_SAME_CLIENT = 0.7
"""The share of rounds in which one client makes all calls.  Many systems promise an order only within a session."""


def can_hold_back(ctx: Context) -> bool:
    """Return True if a fault may make one message later than the next."""
    return _may_add_delay(ctx) or any(isinstance(fault, Delay | Reorder | Loss | Partition) for fault in sample_faults(ctx))


def _may_add_delay(ctx: Context) -> bool:
    return ctx.adds_faults and ctx.allows(Delay)


def play_late_writes(rehearsal: Rehearsal, rounds: int) -> None:
    """Hold back a request of each of `rounds` writes."""
    rehearsal.await_service()
    rehearsal.watch(_IDLE)
    rehearsal.record()
    rehearsal.watch(_IDLE)
    idle = set(rehearsal.record())
    for _ in range(rounds):
        if not rehearsal.run.is_over:
            _Round(rehearsal, idle).play()


class _Round:
    """One late write.  `idle` has the sites that hosts reach without calls."""

    def __init__(self, rehearsal: Rehearsal, idle: set[Site]) -> None:
        self._rehearsal = rehearsal
        self._ctx = rehearsal.ctx
        self._run = rehearsal.run
        self._idle = idle
        self._arrival = 0.0
        """The virtual time by which the held request has arrived."""

    def play(self) -> None:
        """Rehearse a write, abandon the next, overtake it and read."""
        rehearsal, random, world = self._rehearsal, self._ctx.random, self._run.world
        rehearsal.record()
        began = world.now
        first = rehearsal.write()
        self._run.wait(_INSTANT / 2)
        at_once = sum(map(self._is_request, rehearsal.sites))
        rehearsal.finish(first)
        requests = list(filter(self._is_request, rehearsal.record()))
        if first is None or not requests:
            return
        usual = round(world.now - began + _RECONNECTION, 4)
        patience = usual if self._cancel_after(usual) else rehearsal.timeout
        hold = partial(self._draw_hold, world.now + patience, usual * random.choice(_OVERTAKING))
        ordinal = len(requests) if random.random() < _LAST_REQUEST else random.randint(1, len(requests))
        if ordinal > at_once:
            self._arm(ordinal, hold)
        elif (fault := hold(requests[ordinal - 1])) is not None:
            self._run.inject(fault)
        abandoned = rehearsal.write(first, first.call.client, [requests[0].peer])
        rehearsal.finish(abandoned)
        rehearsal.aim(None)
        client = first.call.client if random.random() < _SAME_CLIENT else None
        rehearsal.finish(rehearsal.write(abandoned, client))
        rehearsal.finish(rehearsal.read(abandoned, client))
        self._run.wait(max(self._arrival - world.now, 0.0) + usual)
        rehearsal.finish(rehearsal.read(abandoned, client))

    def _is_request(self, site: Site) -> bool:
        if site.event != "send" or site in self._idle:
            return False
        return site.peer != CLIENT and site.host not in self._rehearsal.servers

    def _cancel_after(self, seconds: float) -> bool:
        """Usually cancel the next call or its handler some seconds after its start, if the mix allows that.  Return True if so."""
        random = self._ctx.random
        faults = [fault for fault in self._rehearsal.faults if isinstance(fault, Cancellation)]
        if not any(iscoroutinefunction(spec.function) for spec in self._rehearsal.operations):
            faults = [fault for fault in faults if fault.handler]
        if not faults or random.random() >= _CANCELLED:
            return False
        self._run.inject(vary_fault(random.choice(faults), awaits=1, after=seconds))
        return True

    def _arm(self, ordinal: int, hold: Callable[[Site], Fault | None]) -> None:
        """Inject the result of `hold` at request number `ordinal` of the next call."""
        world = self._run.world
        # In a replay, a fault that follows the call comes too late for the requests of the call's own instant.
        earliest = world.now + _INSTANT / 2
        remaining = ordinal

        def on_site(site: Site, boundary: Boundary) -> bool:
            nonlocal remaining
            if not self._is_request(site):
                return False
            remaining -= 1
            if remaining > 0 or world.now < earliest:
                return False
            if (fault := hold(site)) is not None:
                self._run.inject_here(fault, boundary)
            return True

        self._rehearsal.aim(on_site)

    def _draw_hold(self, gives_up: float, overtaking: float, request: Site) -> Fault | None:
        """Return a fault that holds a request until `overtaking` seconds after the time at which its caller `gives_up`."""
        now = self._run.world.now
        waits = max(gives_up - now, _INSTANT)
        delay = self._draw_delay(request, waits + overtaking)
        if delay is not None:
            self._arrival = now + delay.seconds
            return delay
        self._arrival = now + 2 * waits + _RETRANSMISSION  # the pauses between retransmissions double
        return self._draw_loss(request, waits)

    def _draw_delay(self, request: Site, seconds: float) -> Delay | Reorder | None:
        """Return a fault that delays a request by up to `seconds`, or None if the scenario allows none."""
        ctx = self._ctx
        faults = self._list_faults(request)
        remaining = self._rehearsal.duration - self._run.world.now  # the request must arrive before the recovery phase
        seconds = round(min(seconds, remaining, self._find_longest_delay(faults, seconds)), 4)
        if seconds <= 0:
            return None
        for fault in faults:
            if isinstance(fault, Delay):
                return vary_fault(fault, seconds=seconds, jitter=0.0, duration=_INSTANT)
        for fault in faults:
            if isinstance(fault, Reorder):
                return vary_fault(fault, seconds=seconds, rate=1.0, duration=_INSTANT)
        target = request.peer if request.peer in ctx.hosts else request.host
        if target not in ctx.hosts or not _may_add_delay(ctx):
            return None
        return Delay(target=target, seconds=seconds, duration=_INSTANT)

    def _find_longest_delay(self, faults: list[Fault], wanted: float) -> float:
        """Return the seconds for which these faults may stall a message.  If none does that, return the limit of `late_messages`."""
        ctx = self._ctx
        stalls = {type(fault): fault for fault in faults if isinstance(fault, Delay | Reorder | Loss | Hold | Partition | Pause)}
        fitted = [ctx.contract.fit(Inject(0.0, vary_fault(fault, duration=wanted))) for fault in stalls.values()]
        undeclared = min(MOST * ctx.time_scale, ctx.scenario.calm / 3)
        return max((action.fault.duration for action in fitted if action is not None), default=undeclared)

    def _draw_loss(self, request: Site, seconds: float) -> Fault | None:
        """Return a fault that drops a request for `seconds`, or None if the mix has none."""
        faults = self._rehearsal.list_cuts(request)
        faults += [vary_fault(fault, rate=1.0) for fault in self._list_faults(request) if isinstance(fault, Loss)]
        if not faults:
            return None
        return vary_fault(self._ctx.random.choice(faults), duration=round(seconds, 5))

    def _list_faults(self, request: Site) -> list[Fault]:
        return self._rehearsal.list_faults(request.peer) + self._rehearsal.list_faults(request.host)
