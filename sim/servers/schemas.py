"""Apply each kind of PostgreSQL schema, as the client of a setup world."""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Callable
from contextlib import chdir
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..apps.entry import App
from ..apps.probe import Probe, probing
from ..interpose.host_files import files_of
from ..interpose.project_files import ProjectFiles, find_project
from .errors import ServerError
from .folders import Snapshot
from .postgres_protocol import run_sql

if TYPE_CHECKING:
    from ..machine import SimHost

__all__ = ["apply_schema"]

_Setup = Callable[[Callable[[Any], object]], Snapshot]
"""A function that runs a host program against an empty database, and returns the database's files."""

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
    return Path(find_project(str(schema.folder)))


def _run_app(app: App, run_setup: _Setup) -> Snapshot:
    """Run an app with its own copy of every package that allows it, so that it leaves no state for the scenario's hosts."""
    project = find_project(str(app.folder))  # not the working directory, so that a replay works from anywhere
    shared: frozenset[str] = frozenset()
    while True:
        probe = Probe(shared)
        try:
            with probing(probe), chdir(project):  # relative paths of real files start at the real working directory
                return run_setup(partial(_call_app, app, project))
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
    """Let a host read all real files in `folders`, also fixtures.  With `enter`, the first folder becomes its working directory."""
    project = files_of(host._machine).project = ProjectFiles(hide=None)
    for folder in folders:
        project.add_working(folder)
    if enter and project.covers(folders[0]):
        os.chdir(folders[0])
