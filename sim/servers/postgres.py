"""PostgreSQL as a host program."""

import os
import re
import signal
import time
from collections.abc import Callable, Iterator, Mapping
from functools import cache, lru_cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..apps.entry import App
from ..apps.process_app import ProcessApp
from ..processes.errors import ServerError
from ..processes.file_states import read_state
from ..processes.folders import Snapshot
from ..processes.fork_server import build_preload
from ..processes.instance import Instance
from ..processes.links import Handshake
from ..processes.lockstep import Lockstep
from .executables import find_executable, read_version
from .postgres_cluster import find_empty_cluster
from .postgres_protocol import Accounts, Login, query_accounts, run_sql
from .program import ServerProgram, Setting, find_address, format_setting
from .roles import check_source
from .schemas import Database, Template
from .templates import UsedPaths, run_setup

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["Postgres", "Schema"]

type Schema = str | os.PathLike[str] | Callable[[str], object] | App | ProcessApp

_OLDEST = 12

_FIXED = {"listen_addresses": "*", "unix_socket_directories": ".", "dynamic_shared_memory_type": "mmap"}
_DEFAULTS = {
    "shared_buffers": "4MB",
    "min_wal_size": "2MB",
    "max_files_per_process": "64",
    "huge_pages": "off",
    "recovery_init_sync_method": "syncfs",
    "autovacuum": "off",
    "max_worker_processes": "0",
    "max_parallel_workers": "0",
    "max_logical_replication_workers": "0",
    "wal_level": "replica",
    "max_wal_senders": "4",
    "wal_keep_size": "64MB",
    "jit": "off",
    "update_process_title": "off",
    "timezone": "UTC",
    "log_timezone": "UTC",
    "default_text_search_config": "pg_catalog.english",
}
"""Settings for a quick start and few processes."""

_STANDBYS = "synchronous_standby_names"
_ALTERABLE = "postgresql.auto.conf"
"""The file of `ALTER SYSTEM`.  It gets the settings that a failover changes, because the command line would override it."""


class Postgres(ServerProgram):
    """The program that `killpoint.servers.postgres` returns."""

    wire_protocol = "postgres"
    stop_signal = signal.SIGINT  # a fast shutdown, as in the Docker image
    reserved = (
        *(*_FIXED, "data_directory", "config_file", "hba_file", "ident_file", "external_pid_file"),
        *("ssl", "io_method", "logging_collector", "archive_mode", "primary_conninfo"),
    )

    def __init__(self, schema: Schema, port: int, settings: Mapping[str, Setting], replica_of: str | None = None) -> None:
        texts = {name.lower().replace("-", "_"): format_setting(name, value, ("off", "on")) for name, value in settings.items()}
        super().__init__(port, texts)
        if not (isinstance(schema, str | os.PathLike) or callable(schema)):
            raise TypeError(f"the schema is SQL, the Path of an SQL file, a function of a URL or killpoint.app(...), and not {schema!r}")
        if isinstance(schema, str) and re.fullmatch(r"\S+\.sql", schema):
            raise ValueError(f"a schema that is a string must be SQL: to read a file, pass Path({schema!r})")
        if isinstance(schema, App | ProcessApp) and schema.restarts:
            raise ValueError("the app of a schema runs once: leave its `restart` out")
        if replica_of is not None and schema != "":
            raise ValueError("a replica gets the schema of its primary: leave its own out")
        if texts.get("wal_sync_method", "").startswith("open_"):
            raise ValueError("power losses are not modelled for this wal_sync_method: use fdatasync or fsync")
        self.replica_of = replica_of
        self._schema = schema

    @property
    def has_scheduling_points(self) -> bool:
        """True for a standby, whose replay of a transaction is a scheduling point."""
        return self.replica_of is not None

    def source_files(self) -> set[Path]:
        """Return the files of the schema, for `Scenario.code_digest`."""
        if isinstance(self._schema, App | ProcessApp):
            return self._schema.source_files()
        if isinstance(self._schema, os.PathLike) and Path(self._schema).is_file():
            return {Path(self._schema)}
        return set()

    def find_executable(self) -> Path:
        """Return `postgres` from `KILLPOINT_POSTGRES`, the path, or the newest version in Debian's folders."""
        advice = "install PostgreSQL, as with `apt install postgresql`"
        return find_executable("KILLPOINT_POSTGRES", ["postgres"], _list_debian_servers(), advice).resolve()

    def describe_version(self, executable: Path) -> str:
        """Return a text such as `PostgreSQL 15.4`."""
        build_preload()
        if _read_major_version(executable) < _OLDEST:
            raise ServerError(f"{executable} is PostgreSQL {read_version(executable)}: install version {_OLDEST} or later")
        return f"PostgreSQL {read_version(executable)}"

    def check_peers(self, name: str, programs: Mapping[str, object]) -> None:
        """Check the primary of a replica."""
        if self.replica_of is not None:
            check_source(name, self.replica_of, Postgres, programs)

    def build_template(self, executable: Path, name: str) -> Snapshot:
        """Return the files of a database with the schema.  An edit of a file that the schema has read takes effect at once."""
        if self.replica_of is not None:
            return Snapshot()
        schema = self._schema
        if isinstance(schema, os.PathLike):
            schema = Path(schema).absolute()
        settings = tuple(item for item in self.settings.items() if item[0] != _STANDBYS)  # the schema would wait for a standby forever
        return _build_template(executable, name, schema, self.port, settings).find_files()

    def build_command(self, executable: Path) -> list[str]:
        """Return the command.  It does not name the real folder, which queries could see."""
        version = _read_major_version(executable)
        settings = _choose_defaults(version) | dict(self.settings) | _FIXED | {"port": str(self.port)}
        settings.pop(_STANDBYS, None)
        if version >= 18:
            settings["io_method"] = "sync"
        return [str(executable), "-D", "/proc/self/cwd", *(f"--{name}={value}" for name, value in settings.items())]

    def adapt(self, machine: Machine, command: list[str], template: Snapshot) -> tuple[list[str], Snapshot]:
        """Give a replica the files and settings of its primary, which after a clean shutdown are a base backup."""
        alterable = {name: value for name, value in self.settings.items() if name == _STANDBYS}
        files: dict[str, bytes] = {}
        if self.replica_of is not None:
            address, port = find_address(machine, self.replica_of)
            source = f"host={address} port={port} user=postgres application_name={machine.name}"
            alterable["primary_conninfo"] = f"{source} sslmode=disable gssencmode=disable"
            files["standby.signal"] = b""
            inherited, template = self._inherit(machine, self.replica_of)
            command = [*command, *(f"--{name}={value}" for name, value in inherited.items() if name not in (*self.settings, _STANDBYS))]
        if not alterable:
            return command, template
        lines = [f"{name} = '{_escape(value)}'\n".encode() for name, value in alterable.items()]
        before = template.files.get(_ALTERABLE, b"")
        files[_ALTERABLE] = b"".join([before.read_bytes() if isinstance(before, Path) else before, *lines])
        return command, template._replace(files={**template.files, **files})

    def _inherit(self, machine: Machine, source: str) -> tuple[dict[str, str], Snapshot]:
        """Return the settings and the template of the server that a replica follows."""
        program = machine.world.machines[source].program
        assert isinstance(program, Postgres)
        if program.replica_of is None:
            return dict(program.settings), program._prepared[source][2]
        settings, template = program._inherit(machine, program.replica_of)
        return settings | dict(program.settings), template

    def run(self, machine: Machine, executable: Path, version: str, template: Snapshot) -> None:
        """Start one incarnation on `machine`."""
        super().run(machine, executable, version, template)
        assert isinstance(machine.instance, Instance)
        # With fsync=off a power loss would empty these, which prevents a start.
        machine.instance.stale_files = (
            "postmaster.pid",
            f".s.PGSQL.{self.port}.lock",
        )
        if self.replica_of is not None:
            machine.instance.accounts_changed = True  # its primary may change them at any time

    def create_handshake(self, server: Lockstep, instance: Instance) -> Handshake:
        """Return a filter that lets an unknown user log in.  A role that has ever existed is not unknown."""

        def find_accounts() -> Accounts | None:
            if not instance.accounts_changed:  # a query costs a process, so it is made only if there can be more than `postgres`
                return Accounts()
            accounts = query_accounts(server, instance.folder.path, self.port)
            if accounts is None:
                return None
            instance.known_accounts |= accounts.roles
            return accounts._replace(roles=frozenset(instance.known_accounts))

        def note_change() -> None:
            find_accounts()
            instance.accounts_changed = True

        return Login(find_accounts, note_change)

    def find_role(self, line: str) -> str | None:
        """Return the role that the end of a start or of a promotion shows."""
        if line.endswith("database system is ready to accept connections"):
            return "primary"
        return "replica" if re.search("database system is ready to accept read[- ]only connections$", line) else None


def _choose_defaults(version: int) -> dict[str, str]:
    """Return the default settings that a major version knows."""
    defaults = dict(_DEFAULTS)
    if version < 14:
        del defaults["recovery_init_sync_method"]
    if version < 13:
        defaults["wal_keep_segments"] = defaults.pop("wal_keep_size").removesuffix("MB")  # a segment has 1 MB
    return defaults


def _escape(value: str) -> str:
    return value.replace("\\", "\\\\").replace("'", "''")


def _list_debian_servers() -> Iterator[Path]:
    installed = Path("/usr/lib/postgresql").glob("[0-9][0-9]/bin/postgres")
    yield from sorted(installed, reverse=True)


def _read_major_version(executable: Path) -> int:
    return int(re.split(r"\D", read_version(executable))[0])


@lru_cache(maxsize=16)
def _build_template(
    executable: Path, name: str, schema: str | Path | Callable[[Any], object], port: int, settings: tuple[tuple[str, str], ...]
) -> Template:
    _check_clock(executable)
    program = Postgres("", port, dict(settings))
    empty = find_empty_cluster(executable)
    used: UsedPaths = {}
    setup = partial(run_setup, program, executable, name, empty, purpose=f"the schema of {name}", used=used)
    identity = program.describe_version(executable), read_state(str(executable)), *program.build_command(executable)
    return Template(schema, Database(name, port, executable, empty, identity, setup, used))


@cache
def _check_clock(executable: Path) -> None:
    program = Postgres("", 5432, {})
    try:
        run_setup(program, executable, "db", find_empty_cluster(executable), _compare_clocks, f"the check of {executable}")
    except ServerError as error:
        if 'parameter "TimeZone"' not in str(error):
            raise
        advice = "install the package tzdata, with apt or into the server's conda environment"
        raise ServerError(f"{executable} finds no time zone files: {advice}") from error


def _compare_clocks(_host: object) -> None:
    began = time.time()
    (_, (reading,)) = run_sql("db", 5432, "SELECT pg_sleep(2); SELECT extract(epoch FROM clock_timestamp())")
    if not began + 2 <= float(reading) <= time.time() < began + 3:
        raise ServerError("it does not follow the virtual clock; use the PostgreSQL of Debian, Ubuntu or conda-forge")
