"""Read the pipes of a host's processes: their output, and the notes of the preloaded library and of `guest/`."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress

from .lockstep import Lockstep

__all__ = ["PipeReader"]

_CHUNK = 1 << 16
_LONGEST = 1 << 20
"""The most bytes of one record.  A longer one is split."""


class PipeReader:
    """Passes each record of a pipe to `handle`, as text and without its `separator`."""

    def __init__(self, lockstep: Lockstep, descriptor: int, separator: bytes, handle: Callable[[str], None]) -> None:
        self._lockstep = lockstep
        self._descriptor = descriptor
        self._separator = separator
        self._handle = handle
        self._buffer = b""
        os.set_blocking(descriptor, False)
        lockstep.watch(descriptor, self.read)

    def read_ahead(self) -> None:
        """Unblock a writer.  Real time decides when this is called, so the records are handled when they would have been."""
        with suppress(BlockingIOError):
            while data := os.read(self._descriptor, _CHUNK):
                self._buffer += data
                self._lockstep.mark_readable(self._descriptor)

    def _drain(self) -> None:
        try:
            while data := os.read(self._descriptor, _CHUNK):
                self._buffer += data
                self._lockstep.has_changed = True
        except BlockingIOError:
            return
        self._lockstep.unwatch(self._descriptor)

    def read(self, _events: int = 0) -> None:
        """Handle the complete records."""
        self._drain()
        *records, self._buffer = self._buffer.split(self._separator)
        if len(self._buffer) > _LONGEST:
            records.append(self._buffer)
            self._buffer = b""
        for record in records:
            self._handle(record.decode(errors="replace"))

    def read_only(self, prefix: bytes) -> None:
        """Handle the complete records that start with `prefix`, and leave the others for `read`."""
        self.read_ahead()
        *records, rest = self._buffer.split(self._separator)
        self._buffer = self._separator.join([*(record for record in records if not record.startswith(prefix)), rest])
        for record in records:
            if record.startswith(prefix):
                self._handle(record.decode(errors="replace"))

    def take_rest(self) -> str:
        """Handle the complete records, and return the text after them."""
        self.read()
        rest, self._buffer = self._buffer, b""
        return rest.decode(errors="replace")
