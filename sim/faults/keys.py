"""The fault in which an attacker steals a private key."""

from __future__ import annotations

from collections.abc import Collection
from random import Random
from typing import TYPE_CHECKING, ClassVar

from ..fault import Fault, FaultOutcome
from ..mix import Cast, FaultMix, duration_of

if TYPE_CHECKING:
    from ..world import World

__all__ = ["CompromiseKey", "key_compromise"]


class CompromiseKey(Fault, frozen=True):
    """Somebody else has a copy of a private key, and uses it from now on; `duration` is how long it takes to be noticed.

    What the thief can do and what noticing means is the scenario's business (`Scenario.compromise`, `Scenario.notice`): in the
    issuance cluster an outsider signs documents with it, back-dated as it pleases, and on noticing an operator revokes the key.
    Signatures by that key between theft and revocation are suspect; from the revocation's place in the log on, none may be
    accepted, whatever time it claims.
    """

    tags: ClassVar[Collection[str]] = ("theft",)
    for_real: ClassVar[bool] = True
    issuer: str

    def strike(self, world: World) -> FaultOutcome:
        """Hand the key to the thief; notice after `duration` seconds."""
        victims = world.compromise(self.issuer)
        if not victims:
            return FaultOutcome("nothing")
        world.end_later(self.duration, lambda: world.notice(self.issuer))
        return FaultOutcome("struck", victims)


def key_compromise() -> FaultMix:
    """Keys are stolen, and it is noticed."""

    def draw(random: Random, cast: Cast) -> Fault:
        return CompromiseKey(issuer=random.choice(cast.keys), duration=duration_of(random))

    return FaultMix([("compromise-key", draw)])
