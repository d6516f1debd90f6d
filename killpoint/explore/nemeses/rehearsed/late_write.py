"""Let an abandoned write arrive after the next one.

A cancellation or a timeout ends a call, but not the requests that it has sent.  A round counts the requests of one write, and holds back one
request of a second write until its caller has given up.  It then writes the same key again, lets the request arrive, and reads.
"""

from collections.abc import Callable
from functools import partial
from inspect import iscoroutinefunction

from ....sim.fault import Fault, vary_fault
from ....sim.faults import Cancellation
from ....sim.noise import LATENCY
from ....sim.schedule import Boundary
from .holds import INSTANT, draw_delay, draw_loss
from .rehearsal import CLIENT, Rehearsal, Site

__all__ = ["play_late_writes"]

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


def play_late_writes(rehearsal: Rehearsal, rounds: int) -> None:
    """Hold back a request of each of `rounds` writes."""
    rehearsal.await_service()
    idle = rehearsal.find_idle_sites()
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
        self._run.wait(INSTANT / 2)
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
        earliest = world.now + INSTANT / 2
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
        waits = max(gives_up - now, INSTANT)
        delay = draw_delay(self._rehearsal, request, waits + overtaking)
        if delay is not None:
            self._arrival = now + delay.seconds
            return delay
        self._arrival = now + 2 * waits + _RETRANSMISSION  # the pauses between retransmissions double
        return draw_loss(self._rehearsal, request, waits)
