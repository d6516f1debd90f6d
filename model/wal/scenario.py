"""A fault that deletes a file, for the scenarios of systems that use a log."""

from collections.abc import Mapping
from typing import ClassVar

from ...sim.disk import DiskImage
from ...sim.fault import FaultMix
from ...sim.fault_world import FaultDisk
from ...sim.faults.disk import Scar

__all__ = ["MissingFile", "missing_files"]


class MissingFile(Scar, frozen=True):
    """A file is deleted permanently, as by a file system check, an incomplete copy or a clean-up script.

    `place` or `file` selects the file.  A program that needs the file must notice the loss.  `duration` has no effect.
    """

    for_real: ClassVar[bool] = False

    def places(self, files: Mapping[str, int]) -> int:
        """Return the number of files."""
        return len(files)

    def damage_file(self, disk: FaultDisk, files: Mapping[str, int]) -> str:
        """Delete the file."""
        assert isinstance(disk, DiskImage)  # `for_real` is False
        path = list(files)[self.place % len(files)]
        disk.remove(path)
        disk.fsync_directory(path.rpartition("/")[0])
        return f"{path} was deleted"


def missing_files() -> FaultMix:
    """Return a fault mix that deletes single files."""
    return MissingFile.mix()
