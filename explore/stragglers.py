"""Stragglers: some messages, or second copies of them, arrive long after their time.

Noise delays and duplicates messages by milliseconds.  By then the receiver is rarely in another state, so a handler that is not idempotent
does the same thing twice, and nothing shows.  A retrying proxy or a queue that is drained late delivers a message after newer writes, after
a restart, or in another term.  So in some schedules a share of the messages is late by up to a second.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from ..sim.packets import Duplicate, Reorder
from ..sim.schedule import Inject
from .census import log_uniform

__all__ = ["stragglers"]

LEAST, MOST = 0.03, 1.0
"""Virtual seconds by which a straggler is late."""

RATES = (0.05, 0.3, 0.3)
"""Shares of the messages.  Higher ones would flood a protocol that answers every message, since the answers are duplicated too."""


def stragglers(hosts: Sequence[str], until: float, calm: float, random: Random) -> Inject:
    """The fault with which such a schedule begins: it lasts until then (virtual seconds), on the links of one of these hosts or of all.

    Every straggler arrives in the first third of the calm phase of `calm` seconds at the latest, so that liveness can be asked as usual.
    """
    kind = random.choice([Duplicate, Duplicate, Reorder])
    target = random.choice([random.choice(hosts), "all"]) if len(hosts) > 1 else hosts[0]
    seconds = round(min(log_uniform(random, LEAST, MOST), calm / 3), 3)
    return Inject(0.0, kind(target=target, rate=random.choice(RATES), seconds=seconds, duration=round(until, 4)))
