"""The scenario of the files in `stored/`, which the release with behaviour 2 wrote."""

import signal
import socket
import sys
from contextlib import suppress
from typing import ClassVar

from killpoint import Scenario, Unknown, operation


def serve(_host):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with socket.create_server(("", 7000)) as server:
        while True:
            with server.accept()[0] as sock, suppress(ConnectionError):
                sock.sendall(sock.recv(99))


class Echo(Scenario):
    hosts = dict.fromkeys(("n1", "n2", "n3"), serve)
    outsiders: ClassVar = {"broker": serve}

    @operation()
    def echo(self, client):
        try:
            with socket.create_connection(("n1", 7000), 1) as sock:
                sock.sendall(b"a whole message")
                return sock.recv(99).decode()
        except OSError as error:
            raise Unknown("no answer") from error
