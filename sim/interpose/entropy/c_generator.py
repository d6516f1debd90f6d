"""Give each run its own state for C's `rand` and `random`, with which extensions such as pymongo's number their requests.

In glibc both functions draw from a buffer that `setstate` exchanges.  That reaches every caller without a hook, and leaves the sequence
outside runs as it was.  The hosts of a run share the buffer.
"""

import ctypes

from ...noise import keyed_integer

__all__ = ["CGenerator"]

_STATE_BYTES = 128
"""The size of the C library's own buffer, so that `srand` gives the usual sequences."""

_LIBRARY = ctypes.PyDLL(None)
_initstate = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_uint, ctypes.c_void_p, ctypes.c_size_t)(("initstate", _LIBRARY))
_setstate = ctypes.PYFUNCTYPE(ctypes.c_void_p, ctypes.c_void_p)(("setstate", _LIBRARY))


class CGenerator:
    """The state of one run."""

    def __init__(self) -> None:
        self._buffer = ctypes.create_string_buffer(_STATE_BYTES)
        self._inside: int | None = None
        self._outside: int | None = None

    def apply(self, seed: int) -> None:
        """Continue the run's sequence, which the first call starts from `seed`."""
        if self._inside is None:
            self._outside = _initstate(keyed_integer(seed, "rand") % 2**32, self._buffer, _STATE_BYTES)
        else:
            self._outside = _setstate(self._inside)

    def undo(self) -> None:
        """Continue the sequence from before `apply`."""
        self._inside = _setstate(self._outside)
