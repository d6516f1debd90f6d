"""PgBouncer as a host program."""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from ..processes.folders import Snapshot
from ..processes.fork_server import build_preload
from .executables import find_executable, read_version
from .postgres import Postgres
from .program import ServerProgram, Setting, find_address, format_setting
from .roles import check_source

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["PgBouncer"]

_FILE = "pgbouncer.ini"
_FIXED = {
    "listen_addr": "*",
    "unix_socket_dir": "",
    "resolv_conf": "/dev/null",
    # Every user is known, and the database decides what that user may do.
    "auth_type": "trust",
    "auth_file": "users.txt",
    "auth_user": "killpoint",
    "auth_query": "SELECT $1::text, 'any'",
}


class PgBouncer(ServerProgram):
    """The program that `killpoint.servers.pgbouncer` returns."""

    wire_protocol = "postgres"
    reserved = (*_FIXED, "listen_port", "logfile", "pidfile", "user", "syslog", "client_tls_sslmode", "server_tls_sslmode")

    def __init__(self, database: str, port: int, settings: Mapping[str, Setting]) -> None:
        super().__init__(port, {name.lower(): format_setting(name, value, ("0", "1")) for name, value in settings.items()})
        self._database = database

    def __repr__(self) -> str:
        return "servers.pgbouncer()"

    def find_executable(self) -> Path:
        """Return `pgbouncer` from `KILLPOINT_PGBOUNCER`, the path, or Debian's folder."""
        advice = "install PgBouncer, as with `apt install pgbouncer`"
        return find_executable("KILLPOINT_PGBOUNCER", ["pgbouncer"], [Path("/usr/sbin/pgbouncer")], advice)

    def describe_version(self, executable: Path) -> str:
        """Return a text such as `PgBouncer 1.18.0`."""
        build_preload()
        return f"PgBouncer {read_version(executable)}"

    def check_peers(self, name: str, programs: Mapping[str, object]) -> None:
        """Check the database."""
        check_source(name, self._database, Postgres, programs)

    def build_template(self, executable: Path, name: str) -> Snapshot:  # noqa: ARG002  # all hosts start alike
        """Return the file of users."""
        return Snapshot(files={_FIXED["auth_file"]: b'"killpoint" ""\n'})

    def build_command(self, executable: Path) -> list[str]:
        """Return the command."""
        return [str(executable), _FILE]

    def adapt(self, machine: Machine, command: list[str], template: Snapshot) -> tuple[list[str], Snapshot]:
        """Add the configuration file."""
        address, port = find_address(machine, self._database)
        settings = {**self.settings, **_FIXED, "listen_port": self.port}
        lines = [
            "[databases]",
            f"* = host={address} port={port}",
            "[pgbouncer]",
            *(f"{name} = {value}" for name, value in settings.items()),
        ]
        return command, template._replace(files={**template.files, _FILE: "\n".join([*lines, ""]).encode()})
