"""Open a SQLite database on a host's simulated disk, or on the real disk outside a simulation."""

from typing import Any

import apsw

from ..interpose import current as running
from .files import find_memory
from .shared_memory import attach_shared_memory
from .vfs import NAME, full_name, register

__all__ = ["connect"]


def connect(path: str, **options: Any) -> apsw.Connection:
    """Open a SQLite database with apsw.

    Inside a simulated host the file is on that host's disk, and all journal and locking modes work.  Elsewhere it is a real file.

    Args:
        path: The database file, or `:memory:`.
        **options: Further arguments for `apsw.Connection`.

    Returns:
        The connection.
    """
    machine = running.machine()
    if machine is None or path == ":memory:":
        return apsw.Connection(path, **options)
    register()
    connection = apsw.Connection(path, vfs=NAME, **options)
    attach_shared_memory(connection, find_memory(machine, full_name(machine, path)))
    return connection
