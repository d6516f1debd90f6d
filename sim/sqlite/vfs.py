"""A SQLite VFS that stores files on the disk of the running host.

One VFS serves all hosts.  Locks belong to an incarnation: its connections see each other's locks, and a kill releases them all.  As on
Linux, the first sync of a possibly new journal also syncs its directory.  A delete syncs the directory only if SQLite asks for it, as it
does with `synchronous=EXTRA`.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

import apsw

from ..disk import SECTOR
from ..fs.nodes import Directory
from ..fs.process import files_of
from ..interpose import current as running
from ..interpose import threads
from ..interpose.files import name_of, temporary_folder
from ..interpose.posix import remove

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["NAME", "Locks", "SimFile", "full_name", "register"]

NAME = "killpoint"
"""The name of the VFS, for `apsw.Connection(path, vfs=...)`."""

_NEW_JOURNALS = apsw.SQLITE_OPEN_MAIN_JOURNAL | apsw.SQLITE_OPEN_SUPER_JOURNAL | apsw.SQLITE_OPEN_WAL
_NONE, _SHARED, _RESERVED, _PENDING, _EXCLUSIVE = range(5)


_Result = TypeVar("_Result")


class Locks:
    """The lock level of each open handle of one database file."""

    def __init__(self) -> None:
        self.held: dict[SimFile, int] = {}

    def take(self, file: SimFile, level: int) -> bool:
        """Raise a handle's lock to `level`.  Return False if another handle's lock conflicts."""
        others = [held for holder, held in self.held.items() if holder is not file]
        mine = self.held.get(file, _NONE)
        if level <= mine:
            return True
        if level == _SHARED and any(held >= _PENDING for held in others):
            return False
        if level == _RESERVED and any(held >= _RESERVED for held in others):
            return False
        if level == _EXCLUSIVE and any(held >= _SHARED for held in others):
            if all(held < _RESERVED for held in others):
                self.held[file] = _PENDING
            return False
        self.held[file] = level
        return True

    def release(self, file: SimFile, level: int) -> None:
        """Lower a lock to a level."""
        if level == _NONE:
            self.held.pop(file, None)
        elif self.held.get(file, _NONE) > level:
            self.held[file] = level


def running_machine() -> Machine:
    """Return the machine whose program is calling.

    Raises:
        RuntimeError: The caller is not a host's program.
    """
    machine = running.machine()
    if machine is None:
        raise RuntimeError(f"the VFS {NAME!r} serves programs of simulated hosts only")
    return machine


class SimFile:
    """A file that SQLite has opened in one incarnation of a host."""

    def __init__(self, machine: Machine, path: str, flags: int) -> None:
        self.machine = machine
        self.name = full_name(machine, path)
        files = self._files = files_of(machine)
        access = os.O_RDWR if flags & apsw.SQLITE_OPEN_READWRITE else os.O_RDONLY
        created = os.O_CREAT if flags & apsw.SQLITE_OPEN_CREATE else 0
        self._descriptor = files.open_path(path, access | created, 0o644)
        self._file = files.open[self._descriptor]
        if isinstance(self._file.node, Directory):
            files.close(self._descriptor)
            raise OSError(errno.EISDIR, os.strerror(errno.EISDIR), path)
        # Sync the directory even for an existing journal, because an earlier process may have died before syncing its name.
        self._sync_directory = bool(created and flags & _NEW_JOURNALS)
        self._delete = bool(flags & apsw.SQLITE_OPEN_DELETEONCLOSE)
        self._locks = files.locks.setdefault(self.name, Locks())

    def xRead(self, amount: int, offset: int) -> bytes:  # noqa: N802  # SQLite's names, here and below
        """Read up to `amount` bytes at `offset`."""
        return self._unless_dead(lambda: self._file.read_at(amount, offset)) or b""

    def xWrite(self, data: bytes, offset: int) -> None:  # noqa: N802
        """Write, extending the file."""
        self._unless_dead(lambda: self._write(bytes(data), offset))

    def xTruncate(self, size: int) -> None:  # noqa: N802
        """Cut the file."""
        self._unless_dead(lambda: self._file.truncate(size))

    def xSync(self, _flags: int) -> None:  # noqa: N802
        """Make the content durable, and also the name of a new journal."""
        self._unless_dead(self._sync)

    def xFileSize(self) -> int:  # noqa: N802
        """Return the size in bytes."""
        return self._file.size

    def xLock(self, level: int) -> None:  # noqa: N802
        """Raise the lock to `level`.

        Raises:
            apsw.BusyError: Another connection holds a conflicting lock.
        """
        if not self._locks.take(self, level):
            raise apsw.BusyError("database is locked")

    def xUnlock(self, level: int) -> None:  # noqa: N802
        """Lower the lock to `level`."""
        self._locks.release(self, level)

    def xCheckReservedLock(self) -> bool:  # noqa: N802
        """Return True if any connection holds a reserved or stronger lock."""
        return any(held >= _RESERVED for held in self._locks.held.values())

    def xFileControl(self, _operation: int, _pointer: int) -> bool:  # noqa: N802
        """Return False, because no file control is supported."""
        return False

    def xSectorSize(self) -> int:  # noqa: N802
        """Return the size of an atomic write, in bytes."""
        return SECTOR

    def xDeviceCharacteristics(self) -> int:  # noqa: N802
        """Return 0, because the disk gives no further guarantees."""
        return 0

    def xClose(self) -> None:  # noqa: N802
        """Release the locks and close the file.  Delete it if it was opened as delete-on-close."""
        self._locks.release(self, _NONE)
        self._files.close(self._descriptor)
        if self._delete:
            self._unless_dead(lambda: _delete(self.machine, self.name))

    def _write(self, data: bytes, offset: int) -> None:
        done = 0
        while done < len(data):  # a nearly full disk accepts short writes before it fails
            done += self._file.write_at(data[done:], offset + done)

    def _sync(self) -> None:
        # SQLite holds the connection's mutex.  If a host thread waited here, another thread could block on it in C and hang the simulation.
        self._file.sync(waits=threads.current() is None)
        if self._sync_directory:
            self._sync_directory = False
            with suppress(OSError):  # as on Linux, where SQLite ignores this error
                sync_directory(self.machine, self.name)

    def _unless_dead(self, operation: Callable[[], _Result]) -> _Result | None:
        """Run a file operation and translate its errors.  For a killed program, do nothing and return None.

        Raises:
            apsw.FullError: The disk is full.
            apsw.IOError: The disk failed.
        """
        if not self._files.alive:
            return None
        try:
            return operation()
        except OSError as error:
            if not self._files.alive:
                return None
            if error.errno == errno.ENOSPC:
                raise apsw.FullError(str(error)) from error
            raise apsw.IOError(str(error)) from error


def full_name(machine: Machine, path: str) -> str:
    """Return the path from the root that a path leads to, without a leading slash."""
    try:
        return files_of(machine).locate(path, follow=True).path
    except OSError:  # opening it fails, too
        return name_of(path)


def sync_directory(machine: Machine, name: str) -> None:
    """Sync the directory that contains a file."""
    files = files_of(machine)
    files.sync_directory(files.locate(f"/{name}").parent)


def _delete(machine: Machine, name: str) -> None:
    remove(machine, os.remove, f"/{name}")


class SimVFS(apsw.VFS):
    """The file system of whichever host is running."""

    def __init__(self) -> None:
        super().__init__(NAME, "")

    def xOpen(self, name: Any, flags: list[int]) -> SimFile:  # type: ignore[override]  # noqa: N802  # duck typing suffices
        """Open a file, or a temporary file if it has no name."""
        machine = running_machine()
        path = name if name is None or isinstance(name, str) else name.filename()
        if path is None:
            path = f"{temporary_folder(machine)}/sqlite-{machine.entropy.getrandbits(40):010x}"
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
            name = full_name(machine, path)
            _delete(machine, name)
            if sync:
                sync_directory(machine, name)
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
        return round(running_machine().clock.wall() * 1000) + 210_866_760_000_000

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
