"""The fault in which an attacker steals a private key."""

from collections.abc import Collection
from random import Random
from typing import ClassVar, Self

from ..fault import Cast, Fault, FaultMix, FaultOutcome, duration_of
lazy from ..fault_world import FaultMachine, FaultWorld

__all__ = ["CompromiseKey", "key_compromise"]


class CompromiseKey(Fault, frozen=True):
    """An attacker steals the private key of `issuer`, and the theft is detected after `duration` seconds.

    The scenario defines what the attacker does (`Scenario.compromise`) and how the system reacts (`Scenario.notice`).
    `issuer` is a name in the scenario's `keys`.  It may stand for whichever key is current, so a rotated key can be stolen again.
    """

    tags: ClassVar[Collection[str]] = ("theft",)
    for_real: ClassVar[bool] = True
    issuer: str

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:
        """Draw one of the scenario's keys, and the time until its theft is noticed."""
        return cls(issuer=random.choice(cast.keys), duration=duration_of(random))

    def strike[MachineT: FaultMachine](self, world: FaultWorld[MachineT]) -> FaultOutcome:
        """Call `Scenario.compromise` now, and `Scenario.notice` after `duration` seconds."""
        victims = world.membership.compromise(self.issuer)
        if not victims:
            return FaultOutcome("nothing")
        world.end_later(self.duration, lambda: world.membership.notice(self.issuer))
        return FaultOutcome("struck", victims)


def key_compromise(*, longest: float | None = None) -> FaultMix:
    """Return a mix of `CompromiseKey` faults for the scenario's `keys`."""
    return CompromiseKey.mix().limit(longest=longest)
