"""Apply each kind of PostgreSQL schema, as the client of a setup world."""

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
from ..processes.errors import ServerError
from ..processes.file_states import Input, read_inputs
from ..processes.folders import Snapshot
from ..processes.read_cache import Entry
from ..processes.tracing import is_trace_complete
from ..state.packages import is_user_path
from .postgres_protocol import run_sql
from .sql_files import PsqlRun, SavepointError, build_psql_command, read_sql
from .templates import UsedPaths

if TYPE_CHECKING:
    from ..machine import SimHost

__all__ = ["Database", "Template"]

_Setup = Callable[[Callable[[Any], object]], Snapshot]
"""A function that runs a host program against an empty database, and returns the database's files."""


class Database(NamedTuple):
    """The database that gets a schema.

    Attributes:
        empty: Its initial files.
        identity: The server and its settings.
        used: Gets the paths that the schema reads.  `run_setup` adds those of the server.
    """

    host: str
    port: int
    executable: Path
    empty: Snapshot
    identity: tuple[str, ...]
    run_setup: _Setup
    used: UsedPaths


class Template:
    """The files of a database with a schema, for the runs of one process."""

    def __init__(self, schema: str | Path | Callable[[Any], object], database: Database) -> None:
        self._schema = schema
        self._database = database
        self._files: Snapshot | None = None
        self._inputs: list[Input] = []

    def find_files(self) -> Snapshot:
        """Return the files.  Apply the schema first if one of its inputs has changed, except those of installed packages."""
        if self._files is None or not all(each.is_current() for each in self._inputs):
            used = self._database.used
            used.clear()
            self._files = _apply_schema(self._schema, self._database)
            self._inputs = read_inputs((path, is_listed) for path, is_listed in used if is_user_path(f"{path}/"))
        return self._files


def _apply_schema(schema: str | Path | Callable[[Any], object], database: Database) -> Snapshot:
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
                with suppress(ServerError):  # only a process host shows all that it reads, but an app may need a simulated disk
                    return _run_command(schema.to_command(), database)
            return _run_app(schema, database)
        url = f"postgresql://postgres:postgres@{host}:{port}/postgres"
        return database.run_setup(partial(_call_function, schema, url, _list_project_folders(schema), database.used))
    except ServerError as error:
        raise ServerError(f"{error}\n{place}") from None


def _load_file(path: Path, database: Database) -> Snapshot:
    """Load a file with psql.  If that fails, try it as one transaction, which a file with `SET LOCAL` needs."""
    database.used[str(path), False] = None
    try:
        content = path.read_bytes()
    except OSError as error:
        raise ServerError(f"the schema of {database.host} cannot be read from {path}: {error}") from None
    try:
        return _run_psql(path, content, database)
    except ServerError:
        with suppress(ServerError, UnicodeError):
            return _apply_schema(content.decode("utf-8-sig"), database)
        raise


def _run_psql(path: Path, content: bytes, database: Database) -> Snapshot:
    build = partial(build_psql_command, path, content, database.executable, database.host, database.port)
    try:
        return _run_command(build(has_savepoints=True), database, PsqlRun)
    except SavepointError:
        return _run_command(build(has_savepoints=False), database, PsqlRun)


def _run_command(command: Command, database: Database, kind: type[TracedApp] = TracedApp) -> Snapshot:
    """Run a command as a process host, unless its result is on disk and nothing that it has read has changed."""
    cache = command.open_cache(("schema", database.host, database.identity, ProcessApp(command).prepare_files()))
    empty = database.empty.files
    entry = cache.load()
    if entry is not None:
        database.used.update({(each.path, each.is_listed): None for each in entry.inputs})
        unchanged = {name: empty[name] for name in entry.data["unchanged"]}
        return Snapshot(frozenset(entry.data["folders"]), {**unchanged, **entry.files}, entry.data["accounts_changed"])
    began = time.time()
    with closing(kind(command, "asyncio")) as program:
        result = database.run_setup(program)
    program.check_output(f"the schema of {database.host}")
    database.used.update(dict.fromkeys(command.list_dependencies(program.notes)))
    if is_trace_complete(program.notes, command.list_real_paths):
        changed = {name: content for name, content in result.files.items() if isinstance(content, bytes)}
        data = {"unchanged": [name for name in result.files if name not in changed], "folders": sorted(result.folders)}
        cache.store(Entry(data | {"accounts_changed": result.accounts_changed}, changed, read_inputs(database.used)), began)
    return result


def _find_start_folder(schema: Callable[[Any], object]) -> Path:
    if isinstance(schema, ProcessApp):
        return Path(schema.command.folders[0])
    if not isinstance(schema, App):
        return Path.cwd()
    if schema.has_files:
        return Path("/")
    return Path(find_project(str(schema.folder)))


def _run_app(app: App, database: Database) -> Snapshot:
    """Run an app with its own copy of every package that allows it, so that it leaves no state for the scenario's hosts."""
    project = find_project(str(app.folder))  # not the working directory, so that a replay works from anywhere
    database.used.update({(str(path), False): None for path in app.source_files()})
    shared: frozenset[str] = frozenset()
    while True:
        probe = Probe(shared)
        try:
            with probing(probe), chdir(project):  # relative paths of real files start at the real working directory
                return database.run_setup(partial(_call_app, app, project, database.used))
        except ServerError:
            if probe.failed <= shared:
                raise
        shared |= probe.failed


def _call_app(app: App, folder: str, used: UsedPaths, host: SimHost) -> object:
    _show_project([folder], used, host, enter=not app.has_files)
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


def _call_function(function: Callable[[str], object], url: str, folders: list[str], used: UsedPaths, host: SimHost) -> object:
    _show_project(folders, used, host, enter=True)
    return function(url)


def _show_project(folders: list[str], used: UsedPaths, host: SimHost, *, enter: bool) -> None:
    """Let a host read all real files in `folders`, also fixtures.  With `enter`, the first folder becomes its working directory."""
    project = files_of(host._machine).show_project()
    project.used = used
    for folder in folders:
        project.add_working(folder)
    if enter and project.covers(folders[0]):
        os.chdir(folders[0])
