"""Make real writes fail as on a full disk, and compare a folder's files before and after."""

import resource
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

CAUSE = "File too large"
"""The message of the error that `full_disk` causes."""


@contextmanager
def full_disk(size: int = 0) -> Iterator[None]:
    """Let no file of this process grow beyond `size` bytes during the block.  A larger write is done in part, and then fails."""
    usual = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, usual[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, usual)


def list_sizes(folder: Path, pattern: str = "*") -> dict[str, int]:
    """Return the size of each file below a folder."""
    return {str(path.relative_to(folder)): path.stat().st_size for path in sorted(folder.rglob(pattern)) if path.is_file()}
