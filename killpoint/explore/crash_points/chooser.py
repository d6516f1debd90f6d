"""Choose the kill and the disk states to try at an injection point."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from ...report.campaigns.crashes import DiskStateCoverage
from ...sim.disk.states import COUNTLESS
from .dedupe import CoveredStates, Sampling
from .points import KILL, KINDS, POWER_LOSS, Crash, Point

if TYPE_CHECKING:
    from ...sim.disk import DiskImage
    from ...sim.disk.digest import Contents
    from ...sim.machine import Machine

__all__ = ["CrashChooser", "DiskShape", "measure_shape"]


class DiskShape(NamedTuple):
    """The unsynced changes of a disk without their values.  Each count stops at 2, so that a growing log has few shapes.

    Attributes:
        files: The files with unsynced data.
        sectors: The sectors that those data touch.
        names: The changes of names, modes and lengths.
    """

    files: int
    sectors: int
    names: int

    @property
    def units(self) -> int:
        """The number of parts that a power loss can keep or drop, as far as they are counted."""
        return self.sectors + self.names


def measure_shape(disk: DiskImage) -> DiskShape:
    """Return the shape of a disk's unsynced changes."""
    return DiskShape(*disk.count_unsynced(2))


class CrashChooser:
    """Choose the crashes to try at each boundary.  The choice is a pure function of the boundaries so far."""

    def __init__(
        self,
        states: int,
        samples: int,
        *,
        together: bool,
        exhaustive: bool,
        script: bool,
        kinds: Sequence[str] = KINDS,
        disks: dict[str, Contents] | None = None,
    ) -> None:
        self.coverage = DiskStateCoverage()
        self._wanted = kinds
        self._states = states
        self._sampling = Sampling(samples, everywhere=script)
        self._together = together
        self._remains = CoveredStates(exhaustive=exhaustive, disks=disks)
        self._kinds: set[tuple[str, str, str]] = set()

    def at(self, point: Point, machine: Machine) -> tuple[list[Crash], int]:
        """Return the crashes at this point that lead to a new post-crash state, and the number skipped as duplicates."""
        if machine.role != "system" and (self._together or not machine.disk_operations):
            return [], 0  # an outsider without files has nothing to lose
        if machine.instance is not None:
            return [Crash(point, keep, self._together) for keep in self._choose_for_real_files(point, machine)], 0
        disk = self._remains.disk(machine)
        every = [KILL] if KILL in self._wanted else []
        if POWER_LOSS in self._wanted:
            every += self._choose_disk_states(point, disk)
        fresh = [Crash(point, keep, self._together) for keep in self._remains.new(machine, point.event, every)]
        return fresh, len(every) - len(fresh)

    def _choose_for_real_files(self, point: Point, machine: Machine) -> list[str]:
        """Return a kill and the power losses.  None counts as a duplicate, because the disk may lack some changes.

        The states of a server's files and of mapped files cannot be listed.  A server gets only the power loss that keeps nothing.
        """
        assert machine.instance is not None
        keeps = [KILL] if KILL in self._wanted else []
        if POWER_LOSS not in self._wanted:
            return keeps
        if not machine.instance.version and not machine.instance.has_stores():
            return keeps + self._choose_disk_states(point, self._remains.disk(machine))
        losses = ["none"] if machine.instance.version else ["none", "zeros:1", f"subset:{machine.disk_operations}"]
        self.coverage.sampled += 1
        self.coverage.covered += len(losses)
        self.coverage.possible = COUNTLESS
        return keeps + losses

    def _choose_disk_states(self, point: Point, disk: Contents) -> list[str]:
        """Return the `PowerLoss.keep` value of each disk state to try, and count the states in `coverage`."""
        states = disk.states(self._states, 0)
        if states.complete:
            self.coverage.complete += 1
        else:
            states = disk.states(self._states, self._sampling.count(point.host, point.event, disk.version))
            self.coverage.sampled += 1
            self.coverage.covered += len(states.keeps)
            self.coverage.possible = min(self.coverage.possible + states.total, COUNTLESS)
        return list(states.keeps.values())

    def patient(self, crash: Crash) -> bool:
        """Return True if this crash gets a full-length recovery phase.

        Only the first crash of each kind, at each kind of injection point of each host, gets one.
        """
        kind = crash.point.host, crash.point.event, crash.keep.partition(":")[0]
        known = kind in self._kinds
        self._kinds.add(kind)
        return not known
