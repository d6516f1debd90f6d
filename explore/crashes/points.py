"""What there is to say of one crash: where it strikes, what it leaves, and how the run ended."""

from __future__ import annotations

import msgspec

from ...sim.fault import Fault
from ...sim.faults import Kill, PowerLoss
from ...sim.mix import AT_ONCE
from ...sim.schedule import Boundary, Inject

__all__ = ["KILL", "KINDS", "POWER_LOSS", "Crash", "Outcome", "Point", "injected"]

KILL = "kill"
"""Instead of what a power loss keeps: the process dies, and the disk loses nothing."""

POWER_LOSS = "power-loss"
KINDS = (KILL, POWER_LOSS)
"""The kinds of crash, named like their faults."""


class Point(msgspec.Struct, frozen=True):
    """A boundary as it was crossed: the `ordinal`-th crossing of `event` by `host` since the run began, at `time` (virtual seconds)."""

    host: str
    event: str
    ordinal: int
    time: float
    phase: str = ""


class Crash(msgspec.Struct, frozen=True):
    """A crash of the host that crosses a boundary, or of all hosts of the system at that moment, if it is `together`.

    `keep` is `kill`, or what a power loss keeps (`sim/fs/power_loss.py`).
    """

    point: Point
    keep: str
    together: bool = False

    @property
    def fault(self) -> Fault:
        """The fault; the host is back at once, as under a supervisor."""
        target = "all" if self.together else self.point.host
        if self.keep == KILL:
            return Kill(target=target, duration=AT_ONCE)
        return PowerLoss(target=target, keep=self.keep, duration=AT_ONCE)


def injected(crash: Crash) -> Inject:
    """The crash as an action of a schedule.  It is armed when the run begins, so that ordinals are those of the point."""
    point = crash.point
    return Inject(0.0, crash.fault, Boundary(point.host, point.event, point.ordinal))


class Outcome(msgspec.Struct, frozen=True):
    """How the run with one crash ended, or with two, if the second struck while the host recovered.

    `number` is the place of the first crash in the order of the campaign, `calls` how many calls of the workload the run has.
    `verdict` is `valid`, `invalid` or `unknown`; `property`, `kind` and `reason` are those of the violation, or of the undecided
    property.  If a crash was not `reached`, the verdict is `unknown` and `reason` gives the cause.  `error` is what kept the run from a
    verdict: it has to be run again where errors are reported.  `place` is the line at which a script's `check` raised.
    """

    number: int
    crashes: tuple[Crash, ...]
    calls: int
    verdict: str = "valid"
    property: str = ""
    kind: str = ""
    reason: str = ""
    digest: str = ""
    error: str = ""
    reached: bool = True
    place: str = ""
