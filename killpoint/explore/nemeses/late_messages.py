"""Late messages: some messages, or duplicates of them, arrive up to a second late.

Noise delays and duplicates messages by milliseconds.  The receiver's state has rarely changed by then, so a handler that is not idempotent
does no visible harm.  A retrying proxy or a stalled queue delivers a message after newer writes, after a restart, or in another term.
"""

from collections.abc import Sequence
from random import Random

from ...sim.faults import Duplicate, Reorder
from ...sim.schedule import Action, Inject
from ..calibration import log_uniform
from .base import BACKGROUND, built_in
from .context import Context

__all__ = ["inject_late_messages", "late_messages"]

LEAST, MOST = 0.03, 1.0
"""The range of delays in seconds."""

KINDS = (Duplicate, Duplicate, Reorder)

RATES = (0.05, 0.3, 0.3)
"""Shares of the messages.  Higher ones would flood a protocol that answers every message, since the answers are duplicated too."""


@built_in("hosts or clients that send messages, and `message_noise` with duplicate or reorder", BACKGROUND)
def late_messages(ctx: Context) -> list[Action] | None:
    """Deliver some messages, or duplicates of them, up to a second late."""
    if not ctx.has_calls and not any(point.sort == "message" for point in ctx.swarm.points):
        return None
    kinds = [kind for kind in KINDS if ctx.allows(kind)]
    if not kinds:
        return None
    return [inject_late_messages(ctx.hosts, ctx.end, ctx.scenario.calm, ctx.stream("straggle"), kinds, ctx.time_scale)]


def inject_late_messages(
    hosts: Sequence[str], until: float, calm: float, random: Random, kinds: Sequence[type[Duplicate | Reorder]] = KINDS, scale: float = 1.0
) -> Inject:
    """Return the fault that delays messages of one host, or of all, from the start to `until` seconds.

    Every message arrives within the first third of the recovery phase of `calm` seconds, so that liveness can still be checked.
    """
    kind = random.choice(kinds)
    target = random.choice([random.choice(hosts), "all"]) if len(hosts) > 1 else hosts[0]
    seconds = round(min(log_uniform(random, LEAST, MOST) * scale, calm / 3), 3)
    return Inject(0.0, kind(target=target, rate=random.choice(RATES), seconds=seconds, duration=round(until, 4)))
