"""Standard input as a file, which `-` stands for: a history is read more than once, to tell lines, and a pipe only gives itself once."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from ..checking.limits import Limits
from ..properties.readers import ReadError
from .arguments import UsageError

__all__ = ["on_disk"]

STANDARD_INPUT = Path("-")


@contextmanager
def on_disk(path: Path, seconds: float | None = None) -> Iterator[Path]:
    """The file, or for `-` one with all that comes through standard input, which complaints call `-` too, and which is gone afterwards.

    Raises:
        Interrupted: that did not end within so many seconds.
        UsageError: it cannot be read or kept; or what was complained of meanwhile.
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
            raise UsageError(f"- cannot be read, and kept in {folder}: {error.strerror or error}") from None
        try:
            yield kept
        except (ReadError, UsageError) as error:
            raise UsageError(str(error).replace(str(kept), str(path))) from None
