"""The data types of a crash sweep: an injection point, a crash at that point, and the outcome of the run."""

import msgspec

from ...sim.base.doubts import Doubt
from ...sim.base.marks import Mark
from ...sim.fault import AT_ONCE, Fault
from ...sim.faults import Kill, PowerLoss
from ...sim.schedule import Boundary, Inject

__all__ = ["KILL", "KINDS", "POWER_LOSS", "Crash", "CrashOutcome", "Point", "crash_action"]

KILL = "kill"
"""The value of `Crash.keep` for a process kill, in which the disk loses nothing."""

POWER_LOSS = "power-loss"
KINDS = (KILL, POWER_LOSS)
"""The kinds of crash, named like their faults."""


class Point(msgspec.Struct, frozen=True):
    """One hit of an injection point: the `ordinal`-th `event` on `host` since the run began, at `time` in virtual seconds."""

    host: str
    event: str
    ordinal: int
    time: float
    phase: str = ""


class Crash(msgspec.Struct, frozen=True):
    """A crash of the host at `point`, or of all the system's hosts at that moment if `together` is set.

    `keep` is `kill`, or selects the unsynced data that survives a power loss (see `sim/fs/power_loss.py`).
    """

    point: Point
    keep: str
    together: bool = False

    @property
    def fault(self) -> Fault:
        """The fault that causes this crash.  The host restarts immediately, as it would under a supervisor."""
        target = "all" if self.together else self.point.host
        if self.keep == KILL:
            return Kill(target=target, duration=AT_ONCE)
        return PowerLoss(target=target, keep=self.keep, duration=AT_ONCE)


def crash_action(crash: Crash) -> Inject:
    """Return the crash as a schedule action.  It is armed at time 0, so that its ordinal matches the point's."""
    point = crash.point
    return Inject(0.0, crash.fault, Boundary(point.host, point.event, point.ordinal))


class CrashOutcome(msgspec.Struct, frozen=True):
    """The result of a run with one crash, or with a second crash during recovery.

    Attributes:
        number: The index of the first crash in the plan.
        crashes: The crashes of the run.
        calls: The number of workload calls in the run.
        verdict: `valid`, `invalid` or `unknown`.
        property: The name of the violated or undecided property.
        kind: The kind of evidence of a violation.
        reason: The reason for an invalid or unknown verdict.
        digest: The digest of the run.  It is empty if the recovery phase was shortened.
        error: The error that prevented a verdict.  The caller must repeat the run to report it.
        reached: False if a crash was never injected.  The verdict is then `unknown`.
        place: The source line at which a script's `check` raised an exception.
        doubts: The doubts of the run.
        marks: What became of its checks.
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
    doubts: tuple[Doubt, ...] = ()
    marks: dict[str, Mark] = {}
