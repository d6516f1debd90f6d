"""PostgreSQL as a host program."""

from __future__ import annotations

import os
import re
import signal
import socket
import time
from collections.abc import Callable, Iterator, Mapping
from functools import cache, lru_cache, partial
from pathlib import Path
from typing import Any, TypeAlias

from ..apps.entry import App
from .errors import ServerError
from .executables import build_preload, find_executable, read_version
from .folders import Snapshot
from .instance import Instance
from .lockstep import Lockstep
from .postgres_cluster import find_empty_cluster
from .postgres_protocol import Accounts, Login, query_accounts, run_sql
from .program import ServerProgram, Setting, format_setting
from .relay import Handshake, SocketOptions
from .schemas import apply_schema
from .templates import run_setup

__all__ = ["Postgres", "Schema"]

Schema: TypeAlias = "str | os.PathLike[str] | Callable[[str], object] | App"

_OLDEST = 15

_FIXED = {"listen_addresses": "", "unix_socket_directories": ".", "dynamic_shared_memory_type": "mmap"}
_DEFAULTS = {
    "shared_buffers": "4MB",
    "min_wal_size": "2MB",
    "max_files_per_process": "64",
    "huge_pages": "off",
    "fsync": "off",
    "autovacuum": "off",
    "max_worker_processes": "0",
    "max_parallel_workers": "0",
    "max_logical_replication_workers": "0",
    "wal_level": "minimal",
    "max_wal_senders": "0",
    "jit": "off",
    "update_process_title": "off",
    "timezone": "UTC",
    "log_timezone": "UTC",
    "default_text_search_config": "pg_catalog.english",
}
"""Settings for a quick start and few processes."""

_KEEPALIVE = {"tcp_keepalives_idle": "TCP_KEEPIDLE", "tcp_keepalives_interval": "TCP_KEEPINTVL", "tcp_keepalives_count": "TCP_KEEPCNT"}


class Postgres(ServerProgram):
    """The program that `killpoint.servers.postgres` returns."""

    wire_protocol = "postgres"
    socket_name = ".s.PGSQL.5432"
    stop_signal = signal.SIGINT  # a fast shutdown, as in the Docker image
    reserved = (
        *(*_FIXED, "data_directory", "config_file", "hba_file", "ident_file", "external_pid_file"),
        *("ssl", "io_method", "logging_collector", "archive_mode", "primary_conninfo", "synchronous_standby_names"),
    )

    def __init__(self, schema: Schema, port: int, settings: Mapping[str, Setting]) -> None:
        texts = {name.lower().replace("-", "_"): format_setting(name, value, ("off", "on")) for name, value in settings.items()}
        super().__init__(port, texts)
        if not (isinstance(schema, str | os.PathLike) or callable(schema)):
            raise TypeError(f"the schema is SQL, the Path of an SQL file, a function of a URL or killpoint.app(...), and not {schema!r}")
        if isinstance(schema, str) and re.fullmatch(r"\S+\.sql", schema):
            raise ValueError(f"a schema that is a string must be SQL: to read a file, pass Path({schema!r})")
        for name in _KEEPALIVE:
            if not self.settings.get(name, "0").isdecimal():
                raise ValueError(f"{name} is a whole number without a unit here, and not {self.settings[name]!r}")
        self._schema = schema

    def source_files(self) -> set[Path]:
        """Return the files of the schema, for `Scenario.code_digest`."""
        if isinstance(self._schema, App):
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

    def build_template(self, executable: Path, name: str) -> Snapshot:
        """Return the files of a database with the schema.  A schema file is read each time, so that an edit takes effect."""
        schema = self._schema
        if isinstance(schema, os.PathLike):
            try:
                schema = Path(schema).read_text(encoding="utf-8-sig")
            except (OSError, UnicodeError) as error:
                raise ServerError(f"the schema of {name} cannot be read from {os.fspath(schema)}: {error}") from None
        return _build_template(executable, name, schema, self.port, tuple(self.settings.items()))

    def build_command(self, executable: Path) -> list[str]:
        """Return the command.  It does not name the real folder, which queries could see."""
        settings = _DEFAULTS | dict(self.settings) | _FIXED
        if _read_major_version(executable) >= 18:
            settings["io_method"] = "sync"
        return [str(executable), "-D", "/proc/self/cwd", *(f"--{name}={value}" for name, value in settings.items())]

    def create_handshake(self, server: Lockstep, instance: Instance) -> Handshake:
        """Return a filter that lets any user log in."""

        def note_change() -> None:
            instance.accounts_changed = True

        def find_accounts() -> Accounts:
            # A query costs a process, so it is made only if there can be more accounts than `postgres`.
            return query_accounts(server) if instance.accounts_changed else Accounts()

        return Login(find_accounts, note_change)

    def list_socket_options(self) -> SocketOptions:
        """Return no delay and keep-alive, with the `tcp_keepalives_*` settings."""
        options = {(socket.IPPROTO_TCP, socket.TCP_NODELAY): 1, (socket.SOL_SOCKET, socket.SO_KEEPALIVE): 1}
        for name, option in _KEEPALIVE.items():
            if value := int(self.settings.get(name, "0")):
                options[socket.IPPROTO_TCP, getattr(socket, option)] = value
        return options


def _list_debian_servers() -> Iterator[Path]:
    installed = Path("/usr/lib/postgresql").glob("[0-9][0-9]/bin/postgres")
    yield from sorted(installed, reverse=True)


def _read_major_version(executable: Path) -> int:
    return int(re.split(r"\D", read_version(executable))[0])


@lru_cache(maxsize=16)
def _build_template(
    executable: Path, name: str, schema: str | Callable[[Any], object], port: int, settings: tuple[tuple[str, str], ...]
) -> Snapshot:
    """Apply a schema to an empty cluster.  The result is kept only in memory, because a function may depend on anything."""
    _check_clock(executable)
    program = Postgres("", port, dict(settings))
    setup = partial(run_setup, program, executable, name, find_empty_cluster(executable), purpose=f"the schema of {name}")
    return apply_schema(schema, name, port, setup)


@cache
def _check_clock(executable: Path) -> None:
    program = Postgres("", 5432, {})
    run_setup(program, executable, "db", find_empty_cluster(executable), _compare_clocks, f"the check of {executable}")


def _compare_clocks(_host: object) -> None:
    began = time.time()
    (_, (reading,)) = run_sql("db", 5432, "SELECT pg_sleep(2); SELECT extract(epoch FROM clock_timestamp())")
    if not began + 2 <= float(reading) <= time.time() < began + 3:
        raise ServerError("it does not follow the virtual clock; use the PostgreSQL of Debian, Ubuntu or conda-forge")
