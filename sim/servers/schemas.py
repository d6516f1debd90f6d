"""Apply each kind of PostgreSQL schema, as the client of a setup world."""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Callable
from contextlib import chdir
from functools import partial
from os import stat as _real_stat
from pathlib import Path
from stat import S_ISDIR, S_ISREG
from typing import TYPE_CHECKING, Any

from ..apps.entry import App
from ..apps.probe import Probe, probing
from ..interpose.host_files import files_of
from ..interpose.source_folders import SourceFolders
from .errors import ServerError
from .folders import Snapshot
from .postgres_protocol import run_sql

if TYPE_CHECKING:
    from ..machine import SimHost

__all__ = ["apply_schema"]

_Setup = Callable[[Callable[[Any], object]], Snapshot]
"""A function that runs a host program against an empty database, and returns the database's files."""

_PROJECT_FILES = ("alembic.ini", "manage.py", "pyproject.toml", "setup.py", "requirements.txt", ".git")
"""The names that mark the top folder of a project."""

_DUMP_GUARD = re.compile(r"(?m)^\\(un)?restrict \w+$")
"""The commands for psql that pg_dump puts around its output."""


def apply_schema(schema: str | Callable[[Any], object], host: str, port: int, run_setup: _Setup) -> Snapshot:
    """Return the files of the database at `host` and `port` after SQL, an app or a function of a URL has run."""
    if isinstance(schema, str):
        return run_setup(lambda _host: run_sql(host, port, _DUMP_GUARD.sub("", schema)))
    place = f"It ran in {_find_start_folder(schema)}, with the database at the host name {host}, port {port}"
    try:
        if isinstance(schema, App):
            return _run_app(schema, run_setup)
        url = f"postgresql://postgres:postgres@{host}:{port}/postgres"
        return run_setup(partial(_call_function, schema, url, _list_project_folders(schema)))
    except ServerError as error:
        raise ServerError(f"{error}\n{place}") from None


def _find_start_folder(schema: Callable[[Any], object]) -> Path:
    if not isinstance(schema, App):
        return Path.cwd()
    if schema.has_files:
        return Path("/")
    return _find_project(schema)


def _find_project(app: App) -> Path:
    """Return the top folder of the app's project.  It does not depend on the working directory, so that a replay works from anywhere."""
    for folder in (app.folder, *app.folder.parents):
        if any((folder / name).exists() for name in _PROJECT_FILES):
            return folder
    return app.folder


def _run_app(app: App, run_setup: _Setup) -> Snapshot:
    """Run an app with its own copy of every package that allows it, so that it leaves no state for the scenario's hosts."""
    project = _find_project(app)
    shared: frozenset[str] = frozenset()
    while True:
        probe = Probe(shared)
        try:
            with probing(probe), chdir(project):  # relative paths of real files start at the real working directory
                return run_setup(partial(_call_app, app, str(project)))
        except ServerError:
            if probe.failed <= shared:
                raise
        shared |= probe.failed


def _call_app(app: App, folder: str, host: SimHost) -> object:
    _show_project([folder], host, enter=not app.has_files)
    try:
        return app(host)
    except SystemExit as error:
        if error.code not in (None, 0):
            raise ServerError(f"{app} exited with {error.code!r}") from None
    return None


def _list_project_folders(function: Callable[..., object]) -> list[str]:
    """Return the working directory, and then the folder of the function's module."""
    while isinstance(function, partial):
        function = function.func
    code = getattr(inspect.unwrap(function), "__code__", None)
    if code is None:
        return [str(Path.cwd())]
    return [str(Path.cwd()), str(Path(code.co_filename).absolute().parent)]


def _call_function(function: Callable[[str], object], url: str, folders: list[str], host: SimHost) -> object:
    _show_project(folders, host, enter=True)
    return function(url)


def _show_project(folders: list[str], host: SimHost, *, enter: bool) -> None:
    """Let a host read the real files in `folders`.  With `enter`, the first folder becomes its working directory."""
    project = files_of(host._machine).sources = _ProjectFolders(folders[0] if enter else "/")
    for folder in folders:
        project.add(folder)
    if enter and project.find_deepest(folders[0]) is not None:
        os.chdir(folders[0])


class _ProjectFolders(SourceFolders):
    """Folders in which every real file can be read, such as alembic.ini and fixtures.  Writes go to the simulated disk."""

    def __init__(self, working_directory: str) -> None:
        super().__init__()
        self._working_directory = Path(working_directory)

    def find_deepest(self, path: str) -> str | None:
        """Return the innermost real folder along a path, which may be relative."""
        return super().find_deepest(self._make_absolute(path))

    def has_file(self, path: str) -> bool:
        """Return True for a real file in the folders."""
        absolute = self._make_absolute(path)
        return self._covers(absolute) and S_ISREG(_read_mode(absolute))

    def list_sources(self, path: str) -> list[str]:
        """Return the real content of a folder."""
        absolute = self._make_absolute(path)
        return self._list_real(absolute) if self._is_source(absolute) else []

    def _make_absolute(self, path: str) -> str:
        return os.path.normpath(self._working_directory / path)

    def _is_source(self, folder: str) -> bool:
        return self._covers(folder) and S_ISDIR(_read_mode(folder))


def _read_mode(path: str) -> int:
    """Return the mode of a real file, or 0 if there is none."""
    try:
        return _real_stat(path).st_mode  # noqa: PTH116  # `pathlib` would use the simulated disk
    except (OSError, ValueError):
        return 0
