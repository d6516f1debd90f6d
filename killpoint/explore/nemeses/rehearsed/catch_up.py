"""Crash a replica while it stores a write that it has missed.

The code that catches up is separate from the usual write path, and it runs for milliseconds.  If it acknowledges before it syncs, its peers
never send that write again.
"""

from collections.abc import Iterable

from ....sim.fault import AT_ONCE, vary_fault
from ....sim.faults import Partition
from .rehearsal import CLIENT, Rehearsal, Site

__all__ = ["FEWEST_REPLICAS", "interrupt_catch_up", "list_writers"]

FEWEST_REPLICAS = 3
"""With fewer, a write seldom succeeds while one of them is away."""
_WRITES = "disk:write_at", "disk:append"


def list_writers(sites: Iterable[Site]) -> list[str]:
    """Return the hosts that write to their disks at these sites."""
    return list(dict.fromkeys(site.host for site in sites if site.event in _WRITES and site.host != CLIENT))


def interrupt_catch_up(rehearsal: Rehearsal, spared: Iterable[str], window: float) -> None:
    """Let a replica miss one write, and crash it at its first write to the disk within `window` seconds after its return."""
    run, random = rehearsal.run, rehearsal.ctx.random
    rehearsal.record()
    first = rehearsal.write()
    rehearsal.finish(first)
    run.wait(AT_ONCE)
    hosts = [host for host in list_writers(rehearsal.record()) if host not in spared and rehearsal.list_faults(host, "crash")]
    if not hosts:
        return
    host = hosts[-1]  # the first one is usually the leader
    crash = vary_fault(random.choice(rehearsal.list_faults(host, "crash")), target=host, duration=AT_ONCE)
    cuts = [fault for fault in rehearsal.list_faults(host) if isinstance(fault, Partition) and fault.shape == "isolate" and fault.system]
    outage = run.begin(vary_fault(random.choice(cuts), target=host) if cuts else crash)
    rehearsal.finish(rehearsal.write(first))
    run.wait(AT_ONCE)
    run.end([outage])
    is_contacted = False

    def is_catching_up(site: Site) -> bool:
        nonlocal is_contacted
        is_contacted |= site.peer == host
        return is_contacted and site.host == host and site.event in _WRITES

    rehearsal.arm(crash, 1, is_catching_up)
    run.wait(window, rehearsal.has_hit)
    rehearsal.aim(None)
