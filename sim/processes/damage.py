"""Let a fault that damages a simulated disk damage the real files of a process host.  Cost: linear in the size of its folder."""

import errno
from pathlib import Path

from ..disk import CAPACITY, Content, DiskImage, compare_chunks
from ..engines.process_hosts import Damage
from .folders import DataFolder, index_folder
from .protocol import HOME
from .real_files import accessible, read_content, read_file, write_file
from .shadow import Shadow

__all__ = ["damage_app", "damage_server"]


def damage_app(shadow: Shadow, damage: Damage) -> str | None:
    """Damage an app's disk, and repeat the change in its folder."""
    shadow.restore()
    shadow.absorb_all()
    files = shadow.disk.named()
    spared = {name for name, inode in files.items() if inode in shadow.oversized or name.startswith("dev/shm/")}
    description = damage(shadow.disk, spared)
    for name, inode in files.items():
        path = shadow.root / name
        if not shadow.disk.exists(name):
            path.unlink()
        elif name not in spared:
            _patch_file(path, inode.data)
            shadow.register(path.stat(), inode)
    return description


def damage_server(folder: DataFolder, damage: Damage) -> str | None:
    """Damage a temporary disk with a server's data, and repeat the change in its files and in their durable content."""
    disk = DiskImage()
    paths = {f"{HOME[1:]}/{name}": folder.path / name for name in sorted(index_folder(folder.path).files)}
    paths = {name: path for name, path in paths.items() if path.is_file() and not path.is_symlink() and path.stat().st_size <= CAPACITY}
    for name, path in paths.items():
        inode = disk.create(name)
        inode.data, inode.durable_data = bytearray(read_file(path)), bytearray(folder.durable.read(path))
    description = damage(disk, ())
    for name, path in paths.items():
        if not disk.exists(name):
            path.unlink()
        elif _patch_file(path, disk.file(name).data):
            folder.durable.add(path, path.stat().st_ino, bytes(disk.file(name).durable_data))
    return description


def _patch_file(path: Path, content: Content) -> bool:
    """Give a file this content, and return True if it differed.  A full rewrite would discard the private pages of its mappings."""
    if read_content(path) == content:
        return False
    try:
        with accessible(path), path.open("r+b") as file:
            file.truncate(len(content))
            for offset, _, chunk in compare_chunks(read_content(path), content):
                file.seek(offset)
                file.write(chunk)
    except OSError as error:
        if error.errno != errno.ETXTBSY:
            raise
        _replace_executable(path, content)
    return True


def _replace_executable(path: Path, content: Content) -> None:
    """Replace a running executable, to which Linux refuses writes.  Only later processes see the damage."""
    mode = path.stat().st_mode
    with accessible(path.parent):
        path.unlink()
        path.touch()
    write_file(path, content)
    path.chmod(mode)
