"""Select kinds of fault from a scenario's mix by tag, and aim drawn faults."""

from collections.abc import Callable, Sequence
from random import Random

from ...sim.fault import Cast, Draw, Fault, draw_from_mix, vary_fault
from ...sim.faults import Partition

__all__ = ["Kind", "aim", "cut_from_peers", "tags_of", "with_tag"]

type Kind = tuple[str, Draw]
"""An entry of a `FaultMix`: a name and the function that draws such a fault."""


def tags_of(kind: Kind, cast: Cast) -> frozenset[str]:
    """Return the tags of the fault class that a mix entry draws.

    An entry with a name of its own is sampled once to find its class.  It has no tags if the sample targets a host outside the system,
    because crashing such a host does nothing to a leader or a quorum.
    """
    if kind[0] in Fault.registry:
        return Fault.registry[kind[0]].tagged()
    sample = draw_from_mix(kind, Random(0), cast)
    return frozenset() if getattr(sample, "target", None) in cast.outsiders else sample.tagged()


def with_tag(kinds: Sequence[Kind], cast: Cast, *tags: str) -> list[Kind]:
    """Return the entries that have at least one of the tags, in their order."""
    return [kind for kind in kinds if not tags_of(kind, cast).isdisjoint(tags)]


def aim(fault: Fault, target: str, duration: float, can_retarget: Callable[[Fault], bool]) -> Fault:
    """Return the fault with a new duration in seconds, and with a new target if `can_retarget` allows that."""
    changes = {"target": target} if can_retarget(fault) else {}
    return vary_fault(fault, duration=duration, **changes)


def cut_from_peers(fault: Fault, cast: Cast) -> Fault:
    """Return a partition that cuts its target off from the other system hosts and lets clients reach it.  Leave other faults unchanged.

    A nemesis that replaces a leader needs this: the peers must miss the old leader, and clients must see what it still answers.
    """
    if isinstance(fault, Partition) and len(cast.hosts) > 1:
        return vary_fault(fault, system=True, clients=False)
    return fault
