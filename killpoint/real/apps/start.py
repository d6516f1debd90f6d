"""Give a host process the arguments, environment, modules and files that its app has in a simulation."""

import locale
import os
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, suppress
from pathlib import Path
from types import ModuleType

from ...sim.apps.entry import Launch
from ...sim.apps.imports import HostModules
from ...sim.fs.filesystem import PRESENT, TEMPORARY
from ..host import RealHostConfig
from .guard import guard_writes
from .paths import HostRoot
from .redirect import redirect_files
from .sqlite import redirect_sqlite

__all__ = ["AppStarter"]

INSTALLED = "apps.txt"
"""The file, next to a host's disk folder, with the digest of each app whose initial files have been written."""


class AppStarter:
    """The `AppRunner` of a host process.  `path` is the supervisor's `sys.path`."""

    def __init__(self, identity: RealHostConfig, path: Sequence[str]) -> None:
        self.started = False
        self._identity = identity
        self._path = path
        self._loaded_path = set(sys.path)

    def start(self, launch: Launch) -> None:
        """Turn this process into the app's.  This cannot be undone."""
        self.started = True
        sys.argv = list(launch.argv)
        added = [entry for entry in sys.path if entry not in self._loaded_path]  # by the program, before it called the app
        sys.path = [*launch.path, *added, *self._path]
        _replace_environment(launch.env)
        folder = self._identity.root
        root = HostRoot(folder, launch.packages, launch.project)
        with (folder.parent / INSTALLED).open("a+", encoding="ascii") as record:
            record.seek(0)
            installed = record.read().split()
            sqlite_is_redirected = redirect_sqlite(root)
            redirect_files(root)
            guard_writes(root, self._identity.name, sqlite_is_redirected=sqlite_is_redirected)
            if launch.digest not in installed:
                _write_files(Path(root.path), dict.fromkeys((*PRESENT, *TEMPORARY)) | launch.files)
                record.write(f"{launch.digest}\n")  # last, so that the next start completes the files after a kill
        # The scenario may have imported the app's modules, with the real environment.
        HostModules(launch.packages, nullcontext, launch.project).install()
        sys.modules["__main__"] = ModuleType("__main__")


def _replace_environment(env: Mapping[str, str]) -> None:
    os.environ.clear()
    os.environ.update(env)
    time.tzset()
    with suppress(locale.Error):  # this machine lacks the locale
        locale.setlocale(locale.LC_CTYPE, "")


def _write_files(root: Path, files: Mapping[str, bytes | None]) -> None:
    for name, content in files.items():
        path = root / name
        (path if content is None else path.parent).mkdir(parents=True, exist_ok=True)
        if content is not None:
            path.write_bytes(content)
