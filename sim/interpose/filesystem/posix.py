"""The functions of `os` that change names on a host's disk.

Errors are checked in the order in which Linux checks them.  `tests/sim/conformance` compares them with the real kernel.
"""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial, wraps
from operator import index
from typing import TYPE_CHECKING, Any

from ...engines.patches import Real, for_hosts_with_real, patch_each
from ...fs.nodes import Device, Directory, Inode, Node
from ...fs.paths import PATH_MAX, Location, decode, fail
from . import descriptors, listing
from .host_files import HostFiles, files_of
from .project_overlay import note_changed

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "remove"]


@contextmanager
def _about(source: Any, target: Any) -> Iterator[None]:
    """Give both paths to an error that is raised in the block."""
    try:
        yield
    except OSError as error:
        error.filename, error.filename2 = os.fspath(source), os.fspath(target)
        raise


def _new_entry(files: HostFiles, path: Any, dir_fd: int | None, *, directory: bool = False) -> Location:
    found = files.locate(path, dir_fd, is_new=True)
    if found.node is not None:
        fail(errno.EEXIST, path)
    if (found.slash and not directory) or not found.parent.accepts_entries:
        fail(errno.ENOENT, path)
    return found


def _is_built_in(node: Node | None) -> bool:
    if node is not None and node.generated:
        return True
    return isinstance(node, Device) or (isinstance(node, Directory) and node.system)


def _keep_directory(directory: Directory) -> None:
    """Keep an implied directory visible after a system call has taken its last entry."""
    directory.explicit = True


def _changes_names(function: Callable[..., None]) -> Callable[..., None]:
    """Run a system call through `HostFiles.change_names`."""

    @wraps(function)
    def call(machine: Machine, *arguments: Any, **options: Any) -> None:
        files_of(machine).change_names(partial(function, machine, *arguments, **options))

    return call


@_changes_names
def _mkdir(machine: Machine, real: Real, path: Any, mode: int = 0o777, *, dir_fd: int | None = None) -> None:
    files = files_of(machine)
    found = _new_entry(files, path, dir_fd, directory=True)
    mode = mode & 0o1777 & ~files.umask
    files.before_change("mkdir", found.path)
    files.image.create_directory(found.parent, found.name, mode)
    files.set_owner(found)


@_changes_names
def _rmdir(machine: Machine, real: Real, path: Any, *, dir_fd: int | None = None) -> None:
    files = files_of(machine)
    found = files.locate(path, dir_fd)
    if not found.is_entry:
        fail({".": errno.EINVAL, "..": errno.ENOTEMPTY, "": errno.EBUSY}[found.name], path)
    if not isinstance(found.node, Directory):
        fail(errno.ENOENT if found.node is None else errno.ENOTDIR, path)
    if found.node.names() or listing.list_real(files, found.node):
        fail(errno.ENOTEMPTY, path)
    if _is_built_in(found.node):
        fail(errno.EBUSY, path)
    files.before_change("rmdir", found.path)
    if not files.image.legacy:
        _keep_directory(found.parent)
    files.image.remove_directory(found.parent, found.name)


@_changes_names
def remove(machine: Machine, real: Real, path: Any, *, dir_fd: int | None = None) -> None:
    """Do what `os.remove` does."""
    files = files_of(machine)
    found = files.locate(path, dir_fd)
    if found.node is None or isinstance(found.node, Directory):
        fail(errno.ENOENT if found.node is None else errno.EISDIR, path)
    if found.slash or _is_built_in(found.node):
        fail(errno.ENOTDIR if found.slash else errno.EBUSY, path)
    files.before_change("remove", found.path)
    note_changed(machine, found.node)
    _keep_directory(found.parent)
    files.image.unlink(found.parent, found.name)


def _check_rename(source: Location, target: Location) -> None:
    moved, replaced = source.node, target.node
    if source.parent.device != target.parent.device:
        fail(errno.EXDEV)
    if not source.is_entry or not target.is_entry:
        fail(errno.EBUSY)
    if moved is None or not target.parent.accepts_entries:
        fail(errno.ENOENT)
    if target.parent.is_within(moved):
        fail(errno.EINVAL)
    if source.parent.is_within(replaced):
        fail(errno.ENOTEMPTY)
    if not isinstance(moved, Directory) and (source.slash or target.slash):
        fail(errno.ENOTDIR)
    if replaced is not None and replaced is not moved:
        if isinstance(moved, Directory) != isinstance(replaced, Directory):
            fail(errno.ENOTDIR if isinstance(moved, Directory) else errno.EISDIR)
        if isinstance(replaced, Directory) and replaced.names():
            fail(errno.ENOTEMPTY)
    if _is_built_in(moved) or _is_built_in(replaced):
        fail(errno.EBUSY)


@_changes_names
def _rename(machine: Machine, real: Real, src: Any, dst: Any, *, src_dir_fd: int | None = None, dst_dir_fd: int | None = None) -> None:
    files = files_of(machine)
    with _about(src, dst):
        source, target = files.locate(src, src_dir_fd), files.locate(dst, dst_dir_fd)
        _check_rename(source, target)
    if files.image.legacy and isinstance(source.node, Directory):
        raise OSError(errno.EOPNOTSUPP, f"a simulated disk cannot rename directories, only files: {os.fsdecode(src)}", src)
    if source.node is target.node and not (files.image.legacy and source.path == target.path):
        return
    files.before_change("rename", f"{source.path} -> {target.path}")
    note_changed(machine, target.node)
    _keep_directory(source.parent)
    files.image.move(source.parent, source.name, target.parent, target.name)


@_changes_names
def _link(
    machine: Machine,
    real: Real,
    src: Any,
    dst: Any,
    *,
    src_dir_fd: int | None = None,
    dst_dir_fd: int | None = None,
    follow_symlinks: bool = True,
) -> None:
    files = files_of(machine)
    with _about(src, dst):
        node, source = files.find(src, src_dir_fd, follow=follow_symlinks)
        target = _new_entry(files, dst, dst_dir_fd)
        if node.links and node.device != target.parent.device:
            fail(errno.EXDEV)
        if isinstance(node, Directory | Device) or node.generated:
            fail(errno.EPERM if isinstance(node, Directory) else errno.EXDEV)
    files.before_change("link", f"{source.path} -> {target.path}")
    files.image.link(node, target.parent, target.name)


@_changes_names
def _symlink(machine: Machine, real: Real, src: Any, dst: Any, target_is_directory: bool = False, *, dir_fd: int | None = None) -> None:
    files, text = files_of(machine), decode(src)
    with _about(src, dst):
        if not text or len(os.fsencode(text)) >= PATH_MAX:
            fail(errno.ENAMETOOLONG if text else errno.ENOENT)
        found = _new_entry(files, dst, dir_fd)
    files.before_change("symlink", f"{found.path} -> {text}")
    files.image.create_symlink(found.parent, found.name, text)
    files.set_owner(found)


def _truncate(machine: Machine, real: Real, path: Any, length: int) -> None:
    files = files_of(machine)
    if isinstance(path, int):
        (files.open.get(path) or fail(errno.EBADF)).truncate(length)
        return
    if index(length) < 0:
        fail(errno.EINVAL, path)
    node, found = files.find(path)
    if not isinstance(node, Inode):
        fail(errno.EISDIR if isinstance(node, Directory) else errno.EINVAL, path)
    files.resize(node, found.path, index(length))


def _sync(machine: Machine, real: Real) -> None:
    files = files_of(machine)
    files.wait_for_disk()
    files.at_once("sync", "")
    if machine.disk_troubles.error("fsync"):
        files.image.forget_all()
    elif not machine.disk_troubles.lies:
        files.image.sync_all()


def _chdir(machine: Machine, real: Real, path: Any) -> None:
    files = files_of(machine)
    path = descriptors.number_of(path)
    node = (files.open.get(path) or fail(errno.EBADF)).node if isinstance(path, int) else files.find(path)[0]
    if not isinstance(node, Directory):
        fail(errno.ENOTDIR, path)
    files.directory = node


def _getcwd(machine: Machine, real: Real) -> str:
    if not machine.alive:
        return "/"  # a killed program's cleanup code and tracebacks call this too
    files = files_of(machine)
    if files.project is not None:
        files.project.knows_working = True
    directory = files.directory
    return f"/{directory.path()}" if directory.links else fail(errno.ENOENT)


def _uname(machine: Machine, real: Real) -> Any:
    system, _, release, version, processor = real()
    if system == "Linux":
        release, version = "6.1.0", "#1"  # as in a process host
    return os.uname_result((system, machine.identity.name, release, version, processor))


_FUNCTIONS = {
    "mkdir": _mkdir,
    "rmdir": _rmdir,
    "remove": remove,
    "unlink": remove,
    "rename": _rename,
    "replace": _rename,
    "link": _link,
    "symlink": _symlink,
    "truncate": _truncate,
    "sync": _sync,
    "chdir": _chdir,
    "fchdir": lambda machine, real, fd: _chdir(machine, real, fd),  # noqa: PLW0108  # the parameter has another name
    "getcwd": _getcwd,
    "getcwdb": lambda machine, real: os.fsencode(_getcwd(machine, real)),
    "uname": _uname,
}
PATCHES = patch_each(os, for_hosts_with_real, _FUNCTIONS)
