"""The private folders in which servers run, and snapshots of their files.

All folders of a process are inside one temporary folder.  A small shell process removes it when its standard input closes, so that also
happens after SIGKILL.  Folders are reused, and restoring a snapshot writes only the files that differ.
"""

from __future__ import annotations

import atexit
import os
import shutil
import stat
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from .errors import ServerError

__all__ = ["DataFolder", "Snapshot", "acquire_folder", "find_server_user", "index_folder"]

_NOBODY = 65534
_MEMORY = Path("/dev/shm")  # noqa: S108  # only the parent of a private folder
_MIN_FREE_MEMORY = 1 << 30
"""The free bytes from which tmpfs is used.  Docker's default of 64 MB would not hold a database."""

_REMOVE_AT_END = 'read -r line; rm -rf -- "$1" || { sleep 1; rm -rf -- "$1"; }'
"""The second attempt is for files that a dying server has created meanwhile."""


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
    """A folder that one server uses at a time.

    Attributes:
        path: The server's working directory, with its data and its socket.
        log: The file with the output of the latest start.
    """

    def __init__(self, path: Path, pool: list[DataFolder]) -> None:
        self.path = path
        self.log = path.with_suffix(".log")
        self._pool = pool
        self._written: dict[str, tuple[int, bytes | Path]] = {}
        """The inode and the content of each restored file.  Its modification time is set to 0, so that any write shows."""
        _give_to_server(path)

    def release(self) -> None:
        """Let another server use the folder."""
        self._pool.append(self)

    def restore(self, snapshot: Snapshot) -> None:
        """Make the folder's content equal to a snapshot."""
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
            _give_to_server(self.path / name)
        for name in snapshot.files.keys() - present:
            self._write(name, snapshot.files[name])

    def take_snapshot(self) -> Snapshot:
        """Return the folder's content.  Only the files that have changed since `restore` are read into memory."""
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

    def _write(self, name: str, content: bytes | Path) -> None:
        with (self.path / name).open("xb") as file:
            file.write(content.read_bytes() if isinstance(content, Path) else content)
            file.flush()
            _give_to_server(file.fileno())
            os.utime(file.fileno(), ns=(0, 0))
            self._written[name] = os.fstat(file.fileno()).st_ino, content


def acquire_folder(kind: str) -> DataFolder:
    """Return an unused folder, if possible one that a server of this `kind` has used before."""
    root, pools = _create_root(os.getpid())
    if pools[kind]:
        return pools[kind].pop()
    return DataFolder(Path(tempfile.mkdtemp(dir=root)), pools[kind])


def _give_to_server(file: Path | int) -> None:
    user = find_server_user()
    if user is not None:
        os.chown(file, user, user)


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
