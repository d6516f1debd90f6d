"""Record the real working folder and process id of a marked test under fixed names, so that its runs have one digest everywhere."""

import os
import re

__all__ = ["Aliases"]

_SHORT_DATA = 256
"""The most bytes of a write that is searched.  A file with a process id is short, and a long one may have that number by chance."""
_RARE_ID = 1000
"""A lower process id stays as it is, because programs use such numbers for other things."""


class Aliases:
    """The fixed names of one run.

    Args:
        folder: The absolute path of the working folder, which is recorded as the root.
        pid: The real process id.
        fixed_pid: The id that is recorded instead.
    """

    def __init__(self, folder: str, pid: int, fixed_pid: int) -> None:
        self._in_path = re.compile(rf"(?<![^ ]){re.escape(folder.strip('/'))}(/|$)")  # a rename has two paths
        self._folder = os.fsencode(f"{folder}/")
        self._pid = re.compile(rf"(?<!\d){pid}(?!\d)".encode())
        self._fixed_pid = str(fixed_pid if pid >= _RARE_ID else pid).encode()

    def convert_path(self, path: str) -> str:
        """Return the recorded form of a path from the root."""
        relative = self._in_path.sub("", path)
        return os.fsdecode(self._pid.sub(self._fixed_pid, os.fsencode(relative)))

    def convert_data(self, data: bytes) -> bytes:
        """Return the recorded form of written data."""
        if len(data) > _SHORT_DATA:
            return data
        return self._pid.sub(self._fixed_pid, bytes(data).replace(self._folder, b"/"))
