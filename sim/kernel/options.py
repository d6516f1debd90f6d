"""Socket options.  An option takes effect, or is stored because no program could observe its effect in the simulation, or is refused."""

import select
import socket
import struct
from dataclasses import dataclass
from errno import EDOM, EINVAL, ENOPROTOOPT, EOPNOTSUPP
from math import inf
from typing import TYPE_CHECKING, NoReturn

from .errors import INT_MAX, raise_errno, refuse
from .tcp_timers import KeepAlive, TcpTimers

if TYPE_CHECKING:
    from .tcp import TcpConnection

__all__ = ["DATAGRAM_BUFFER", "POLLRDHUP", "SocketOptions"]

POLLRDHUP: int = getattr(select, "POLLRDHUP", 0)  # only Linux has it

DATAGRAM_BUFFER = 212_992
"""Linux's default size of the buffers of datagram sockets and socket pairs, in bytes.  It is also the most that a program can ask for."""

_STREAM_BUFFER = 131_072
"""The size of each buffer of a TCP socket.  As on Linux, half of it is for data."""

_SOCKET, _TCP, _IP, _IPV6 = socket.SOL_SOCKET, socket.IPPROTO_TCP, socket.IPPROTO_IP, socket.IPPROTO_IPV6
_PREFIXES = {_SOCKET: "SO_", _TCP: "TCP_", _IP: "IP_", _IPV6: "IPV6_"}
_INT, _LINGER, _TIMEVAL = struct.Struct("i"), struct.Struct("ii"), struct.Struct("ll")
_MICROSECONDS = 1_000_000


@dataclass(frozen=True, slots=True)
class _Rule:
    """The default of an option and the values that Linux accepts.  A `flag` reads back as 0 or 1."""

    default: int = 0
    least: int = -INT_MAX - 1
    most: int = INT_MAX
    flag: bool = False


_FLAG = _Rule(flag=True)

EFFECTIVE = {
    "SO_REUSEADDR": _FLAG,
    "SO_REUSEPORT": _FLAG,
    "SO_KEEPALIVE": _FLAG,
    "SO_LINGER": _FLAG,
    "SO_RCVTIMEO": _Rule(),
    "SO_SNDTIMEO": _Rule(),
    "SO_RCVBUF": _Rule(),
    "SO_SNDBUF": _Rule(),
    "TCP_KEEPIDLE": _Rule(7200, 1, 32_767),
    "TCP_KEEPINTVL": _Rule(75, 1, 32_767),
    "TCP_KEEPCNT": _Rule(9, 1, 127),
    "TCP_USER_TIMEOUT": _Rule(0, 0),
    "IPV6_V6ONLY": _FLAG,
}
"""The options that take effect."""

UNOBSERVABLE = {
    # Data are sent at once, and only the handshake is acknowledged.
    "TCP_NODELAY": _FLAG,
    "TCP_QUICKACK": _Rule(1, flag=True),
    "TCP_NOTSENT_LOWAT": _Rule(),
    "TCP_MAXSEG": _Rule(536, 0, 32_767),
    "TCP_FASTOPEN": _Rule(0, 0),
    # The network has no routers, priorities or packet filters.
    "SO_DEBUG": _FLAG,
    "SO_DONTROUTE": _FLAG,
    "SO_PRIORITY": _Rule(),
    "SO_MARK": _Rule(),
    "IP_TOS": _Rule(),
    "IP_TTL": _Rule(64, -1, 255),
    "IPV6_TCLASS": _Rule(0, -1, 255),
    "IPV6_UNICAST_HOPS": _Rule(64, -1, 255),
    # Broadcasts, multicasts and urgent data cannot be sent.
    "SO_BROADCAST": _FLAG,
    "SO_OOBINLINE": _FLAG,
    "IP_MULTICAST_TTL": _Rule(1, -1, 255),
    "IP_MULTICAST_LOOP": _Rule(1, flag=True),
    "IPV6_MULTICAST_HOPS": _Rule(1, -1, 255),
    "IPV6_MULTICAST_LOOP": _Rule(1, 0, 1),
}
"""The options that are only stored."""

ONLY_DEFAULT = {"SO_RCVLOWAT": _Rule(1), "TCP_CORK": _FLAG, "TCP_DEFER_ACCEPT": _Rule()}
ONLY_DEFAULT |= {"TCP_SYNCNT": _Rule(6, 1, 127), "TCP_LINGER2": _Rule(60), "TCP_WINDOW_CLAMP": _Rule()}  # py-amqp reads and sets them
"""The options for which every value but the default is refused."""

_READ_ONLY = dict.fromkeys(("SO_TYPE", "SO_DOMAIN", "SO_PROTOCOL", "SO_ERROR", "SO_ACCEPTCONN"), _Rule()) | {"SO_SNDLOWAT": _Rule(1)}
_RULES = EFFECTIVE | UNOBSERVABLE | ONLY_DEFAULT | _READ_ONLY
_SMALLEST_BUFFER = {"SO_RCVBUF": 2304, "SO_SNDBUF": 4608}


def _list_names() -> dict[tuple[int, int], str]:
    """Return the name of each (level, option) that this platform has."""
    names = {}
    for level, prefix in _PREFIXES.items():
        for name in (*sorted(vars(socket)), *_RULES):  # the names with a rule come last, and win over their aliases
            if name.startswith(prefix) and hasattr(socket, name):
                names[level, getattr(socket, name)] = name
    if hasattr(socket, "TCP_KEEPALIVE"):  # the name on macOS
        names[_TCP, socket.TCP_KEEPALIVE] = "TCP_KEEPIDLE"
    return names


_NAMES = _list_names()


def _refuse_option(name: str) -> NoReturn:
    refuse(f"the socket option {name}", "leave it at its default in the test", ENOPROTOOPT)


def _unpack(layout: struct.Struct, value: bytes) -> tuple[int, ...]:
    if len(value) < layout.size:
        raise_errno(EINVAL)
    return layout.unpack_from(value)


_DEFAULTS = {name: rule.default for name, rule in _RULES.items()}


class SocketOptions:
    """The options of one socket, by name."""

    def __init__(self, family: int, type: int, proto: int) -> None:  # noqa: A002  # the standard library's name
        self._family = family
        self._is_tcp = type == socket.SOCK_STREAM and family != socket.AF_UNIX
        if family != socket.AF_UNIX and not proto:
            proto = socket.IPPROTO_TCP if self._is_tcp else socket.IPPROTO_UDP
        size = _STREAM_BUFFER if self._is_tcp else DATAGRAM_BUFFER
        own = {"SO_TYPE": int(type), "SO_DOMAIN": int(family), "SO_PROTOCOL": proto, "SO_SNDBUF": size, "SO_RCVBUF": size}
        self._values = _DEFAULTS | own
        self._linger = 0

    def __getitem__(self, name: str) -> int:
        """Return the value of an option.  The timeouts are in microseconds, and negative if calls must not wait."""
        return self._values[name]

    def find(self, level: int, option: int) -> str:
        """Return the name of an option.

        Raises:
            OSError: This kind of socket does not have the option, or the simulator refuses it.
        """
        if level != _SOCKET and self._family == socket.AF_UNIX:
            raise_errno(EOPNOTSUPP)
        if (level == _TCP and not self._is_tcp) or (level == _IPV6 and self._family != socket.AF_INET6):
            raise_errno(ENOPROTOOPT)
        name = _NAMES.get((level, option)) or f"{option} of level {level}"
        if name not in _RULES:
            _refuse_option(name)
        return name

    def pack(self, name: str) -> bytes:
        """Return the value of an option as C bytes."""
        if name == "SO_LINGER":
            return _LINGER.pack(self[name], self._linger)
        if name in ("SO_RCVTIMEO", "SO_SNDTIMEO"):
            return _TIMEVAL.pack(*divmod(max(self[name], 0), _MICROSECONDS))
        return _INT.pack(self[name])

    def set(self, name: str, value: bytes) -> None:
        """Set an option from C bytes.

        Raises:
            OSError: Linux rejects the value, or the simulator refuses it.
        """
        if name in _READ_ONLY:
            raise_errno(ENOPROTOOPT)
        if name in ("SO_RCVTIMEO", "SO_SNDTIMEO"):
            seconds, microseconds = _unpack(_TIMEVAL, value)
            if not 0 <= microseconds < _MICROSECONDS:
                raise_errno(EDOM)
            self._values[name] = seconds * _MICROSECONDS + microseconds
            return
        if name == "SO_LINGER":
            self._linger = _unpack(_LINGER, value)[1]
        if name.startswith("IP_") and len(value) == 1:  # this level also takes a single byte
            value = _INT.pack(value[0])
        self._values[name] = self._check_value(name, _unpack(_INT, value)[0])

    def _check_value(self, name: str, number: int) -> int:
        """Return the value that Linux stores for `number`."""
        rule = _RULES[name]
        if not rule.least <= number <= rule.most:
            raise_errno(EINVAL)
        if name in ONLY_DEFAULT and number != rule.default:
            _refuse_option(name)
        if name in _SMALLEST_BUFFER:
            asked = min(number % 2**32, DATAGRAM_BUFFER)
            return max(2 * asked, _SMALLEST_BUFFER[name])
        if rule.flag:
            return int(number != 0)
        return rule.default if number == rule.least == -1 else number

    def update(self, others: SocketOptions) -> None:
        """Inherit the options of the listening socket."""
        self._values = others._values.copy()
        self._linger = others._linger

    def apply(self, connection: TcpConnection, changed: str | None = None) -> None:
        """Apply keep-alive and the user timeout to a new connection, or to an older one after the option `changed` was set."""
        if connection.timers is None:
            if not self._values["SO_KEEPALIVE"] and not self._values["TCP_USER_TIMEOUT"]:
                return
            connection.timers = TcpTimers(connection)
        timers = connection.timers
        was_off = timers.keep_alive is None
        timers.keep_alive = None
        if self._values["SO_KEEPALIVE"]:
            timers.keep_alive = KeepAlive(self["TCP_KEEPIDLE"], self["TCP_KEEPINTVL"], self["TCP_KEEPCNT"])
        if changed in (None, "TCP_KEEPIDLE"):
            timers.restart_keep_alive(connection.heard)
        elif was_off:
            timers.restart_keep_alive(connection.stack.world.now)
        timers.user_timeout = self._values["TCP_USER_TIMEOUT"] / 1000 or inf
        timers.watch_progress()

    def timeout(self, name: str) -> float | None:
        """Return SO_RCVTIMEO or SO_SNDTIMEO in seconds, or None for no limit."""
        microseconds = self._values[name]
        return max(microseconds, 0) / _MICROSECONDS if microseconds else None

    def capacity_to(self, receiver: SocketOptions) -> int:
        """Return how many bytes can be in flight or unread on a TCP connection from this socket to `receiver`."""
        return self._values["SO_SNDBUF"] // 2 + receiver._values["SO_RCVBUF"] // 2

    @property
    def linger(self) -> float | None:
        """The seconds that closing waits for the peer, or None if SO_LINGER is off.  With 0, closing resets the connection."""
        if not self._values["SO_LINGER"]:
            return None
        return inf if self._linger < 0 else self._linger

    @property
    def reuse_port(self) -> bool:
        """SO_REUSEPORT."""
        return bool(self["SO_REUSEPORT"])

    @property
    def reuse_address(self) -> bool:
        """SO_REUSEADDR."""
        return bool(self["SO_REUSEADDR"])

    @property
    def v6_only(self) -> bool:
        """True if an IPv6 socket does not accept IPv4."""
        return bool(self["IPV6_V6ONLY"])
