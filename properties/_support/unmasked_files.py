"""Write the files that a user has asked for and that must stay exact, such as histories.  Masking could merge two of their values.

The warning goes to standard error.  With `warnings.warn`, a secret would fail a correct program under `-W error`.
"""

import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path

from .._secrets.content import find_content_secret
from .atomic_write import write_atomically

__all__ = ["check_folder", "warn_of_secret", "write_unmasked"]

_BLOCK = 1 << 20


def write_unmasked(path: str | Path, parts: Iterable[bytes]) -> None:
    """Write a file atomically, and warn if it holds a secret.

    Raises:
        OSError: The file cannot be written.
    """
    parts = list(parts)
    write_atomically(path, parts)
    warn_of_secret(path, find_content_secret(parts))


def check_folder(folder: Path) -> None:
    """Warn of the first file below a folder that holds a secret.  Links are not followed."""
    for parent, folders, names in os.walk(folder):
        folders.sort()
        for name in sorted(names):
            path = Path(parent, name)
            if secret := _find_file_secret(path):
                warn_of_secret(path, secret)
                return


def warn_of_secret(path: str | Path, secret: str) -> None:
    """Print a warning about a file, unless the description of its secret is empty."""
    if not secret or sys.stderr is None:
        return
    with suppress(OSError, ValueError):  # the file is written, so a closed stream is not an error
        sys.stderr.write(f"Warning: {str(path)!r} holds {secret}, and is not masked.  Do not share it if that secret is real.\n")


def _find_file_secret(path: Path) -> str:
    try:
        if path.is_symlink() or not path.is_file():
            return ""
        with path.open("rb") as file:
            return find_content_secret(iter(partial(file.read, _BLOCK), b""))
    except OSError:  # the user cannot share a file that is unreadable either
        return ""
