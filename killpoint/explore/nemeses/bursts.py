"""Bursts: all clients call at the same moment, and again some milliseconds later.

A server that gets one request at a time never runs its code for concurrent ones, such as a group commit or a snapshot during commits.  This
rewrite moves the calls of a schedule together, a few for each client.  It usually slows the disks by some milliseconds, so that requests
arrive during a sync.  Sometimes it duplicates many messages.
"""

from collections.abc import Sequence
from random import Random

import msgspec

from ...sim.schedule import Action, Call, Noise
from ..calibration import log_uniform
from .base import REWRITE, built_in
from .context import Context

__all__ = ["add_burst_noise", "bursts", "group_calls"]


@built_in("two clients", REWRITE)
def bursts(ctx: Context, actions: Sequence[Action]) -> list[Action] | None:
    """Move the calls together, so that all clients call at the same moment."""
    if len(ctx.clients) < 2 or not ctx.has_calls:
        return None
    grouped = group_calls(actions, ctx.clients, ctx.random)
    ctx.header = ctx.header.replace(noise=add_burst_noise(ctx.header.noise, ctx.random))
    if ctx.header.noise.step_time:  # it interleaves only the requests that also arrive together
        ctx.set_noise(latency=0.0, reorder=0.0, tcp=0.0)
    return grouped


def group_calls(actions: Sequence[Action], clients: Sequence[str], random: Random) -> list[Action]:
    """Return the actions with their calls moved into bursts.  The operations and their order stay the same."""
    between = log_uniform(random, 0.002, 0.03)  # seconds for the replies
    size = random.choice([1, 2, 4, 8]) * len(clients)
    moved: list[Action] = [action for action in actions if not isinstance(action, Call)]
    calls = [action for action in actions if isinstance(action, Call)]
    for first in range(0, len(calls), size):
        for place, call in enumerate(calls[first : first + size]):
            turn, client = divmod(place, len(clients))
            at = calls[first].at + turn * between + random.uniform(0.0, 0.0005)
            moved.append(msgspec.structs.replace(call, at=round(at, 4), client=clients[client]))
    return sorted(moved, key=lambda action: action.at)


def add_burst_noise(noise: Noise, random: Random) -> Noise:
    """Return the noise with slower disks and more duplicates, which both keep more requests in progress."""
    if random.random() < 0.7:
        noise = msgspec.structs.replace(noise, disk=round(log_uniform(random, 1.0, 10.0), 4))
    if random.random() < 0.3:
        noise = msgspec.structs.replace(noise, duplicate=0.3)
    return noise
