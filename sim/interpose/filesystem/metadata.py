"""The functions of `os` that read or set what an inode records: `stat`, modes, owners, times, flags and extended attributes.

A host's program runs as the superuser, so permission bits are recorded and never deny anything.
"""

import errno
import os
import stat
from functools import lru_cache
from math import floor
from operator import index
from typing import TYPE_CHECKING, Any

from ... import disk
from ...engines.patches import Real, for_hosts_with_real, patch_each
from ...fs.holes import list_holes
from ...fs.nodes import BLOCK, Directory, Inode, Node, Symlink
from ...fs.paths import NAME_MAX, PATH_MAX, decode, fail
from ...kernel.errors import refuse
from .descriptors import file_of
from .files import is_real
from .host_files import HostFiles, files_of
from .stat_results import make_stat_result

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "status"]


_NANO = 1_000_000_000
_XATTR_CREATE, _XATTR_REPLACE = 1, 2  # `os` has these flags, and the functions that take them, only on Linux
_PROTECTING_FLAGS = stat.UF_IMMUTABLE | stat.UF_APPEND | stat.UF_NOUNLINK | stat.SF_IMMUTABLE | stat.SF_APPEND | stat.SF_NOUNLINK
"""The flags of `chflags` that deny changes even to the superuser, which the simulated disk would not do."""
_LIMITS = {"PC_NAME_MAX": NAME_MAX, "PC_PATH_MAX": PATH_MAX, "PC_LINK_MAX": 65_000, "PC_PIPE_BUF": 4096, "PC_FILESIZEBITS": 64}
_LIMITS |= {"PC_NO_TRUNC": 1, "PC_CHOWN_RESTRICTED": 1, "PC_MAX_CANON": 255, "PC_MAX_INPUT": 255, "PC_VDISABLE": 0}
_LIMITS |= dict.fromkeys(("PC_ALLOC_SIZE_MIN", "PC_REC_MIN_XFER_SIZE", "PC_REC_XFER_ALIGN"), BLOCK)


def status(files: HostFiles, node: Node) -> os.stat_result:
    """Return what `os.stat` returns for a node."""
    files.disk._note_size_read(node)
    links, blocks = node.links, 0
    if isinstance(node, Inode):
        kind, size = stat.S_IFREG, len(node.data)
        blocks = -(-size // BLOCK) - sum(map(len, list_holes(node.hole_edges)))
    elif isinstance(node, Directory):
        kind, size, blocks = stat.S_IFDIR, BLOCK, 1
        links = links and 2 + sum(isinstance(node.find(name), Directory) for name in node.names())
    elif isinstance(node, Symlink):
        kind, size = stat.S_IFLNK, len(os.fsencode(node.target))
    else:
        kind, size = stat.S_IFREG if node.generated else stat.S_IFCHR, 0
    fields = kind | node.mode, node.number + 3, node.device, links, node.owner, node.group, size
    return _status(fields, blocks, (node.accessed, node.modified, node.changed), node.set_times, node.flags, node.born)


@lru_cache(4096)
def _status(
    fields: tuple[int, ...], blocks: int, times: tuple[float, ...], exact: tuple[int, int], flags: int, born: float
) -> os.stat_result:
    more: dict[str, float] = {"st_blksize": BLOCK, "st_blocks": blocks * (BLOCK // 512), "st_flags": flags, "st_birthtime": born}
    for which, seconds, given in zip("amc", times, (*exact, 0), strict=True):
        more |= {f"st_{which}time": seconds, f"st_{which}time_ns": given if given / _NANO == seconds else round(seconds * _NANO)}
    return make_stat_result((*fields, *map(floor, times)), more)


def _node(machine: Machine, path: Any, dir_fd: int | None = None, follow_symlinks: bool = True) -> Node:
    """Return the node of a path or of a simulated descriptor."""
    if isinstance(path, int):
        return (file_of(machine, path) or fail(errno.EBADF)).node
    return files_of(machine).find(path, dir_fd, follow=follow_symlinks)[0]


def _changing(machine: Machine, path: Any, dir_fd: int | None, follow_symlinks: bool) -> Node:
    node = _node(machine, path, dir_fd, follow_symlinks)
    if node.generated:
        fail(errno.EPERM, path)
    node.changed = machine.clock.wall()
    return node


def _fstat(machine: Machine, real: Real, fd: int) -> Any:
    file = file_of(machine, fd)
    return real(fd) if file is None else status(file.files, file.node)


def _stat(machine: Machine, real: Real, path: Any, *, dir_fd: int | None = None, follow_symlinks: bool = True) -> Any:
    if isinstance(path, int):
        return _fstat(machine, real, path)
    if dir_fd is None and is_real(machine, path):
        return real(path)
    files = files_of(machine)
    return status(files, files.find(path, dir_fd, follow=follow_symlinks)[0])


def _lstat(machine: Machine, real: Real, path: Any, *, dir_fd: int | None = None) -> Any:
    return _stat(machine, real, path, dir_fd=dir_fd, follow_symlinks=False)


def _access(
    machine: Machine,
    real: Real,
    path: Any,
    mode: int,
    *,
    dir_fd: int | None = None,
    effective_ids: bool = False,
    follow_symlinks: bool = True,
) -> bool:
    try:
        found = _stat(machine, os.stat, path, dir_fd=dir_fd, follow_symlinks=follow_symlinks).st_mode
    except OSError:
        return False
    return not mode & os.X_OK or stat.S_ISDIR(found) or bool(found & 0o111)


def _readlink(machine: Machine, real: Real, path: Any, *, dir_fd: int | None = None) -> str | bytes:
    if dir_fd is None and is_real(machine, path):
        return real(path)  # type: ignore[no-any-return]
    node = _node(machine, os.fspath(path), dir_fd, follow_symlinks=False)
    if not isinstance(node, Symlink):
        fail(errno.EINVAL, path)
    return os.fsencode(node.target) if isinstance(os.fspath(path), bytes) else node.target


def _chmod(machine: Machine, real: Real, path: Any, mode: int, *, dir_fd: int | None = None, follow_symlinks: bool = True) -> None:
    files, node = files_of(machine), _node(machine, path, dir_fd, follow_symlinks)
    if isinstance(node, Symlink):
        raise NotImplementedError("chmod: follow_symlinks unavailable on this platform")
    if node.generated:
        fail(errno.EPERM, path)
    mode = index(mode) & 0o7777
    if not files.image.legacy:
        files.at_once("chmod", files.open[path].path if isinstance(path, int) else files.find(path, dir_fd)[1].path)
    files.image.set_mode(node, mode)


def _chown(machine: Machine, real: Real, path: Any, uid: int, gid: int, *, dir_fd: int | None = None, follow_symlinks: bool = True) -> None:
    node = _changing(machine, path, dir_fd, follow_symlinks)
    node.owner, node.group = node.owner if uid == -1 else index(uid), node.group if gid == -1 else index(gid)


def _chflags(machine: Machine, real: Real, path: Any, flags: int, follow_symlinks: bool = True) -> None:
    if index(flags) & _PROTECTING_FLAGS:
        refuse("flags that make a file immutable or append-only", "leave them out in the test")
    _changing(machine, path, None, follow_symlinks).flags = index(flags)


def _utime(
    machine: Machine, real: Real, path: Any, times: Any = None, *, ns: Any = None, dir_fd: int | None = None, follow_symlinks: bool = True
) -> None:
    if times is not None and ns is not None:
        raise ValueError("utime: you may specify either 'times' or 'ns' but not both")
    given = ns if times is None else times
    if given is not None and not (isinstance(given, tuple) and len(given) == 2):
        raise TypeError(f"utime: {'ns' if times is None else 'times'!r} must be a tuple of two numbers")
    node = _changing(machine, path, dir_fd, follow_symlinks)
    if given is None:
        node.accessed = node.modified = node.changed
        return
    accessed, modified = map(index, ns) if times is None else (floor(each) * _NANO + floor(each % 1 * _NANO) for each in times)
    node.accessed, node.modified, node.set_times = accessed / _NANO, modified / _NANO, (accessed, modified)


def _umask(machine: Machine, real: Real, mask: int) -> int:
    files = files_of(machine)
    before, files.umask = files.umask, mask & 0o777
    return before


def _listxattr(machine: Machine, real: Real, path: Any = None, *, follow_symlinks: bool = True) -> list[str]:
    if is_real(machine, path):
        return []
    return list(_node(machine, "." if path is None else path, None, follow_symlinks).extended)


def _getxattr(machine: Machine, real: Real, path: Any, attribute: Any, *, follow_symlinks: bool = True) -> bytes:
    value = _node(machine, path, None, follow_symlinks).extended.get(decode(attribute))
    return fail(errno.ENODATA, path) if value is None else value


def _setxattr(machine: Machine, real: Real, path: Any, attribute: Any, value: Any, flags: int = 0, *, follow_symlinks: bool = True) -> None:
    node, name = _changing(machine, path, None, follow_symlinks), decode(attribute)
    if not name.startswith(("user.", "trusted.", "security.")):
        fail(errno.EOPNOTSUPP, path)
    if flags & (_XATTR_CREATE if name in node.extended else _XATTR_REPLACE):
        fail(errno.EEXIST if name in node.extended else errno.ENODATA, path)
    node.extended = {**node.extended, name: bytes(memoryview(value))}


def _removexattr(machine: Machine, real: Real, path: Any, attribute: Any, *, follow_symlinks: bool = True) -> None:
    _getxattr(machine, real, path, attribute, follow_symlinks=follow_symlinks)
    node = _changing(machine, path, None, follow_symlinks)
    node.extended = {name: value for name, value in node.extended.items() if name != decode(attribute)}


def _statvfs(machine: Machine, real: Real, path: Any) -> Any:
    _stat(machine, os.stat, path)
    free = 0 if machine.disk_troubles.full and not machine.disk.legacy else machine.disk.room() // BLOCK
    return os.statvfs_result((BLOCK, BLOCK, disk.CAPACITY // BLOCK, free, free, 1 << 20, 1 << 19, 1 << 19, 0, NAME_MAX))


def _pathconf(machine: Machine, real: Real, path: Any, name: str | int) -> int:
    known = [each for each, number in os.pathconf_names.items() if name in (each, number)]
    if not known:
        raise ValueError("unrecognized configuration name")
    _stat(machine, os.stat, path)
    return _LIMITS.get(known[0], -1)


_FUNCTIONS = {
    "stat": _stat,
    "lstat": _lstat,
    "fstat": _fstat,
    "access": _access,
    "readlink": _readlink,
    "chmod": _chmod,
    "fchmod": lambda machine, real, fd, mode: _chmod(machine, real, index(fd), mode),
    "lchmod": lambda machine, real, path, mode: _chmod(machine, real, path, mode, follow_symlinks=False),
    "chown": _chown,
    "fchown": lambda machine, real, fd, uid, gid: _chown(machine, real, index(fd), uid, gid),
    "lchown": lambda machine, real, path, uid, gid: _chown(machine, real, path, uid, gid, follow_symlinks=False),
    "chflags": _chflags,
    "lchflags": lambda machine, real, path, flags: _chflags(machine, real, path, flags, follow_symlinks=False),
    "utime": _utime,
    "umask": _umask,
    "listxattr": _listxattr,
    "getxattr": _getxattr,
    "setxattr": _setxattr,
    "removexattr": _removexattr,
    "statvfs": _statvfs,
    "fstatvfs": _statvfs,
    "pathconf": _pathconf,
    "fpathconf": _pathconf,
}
PATCHES = patch_each(os, for_hosts_with_real, _FUNCTIONS)
