"""Apply each kind of PostgreSQL schema, as the client of a setup world."""

from __future__ import annotations

import inspect
import os
import time
from collections.abc import Callable
from contextlib import chdir, closing, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from ..apps.command import Command
from ..apps.entry import App
from ..apps.probe import Probe, probing
from ..apps.process_app import ProcessApp, TracedApp
from ..interpose.filesystem.host_files import files_of
from ..interpose.filesystem.project_files import find_project
from ..processes import read_cache
from ..processes.errors import ServerError
from ..processes.folders import Snapshot
from .postgres_protocol import run_sql
from .sql_files import PsqlRun, build_psql_command, read_sql

if TYPE_CHECKING:
    from ..machine import SimHost

__all__ = ["Database", "apply_schema"]

_Setup = Callable[[Callable[[Any], object]], Snapshot]
"""A function that runs a host program against an empty database, and returns the database's files."""


class Database(NamedTuple):
    """The database that gets a schema.  `empty` has its initial files, and `identity` all else on which the result depends."""

    host: str
    port: int
    executable: Path
    empty: Snapshot
    identity: tuple[str, ...]
    run_setup: _Setup


def apply_schema(schema: str | Path | Callable[[Any], object], database: Database) -> Snapshot:
    """Return the files of a database after SQL, an SQL file, an app or a function of a URL has run."""
    host, port = database.host, database.port
    if isinstance(schema, str):
        return database.run_setup(lambda _host: run_sql(host, port, read_sql(schema)))
    if isinstance(schema, Path):
        return _load_file(schema, database)
    place = f"It ran in {_find_start_folder(schema)}, with the database at the host name {host}, port {port}"
    try:
        if isinstance(schema, ProcessApp):
            return _run_command(schema.command, database)
        if isinstance(schema, App):
            if not schema.has_files:
                with suppress(ServerError):  # only real processes show all that they read, but an app may need a simulated disk
                    return _run_command(schema.to_command(), database)
            return _run_app(schema, database.run_setup)
        url = f"postgresql://postgres:postgres@{host}:{port}/postgres"
        return database.run_setup(partial(_call_function, schema, url, _list_project_folders(schema)))
    except ServerError as error:
        raise ServerError(f"{error}\n{place}") from None


def _load_file(path: Path, database: Database) -> Snapshot:
    """Load a file with psql.  If that fails, try it as one transaction, which a file with `SET LOCAL` needs."""
    try:
        content = path.read_bytes()
    except OSError as error:
        raise ServerError(f"the schema of {database.host} cannot be read from {path}: {error}") from None
    try:
        return _run_command(build_psql_command(path, content, database.executable, database.host, database.port), database, PsqlRun)
    except ServerError:
        with suppress(ServerError, UnicodeError):
            return apply_schema(content.decode("utf-8-sig"), database)
        raise


def _run_command(command: Command, database: Database, kind: type[TracedApp] = TracedApp) -> Snapshot:
    """Run a command as real processes, unless its result is on disk and nothing that it has read has changed."""
    key = "schema", database.host, database.identity, command.digest, command.module_path, sorted(command.build_environment().items())
    empty = database.empty.files
    entry = read_cache.load(key)
    if entry is not None:
        unchanged = {name: empty[name] for name in entry.data["unchanged"]}
        return Snapshot(frozenset(entry.data["folders"]), {**unchanged, **entry.files}, entry.data["accounts_changed"])
    began = time.time()
    with closing(kind(command, "asyncio")) as program:
        result = database.run_setup(program)
    program.check_output(f"the schema of {database.host}")
    if not any(note == "untraced" or "\ufffd" in path for note, path in program.notes):  # the second is a name that is not UTF-8
        changed = {name: content for name, content in result.files.items() if isinstance(content, bytes)}
        data = {"unchanged": [name for name in result.files if name not in changed], "folders": sorted(result.folders)}
        entry = read_cache.Entry(data | {"accounts_changed": result.accounts_changed}, changed)
        read_cache.store(key, entry, command.list_dependencies(program.notes), began)
    return result


def _find_start_folder(schema: Callable[[Any], object]) -> Path:
    if isinstance(schema, ProcessApp):
        return Path(schema.command.folders[0])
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
    project = files_of(host._machine).show_project()
    for folder in folders:
        project.add_working(folder)
    if enter and project.covers(folders[0]):
        os.chdir(folders[0])
