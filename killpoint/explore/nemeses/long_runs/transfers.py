"""Interrupt the transfer with which a host catches up.

A transfer takes milliseconds, so a fault at a random time misses it.  Each new kind of message to the host marks one of its stages, such
as a handshake, a snapshot or the rest of a log.
"""

from collections.abc import Hashable

from ....sim.fault import vary_fault
from ....sim.schedule import Boundary
from ..rehearsed.rehearsal import CLIENT, Rehearsal, Site

__all__ = ["interrupt_transfer"]

_MOST_STAGES = 5
"""Bounds the faults if a protocol has many kinds of message."""
_LATER_SITES = (0, 0, 0, 1, 2, 3, 5)
"""The number of sites that the host reaches from a message to the crash.  With 0 the message is lost, and otherwise it may be half applied."""


def interrupt_transfer(rehearsal: Rehearsal, host: str, patience: float, downtime: float) -> None:
    """Crash or cut off a host for `downtime` seconds at each stage, until none has begun for `patience` seconds."""
    seen: set[Hashable] = set()
    with rehearsal.observe():
        for _ in range(_MOST_STAGES):
            _aim_at_next_stage(rehearsal, host, seen, downtime)
            rehearsal.watch(patience, rehearsal.has_hit)
            if not rehearsal.has_hit():
                return
            rehearsal.run.wait(downtime)


def _aim_at_next_stage(rehearsal: Rehearsal, host: str, seen: set[Hashable], downtime: float) -> None:
    random = rehearsal.ctx.random
    crashes = rehearsal.list_faults(host, "crash")
    remaining = random.choice(_LATER_SITES) if crashes else 0
    has_begun = False

    def on_site(site: Site, boundary: Boundary) -> bool:
        nonlocal remaining, has_begun
        if has_begun and site.host == host:
            remaining -= 1
        is_incoming = site.peer == host and site.host != CLIENT
        if not has_begun and is_incoming and site.content not in seen:
            seen.add(site.content)
            has_begun = True
        if not has_begun or remaining:
            return False
        faults = [vary_fault(crash, target=host) for crash in crashes] or rehearsal.list_cuts(site)
        if faults:
            rehearsal.run.inject_here(vary_fault(random.choice(faults), duration=downtime), boundary)
        return True

    rehearsal.aim(on_site)
