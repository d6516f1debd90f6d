"""The fault that cancels a client's operation or a host's handler.  `sim/workload/cancelling.py` counts the awaits and delivers it."""

from random import Random
from typing import ClassVar, Self

import msgspec

from ..fault import Cast, Fault, FaultMix, FaultOutcome, log_uniform
lazy from ..world import World

__all__ = ["Cancellation", "cancellations"]


class Cancellation(Fault, frozen=True):
    """The caller cancels a client's operation, or a host's task that serves a request, as a timeout or a closed browser tab does.

    The fault counts the awaits that suspend `async def` operations started from now on.  It cancels the operation that makes await number
    `awaits`, `after` seconds into that wait.  The operation's cleanup runs and its outcome is `info`.  The client and its connections live
    on.  Plain `def` operations cannot be cancelled.  The fault has no duration.

    With `handler`, it counts the awaits of the tasks that serve requests on system hosts, and cancels one of those.  If that closes a
    connection, the operations in progress end `info`.  A host's main task, its background tasks and shielded work are never cancelled.
    """

    _kp_length_field: ClassVar[str | None] = None
    awaits: int = 1
    after: float = 0.0
    handler: bool = False

    def __post_init__(self) -> None:
        if self.awaits < 1 or not 0 <= self.after < 1e9:
            raise ValueError(f"a cancellation needs awaits >= 1 and after >= 0 seconds, not {self.awaits} and {self.after}")

    @classmethod
    def draw(cls, random: Random, cast: Cast) -> Self:  # noqa: ARG003  # the interface of every kind
        """Draw mostly early awaits.  A delay lets the cancellation reach the awaits of child tasks."""
        awaits = 1 + int(random.expovariate(random.choice([0.5, 0.1])))
        after = 0.0 if random.random() < 0.6 else log_uniform(random, 0.0001, 0.02, 5)
        return cls(awaits=awaits, after=after)

    def strike(self, world: World) -> FaultOutcome:  # noqa: ARG002
        """Do nothing.  A session delivers this fault itself, because only it knows the operations."""
        return FaultOutcome("nothing", detail="no operation is at an await")

    def describe(self) -> str:
        """Return the kind, the number of the await and the delay."""
        kind = "cancellation of a handler" if self.handler else "cancellation"
        when = f"{self.after:g} s into" if self.after else "at"
        return f"{kind} {when} await {self.awaits}"


def cancellations(*, operations: bool = True, handlers: bool = False) -> FaultMix:
    """Return a mix of `Cancellation` faults, for operations and with `handlers=True` for handlers too.  `--faults all` leaves it out.

    Args:
        operations: Cancel the operations of clients.
        handlers: Cancel the tasks of hosts that serve a request.  Many servers never do that, so it is off by default.

    Raises:
        ValueError: Both are false.
    """
    if not (operations or handlers):
        raise ValueError("cancellations(operations=False) would cancel nothing: add handlers=True")
    if not handlers:
        return Cancellation.mix()

    def draw(random: Random, cast: Cast) -> Fault:
        handler = not operations or random.random() < 0.5
        return msgspec.structs.replace(Cancellation.draw(random, cast), handler=handler)

    return FaultMix([(Cancellation.kind(), draw)])
