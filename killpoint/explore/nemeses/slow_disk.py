"""A fail-slow disk: one host's disk is slower than the others for a whole schedule.

Noise slows single operations on all hosts alike, but a worn disk is slow for hours and on one host only.  Much code is correct by luck
while all hosts are equally fast.  A leader that replicates a record before syncing it is safe only while the replies take longer than its
own disk.  A server with a slow disk also has many requests in progress at once, which exposes their interference.
"""

from collections.abc import Sequence
from random import Random

from ...sim.faults import SlowDisk
from ...sim.processes import find_process_hosts
from ...sim.schedule import Action, Inject
from ..calibration import log_uniform
from .base import BACKGROUND, built_in
from .context import Context

__all__ = ["inject_slow_disk", "slow_disk"]

LEAST, MOST = 0.003, 0.1
"""The range of seconds added to each disk operation."""


@built_in("hosts that use their disks", BACKGROUND)
def slow_disk(ctx: Context) -> list[Action] | None:
    """Slow down the disk of one host for the whole schedule."""
    servers = [name for name, program in find_process_hosts(ctx.scenario) if not program.is_app]  # they run none of the user's code
    hosts = [host for host in ctx.hosts if host not in servers]
    if not hosts or not ctx.swarm.uses_disk:
        return None
    random = ctx.stream("limp")
    action = inject_slow_disk(hosts, ctx.end, random)
    if random.random() < 0.5:  # a slow host counts as impaired, so a quorum-safe run might spare all the others
        ctx.unlimited()
    return [action]


def inject_slow_disk(hosts: Sequence[str], until: float, random: Random) -> Inject:
    """Return the fault that slows one of the hosts from the start to `until` seconds."""
    seconds = round(log_uniform(random, LEAST, MOST), 4)
    return Inject(0.0, SlowDisk(target=random.choice(hosts), seconds=seconds, duration=round(until, 4)))
