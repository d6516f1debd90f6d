"""Restart a service whenever it exits, as systemd does with `Restart=always`, `RestartSec` and `MemoryMax`.

A service is an async function that runs until the service exits, and may return a description of the exit.  `Process.run` is the service
for a real process.  In a simulated host, the service is the daemon's own function::

    supervisor = Supervisor(lambda: live(settings, log=log), log=log, limit=lambda: host.memory_limit, memory=used)
    await supervisor.run()

A service that exceeds its memory limit is cancelled and restarted.  A real process is killed without a chance to clean up.
"""

import os
import signal
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from .engine import DamageError, DirectoryError
from .grpc_address import AddressError

__all__ = ["Process", "Supervisor", "supervise_command"]

CHECK = 0.25
"""Seconds between memory checks."""

PATIENCE = 15.0
"""Seconds that a process gets to shut down cleanly."""

EXPECTED = (OSError, MemoryError, DirectoryError, DamageError, AddressError)
"""Exceptions that count as an ordinary exit of a service.  Any other exception is a bug, and propagates."""


class Supervisor:
    """A supervisor that runs a service and restarts it whenever it exits.

    Args:
        service: An async function that runs the service once.
        log: Called with a line for each restart.
        restart_sec: Seconds to wait before a restart.
        limit: Returns the memory limit in bytes, or None.  It is polled, because the limit can change.
        memory: Returns the service's memory use in bytes.  If None, no limit is enforced.
    """

    def __init__(
        self,
        service: Callable[[], Awaitable[object]],
        *,
        log: Callable[[str], None],
        restart_sec: float = 1.0,
        limit: Callable[[], int | None] = lambda: None,
        memory: Callable[[], int] | None = None,
    ) -> None:
        self.restarts = 0
        """The number of restarts so far."""
        self.ending = False
        """Set this to True to prevent further restarts."""
        self._service = service
        self._log = log
        self._restart_sec = restart_sec
        self._limit = limit
        self._memory = memory

    async def run(self) -> None:
        """Run and restart the service until this call is cancelled or `ending` is set."""
        while True:
            how = await self._run_once()
            if self.ending:
                return
            self.restarts += 1
            with suppress(OSError):  # the full disk that ended the service may hold the log too
                self._log(f"{how}; restart {self.restarts} in {self._restart_sec:g} s")
            await trio.sleep(self._restart_sec)

    async def _run_once(self) -> str:
        """Run the service once, and return a description of its exit."""
        with trio.CancelScope() as scope:
            how = "ended"
            killed = ""

            async def watch() -> None:
                nonlocal killed
                assert self._memory is not None
                while True:
                    limit, used = self._limit(), self._memory()
                    if limit is not None and used > limit:
                        killed = f"killed: it took {used} bytes of memory, and {limit} are allowed"
                        scope.cancel()
                    await trio.sleep(CHECK)

            async with trio.open_nursery() as nursery:
                if self._memory is not None:
                    nursery.start_soon(watch)
                try:
                    told = await self._service()
                    how = told if isinstance(told, str) else "ended"
                except EXPECTED as error:
                    how = f"failed: {error}"
                nursery.cancel_scope.cancel()
        return killed or how


class Process:
    """A service that runs as a child process.  Its standard input is a pipe that closes when the supervisor exits."""

    def __init__(self, command: Sequence[str]) -> None:
        self.code: int | None = None
        """The exit code of the last run.  A negative code is the signal that killed the process."""
        self._command = list(command)
        self._process: trio.Process | None = None

    async def run(self) -> str:
        """Run the process and return a description of its exit.  Cancellation kills the process."""
        process = await trio.lowlevel.open_process(self._command, stdin=subprocess.PIPE)
        self._process = process
        try:
            self.code = await process.wait()
        finally:
            if process.returncode is None:
                process.kill()
                with trio.CancelScope(shield=True):
                    await process.wait()
            assert process.stdin is not None
            await trio.aclose_forcefully(process.stdin)
            self._process = None
        if self.code < 0:
            with suppress(ValueError):  # most real-time signals have no name
                return f"killed by {signal.Signals(-self.code).name}"
            return f"killed by signal {-self.code}"
        return f"ended with exit code {self.code}"

    async def stop(self) -> None:
        """Send SIGTERM, and wait up to `PATIENCE` seconds for the process to exit."""
        if self._process is not None:
            self._process.terminate()
            with trio.move_on_after(PATIENCE):
                await self._process.wait()

    def read_resident_bytes(self) -> int:
        """Return the process's resident memory in bytes, or 0 if it is unavailable."""
        if self._process is None:
            return 0
        try:
            pages = Path(f"/proc/{self._process.pid}/statm").read_text("ascii").split()[1]
        except OSError, IndexError:
            return 0
        return int(pages) * os.sysconf("SC_PAGE_SIZE")


async def supervise_command(command: Sequence[str], restart_sec: float, memory_max: int | None, log: Callable[[str], None]) -> int:
    """Supervise a command until SIGTERM or SIGINT, then stop it cleanly and return an exit code.

    Do not restart the command if its first run exits with code 3, which means bad settings, a missing store or a locked directory.
    """
    process = Process(command)
    code = 0

    async def run_command_once() -> str:
        nonlocal code
        how = await process.run()
        if process.code == 3 and supervisor.restarts == 0:
            code, supervisor.ending = 3, True
            nursery.cancel_scope.cancel()
        return how

    memory = None if memory_max is None else process.read_resident_bytes
    supervisor = Supervisor(run_command_once, log=log, restart_sec=restart_sec, limit=lambda: memory_max, memory=memory)
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(supervisor.run)
            async for _ in signals:
                supervisor.ending = True
                await process.stop()
                nursery.cancel_scope.cancel()
                break
    return code
