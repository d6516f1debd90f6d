"""SQLite's files and file locks on a host's disk.  The VFS for `sqlite3` and the VFS for apsw both use them.

Locks belong to an incarnation: its connections see each other's locks, and a kill releases them all.  As on Linux, the first sync of a
possibly new journal also syncs its directory.  A delete syncs the directory only if SQLite asks for it, as it does with
`synchronous=EXTRA`.
"""

import errno
import os
import weakref
from contextlib import suppress
from ctypes import c_int, c_int64
from functools import partial
from typing import TYPE_CHECKING

from ..fs.nodes import Directory
from ..interpose.filesystem.files import name_of, temporary_folder
from ..interpose.filesystem.host_files import HostFiles, files_of
from ..interpose.filesystem.posix import remove
from .shared_memory import SharedMemory

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["DatabaseFile", "Locks", "delete", "find_memory", "full_name", "julian_milliseconds", "temporary_name"]

_READWRITE, _CREATE = 0x2, 0x4
_NEW_JOURNALS = 0x800 | 0x4000 | 0x80000
"""The open flags of a rollback journal, a super-journal and a write-ahead log."""
_MMAP_SIZE, _HAS_MOVED = 18, 20
"""Operations of `sqlite3_file_control`."""
_NONE, _SHARED, _RESERVED, _PENDING, _EXCLUSIVE = range(5)


class Locks:
    """The lock level of each open handle of one database file."""

    def __init__(self) -> None:
        self.held: dict[DatabaseFile, int] = {}

    def take(self, file: DatabaseFile, level: int) -> bool:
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

    def release(self, file: DatabaseFile, level: int) -> None:
        """Lower a lock to a level."""
        if level == _NONE:
            self.held.pop(file, None)
        elif self.held.get(file, _NONE) > level:
            self.held[file] = level

    def is_reserved(self) -> bool:
        """Return True if any handle holds a reserved or stronger lock."""
        return any(held >= _RESERVED for held in self.held.values())


class DatabaseFile:
    """A file that SQLite has opened in one incarnation of a host.  Failures raise `OSError`."""

    def __init__(self, machine: Machine, path: str, flags: int) -> None:
        self.machine = machine
        self.name = full_name(machine, path)
        files = self.files = files_of(machine)
        access = os.O_RDWR if flags & _READWRITE else os.O_RDONLY
        created = os.O_CREAT if flags & _CREATE else 0
        self._descriptor = files.open_path(path, access | created, 0o644)
        self.file = files.open[self._descriptor]
        if isinstance(self.file.node, Directory):
            files.close(self._descriptor)
            raise OSError(errno.EISDIR, os.strerror(errno.EISDIR), path)
        # Sync the directory even for an existing journal, because an earlier process may have died before syncing its name.
        self._sync_directory = bool(created and flags & _NEW_JOURNALS)
        self.locks: Locks = files.locks.setdefault(self.file.node, Locks())

    def write(self, data: bytes, offset: int) -> None:
        """Write all of `data`, extending the file."""
        done = 0
        while done < len(data):  # a nearly full disk accepts short writes before it fails
            done += self.file.write_at(data[done:], offset + done)

    def sync(self, *, waits: bool) -> None:
        """Make the content durable, and also the name of a new journal.  This takes virtual time if `waits` is true."""
        self.file.sync(waits=waits)
        if self._sync_directory:
            self._sync_directory = False
            with suppress(OSError):  # as on Linux, where SQLite ignores this error
                _sync_directory(self.machine, self.name)

    def control(self, operation: int, pointer: int) -> bool:
        """Answer a file control, and return False if it is not supported.  SQLite asks whether a database has moved before it writes."""
        if operation == _MMAP_SIZE:
            c_int64.from_address(pointer).value = 0  # as in a build without memory maps
            return True
        if operation != _HAS_MOVED:
            return False
        try:
            moved = self.files.locate(f"/{self.name}", follow=True).node is not self.file.node
        except OSError:
            moved = True
        c_int.from_address(pointer).value = moved
        return True

    def close(self) -> None:
        """Release the locks and close the file."""
        self.locks.release(self, _NONE)
        self.files.close(self._descriptor)


def full_name(machine: Machine, path: str) -> str:
    """Return the path from the root that a path leads to, without a leading slash."""
    try:
        return files_of(machine).locate(path, follow=True).path
    except OSError:  # opening it fails, too
        return name_of(path)


def find_memory(machine: Machine, name: str) -> SharedMemory:
    """Return this incarnation's shared memory for the database with a full name."""
    files = files_of(machine)
    memory: SharedMemory = files.memories.setdefault(name, SharedMemory(partial(_show_index, weakref.ref(files), f"/{name}-shm")))
    return memory


def _show_index(owner: weakref.ref[HostFiles], path: str, exists: bool) -> None:
    """Create or remove a `-shm` file.  It stays empty and has no injection points, because SQLite rebuilds the index after any crash."""
    files = owner()
    if files is None or not files.alive:
        return
    with suppress(OSError):  # the folder is gone
        found = files.locate(path)
        if not exists:
            files.image.pop_unjournaled(found.parent, found.name)
        elif found.node is None:
            files.image.add_unjournaled(found.parent, found.name, 0o644)


def _sync_directory(machine: Machine, name: str) -> None:
    """Sync the directory that contains a file."""
    files = files_of(machine)
    files.sync_directory(files.locate(f"/{name}").parent)


def delete(machine: Machine, name: str, *, sync: bool = False) -> None:
    """Remove the file with a full name, and sync its directory if `sync` is true."""
    remove(machine, os.remove, f"/{name}")
    if sync:
        _sync_directory(machine, name)


def temporary_name(machine: Machine) -> str:
    """Return a random path for a temporary file."""
    return f"{temporary_folder(machine)}/sqlite-{machine.entropy.getrandbits(40):010x}"


def julian_milliseconds(machine: Machine) -> int:
    """Return the host's time as a Julian day number in milliseconds."""
    return round(machine.clock.wall() * 1000) + 210_866_760_000_000
