"""Atomic file writes.

The data goes to a temporary file next to the target, which is then renamed.  A full disk or an interrupt therefore leaves the old file
intact.  Pipes and devices, such as `/dev/stdout`, are written directly, because a rename would destroy them.  For a symlink, the link stays
and its target is replaced.
"""

import os
from collections.abc import Iterable
from pathlib import Path

from .syncing import sync_file

__all__ = ["write_atomically"]

# A path in these folders may refer to a file that the caller has open and is still writing.
DEVICES = (Path("/dev"), Path("/dev/fd"))


def write_atomically(path: str | Path, parts: Iterable[bytes], *, sync: bool = True) -> None:
    """Write `parts` to `path` atomically, creating missing parent folders.  Without `sync`, a power loss may damage the file.

    Raises:
        OSError: the file cannot be written.
    """
    path = Path(path)
    if path.parent in DEVICES or (path.exists() and not path.is_file()):
        with path.open("ab") as file:
            file.writelines(parts)
        return
    target = path.resolve()
    target.parent.mkdir(parents=True, exist_ok=True)
    temporary = target.with_name(f".{target.name}.{os.getpid()}.tmp")
    try:
        with temporary.open("wb") as file:
            file.writelines(parts)
            if sync:
                file.flush()
                sync_file(file.fileno())
        temporary.replace(target)
    except OSError as error:
        if error.errno and error.filename is None:  # a failed write does not name its file
            error.filename = os.fspath(path)
        raise
    finally:
        temporary.unlink(missing_ok=True)
