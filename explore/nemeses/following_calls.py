"""Draw the calls that follow the faults of a chain.

Calls at a steady rate rarely meet the few milliseconds in which a system reacts to a fault.  Writes just after a fault let the two sides
of a cut diverge.  Reads of an interrupted write show whether the hosts still agree on its outcome.
"""

from __future__ import annotations

from msgspec.structs import replace

from ...sim.noise import LATENCY
from ...sim.schedule import Inject, Trigger
from .context import Context
from .plans import Intent

__all__ = ["add_following_calls"]

_OFFSET = 1.1e-5
"""Seconds that keep a call from starting in the same instant as another event, whose order a pinned schedule could not keep."""


def add_following_calls(ctx: Context, faults: list[Inject]) -> list[Inject]:
    """Return the triggered faults, most of them with one to three reads or writes from different clients."""
    random = ctx.stream("following calls")
    share = random.choice([0.5, 0.9])
    write_share = random.choice([0.0, 0.3, 0.6])
    overwrite_share = random.choice([0.0, 0.0, 0.5])
    interrupted_share = random.choice([0.3, 0.9, 0.9])
    changed = []
    subject = 0
    for action in faults:
        assert isinstance(action.boundary, Trigger)
        if random.random() >= share:
            changed.append(action)
            continue
        writes = random.random() < write_share
        recent = random.choice([1, 1, 1, 2, 2, 3])
        if writes and random.random() >= overwrite_share:
            recent = 0
        at = random.choice([0.3, 3.0, 8.0]) * LATENCY
        calls = []
        for client in random.sample(ctx.clients, len(ctx.clients))[: random.choice([1, 2, 3])]:
            subject -= 1  # the steady calls have the positive subjects
            calls.append(ctx.calls.fill_in(Intent(round(at, 6), client, changing=writes, subject=subject), random))
            at += random.choice([0.0, 1.0, 10.0]) * LATENCY + _OFFSET
        trigger = replace(action.boundary, calls=tuple(calls), recent=recent, interrupted=random.random() < interrupted_share)
        changed.append(replace(action, boundary=trigger))
    return changed
