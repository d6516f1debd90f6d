"""The startup and shutdown of a service process.

One process at a time owns a folder, through a lock that the kernel releases when the process dies.  SIGTERM and SIGINT cancel the program
at its next checkpoint.  Acknowledged data is already on disk, so a stop needs no more cleanup than a kill.
"""

import fcntl
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import trio

from ...sim.host import Program
from .host import ServiceHost
from .protocol import Address

__all__ = ["ServiceError", "locked", "run_service"]

BIND_TIMEOUT = 5.0
"""The seconds to wait for the port to become free."""

RETRY = 0.05


class ServiceError(ValueError):
    """A service process cannot start or stop.  The message gives the reason."""


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold an exclusive lock on the file `path`, and write this process's pid into it.

    Raises:
        ServiceError: Another process holds the lock.
        OSError: The file cannot be written.
    """
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder = os.read(descriptor, 20).decode("ascii", "replace").strip()  # any pid is shorter
            raise ServiceError(f"{path.parent} is in use by process {holder or 'unknown'}: stop that one first") from None
        _write_pid(descriptor, path)
        yield
    finally:
        os.close(descriptor)


def _write_pid(descriptor: int, path: Path) -> None:
    """Overwrite the file in place.  Emptying it first would free its block, which a full disk may not give back."""
    line = f"{os.getpid()}\n".encode()
    try:
        os.pwrite(descriptor, line, 0)
        os.ftruncate(descriptor, len(line))
    except OSError as error:
        error.filename = os.fspath(path)
        raise


async def run_service(program: Program, host: ServiceHost, address: Address, ready: Callable[[], None]) -> signal.Signals | None:
    """Run `program` until it returns, raises or is stopped by a signal.  Return that signal, or None.

    `ready` is called once the process is listening on `address`.

    Raises:
        ServiceError: The process cannot listen on `address`.
    """
    listeners = await _open_listeners(address)
    received: list[signal.Signals] = []
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as nursery:

            async def handle_signals() -> None:
                async for number in signals:
                    received.append(signal.Signals(number))
                    host.journal.write("stop", signal=received[0].name)
                    nursery.cancel_scope.cancel()

            nursery.start_soon(handle_signals)
            await nursery.start(host.links.run)
            nursery.start_soon(host.send_heartbeats)
            nursery.start_soon(trio.serve_listeners, host.door.serve, listeners)
            host.journal.write("start", process=os.getpid(), address=address, incarnation=host.incarnation)
            with suppress(OSError):  # the output may be a full disk or a closed pipe
                ready()
            await program(host)
            host.journal.write("end")
            nursery.cancel_scope.cancel()
    return received[0] if received else None


async def _open_listeners(address: Address) -> list[trio.SocketListener]:
    """Listen on `address`, retrying while a previous process releases the port."""
    until = trio.current_time() + BIND_TIMEOUT
    while True:
        try:
            return [*await trio.open_tcp_listeners(address.port, host=address.host)]
        except OSError as error:
            if trio.current_time() > until:
                raise ServiceError(f"cannot listen at {address}: {error.strerror or error}") from None
            await trio.sleep(RETRY)
