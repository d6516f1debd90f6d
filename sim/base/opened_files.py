"""Record the real files that the program under test opens, in this process or in a process host.  `trials/inputs.py` reads the record."""

import os
import sys
import time
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from types import FrameType

from .frames import is_installed, is_program

__all__ = ["OPENED", "note_host_file"]

_READERS = tuple(f"killpoint.sim.{name}" for name in ("interpose.", "fs.", "engines.patches", "apps.entry", "apps.initial_files"))
"""The modules that open files on behalf of their caller."""
_RUNNERS = ("killpoint", "_pytest", "hypothesis", "coverage", "linecache")
"""The packages that open files for their own purposes."""


@dataclass
class OpenedFiles:
    """The absolute paths that the program has opened.

    Attributes:
        created: The files that this process has emptied or made.  They are its output, even if it reads them again.
        env_files: The env files of all apps.  They hold secrets, so no digest in a shared file covers them.
        unwatched: The modules that were loaded before the record began, or None until it begins.
        loaded_at: The real Unix time at which this process loaded the simulator.
    """

    read: set[str] = field(default_factory=set)
    created: set[str] = field(default_factory=set)
    env_files: set[Path] = field(default_factory=set)
    unwatched: frozenset[str] | None = None
    loaded_at: float = field(default_factory=time.time)

    def begin(self) -> None:
        """Note that each later `open` is reported."""
        self.unwatched = frozenset(sys.modules)

    def note_open(self, path: object, flags: int, caller: FrameType | None, *, in_host: bool) -> None:
        """Take the arguments of the audit event `open`."""
        if not isinstance(path, str | bytes | Path) or not _is_for_program(caller):
            return
        name = os.fsdecode(path)
        if in_host and not name.startswith("/"):  # the working folder would be the simulated one
            return
        try:
            name = os.path.abspath(name)  # noqa: PTH100
        except OSError:  # the working folder is gone, which `open` itself reports
            return
        if flags & (os.O_TRUNC | os.O_EXCL | os.O_APPEND):
            self.created.add(name)
        elif not flags & os.O_WRONLY:
            self.read.add(name)


OPENED = OpenedFiles()


@lru_cache(maxsize=1 << 14)
def note_host_file(path: str) -> None:
    """Record a path that a host has used, if it is a real file.  Most paths exist only on the host's own disk."""
    if os.path.isfile(path):  # noqa: PTH113  # it accepts any name
        OPENED.read.add(os.path.normpath(path))


def _is_for_program(frame: FrameType | None) -> bool:
    """Return True if the user's code has made a call, directly or through libraries."""
    while frame is not None:
        module = str(frame.f_globals.get("__name__"))
        if not module.startswith(_READERS):
            if module.partition(".")[0] in _RUNNERS:
                return False
            file = frame.f_code.co_filename
            if is_program(file) and not is_installed(file):
                return True
        frame = frame.f_back
    return False
