"""Read the pipes of a host's processes: their output, and the notes of the preloaded library and of `guest/`."""

import os
from collections.abc import Callable
from contextlib import suppress

from .lockstep import Lockstep

__all__ = ["PipeReader"]

_CHUNK = 1 << 16
_LONGEST = 1 << 20
"""The most bytes of one record.  A longer one is split."""


class PipeReader:
    """Passes each record of a pipe to `handle`, as text and without its `separator`.  `size` counts the bytes read."""

    def __init__(self, lockstep: Lockstep, descriptor: int, separator: bytes, handle: Callable[[str], None]) -> None:
        self._lockstep = lockstep
        self._descriptor = descriptor
        self._separator = separator
        self._handle = handle
        self._buffer = b""
        self.size = 0
        os.set_blocking(descriptor, False)
        lockstep.watch(descriptor, self.read)

    def read_ahead(self) -> None:
        """Unblock a writer.  Real time decides when this is called, so the records are handled when they would have been."""
        if any(self._fill()):
            self._lockstep.mark_readable(self._descriptor)

    def _fill(self) -> list[bytes]:
        """Append the pipe's data to the buffer, and return its chunks.  An empty one marks the end of the pipe."""
        chunks, size = [], 0
        with suppress(BlockingIOError):
            while size <= _LONGEST:  # more than a pipe holds; a process that spins may write as fast as this reads
                chunks.append(os.read(self._descriptor, _CHUNK))
                if not chunks[-1]:
                    break
                size += len(chunks[-1])
        self._buffer += b"".join(chunks)
        self.size += size
        return chunks

    def _drain(self) -> None:
        chunks = self._fill()
        if any(chunks):
            self._lockstep.has_changed = True
        if b"" in chunks:
            self._lockstep.unwatch(self._descriptor)

    def drop_backlog(self) -> None:
        """Keep only the end of the unhandled data, because a process that spins may have printed millions of lines."""
        self._buffer = self._buffer[-_LONGEST:]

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

    def take_unhandled(self) -> str:
        """Return all unread text, with a line for each record.  This is for a host that ends anyway."""
        self._drain()
        rest, self._buffer = self._buffer.replace(self._separator, b"\n"), b""
        return rest.decode(errors="replace")

    def take_rest(self) -> str:
        """Handle the complete records, and return the text after them."""
        self.read()
        rest, self._buffer = self._buffer, b""
        return rest.decode(errors="replace")
