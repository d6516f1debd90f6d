"""An apsw VFS that stores files on the disk of the running host.  One VFS serves all hosts."""

import errno
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import apsw

from ..disk import SECTOR
from ..interpose import current as running
from ..interpose.filesystem.files import name_of
from ..threaded import blocking as threads
from .files import DatabaseFile, Locks, delete, full_name, julian_milliseconds, temporary_name

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["NAME", "Locks", "SimFile", "full_name", "register"]

NAME = "killpoint"
"""The name of the VFS, for `apsw.Connection(path, vfs=...)`."""


def running_machine() -> Machine:
    """Return the machine whose program is calling.

    Raises:
        RuntimeError: The caller is not a host's program.
    """
    machine = running.machine()
    if machine is None:
        raise RuntimeError(f"the VFS {NAME!r} serves programs of simulated hosts only")
    return machine


class SimFile(DatabaseFile):
    """A database file with the methods that apsw calls."""

    def __init__(self, machine: Machine, path: str, flags: int) -> None:
        super().__init__(machine, path, flags)
        self._delete = bool(flags & apsw.SQLITE_OPEN_DELETEONCLOSE)

    def xRead(self, amount: int, offset: int) -> bytes:  # noqa: N802  # SQLite's names, here and below
        """Read up to `amount` bytes at `offset`."""
        return self._unless_dead(lambda: self.file.read_at(amount, offset)) or b""

    def xWrite(self, data: bytes, offset: int) -> None:  # noqa: N802
        """Write, extending the file."""
        self._unless_dead(lambda: self.write(bytes(data), offset))

    def xTruncate(self, size: int) -> None:  # noqa: N802
        """Cut the file."""
        self._unless_dead(lambda: self.file.truncate(size))

    def xSync(self, _flags: int) -> None:  # noqa: N802
        """Make the content durable, and also the name of a new journal."""
        # SQLite holds the connection's mutex.  If a host thread waited here, another thread could block on it in C and hang the simulation.
        self._unless_dead(lambda: self.sync(waits=threads.current() is None))

    def xFileSize(self) -> int:  # noqa: N802
        """Return the size in bytes."""
        return self.file.size

    def xLock(self, level: int) -> None:  # noqa: N802
        """Raise the lock to `level`.

        Raises:
            apsw.BusyError: Another connection holds a conflicting lock.
        """
        if not self.locks.take(self, level):
            raise apsw.BusyError("database is locked")

    def xUnlock(self, level: int) -> None:  # noqa: N802
        """Lower the lock to `level`."""
        self.locks.release(self, level)

    def xCheckReservedLock(self) -> bool:  # noqa: N802
        """Return True if any connection holds a reserved or stronger lock."""
        return self.locks.is_reserved()

    def xFileControl(self, operation: int, pointer: int) -> bool:  # noqa: N802
        """Answer a file control, and return False if it is not supported."""
        return self.control(operation, pointer)

    def xSectorSize(self) -> int:  # noqa: N802
        """Return the size of an atomic write, in bytes."""
        return SECTOR

    def xDeviceCharacteristics(self) -> int:  # noqa: N802
        """Return 0, because the disk gives no further guarantees."""
        return 0

    def xClose(self) -> None:  # noqa: N802
        """Release the locks and close the file."""
        self.close()
        if self._delete:
            self._unless_dead(lambda: delete(self.machine, self.name))

    def _unless_dead[Result](self, operation: Callable[[], Result]) -> Result | None:
        """Run a file operation and translate its errors.  For a killed program, do nothing and return None.

        Raises:
            apsw.FullError: The disk is full.
            apsw.IOError: The disk failed.
        """
        if not self.files.alive:
            return None
        try:
            return operation()
        except OSError as error:
            if not self.files.alive:
                return None
            if error.errno == errno.ENOSPC:
                raise apsw.FullError(str(error)) from error
            raise apsw.IOError(str(error)) from error


class SimVFS(apsw.VFS):
    """The file system of whichever host is running."""

    def __init__(self) -> None:
        super().__init__(NAME, "")

    def xOpen(self, name: Any, flags: list[int]) -> SimFile:  # type: ignore[override]  # noqa: N802  # duck typing suffices
        """Open a file, or a temporary file if it has no name."""
        machine = running_machine()
        path = name if name is None or isinstance(name, str) else name.filename()
        if path is None:
            path = temporary_name(machine)
        if flags[0] & apsw.SQLITE_OPEN_MAIN_DB:
            _reseed_from_host()
        flags[1] = flags[0]
        try:
            return SimFile(machine, path, flags[0])
        except OSError as error:
            raise apsw.CantOpenError(str(error)) from error  # whatever the reason, as on Linux

    def xAccess(self, path: str, _flags: int) -> bool:  # noqa: N802
        """Return True if the file exists."""
        machine = running.machine()
        return machine is not None and machine.alive and machine.disk.exists(full_name(machine, path))

    def xDelete(self, path: str, sync: bool) -> None:  # noqa: N802
        """Remove a file, and sync its directory if `sync` is true."""
        machine = running.machine()
        if machine is None or not machine.alive:
            return  # a dead program's connection is being freed
        try:
            delete(machine, full_name(machine, path), sync=sync)
        except OSError as error:
            if machine.alive:
                raise apsw.IOError(str(error)) from error

    def xFullPathname(self, path: str) -> str:  # noqa: N802
        """Return the absolute path, without symbolic links."""
        machine = running.machine()
        return f"/{name_of(path) if machine is None else full_name(machine, path)}"

    def xRandomness(self, size: int) -> bytes:  # noqa: N802
        """Return bytes from the host's random generator."""
        return running_machine().entropy.randbytes(size)

    def xSleep(self, microseconds: int) -> int:  # noqa: N802
        """Block the calling thread, or the whole host, in virtual time."""
        threads.block(running_machine(), microseconds / 1e6)
        return microseconds

    def xCurrentTimeInt64(self) -> int:  # noqa: N802
        """Return the host's time as a Julian day number in milliseconds."""
        return julian_milliseconds(running_machine())

    def xCurrentTime(self) -> float:  # noqa: N802
        """Return the host's time as a Julian day number."""
        return self.xCurrentTimeInt64() / 86_400_000

    def xGetLastError(self) -> tuple[int, str]:  # noqa: N802
        """Report no error."""
        return 0, ""


def _reseed_from_host() -> None:
    """Reseed SQLite's process-wide random generator from the host.  SQLite takes its seed from the default VFS."""
    apsw.set_default_vfs(NAME)
    try:
        apsw.randomness(0)  # resets the generator
        apsw.randomness(1)
    finally:
        apsw.set_default_vfs("unix")


_registered: list[SimVFS] = []


def register() -> None:
    """Make the VFS known to SQLite, once per process."""
    if not _registered:
        _registered.append(SimVFS())
