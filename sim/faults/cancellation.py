"""The fault that cancels a client's operation.  `sim/execution/cancelling.py` counts the awaits and delivers it."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Self

from ..fault import Cast, Fault, FaultMix, FaultOutcome

if TYPE_CHECKING:
    from ..world import World

__all__ = ["Cancellation", "cancellations"]


class Cancellation(Fault, frozen=True):
    """The caller cancels a client's `async def` operation at an `await`, as a timeout or a closed browser tab does.

    The fault counts the awaits that suspend operations started from now on.  It cancels the operation that makes await number `awaits`,
    `after` seconds into that wait.  The operation's cleanup runs and its outcome is `info`.  The client and its connections live on.  Plain
    `def` operations cannot be cancelled.  The fault has no duration.
    """

    awaits: int = 1
    after: float = 0.0

    def __post_init__(self) -> None:
        if self.awaits < 1 or not 0 <= self.after < 1e9:
            raise ValueError(f"a cancellation needs awaits >= 1 and after >= 0 seconds, not {self.awaits} and {self.after}")

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:  # noqa: ARG003  # the interface of every kind
        """Draw mostly early awaits.  A delay lets the cancellation reach the awaits of the operation's child tasks."""
        awaits = 1 + int(random.expovariate(random.choice([0.5, 0.1])))
        return cls(awaits=awaits, after=0.0 if random.random() < 0.6 else round(0.0001 * 200 ** random.random(), 5))

    def strike(self, world: World) -> FaultOutcome:  # noqa: ARG002
        """Do nothing.  A session delivers this fault itself, because only it knows the operations."""
        return FaultOutcome("nothing", detail="no operation is at an await")

    def describe(self) -> str:
        """Return the kind, the number of the await and the delay."""
        return f"cancellation {f'{self.after:g} s into' if self.after else 'at'} await {self.awaits}"


def cancellations() -> FaultMix:
    """Return a mix of `Cancellation` faults.  It is not part of `--faults all`: ask for it by name."""
    return Cancellation.mix()
