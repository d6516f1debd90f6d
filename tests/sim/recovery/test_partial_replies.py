"""A greeting or the start of a reply does not make a stalled call an answered one."""

import socket
import time

import pytest

from killpoint import Call, Failed, Scenario, operation
from killpoint.sim.session import Session


def serve(_host):
    with socket.create_server(("", 80)) as server, server.accept()[0] as connection:
        connection.sendall(b"H")
        if connection.recv(1) == b"r":
            connection.sendall(b"N")
        time.sleep(10)


def await_reply(connection):
    try:
        connection.recv(1)
    except TimeoutError:
        return


def say_goodbye(connection, request):
    connection.recv(1)
    connection.sendall(request)
    await_reply(connection)
    connection.sendall(b"q")


def say_goodbye_and_shut_down(connection, request):
    say_goodbye(connection, request)
    connection.shutdown(socket.SHUT_RDWR)


def close_one_way(connection, request):
    connection.recv(1)
    connection.sendall(request)
    connection.shutdown(socket.SHUT_WR)
    await_reply(connection)


def read_header_first(connection, request):
    connection.sendall(request)
    connection.recv(1)
    try:
        connection.recv(1)
    except TimeoutError:
        raise Failed from None


@pytest.mark.parametrize("talk", [say_goodbye, say_goodbye_and_shut_down, close_one_way, read_header_first])
@pytest.mark.parametrize("is_refused", [False, True])
def test_only_a_whole_reply_is_a_refusal(talk, is_refused):
    class Shop(Scenario):
        hosts = dict.fromkeys(["db"], serve)
        check_hangs = False

        @operation()
        def read(self, _client):
            with socket.create_connection(("db", 80), timeout=0.3) as connection:
                talk(connection, b"r" if is_refused else b"s")
            time.sleep(0.2)
            raise Failed

    session = Session(Shop)
    session.apply(Call(0.1, "c1", "read"))
    session.advance_to(1)
    refused = set(session._clients.failed_by_host)
    assert [call.outcome for call in session.finish().history.operations] == ["fail"]
    assert bool(refused) == is_refused
