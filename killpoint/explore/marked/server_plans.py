"""Disturb the traffic between a marked test and its servers.

Most races between transactions need one client to fall behind at one statement.  A plan therefore delays a single message, which also
makes the shortest report.  Random noise covers the races that need more, and those inside a statement.
"""

from collections import Counter
from random import Random

from msgspec.structs import replace

from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.processes import read_scheduling_points
from ...sim.recording.trace import TracedSegment
from ...sim.scenario import Scenario
from ...sim.schedule import MessageNoise, Noise, Override, Schedule
from ...sim.servers import find_servers
from ...sim.session import run
from ..calibration import log_uniform

__all__ = ["HEAD_START", "draw_server_noise", "plan_late_messages"]

HEAD_START = 1.0
"""The virtual seconds for which servers run before the test, so that they listen and their replicas are connected."""

_LATENESS = 0.05
"""In seconds.  Another client can connect and finish a transaction meanwhile, and the longest delay of the noise is the same."""


def plan_late_messages(quiet: Schedule, scenario: type[Scenario], random: Random) -> list[tuple[Override, ...]]:
    """Return a delay for each request, reply, replication message and replay on a standby, in random order.  Cost: one traced run."""
    with ignoring_breakpoints():
        trace = run(quiet, scenario, trace=True).trace or ()
    servers = dict(find_servers(scenario))
    sent: Counter[tuple[str, str, float]] = Counter()
    delays: list[Override] = []
    for event in trace:
        if event.kind != "send" or event.time < HEAD_START:
            continue
        sender, receiver = str(event.host), str(event.detail["to"])
        ordinal = sent[sender, receiver, event.time]
        sent[sender, receiver, event.time] += 1
        segment = event.detail.get("segment")
        if isinstance(segment, TracedSegment) and segment.kind == "data":
            delays.append(MessageNoise(sender, receiver, 1, event.time, ordinal, _LATENESS))
    delays += [replace(point, seconds=_LATENESS) for point in read_scheduling_points(trace) if point.host in servers]
    random.shuffle(delays)
    return [(delay,) for delay in delays]


def draw_server_noise(random: Random) -> Noise:
    """Draw the delays of messages, and the `disk` noise that suspends a statement after its snapshot."""
    noise = Noise(tasks=round(log_uniform(random, 0.05, 0.6), 2), disk=round(log_uniform(random, 0.5, 5.0), 2))
    kind = random.random()
    if kind < 0.3:  # statements that are sent together also arrive together
        return noise
    noise = replace(noise, latency=round(log_uniform(random, 0.3, 3.0), 2))
    if kind < 0.7:
        return noise
    return replace(noise, reorder=round(log_uniform(random, 0.03, 0.2), 2))
