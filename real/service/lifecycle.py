"""A process in service from its start to its end.

A folder belongs to one process at a time: it holds a lock that the kernel takes back from whoever dies.  SIGTERM and SIGINT end the
program where it waits; what it has answered for is on disk by then, so that stopping is a kill with better manners.
"""

from __future__ import annotations

import fcntl
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import trio

from ...sim.host import Program
from .host import ServiceHost
from .protocol import Address

__all__ = ["ServiceError", "live", "locked"]

PATIENCE = 5.0
"""Seconds in which a port must become free."""

RETRY = 0.05


class ServiceError(ValueError):
    """A process cannot be in service here: says why."""


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold the lock of a folder, whose file tells who does.

    Raises:
        ServiceError: another process holds it.
    """
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = os.read(descriptor, 20).decode("ascii", "replace").strip()
            raise ServiceError(f"{path.parent} is in use by process {holder or 'unknown'}: stop that one first") from None
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
        yield
    finally:
        os.close(descriptor)


async def live(program: Program, host: ServiceHost, address: Address, ready: Callable[[], None]) -> signal.Signals | None:
    """Run a program until it ends, fails, or the process is told to stop: the signal that said so, or None.

    `address` is where to listen; `ready` is called as soon as the process does.

    Raises:
        ServiceError: somebody else listens there.
    """
    listeners = await _listeners(address)
    told: list[signal.Signals] = []
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as nursery:

            async def obey() -> None:
                async for number in signals:
                    told.append(signal.Signals(number))
                    host.journal.write("stop", signal=told[0].name)
                    nursery.cancel_scope.cancel()

            nursery.start_soon(obey)
            await nursery.start(host.links.run)
            nursery.start_soon(host.beat)
            nursery.start_soon(trio.serve_listeners, host.door.serve, listeners)
            host.journal.write("start", process=os.getpid(), address=address, incarnation=host.incarnation)
            ready()
            await program(host)
            host.journal.write("end")
            nursery.cancel_scope.cancel()
    return told[0] if told else None


async def _listeners(address: Address) -> list[trio.SocketListener]:
    """Listen; a port that a predecessor is still giving back is waited for."""
    until = trio.current_time() + PATIENCE
    while True:
        try:
            return [*await trio.open_tcp_listeners(address.port, host=address.host)]
        except OSError as error:
            if trio.current_time() > until:
                raise ServiceError(f"cannot listen at {address}: {error.strerror or error}") from None
            await trio.sleep(RETRY)
