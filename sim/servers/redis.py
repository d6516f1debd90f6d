"""Redis or Valkey as a host program."""

from __future__ import annotations

import socket
import time
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from .errors import ServerError
from .executables import build_preload, find_executable, read_version
from .folders import Snapshot
from .instance import Instance
from .lockstep import Lockstep
from .program import ServerProgram, Setting, format_setting
from .redis_protocol import Login
from .relay import Handshake, SocketOptions
from .templates import run_setup

__all__ = ["Redis"]

_OLDEST = 7
_FIXED = {"port": "0", "unixsocket": "redis.sock", "jemalloc-bg-thread": "no", "set-proc-title": "no"}
_DEFAULTS = {"appendfsync": "always"}
_ACCESS_CONTROL = ("requirepass", "user", "aclfile")


class Redis(ServerProgram):
    """The program that `killpoint.servers.redis` returns."""

    wire_protocol = "redis"
    socket_name = _FIXED["unixsocket"]
    reserved = (
        *(*_FIXED, "bind", "dir", "daemonize", "supervised", "pidfile", "logfile", "include", "io-threads", "tls-port"),
        *("replicaof", "slaveof", "cluster-enabled", "sentinel"),
    )

    def __init__(self, port: int, settings: Mapping[str, Setting]) -> None:
        texts = {name.lower().replace("_", "-"): format_setting(name, value, ("no", "yes")) for name, value in settings.items()}
        super().__init__(port, texts)
        for name, text in texts.items():
            if any(word.startswith("--") for word in text.split()):
                raise ValueError(f"the value of {name} is {text!r}, but for Redis a word that starts with -- is another setting")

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
        command = [str(executable)]
        for name, value in (_DEFAULTS | dict(self.settings) | _FIXED).items():
            words = [value] if name == "requirepass" or not value else value.split()
            command += [f"--{name}", *words]
        return command

    def create_handshake(self, server: Lockstep, instance: Instance) -> Handshake:  # noqa: ARG002  # only PostgreSQL needs them
        """Return a filter that accepts any password, unless the settings define passwords."""
        if any(name in self.settings for name in _ACCESS_CONTROL):
            return Handshake()
        return Login()

    def list_socket_options(self) -> SocketOptions:
        """Return no delay, and keep-alive as Redis derives it from `tcp-keepalive`."""
        options = {(socket.IPPROTO_TCP, socket.TCP_NODELAY): 1}
        if seconds := int(self.settings.get("tcp-keepalive", "300")):
            options[socket.SOL_SOCKET, socket.SO_KEEPALIVE] = 1
            options[socket.IPPROTO_TCP, socket.TCP_KEEPIDLE] = seconds
            options[socket.IPPROTO_TCP, socket.TCP_KEEPINTVL] = max(seconds // 3, 1)
            options[socket.IPPROTO_TCP, socket.TCP_KEEPCNT] = 3
        return options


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
