"""Copy standard input to a temporary file, because finding line numbers needs a second pass over the history."""

import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from ..checking.limits import Limits
from ..properties.readers import ReadError
from .arguments import UsageError

__all__ = ["spool_stdin"]

STANDARD_INPUT = Path("-")


@contextmanager
def spool_stdin(path: Path, seconds: float | None = None) -> Iterator[Path]:
    """Yield `path`, or for `-` a temporary copy of standard input.  A `ReadError` from the block names the copy `-`.

    Raises:
        Interrupted: Standard input did not end within `seconds`.
        UsageError: Standard input cannot be read or stored.
    """
    if path != STANDARD_INPUT:
        yield path
        return
    if sys.stdin is None:
        raise UsageError("- cannot be read: standard input is closed")
    with TemporaryDirectory(prefix="killpoint-") as folder:
        kept = Path(folder) / STANDARD_INPUT
        try:
            with Limits(seconds), kept.open("wb") as file:
                shutil.copyfileobj(sys.stdin.buffer, file)
        except OSError as error:
            raise UsageError(f"- cannot be read or stored in {folder}: {error.strerror or error}") from None
        try:
            yield kept
        except ReadError as error:
            if error.path != str(kept):
                raise
            raise ReadError(error.what, str(path), error.line) from None
