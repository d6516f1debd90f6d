"""Apply partitions to the standard library's sockets, which threads and asyncio use.

Each host holds back what it sends over a cut link.  A stream waits for the link to heal, and a datagram is dropped.
"""

import errno
import os
import socket
import ssl
import time
from collections.abc import Callable, Mapping
from math import inf
from typing import Any

from .link_filter import POLL, LinkFilter

__all__ = ["gate_sockets"]


def gate_sockets(name: str, addresses: Mapping[str, str], gate: LinkFilter, exempt: Callable[[], bool]) -> None:
    """Patch this process's sockets.  `exempt()` is true under trio, whose sockets apply cuts themselves."""
    names = {address: host for host, address in addresses.items()}
    if len(names) < len(addresses):  # partitions need distinct addresses to identify peers
        return
    names |= {host: host for host in addresses}

    def make_gated_method(method: str, real: Callable[..., Any]) -> Callable[..., Any]:
        def call_gated(sock: socket.socket, *args: Any, **kwargs: Any) -> Any:
            if gate.cuts and sock.family == socket.AF_INET and not exempt():
                peer = names.get(_find_destination(sock, method, args), "")
                if method == "connect":
                    if sock.type == socket.SOCK_STREAM and sock.gettimeout() != 0:
                        _wait_while(sock, lambda: gate.is_cut(name, peer) or gate.is_cut(peer, name))
                elif sock.type == socket.SOCK_STREAM:
                    _wait_while(sock, lambda: gate.is_cut(name, peer))
                elif gate.is_cut(name, peer):
                    return None if method == "sendall" else sum(map(len, args[0])) if method == "sendmsg" else len(args[0])
            return real(sock, *args, **kwargs)

        return call_gated

    for kind, methods in ((socket.socket, ("connect", "send", "sendall", "sendto", "sendmsg")), (ssl.SSLSocket, ("send", "write"))):
        for method in methods:
            setattr(kind, method, make_gated_method(method, getattr(kind, method)))


def _find_destination(sock: socket.socket, method: str, args: tuple[Any, ...]) -> str:
    if args and (method in ("connect", "sendto") or (method == "sendmsg" and len(args) == 4)) and isinstance(args[-1], tuple):
        return str(args[-1][0])
    try:
        return str(sock.getpeername()[0])
    except OSError:  # not connected
        return ""


def _wait_while(sock: socket.socket, is_cut: Callable[[], bool]) -> None:
    """Wait as a socket with a full buffer would."""
    timeout = sock.gettimeout()
    deadline = inf if timeout is None else time.monotonic() + timeout
    while is_cut():
        time.sleep(POLL)  # a non-blocking call waits too, or its event loop would spin
        if timeout == 0 and isinstance(sock, ssl.SSLSocket):
            raise ssl.SSLWantWriteError(ssl.SSL_ERROR_WANT_WRITE, "the link is cut")
        if timeout == 0:
            raise BlockingIOError(errno.EAGAIN, os.strerror(errno.EAGAIN))
        if time.monotonic() >= deadline:
            raise TimeoutError("timed out")
