"""Redis or Valkey, and their Sentinel, as host programs."""

import socket
import time
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from ...properties._secrets.masking import note_settings
from ..processes.errors import ServerError
from ..processes.folders import Snapshot
from ..processes.fork_server import build_preload
from ..processes.instance import Instance
from ..processes.links import Handshake
from ..processes.lockstep import Lockstep
from ..processes.protocol import HOME
from .executables import find_executable, read_version
from .program import ServerProgram, Setting, find_address, format_setting
from .redis_protocol import DEFAULT_USER, Login
from .roles import check_source, list_replicas
from .templates import run_setup

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["Redis", "Sentinel"]

_OLDEST = 7
_FIXED = {"protected-mode": "no", "jemalloc-bg-thread": "no", "set-proc-title": "no"}
_DEFAULTS = {"appendfsync": "always", "repl-diskless-sync-delay": "0"}
_ACCESS_CONTROL = ("requirepass", "user", "aclfile")
_FILE = "redis.conf"
"""The file in which a server keeps the role that Sentinel gives it."""
_LOST_PRIMARY = ("Connection with {} lost.", "Caching the disconnected {} state.")
"""A replica logs these lines with the prefix of a primary when it only turns to another primary."""
_ROLES = {"M": "primary", "S": "replica"}
_BETWEEN_PRIMARIES = tuple(line.format(word) for line in _LOST_PRIMARY for word in ("master", "primary"))


class Redis(ServerProgram):
    """The program that `killpoint.servers.redis` returns."""

    wire_protocol = "redis"
    reserved = (
        *(*_FIXED, "unixsocket", "bind", "dir", "daemonize", "supervised", "pidfile", "logfile", "include", "io-threads", "tls-port"),
        *("replicaof", "slaveof", "sentinel"),
    )

    def __init__(self, port: int, settings: Mapping[str, Setting], replica_of: str | None = None) -> None:
        note_settings(settings)
        texts = {name.lower().replace("_", "-"): format_setting(name, value, ("no", "yes")) for name, value in settings.items()}
        super().__init__(port, texts)
        for name, text in texts.items():
            if any(word.startswith("--") for word in text.split()):
                raise ValueError(f"the value of {name} is {text!r}, but for Redis a word that starts with -- is another setting")
        self.replica_of = replica_of
        if replica_of is not None and texts.get("cluster-enabled") == "yes":
            raise ValueError("a node of Redis Cluster cannot have `replica_of`: send it CLUSTER REPLICATE")

    @property
    def is_replicated(self) -> bool:
        """True for a replica, and for a node of Redis Cluster."""
        return self.replica_of is not None or self.settings.get("cluster-enabled") == "yes"

    def check_peers(self, name: str, programs: Mapping[str, object]) -> None:
        """Check the primary of a replica."""
        if self.replica_of is not None:
            check_source(name, self.replica_of, Redis, programs)

    def find_executable(self) -> Path:
        """Return the server from `KILLPOINT_REDIS` or the path.  Links are not resolved, because Redis acts on its own name."""
        advice = "install Redis or Valkey, as with `apt install redis-server`"
        return find_executable("KILLPOINT_REDIS", ["redis-server", "valkey-server"], (), advice)

    def describe_version(self, executable: Path) -> str:
        """Return a text such as `Redis 7.0.15`."""
        build_preload()
        version = read_version(executable)
        if int(version.partition(".")[0]) < _OLDEST:
            raise ServerError(f"{executable} is Redis {version}: install version {_OLDEST} or later")
        return f"Valkey {version}" if "valkey" in executable.resolve().name else f"Redis {version}"

    def build_template(self, executable: Path, name: str) -> Snapshot:  # noqa: ARG002  # all hosts start empty
        """Return an empty folder."""
        _check_clock(executable)
        return Snapshot()

    def build_command(self, executable: Path) -> list[str]:
        """Return the command.  A value with spaces is several arguments, as in redis.conf, unless it is a password."""
        command = [str(executable), f"{HOME}/{_FILE}", "--port", str(self.port)]
        for name, value in (_DEFAULTS | dict(self.settings) | _FIXED).items():
            words = [value] if name in ("requirepass", "masterauth") or not value else value.split()
            command += [f"--{name}", *words]
        return command

    def adapt(self, machine: Machine, command: list[str], template: Snapshot) -> tuple[list[str], Snapshot]:
        """Add the file with the server's role."""
        lines = self._list_lines(machine)
        return command, template._replace(files={_FILE: "".join(f"{line}\n" for line in lines).encode(), **template.files})

    def _list_lines(self, machine: Machine) -> list[str]:
        source = self if self.replica_of is None else machine.world.machines[self.replica_of].program
        assert isinstance(source, Redis)
        # A primary needs the password too, once it has been demoted.
        lines = [f"masterauth {_quote(source.settings['requirepass'])}"] if "requirepass" in source.settings else []
        if self.replica_of is not None:
            address, port = find_address(machine, self.replica_of)
            lines.append(f"replicaof {address} {port}")
        return lines

    def create_handshake(self, server: Lockstep, instance: Instance) -> Handshake:  # noqa: ARG002  # only PostgreSQL needs it
        """Return a filter that accepts any password, unless the settings or a client have defined the user."""
        if any(name in self.settings for name in _ACCESS_CONTROL):
            instance.known_accounts.add(DEFAULT_USER)
        return Login(instance.known_accounts)

    def find_role(self, line: str) -> str | None:
        """Return the role that the prefix of a log line shows, as in `123:M`."""
        pid, _, rest = line.partition(":")
        if rest.endswith(_BETWEEN_PRIMARIES):
            return None
        return _ROLES.get(rest[:1]) if pid.isdecimal() else None


class Sentinel(Redis):
    """The program that `killpoint.servers.sentinel` returns.  Its settings are those of the monitored service."""

    def __init__(self, primary: str, service: str, quorum: int, port: int, settings: Mapping[str, Setting]) -> None:
        super().__init__(port, settings)
        if not isinstance(service, str) or not service.isprintable() or len(service.split()) != 1:
            raise ValueError(f"service is a name without spaces, and not {service!r}")
        if type(quorum) is not int or quorum < 1:
            raise ValueError(f"quorum is the number of Sentinels that must agree, and not {quorum!r}")
        self._primary, self._service, self._quorum = primary, service, quorum

    def __repr__(self) -> str:
        return "servers.sentinel()"

    def check_peers(self, name: str, programs: Mapping[str, object]) -> None:
        """Check the monitored server."""
        check_source(name, self._primary, Redis, {host: each for host, each in programs.items() if not isinstance(each, Sentinel)})

    def build_command(self, executable: Path) -> list[str]:
        """Return the command."""
        fixed = [word for name, value in _FIXED.items() for word in (f"--{name}", value)]
        return [str(executable), f"{HOME}/{_FILE}", "--sentinel", "--port", str(self.port), *fixed]

    def _list_lines(self, machine: Machine) -> list[str]:
        primary, service = machine.world.machines[self._primary], _quote(self._service)
        assert isinstance(primary.program, Redis)
        settings = dict(self.settings)
        if "requirepass" in primary.program.settings:
            settings.setdefault("auth-pass", primary.program.settings["requirepass"])
        address, port = find_address(machine, primary.name)
        lines = [f"sentinel monitor {service} {address} {port} {self._quorum}"]
        # A Sentinel that starts before the replicas would find them only after 10 seconds.
        replicas = [find_address(machine, replica.name) for replica in list_replicas(primary)]
        lines += [f"sentinel known-replica {service} {address} {port}" for address, port in replicas]
        return lines + [f"sentinel {name} {service} {_quote(value)}" for name, value in settings.items()]


def _quote(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


@cache
def _check_clock(executable: Path) -> None:
    run_setup(Redis(6379, {"save": ""}), executable, "redis", Snapshot(), _compare_clocks, f"the check of {executable}")


def _compare_clocks(_host: object) -> None:
    """Check the monotonic clock with a timeout, and the wall clock with `TIME`."""
    began = time.time()
    with socket.create_connection(("redis", 6379), timeout=3) as connection, connection.makefile("rb") as output:
        connection.sendall(b"BLPOP nothing 2\r\nTIME\r\nQUIT\r\n")
        try:
            _nothing, _array, _size, seconds, *_ = output.read().split()
        except TimeoutError:
            seconds = b"0"
    if not began + 1 <= int(seconds) <= time.time():
        raise ServerError("it does not follow the virtual clock; use the Redis or Valkey of Debian, Ubuntu or conda-forge")
