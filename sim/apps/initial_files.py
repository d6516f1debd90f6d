"""Fill the folder of a process host with the links to its project and with the content of `files`."""

from pathlib import Path

from ..processes.folders import DataFolder
from ..processes.protocol import HOME
from .command import Command

__all__ = ["install_files"]


def install_files(command: Command, folder: DataFolder) -> None:
    """Link the project's entries into the working directory, and write the initial files."""
    for name, entry in command.list_visible().items():
        link = folder.path / name
        if link.is_symlink():  # an earlier version has made it
            link.unlink()
        if not link.exists():
            link.symlink_to(entry)
    for path, content in command.files.items():
        if not path.startswith("/"):
            _unlink_along(folder.path, path)
        if content is None:
            folder.make_folder(path if path.startswith("/") else f"{HOME}/{path}")
        else:
            folder.install(path, content)


def _unlink_along(top: Path, path: str) -> None:
    """Remove the link at a relative path.  A link to a folder on the way becomes a folder of links, so that no write follows it."""
    *parents, name = path.split("/")
    for parent in parents:
        top /= parent
        if top.is_symlink():
            real = top.readlink()
            top.unlink()
            top.mkdir()
            top.chmod(0o755)  # whatever the real umask is
            for entry in sorted(real.iterdir()) if real.is_dir() else ():
                (top / entry.name).symlink_to(entry)
    if (top / name).is_symlink():
        (top / name).unlink()
