"""Let the host of a marked test be the process that has imported the test.

A module may have stored the working folder, `os.getpid()` or a `psutil.Process` at import.  Those values must stay usable in the host.
The real process id differs between runs of one schedule, so the host accepts it as an alias, but `os.getpid()` never returns it.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from ...sim.engines import Identity, state_of
from ...sim.interpose.filesystem.host_files import files_of
from ...sim.recording import Aliases

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["OwnProcess", "read_own_process"]

_START_FIELD = 19
"""The position of `starttime` in `/proc/self/stat`, after the name of the command; see proc(5)."""


class OwnProcess(NamedTuple):
    """The working folder and the identity of the real process."""

    folder: str
    identity: Identity

    def adopt(self, machine: Machine, test_file: Path) -> None:
        """Give the calling host this folder and this alias, and show it the projects of the folder and of the test."""
        project = files_of(machine).show_project()
        project.add_working(self.folder)
        project.add(str(test_file.parent))
        with suppress(FileNotFoundError):  # a folder in `site-packages` is not on the disk, and `/` shows its entries
            os.chdir(self.folder)
        machine.world.event_log.use_aliases(Aliases(self.folder, self.identity.pid, fixed_pid=os.getpid()))
        state_of(machine).stand_for(self.identity)


def read_own_process() -> OwnProcess:
    """Describe the calling process.  Call this outside hosts."""
    return OwnProcess(str(Path.cwd()), Identity(os.getpid(), _read_start()))


def _read_start() -> int | None:
    try:
        fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return None
    return int(fields[_START_FIELD])
