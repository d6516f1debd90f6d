"""The plans of rounds.  Consecutive long runs begin with different ones.

A threshold bug needs several choices to be right at once, and a search has only a few long runs.  Independent draws would miss most
combinations.
"""

from enum import Enum, auto
from random import Random
from typing import NamedTuple

__all__ = ["FIRST_PLANS", "Exposure", "Plan", "Return", "Stress", "draw_plans"]


class Stress(Enum):
    """The load, idle time or outage with which a round exceeds a size or time limit."""

    LOAD = auto()
    REST = auto()
    OUTAGE = auto()
    LOADED_OUTAGE = auto()
    BACKLOG = auto()
    """A loaded outage that is chosen so that its hosts miss over 1,000 writes."""


class Return(Enum):
    """What happens while hosts catch up after an outage."""

    READS = auto()
    WRITES = auto()
    CRASH = auto()
    """A restart at a random time."""
    INTERRUPTIONS = auto()
    """A short fault at each stage of the transfer."""


class Exposure(Enum):
    """How a round makes its damage visible."""

    READS = auto()
    FAILOVERS = auto()
    RESTARTS = auto()
    BLACKOUT = auto()
    """All hosts restart at once, so that none can repair another."""
    VERDICTS = auto()
    """The run ends, because any further fault could revive a host that is stuck."""


class Plan(NamedTuple):
    """The choices of one round."""

    stress: Stress
    on_return: Return
    exposure: Exposure
    tag: str | None = None
    """The preferred fault, if hosts should miss all messages.  A host that is cut off keeps its stale state in memory."""
    is_longest: bool = False
    """Whether the outage lasts as long as the budget allows."""


FIRST_PLANS = (
    Plan(Stress.BACKLOG, Return.READS, Exposure.FAILOVERS, "cut"),  # a transfer leaves the wrong state
    Plan(Stress.OUTAGE, Return.READS, Exposure.VERDICTS, "cut", is_longest=True),  # a host is given up for good
    Plan(Stress.LOAD, Return.READS, Exposure.BLACKOUT),  # a compaction is not durable
    Plan(Stress.BACKLOG, Return.INTERRUPTIONS, Exposure.VERDICTS, "crash"),  # a transfer is not resumed
    Plan(Stress.OUTAGE, Return.WRITES, Exposure.FAILOVERS),  # a stale host is trusted again
    Plan(Stress.BACKLOG, Return.WRITES, Exposure.RESTARTS, "crash", is_longest=True),  # a transfer is not stored, or misses writes
    None,  # any other combination
)
"""The first rounds, which long runs take in turn.  Neighbours differ in their stress, for searches with only two long runs."""

_STRESSES = (Stress.LOAD, Stress.LOADED_OUTAGE, Stress.LOADED_OUTAGE, Stress.OUTAGE)
_EXPOSURES = (Exposure.READS, Exposure.FAILOVERS, Exposure.RESTARTS)


def draw_plans(random: Random, turn: int) -> list[Plan]:
    """Return the rounds of long run number `turn`.  Its budget may not cover them all."""
    first = FIRST_PLANS[turn % len(FIRST_PLANS)]
    if first is not None and first.exposure is Exposure.VERDICTS:
        return [first]
    stresses = random.sample(_STRESSES, len(_STRESSES))
    stresses.insert(random.randint(0, len(stresses)), Stress.REST)
    plans = [Plan(stress, random.choice(list(Return)), random.choice(_EXPOSURES)) for stress in stresses]
    return plans if first is None else [first, *plans]
