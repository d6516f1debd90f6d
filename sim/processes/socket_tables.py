"""Format a host's sockets as the files `tcp`, `tcp6`, `udp` and `udp6` of `/proc/net`.  Queues and timers are shown as 0."""

import socket
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ..kernel.address import Endpoint, format_endpoint
from ..kernel.datagram_socket import DatagramSocket
from ..kernel.socket import SimSocket
from ..kernel.stack import NetworkStack
from ..kernel.tcp import TcpConnection

__all__ = ["format_table"]

_ESTABLISHED, _SYN_SENT, _SYN_RECV, _FIN_WAIT1, _FIN_WAIT2, _TIME_WAIT, _CLOSE, _CLOSE_WAIT, _LAST_ACK, _LISTEN = range(1, 11)
_COLUMNS = "st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode"


class _Row(NamedTuple):
    family: int
    local: Endpoint
    remote: Endpoint | None
    state: int
    inode: int


def format_table(stack: NetworkStack, inodes: Mapping[SimSocket, int], *, family: int, kind: int, user: int) -> str:
    """Return the table for one family and type of socket.  `inodes` has the open sockets, with the numbers that `/proc/PID/fd` shows."""
    if kind == socket.SOCK_STREAM:
        rows, more_columns, rest = _list_tcp(stack, inodes), "", "1 0000000000000000 100 0 0 10 0"
    else:
        rows, more_columns, rest = _list_udp(inodes), " ref pointer drops", "2 0000000000000000 0"
    addresses = "local_address rem_address  " if family == socket.AF_INET else f"{'local_address':37} {'remote_address':37}"
    lines = [f"  sl  {addresses} {_COLUMNS}{more_columns}\n"]
    for number, row in enumerate(row for row in rows if row.family == family):
        ends = f"{_format_end(row.local, family)} {_format_end(row.remote, family)}"
        tail = f"{row.inode} {rest}"  # padded below, so that the size of the file does not depend on real inodes
        lines.append(f"{number:4}: {ends} {row.state:02X} 00000000:00000000 00:00000000 00000000 {user:5} {0:8} {tail:58}\n")
    return "".join(lines)


def _format_end(end: Endpoint | None, family: int) -> str:
    if end is None:
        return "0" * (8 if family == socket.AF_INET else 32) + ":0000"
    words = memoryview(socket.inet_pton(family, format_endpoint(end, family)[0])).cast("I")
    return "".join(f"{word:08X}" for word in words) + f":{end[1]:04X}"


def _list_udp(inodes: Mapping[SimSocket, int]) -> Iterator[_Row]:
    for each, inode in inodes.items():
        if isinstance(each, DatagramSocket) and each.bound is not None:
            yield _Row(each.family, each.bound, each.peer, _ESTABLISHED if each.peer else _CLOSE, inode)


def _list_tcp(stack: NetworkStack, inodes: Mapping[SimSocket, int]) -> Iterator[_Row]:
    dual_ports = set()
    for each, inode in inodes.items():
        if each.listening and each.bound is not None:
            yield _Row(each.family, each.bound, None, _LISTEN, inode)
            if each.bound[0] == "::" and not each.options.v6_only:
                dual_ports.add(each.bound[1])
    for connection in stack.connections.values():
        if connection.over:
            continue
        address, port = connection.local
        if connection.socket is not None:
            family, inode = connection.socket.family, inodes.get(connection.socket, 0)
        elif ":" in address or port in dual_ports:
            family, inode = socket.AF_INET6, 0
        else:
            family, inode = socket.AF_INET, 0
        yield _Row(family, connection.local, connection.remote, _find_state(connection), inode)


def _find_state(connection: TcpConnection) -> int:
    if not connection.opened:
        return _SYN_SENT if connection.is_caller else _SYN_RECV
    if connection.ended:
        return _LAST_ACK if connection.finished else _CLOSE_WAIT
    if not connection.finished:
        return _ESTABLISHED
    return _FIN_WAIT2 if connection.other is not None and connection.other.ended else _FIN_WAIT1
