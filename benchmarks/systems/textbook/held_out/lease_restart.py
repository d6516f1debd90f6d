"""A restarted lease server grants a lease at once, while a lease from before its crash still lasts.

Source: Cary Gray and David Cheriton, "Leases: An Efficient Fault-Tolerant Mechanism for Distributed File Cache Consistency", SOSP 1989.
"""

import socket
import threading
import time
from contextlib import suppress
from functools import partial

from killpoint import Client, Failed, Host, Scenario, Unknown, faults, operation
from killpoint.properties import Lease

PORT = 7400
LEASE_SECONDS = 2.0


def server(_host: Host, *, wait_after_start: bool) -> None:
    """Grant one lease at a time, and keep its expiry only in memory."""
    lock = threading.Lock()
    free_at = time.monotonic()
    if wait_after_start:
        free_at += LEASE_SECONDS

    def handle(connection: socket.socket) -> None:
        nonlocal free_at
        with suppress(OSError), connection:
            connection.settimeout(5.0)
            if not connection.recv(1):
                return
            with lock:
                granted = time.monotonic() >= free_at
                if granted:
                    free_at = time.monotonic() + LEASE_SECONDS
            connection.sendall(b"y" if granted else b"n")

    with socket.create_server(("0.0.0.0", PORT)) as listener:
        while True:
            connection, _ = listener.accept()
            threading.Thread(target=handle, args=(connection,), daemon=True).start()


class Good(Scenario):
    """The server waits for one lease term after each start."""

    hosts = {"leases": partial(server, wait_after_start=True)}  # noqa: RUF012
    tolerates = 1
    faults = faults.kills() | faults.pauses() | faults.partitions()
    properties = (Lease(duration=LEASE_SECONDS),)

    @operation()
    def acquire(self, _client: Client) -> None:
        """Ask for the lease, which lasts until it expires."""
        try:
            with socket.create_connection(("leases", PORT), timeout=1.0) as connection:
                connection.sendall(b"?")
                answer = connection.recv(1)
        except OSError as error:
            raise Unknown(str(error)) from error
        if answer == b"n":
            raise Failed("the lease is taken")
        if answer != b"y":
            raise Unknown("the connection was closed")


class Bad(Good):
    """The server assumes that the lease is free after each start."""

    hosts = {"leases": partial(server, wait_after_start=False)}  # noqa: RUF012
