"""The private folders of process hosts, and snapshots of their files.

All folders of a process are inside one temporary folder.  A small shell process removes it when its standard input closes, so that also
happens after SIGKILL.  Folders are reused, and restoring a snapshot writes only the files that differ.
"""

import atexit
import os
import shutil
import stat
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

from .durability import DurableFiles
from .errors import ServerError
from .protocol import HOME, SKELETON_MODE
from .real_files import remove_tree

__all__ = ["DataFolder", "Snapshot", "acquire_folder", "find_folders_root", "find_server_user", "index_folder"]

_NOBODY = 65534
_MEMORY = Path("/dev/shm")  # noqa: S108  # only the parent of a private folder
_MIN_FREE_MEMORY = 1 << 30
"""The free bytes from which tmpfs is used.  Docker's default of 64 MB would not hold a database."""

_REMOVE_AT_END = 'read -r line; rm -rf -- "$1" || { sleep 1; chmod -R u+rwX -- "$1"; rm -rf -- "$1"; }'
"""The second attempt is for read-only folders, and for files that a dying process has created meanwhile."""

_TEMPORARY = ("/tmp", "/var/tmp", "/dev/shm", "/run", "/var/run")  # noqa: S108  # each host has its own


class Snapshot(NamedTuple):
    """The content of a data folder.

    Attributes:
        folders: The relative paths of the subfolders.
        files: By relative path, the bytes of each file or the path of a copy that never changes.
        accounts_changed: See `Instance`.
    """

    folders: frozenset[str] = frozenset()
    files: Mapping[str, bytes | Path] = {}
    accounts_changed: bool = False


def find_server_user() -> int | None:
    """Return the id of the user `nobody` if this process is root, as which PostgreSQL refuses to run.  Otherwise return None."""
    return _NOBODY if os.geteuid() == 0 else None


def _walk(root: Path, prefix: str = "") -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Yield everything below `root` with its relative path, each folder after its content."""
    if prefix and not os.access(root / prefix, os.R_OK | os.W_OK | os.X_OK):
        (root / prefix).chmod(0o700)
    with os.scandir(root / prefix) as scan:
        entries = list(scan)
    for entry in entries:
        if entry.is_dir(follow_symlinks=False):
            yield from _walk(root, f"{prefix}{entry.name}/")
        yield prefix + entry.name, entry


def index_folder(root: Path) -> Snapshot:
    """Return a snapshot that refers to the files below `root`."""
    entries = dict(_walk(root))
    folders = frozenset(name for name, entry in entries.items() if entry.is_dir())
    return Snapshot(folders, {name: root / name for name in entries if name not in folders})


class DataFolder:
    """The files of one host at a time.

    Attributes:
        root: The folder that mirrors the root of the file system.  See `library/paths.c`.
        path: The working directory below it, to which snapshots refer.
        durable: The synced content of a server's files.
    """

    def __init__(self, top: Path, pool: list[DataFolder], *, for_server: bool) -> None:
        self.root = top / "root"
        self.path = self.root / HOME[1:]
        self.durable = DurableFiles(top / "pins")
        self._pool = pool
        self._for_server = for_server
        self._owner = find_server_user() if for_server else None
        self._written: dict[str, tuple[int, bytes | Path]] = {}
        """The inode and the content of each restored file.  Its modification time is set to 0, so that any write shows."""
        if for_server:  # an app's processes inherit a descriptor of the root, so no other user needs a way to it
            top.chmod(0o711)
        self._make_skeleton(self.root)
        self.make_folder(HOME)

    def release(self) -> None:
        """Let another host use the folder."""
        self._pool.append(self)

    def reset_root(self, visible: Collection[str] = ()) -> None:
        """Remove everything outside the working directory, and create the temporary folders.  The real ones in `visible` are left out."""
        self.make_folder(HOME)  # the previous host may have changed its mode
        if not self._for_server and os.geteuid() == 0:
            os.chown(self.path, 0, os.getegid())
        _remove_attributes(self.path)
        for folder in (self.root, self.path.parent):
            for entry in folder.iterdir():
                if not self.path.is_relative_to(entry):
                    remove_tree(entry)
        for name in _TEMPORARY:
            if name not in visible:
                self.make_folder(name).chmod(0o1777)

    def make_folder(self, name: str) -> Path:
        """Create a folder at an absolute path of the host, unless it exists.  Return its real path."""
        path = self.root / name.lstrip("/")
        self._make_parents(path)
        path.mkdir(exist_ok=True)
        path.chmod(0o700)
        self._give_away(path)
        return path

    def _make_parents(self, path: Path) -> None:
        for parent in reversed(path.relative_to(self.root).parents[:-1]):
            self._make_skeleton(self.root / parent)

    def _make_skeleton(self, path: Path) -> None:
        if not path.exists():
            path.mkdir()
            is_inside_own = path != self.root and stat.S_IMODE(path.parent.stat().st_mode) != SKELETON_MODE
            is_real = Path("/", path.relative_to(self.root)).exists()
            path.chmod(SKELETON_MODE if is_real or not is_inside_own else 0o700)

    def install(self, name: str, content: bytes) -> None:
        """Write a durable file at a path of the host.  A relative path starts at the working directory."""
        path = self.root / name[1:] if name.startswith("/") else self.path / name
        parent = Path("/", path.parent.relative_to(self.root))
        if name.startswith("/") and parent.exists():  # the real folder must stay visible
            self._make_parents(path)
        elif not path.parent.exists():
            self.make_folder(str(parent))
        path.unlink(missing_ok=True)
        self._write(path, content)

    def list_changed(self) -> list[Path]:
        """Return the files that have changed since they were restored or installed, sorted."""
        files = [(name, entry) for name, entry in _walk(self.root) if entry.is_file(follow_symlinks=False)]
        return [self.root / name for name in sorted(name for name, entry in files if entry.stat().st_mtime_ns)]

    def restore(self, snapshot: Snapshot) -> None:
        """Make the working directory equal to a snapshot."""
        present = set()
        for name, entry in _walk(self.path):
            if entry.is_dir(follow_symlinks=False):
                if name in snapshot.folders:
                    present.add(name)
                else:
                    Path(entry).rmdir()
            elif name in snapshot.files and self._find_unchanged(name, entry) is snapshot.files[name]:
                present.add(name)
            else:
                Path(entry).unlink()
        for name in sorted(snapshot.folders - present):
            (self.path / name).mkdir(mode=0o700)
            self._give_away(self.path / name)
        for name in sorted(snapshot.files.keys() - present):
            self._written[name] = self._write(self.path / name, snapshot.files[name]), snapshot.files[name]
        self._written = {name: self._written[name] for name in snapshot.files}
        self.durable.keep_only(dict(self._written.values()))

    def take_snapshot(self) -> Snapshot:
        """Return the content of the working directory.  Only the files that have changed since `restore` are read into memory."""
        folders = set()
        files = {}
        for name, entry in _walk(self.path):
            if entry.is_dir(follow_symlinks=False):
                folders.add(name)
            elif entry.is_file(follow_symlinks=False):
                files[name] = self._find_unchanged(name, entry) or Path(entry).read_bytes()
        return Snapshot(frozenset(folders), files)

    def _find_unchanged(self, name: str, entry: os.DirEntry[str]) -> bytes | Path | None:
        """Return the content with which a file was restored, or None if it has changed since."""
        inode, content = self._written.get(name, (None, None))
        status = entry.stat(follow_symlinks=False)
        if status.st_mtime_ns or status.st_ino != inode:
            return None
        return content

    def _write(self, path: Path, content: bytes | Path) -> int:
        """Create a durable file, and return its inode."""
        with path.open("xb") as file:
            file.write(content.read_bytes() if isinstance(content, Path) else content)
            file.flush()
            os.fchmod(file.fileno(), 0o644)  # whatever the real umask is
            self._give_away(file.fileno())
            os.utime(file.fileno(), ns=(0, 0))
            inode = os.fstat(file.fileno()).st_ino
        if self._for_server:
            self.durable.add(path, inode, content)
        return inode

    def _give_away(self, file: Path | int) -> None:
        if self._owner is not None:
            os.chown(file, self._owner, self._owner)


def _remove_attributes(path: Path) -> None:
    with suppress(OSError):  # the file system may have none
        for name in os.listxattr(path):
            if not name.startswith("security."):
                os.removexattr(path, name)


def acquire_folder(kind: str, *, for_server: bool = True) -> DataFolder:
    """Return an unused folder, if possible one that a host of this `kind` has used before."""
    root, pools = _create_root(os.getpid())
    if pools[kind]:
        return pools[kind].pop()
    return DataFolder(Path(tempfile.mkdtemp(dir=root)).resolve(), pools[kind], for_server=for_server)


def find_folders_root() -> Path:
    """Return the temporary folder that contains the folders of all hosts of this process."""
    return _create_root(os.getpid())[0]


@cache
def _create_root(pid: int) -> tuple[Path, defaultdict[str, list[DataFolder]]]:
    """Create the temporary folder of the process `pid`, and its pools of unused folders.  A forked process gets its own."""
    root = Path(tempfile.mkdtemp(prefix="killpoint-servers-", dir=_choose_parent()))
    command = ["/bin/sh", "-c", _REMOVE_AT_END, "killpoint-cleaner", str(root)]
    silent = subprocess.DEVNULL
    environment = {"PATH": f"{os.environ.get('PATH', '')}:{os.defpath}".lstrip(":")}
    cleaner = subprocess.Popen(  # noqa: S603
        command, stdin=subprocess.PIPE, stdout=silent, stderr=silent, cwd="/", env=environment, start_new_session=True
    )
    atexit.register(_remove_root, pid, root, cleaner)
    if find_server_user() is not None:
        root.chmod(0o711)
    return root, defaultdict(list)


def _remove_root(pid: int, root: Path, cleaner: subprocess.Popen[bytes]) -> None:
    if os.getpid() == pid:
        shutil.rmtree(root, ignore_errors=True)
        cleaner.communicate(b"\n")


def _choose_parent() -> Path:
    """Return `TMPDIR` if it is set, or else tmpfs if it has room, or else the usual temporary directory."""
    candidates = [Path(tempfile.gettempdir()), _MEMORY]
    if "TMPDIR" not in os.environ and os.access(_MEMORY, os.W_OK) and shutil.disk_usage(_MEMORY).free >= _MIN_FREE_MEMORY:
        candidates.insert(0, _MEMORY)
    for candidate in filter(Path.is_dir, candidates):
        if find_server_user() is None or _is_open_to_all(candidate.resolve()):
            return candidate
    raise ServerError("as root, servers run as the user nobody, who cannot enter the temporary directory: set TMPDIR to another one")


def _is_open_to_all(folder: Path) -> bool:
    return all(part.stat().st_mode & stat.S_IXOTH for part in (folder, *folder.parents))
