"""Draw faults for chosen hosts, within what the scenario's mix allows.

The director plans only with faults that an entry of the mix is seen to draw, such as a cut of clients.  `Contract` would otherwise move
them to other hosts, and spoil the plan.
"""

from collections.abc import Sequence
from functools import lru_cache
from random import Random
from typing import NamedTuple

from ....sim.fault import Cast, Fault, draw_from_mix, vary_fault
from ....sim.faults import Partition
from ..kinds import Kind, tags_of
from . import tuning

__all__ = ["AllowedFaults", "list_examples"]

_SAMPLES = 30
"""The faults that are drawn from an entry of the mix for each host.  With this many, a host that it can hit is hardly ever missed."""


class _Limits(NamedTuple):
    """The faults that one entry of a mix draws.  `hosts` are the system hosts that it can hit alone."""

    tags: frozenset[str]
    hosts: tuple[str, ...]
    splits: bool
    cuts_clients: bool
    cuts_outsiders: bool
    examples: tuple[Fault, ...]


@lru_cache(maxsize=256)
def _find_limits(kind: Kind, cast: Cast) -> _Limits:
    random = Random(0)
    samples = [draw_from_mix(kind, random, cast) for _ in range(_SAMPLES * len(cast.hosts))]
    targets = {getattr(fault, "target", None) for fault in samples}
    hosts = tuple(host for host in cast.hosts if host in targets)
    cuts = [fault for fault in samples if isinstance(fault, Partition)]
    splits = any(cut.system and cut.shape in ("isolate", "halves") for cut in cuts)
    examples = tuple({fault.kind(): fault for fault in samples}.values())
    return _Limits(tags_of(kind, cast), hosts, splits, any(cut.clients for cut in cuts), any(cut.outsiders for cut in cuts), examples)


def list_examples(kinds: Sequence[Kind], cast: Cast) -> list[Fault]:
    """Return a fault of each kind that these entries of a mix draw."""
    return [fault for kind in kinds for fault in _find_limits(kind, cast).examples]


class AllowedFaults:
    """The entries `kinds` of a scenario's mix."""

    def __init__(self, kinds: Sequence[Kind], cast: Cast, random: Random) -> None:
        self._cast = cast
        self._random = random
        self._entries = [(kind, _find_limits(kind, cast)) for kind in kinds]
        self.cuts_clients = any(limits.cuts_clients for _, limits in self._entries)
        self.cuts_outsiders = any(limits.cuts_outsiders for _, limits in self._entries)

    def can_split(self, hosts: Sequence[str]) -> bool:
        """Return True if these hosts may be cut off from the others in both directions."""
        return any(limits.splits and set(hosts) <= set(limits.hosts) for _, limits in self._entries)

    def draw_for(self, host: str, tag: str, duration: float) -> Fault | None:
        """Draw a fault with a tag, or of a kind, that hits one host.  Return None if the mix has none."""
        kinds = [kind for kind, limits in self._entries if host in limits.hosts and (tag == kind[0] or tag in limits.tags)]
        fault = self._draw(kinds)
        if fault is None or not hasattr(fault, "target"):
            return None
        return vary_fault(fault, target=host, duration=duration)

    def draw_theft(self) -> Fault | None:
        """Draw the theft of a key, if the mix has one."""
        return self._draw([kind for kind, limits in self._entries if "theft" in limits.tags])

    def draw_other(self, preferred: str, *, may_impair: bool) -> Fault | None:
        """Draw a fault such as a clock jump, usually for the preferred host.  Only with `may_impair` can it stop or cut off a host."""
        others = [(kind, limits) for kind, limits in self._entries if _is_other(limits, may_impair=may_impair)]
        if not others:
            return None
        kind, limits = self._random.choice(others)
        fault = draw_from_mix(kind, self._random, self._cast)
        if preferred in limits.hosts and hasattr(fault, "target") and self._random.random() < tuning.AIM_OTHER_FAULT_CHANCE:
            return vary_fault(fault, target=preferred)
        return fault

    def _draw(self, kinds: Sequence[Kind]) -> Fault | None:
        if not kinds:
            return None
        return draw_from_mix(self._random.choice(kinds), self._random, self._cast)


def _is_other(limits: _Limits, *, may_impair: bool) -> bool:
    if "theft" in limits.tags:
        return False
    return may_impair or not limits.hosts or limits.tags.isdisjoint(("crash", "halt", "cut"))
