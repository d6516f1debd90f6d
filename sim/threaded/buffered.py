"""Buffered socket files that several simulated threads can share.

A buffered file holds a lock in C while its socket waits.  A second thread must not wait for that lock, so it waits for a simulated one.
"""

import _thread
import io
from collections.abc import Callable
from typing import Any

__all__ = ["SharedPair", "SharedReader", "SharedWriter"]

_READS = ("read", "read1", "readinto", "readinto1", "readline", "peek")
_WRITES = ("write", "flush")


def _guard(method: Callable[..., Any], lock: str) -> Callable[..., Any]:
    def guarded(file: Any, *args: Any) -> Any:
        with getattr(file, lock):
            return method(file, *args)

    return guarded


def _share(kind: Any, reads: tuple[str, ...], writes: tuple[str, ...]) -> Any:
    def initialize(file: Any, *args: Any) -> None:
        file._reading, file._writing = _thread.RLock(), _thread.RLock()
        kind.__init__(file, *args)

    methods = {name: _guard(getattr(kind, name), "_reading" if name in reads else "_writing") for name in (*reads, *writes)}
    return type(kind.__name__, (kind,), {**methods, "__init__": initialize})


SharedReader = _share(io.BufferedReader, (*_READS, "close"), ())
SharedWriter = _share(io.BufferedWriter, (), (*_WRITES, "close"))
SharedPair = _share(io.BufferedRWPair, _READS, (*_WRITES, "close"))
