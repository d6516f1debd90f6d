"""A group commit also confirms the writes that arrived during its sync, although the sync may not cover them.

Source: DeWitt et al., "Implementation Techniques for Main Memory Database Systems", SIGMOD 1984, gives the rule that this bug breaks.
"""

import os
import socket
import threading
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import MappingProxyType

from killpoint import Client, Host, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Durable


def journal(_host: Host, *, marks_before_sync: bool = True) -> None:
    """Append records of 16 bytes, which never cross a sector. One waiting thread at a time syncs for all."""
    log = os.open("journal", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    os.fsync(os.open(".", os.O_RDONLY))
    appending, syncing = threading.Lock(), threading.Lock()
    written = synced = 0

    def commit(record: bytes) -> None:
        nonlocal written, synced
        with appending:
            os.write(log, record)
            position = written = written + 1
        with syncing:
            if synced < position:
                covered = written
                os.fsync(log)
                synced = covered if marks_before_sync else written

    def handle(connection: socket.socket) -> None:
        with suppress(ConnectionError), connection, connection.makefile("rb") as stream:
            request = stream.readline()
            if request == b"\n":
                connection.sendall(Path("journal").read_bytes().replace(b"\0", b" ") + b"\n")  # a lost record may read as zeros
            elif request.endswith(b"\n"):
                commit(b"%15d " % int(request))
                connection.sendall(b"\n")

    listener = socket.create_server(("", 9000))
    while True:
        threading.Thread(target=handle, args=(listener.accept()[0],), daemon=True).start()


class Good(Scenario):
    """A sync covers the records that were written before it began."""

    hosts = MappingProxyType({"journal": journal})
    tolerates = 1
    faults = faults.power_losses() | faults.slow_disks()
    properties = (Durable("append", "records"),)

    def _call(self, line: str) -> bytes:
        with suppress(OSError), socket.create_connection(("journal", 9000), timeout=2) as connection, connection.makefile("rb") as stream:
            connection.sendall(f"{line}\n".encode())
            if (reply := stream.readline()).endswith(b"\n"):
                return reply
        raise Unknown("no reply")

    @operation(item=unique, timeout=3)
    def append(self, _client: Client, item: int) -> None:
        """Commit one record."""
        self._call(str(item))

    @operation(final=True, timeout=3)
    def records(self, _client: Client) -> list[int]:
        """Return all records."""
        return [int(item) for item in self._call("").split()]


class Bad(Good):
    """A sync counts as covering the records that were written before it ended."""

    hosts = MappingProxyType({"journal": partial(journal, marks_before_sync=False)})
