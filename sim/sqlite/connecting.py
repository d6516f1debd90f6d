"""Opening a database where the program runs: on the simulated disk of a host, or on the real one."""

from __future__ import annotations

from typing import Any

import apsw

from ..fs.process import files_of
from ..interpose import current as running
from .shared_memory import SharedMemory, give
from .vfs import NAME, full_name, register

__all__ = ["connect"]


def connect(path: str, **options: Any) -> apsw.Connection:
    """An apsw connection; `options` are those of `apsw.Connection`.

    Where a simulated host runs it is to a file on its disk, in all journal modes and locking modes; anywhere else to a real file.
    """
    machine = running.machine()
    if machine is None or path == ":memory:":
        return apsw.Connection(path, **options)
    register()
    connection = apsw.Connection(path, vfs=NAME, **options)
    memories = files_of(machine).memories
    give(connection, memories.setdefault(full_name(machine, path), SharedMemory()))
    return connection
