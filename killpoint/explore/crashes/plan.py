"""The plan of a crash sweep: the workload runs once without a crash, and the crashes to try at each boundary are noted."""

from typing import TYPE_CHECKING

import msgspec

from ...report.campaigns.crashes import DiskStateCoverage
from ..crash_points.points import Crash, CrashOutcome, Point
from ..support.sources import ModuleSource

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["BoundaryCount", "ReachedBoundary", "SweepPlan"]


class BoundaryCount(msgspec.Struct):
    """The counts for one host and kind of boundary: its hits, and the crashes that were skipped there as duplicates."""

    host: str
    event: str
    crossed: int = 0
    skipped: int = 0


class ReachedBoundary(msgspec.Struct, frozen=True):
    """A boundary of a run, with the lines that were logged by then and the bytes in the host's files."""

    point: Point
    lines: int
    size: int

    @classmethod
    def of(cls, point: Point, machine: Machine) -> ReachedBoundary:
        """Describe the boundary that a machine has reached."""
        return cls(point, len(machine.world.event_log.logs), sum(machine.disk.files().values()))

    def __str__(self) -> str:
        point = self.point
        return f"{point.event} number {point.ordinal} of {point.host} at {point.time:.6f} s (lines: {self.lines}, bytes: {self.size})"


class SweepPlan(msgspec.Struct, frozen=True):
    """The crashes of a sweep in order, and the run without a crash from which they were planned.

    Attributes:
        crashes: The crashes to try.
        boundaries: The boundaries by host and kind.
        route: Every boundary in order.  Each later run must repeat them up to its crash.
        patient: The numbers of the crashes whose calm phase has its full length.
        coverage: How many of the possible disk states the crashes cover.
        outcome: How the run without a crash ended.
        sources: The modules that this run loaded.
    """

    crashes: tuple[Crash, ...]
    boundaries: tuple[BoundaryCount, ...]
    route: tuple[ReachedBoundary, ...] = ()
    patient: frozenset[int] = frozenset()
    coverage: DiskStateCoverage = msgspec.field(default_factory=DiskStateCoverage)
    outcome: CrashOutcome = CrashOutcome(0, (), 0, "unknown")
    sources: dict[str, ModuleSource] = {}
