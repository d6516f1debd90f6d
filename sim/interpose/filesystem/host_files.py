"""The file state of one process: its descriptors, its working directory and its umask."""

import errno
import os
from collections.abc import Callable
from functools import cached_property, partial
from math import inf
from operator import index
from stat import S_ISGID
from typing import TYPE_CHECKING, Any

from ...engines.process_state import state_of
from ...fs.generated import GeneratedDirectory
from ...fs.nodes import Directory, Inode, Node, Symlink
from ...fs.paths import Location, decode, fail, locate
from ...kernel.descriptors import check_room
from ...noise import keyed_integer
from ...threaded import blocking as threads
from ..packages.psutil_calls import adapt_psutil
from .lock_table import FileLocks
from .open_file import ACCESS, O_PATH, OpenFile
from .procfs import create_proc
from .project_files import ProjectFiles
from .project_overlay import mirror_project, note_changed, note_missing

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["FIRST_DESCRIPTOR", "HostFiles", "files_of"]

FIRST_DESCRIPTOR = 2_000_000
"""Descriptors of simulated files begin far above real ones."""

_RESOLVER_FILE = "/etc/resolv.conf"

_DIRECTORY, _NOFOLLOW = getattr(os, "O_DIRECTORY", 0), getattr(os, "O_NOFOLLOW", 0)
_UNNAMED = getattr(os, "O_TMPFILE", 0) & ~_DIRECTORY


class _StaleLookupError(Exception):
    """The disk has changed since a system call looked its names up."""


class HostFiles:
    """The open files of one incarnation of a host's program.

    Raises:
        OSError: the host is down.
    """

    def __init__(self, machine: Machine) -> None:
        if machine.handle is None:
            raise OSError(errno.EIO, "the program that does this is dead")
        self.machine = machine
        self.handle = machine.handle
        self.disk = self.handle.disk
        self.image = machine.disk
        self.image.mount()
        self.open: dict[int, OpenFile] = {}
        self.inheritable: set[int] = set()
        self.directory = self.image.root
        self.umask = 0o022
        self.file_locks = FileLocks(machine)
        self.locks: dict[Node, Any] = {}
        """SQLite's locks, by file."""
        self.memories: dict[str, Any] = {}
        """SQLite's shared memory, by path."""
        self.sqlite: Any = None
        """The state of the `sqlite3` module, from the first connection on."""
        self.project: ProjectFiles | None = None
        """The real files that the process sees."""
        self._empty_folders: ProjectFiles | None = None
        self.is_app = False
        """Whether the process is a `killpoint.app`, which has its own arguments and environment."""
        self._lowest = FIRST_DESCRIPTOR + 1
        """No lower descriptor is free."""
        self._ranks: dict[str, int] = {}
        self._has_crossed = False

    @property
    def alive(self) -> bool:
        """True until the process ends."""
        return self.handle is self.machine.handle

    # -- the disk ---------------------------------------------------------------------------------

    def show_project(self) -> ProjectFiles:
        """Let the process see all real files of the folders that the caller adds to the result."""
        self.project = ProjectFiles(hide=None)
        return self.project

    def show_empty_folder(self, folder: str) -> None:
        """Let absolute paths lead to a real folder and to those above it, without their content."""
        self._empty_folders = ProjectFiles(hide=("*",))
        self._empty_folders.add(folder)

    def at_once(self, operation: str, path: str, data: bytes = b"", offset: int = 0, file: Inode | None = None) -> int:
        """Cross the boundary of a disk operation; see `SimDisk.at_once`."""
        self._has_crossed = False
        return self.disk.at_once(operation, path, data, offset, file)

    def change_names[Result](self, call: Callable[[], Result]) -> Result:
        """Return the result of a system call that looks names up, calls `before_change`, and then changes a directory.

        At the boundary, a fault can remove a file, or pause the thread so that another one comes first.  The call then starts again.
        """
        try:
            return call()
        except _StaleLookupError:
            self._has_crossed = True
        try:
            return call()
        finally:
            self._has_crossed = False

    def before_change(self, operation: str, path: str) -> None:
        """Cross the boundary of a call inside `change_names`, unless its first attempt has done so."""
        if self._has_crossed:
            return
        version = self.image.version
        self.at_once(operation, path)
        if self.image.version != version:
            raise _StaleLookupError

    def wait_for_disk(self) -> None:
        """Block the calling thread, or the whole host if called from the event loop, for the duration of a sync.

        Consecutive syncs in the event loop block only once.  They happen at one instant of world time, so the host would otherwise pause
        for their sum even if a slow disk recovered sooner.
        """
        if self.handle is self.machine.handle and (threads.current() is not None or not self.machine.clock.blocked):
            seconds = self.disk.latency()
            if seconds > 0.0:
                threads.block(self.machine, seconds)

    def resize(self, inode: Inode, path: str, size: int) -> None:
        """Truncate a file."""
        self.at_once("truncate", path, offset=size, file=inode)
        self.image.resize(inode, size)

    def sync_directory(self, directory: Directory, began: float = inf) -> None:
        """Make the entries of a directory durable, without waiting.  See `FileSystem.sync` for `began`."""
        if directory.generated:
            fail(errno.EINVAL)
        self.at_once("fsync_directory", directory.path())
        if not self.disk.lies:
            self.image.sync_directory(directory, began)

    def read_directory(self, directory: Directory) -> list[str]:
        """Return the names in a directory, ordered by a hash of the seed and the name, as in an indexed directory of ext4."""
        if directory.generated:
            return directory.names()
        self.at_once("list", directory.path())
        return sorted(directory.names(), key=None if self.image.legacy else self._rank)

    def _rank(self, name: str) -> int:
        rank = self._ranks.get(name)
        if rank is None:
            rank = self._ranks[name] = keyed_integer(self.machine.world.seed, "listing", self.machine.name, os.fsencode(name).hex())
        return rank

    # -- paths ------------------------------------------------------------------------------------

    def locate(
        self, path: Any, dir_fd: int | None = None, *, follow: bool = False, creating: bool = False, copy: bool = True, is_new: bool = False
    ) -> Location:
        """Resolve a path argument, whose last component need not exist; see `paths.locate`.

        Without `copy`, a real file of the project is not copied to the disk, and so is not found.  `is_new` means that the caller
        makes a folder or a link there.
        """
        text = decode(path)
        start: Node = self.directory
        if text.startswith("/proc") and self._leads_to_proc(text):
            adapt_psutil()
            start, text = self._proc, "." + text.removeprefix("/proc")
        elif dir_fd is not None and not text.startswith("/"):
            start = (self.open.get(index(dir_fd)) or fail(errno.EBADF, path)).node
        if not isinstance(start, Directory):
            fail(errno.ENOTDIR, path)
        if self.project is not None and not start.generated:
            mirror_project(self.machine, self.project, start, text, copy=copy, is_new=is_new)
        elif self._empty_folders is not None and copy and text.startswith("/"):  # reading the code leaves the disk as it is
            mirror_project(self.machine, self._empty_folders, start, text, copy=False, is_new=is_new)
        try:
            return locate(self.image.root, start, text, follow=follow, creating=creating)
        except OSError as error:
            error.filename = os.fspath(path)
            raise

    def _leads_to_proc(self, text: str) -> bool:
        """Return True if a path begins with the simulated `/proc`.  A folder of that name on the disk hides it."""
        return f"{text}/".startswith("/proc/") and self.machine.world.event_log.repeatable and self.image.root.find("proc") is None

    @cached_property
    def _proc(self) -> Directory:
        return create_proc(self.machine)

    def find(self, path: Any, dir_fd: int | None = None, *, follow: bool = True, is_listed: bool = False) -> tuple[Node, Location]:
        """Resolve a path argument that must exist.  `is_listed` is True if the program wants a folder's content."""
        try:
            found = self.locate(path, dir_fd, follow=follow or decode(path).endswith("/"))
            if found.node is None:
                fail(errno.ENOENT, path)
        except FileNotFoundError:
            if decode(path) == _RESOLVER_FILE and self.machine.world.event_log.repeatable:
                return self._find_resolver_file()
            if dir_fd is None:
                note_missing(self.machine, self.project, self.directory, decode(path), is_folder=is_listed)
            raise
        if found.slash and not isinstance(found.node, Directory):
            fail(errno.ENOTDIR, path)
        return found.node, found

    def _find_resolver_file(self) -> tuple[Node, Location]:
        """Return the read-only file of a host whose disk has none.  Resolvers such as dnspython cannot be created without it."""
        folder = GeneratedDirectory(self.image.root, "etc", lambda: {"resolv.conf": lambda: "nameserver 127.0.0.1\n"})
        found = locate(self.image.root, folder, "resolv.conf", follow=False, creating=False)
        assert found.node is not None
        return found.node, found

    def open_path(self, path: Any, flags: int, mode: int = 0o777, dir_fd: int | None = None) -> int:
        """Open a file or a directory as open(2) does, and return its descriptor."""
        return self.change_names(partial(self._open_path, path, flags, mode, dir_fd))

    def _open_path(self, path: Any, flags: int, mode: int, dir_fd: int | None) -> int:
        if index(flags) & _UNNAMED:
            fail(errno.EOPNOTSUPP, path)  # as on a file system without O_TMPFILE; `tempfile` then creates a file and removes it
        self.check_room()
        if flags & O_PATH:
            flags &= O_PATH | _DIRECTORY | _NOFOLLOW
        node: Node | None
        if not flags & os.O_CREAT:
            node, found = self.find(path, dir_fd, follow=not flags & _NOFOLLOW)
        elif flags & _DIRECTORY:
            fail(errno.EINVAL, path)
        else:
            found = self.locate(path, dir_fd, follow=not flags & (os.O_EXCL | _NOFOLLOW), creating=True)
            node = found.node
            if node is not None and flags & os.O_EXCL:
                fail(errno.EEXIST, path)
        name = found.path
        if node is None:
            if not found.parent.accepts_entries:
                fail(errno.ENOENT, path)
            self.before_change("create", name)
            node = self.image.create_file(found.parent, found.name, mode & 0o7777 & ~self.umask)
            self.set_owner(found)
        elif isinstance(node, Directory):
            if flags & (ACCESS | os.O_CREAT | os.O_TRUNC):
                fail(errno.EISDIR, path)
        elif flags & _DIRECTORY:
            fail(errno.ENOTDIR, path)
        elif isinstance(node, Symlink) and not flags & O_PATH:
            fail(errno.ELOOP, path)
        elif node.generated and flags & (ACCESS | os.O_TRUNC):
            fail(errno.EACCES, path)
        elif isinstance(node, Inode) and flags & os.O_TRUNC and node.data:
            self.resize(node, name, 0)
        elif isinstance(node, Inode) and flags & os.O_TRUNC and not self.image.legacy:
            node.modified = node.changed = self.machine.clock.wall()  # an empty file gets new times too
        if flags & ACCESS:
            note_changed(self.machine, node)
        return self.install(OpenFile(self, node, name, flags))

    def set_owner(self, created: Location) -> None:
        """Give a new file, directory or link to the effective user and group of the process."""
        node, state = created.parent.find(created.name), state_of(self.machine)
        assert node is not None
        node.owner = state.user.effective
        if not created.parent.mode & S_ISGID:  # such a directory passes on its own group
            node.group = state.group.effective

    # -- descriptors ------------------------------------------------------------------------------

    def check_room(self) -> None:
        """Raise EMFILE if the process has as many descriptors, of any kind, as it may have."""
        if self.machine.stack is None:
            check_room(len(self.open))
        else:
            self.machine.stack.descriptors.check_room()

    def install(self, file: OpenFile, *, least: int = 0, exactly: int | None = None) -> int:
        """Give an open file the lowest free descriptor from `least` on, or the descriptor `exactly`, which is closed first."""
        if exactly is None:
            self.check_room()
        file.descriptors += 1
        if exactly is None:
            exactly = max(self._lowest, least)
            while exactly in self.open:
                exactly += 1
            if least <= self._lowest:
                self._lowest = exactly + 1
        elif exactly in self.open:
            self.close(exactly)
        self.open[exactly] = file
        return exactly

    def close(self, descriptor: int) -> None:
        """Close a descriptor.  This makes nothing durable."""
        file = self.open.pop(descriptor, None) or fail(errno.EBADF)
        file.descriptors -= 1
        self.inheritable.discard(descriptor)
        if FIRST_DESCRIPTOR < descriptor < self._lowest and not self.image.legacy:
            self._lowest = descriptor
        if self.handle is self.machine.handle:
            self.file_locks.close(file, last=not file.descriptors)
            if not file.descriptors and isinstance(file.node, Inode):
                self.image.release(file.node)


def files_of(machine: Machine) -> HostFiles:
    """Return the open files of the machine's current program."""
    files: HostFiles | None = machine.files
    if files is None or files.handle is not machine.handle:
        files = machine.files = HostFiles(machine)
    return files
