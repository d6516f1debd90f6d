"""Files are written whole or not at all.

A page or a history takes a while to write, and the disk may fill up meanwhile: so it goes into a draft beside its target, which then takes
the target's name.  What is no regular file cannot be replaced that way without destroying it: pipes and devices, `/dev/stdout` among them,
are written to.  Symbolic links stay, and the file that they lead to is replaced.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

__all__ = ["write_whole"]

# Names here may stand for a file that the caller has open already, and goes on writing.
DEVICES = (Path("/dev"), Path("/dev/fd"))


def write_whole(path: str | Path, parts: Iterable[bytes]) -> None:
    """Write a file that is either as it was or whole; makes its folder if need be.

    Raises:
        OSError: it cannot be written.
    """
    path = Path(path)
    if path.parent in DEVICES or (path.exists() and not path.is_file()):
        with path.open("ab") as file:
            file.writelines(parts)
        return
    target = path.resolve()
    target.parent.mkdir(parents=True, exist_ok=True)
    draft = target.with_name(f".{target.name}.{os.getpid()}.tmp")
    try:
        with draft.open("wb") as file:
            file.writelines(parts)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(target)
    finally:
        draft.unlink(missing_ok=True)
