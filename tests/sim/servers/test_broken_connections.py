"""Resets and silent drops of the connections of servers and process hosts."""

import socket
import time

import pytest
from server_clients import open_cluster

from killpoint import app, faults, servers

pytestmark = pytest.mark.medium

ECHO = """
import socket

with socket.create_server(("", 7000)) as listener:
    last = b"none"
    while True:
        with listener.accept()[0] as connection:
            connection.settimeout(2)
            try:
                while connection.recv(10):
                    connection.sendall(last)
            except OSError as error:
                last = type(error).__name__.encode()
"""


@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize(("kind", "error"), [(faults.ConnectionReset, "ConnectionError"), (faults.ConnectionDrop, "TimeoutError")])
def test_redis_executes_a_command_whose_reply_is_lost(kind, error):
    redis = pytest.importorskip("redis")
    cluster, call = open_cluster({"cache": servers.redis()})
    with cluster:
        client = call(lambda: redis.Redis("cache", retry=None, socket_timeout=1.0))
        call(client.ping)
        cluster.inject(kind(target="cache", segment=2))

        def increment():
            with pytest.raises(getattr(redis, error)):
                client.incr("n")
            return client.get("n")

        assert call(increment) == b"1"


@pytest.mark.usefixtures("needs_postgres")
@pytest.mark.parametrize(
    ("fault", "is_released"),
    [
        (faults.ConnectionReset(target="db"), True),
        (faults.ConnectionReset(target="db", half_open=True), False),
        (faults.ConnectionDrop(target="db"), False),
    ],
)
def test_postgres_keeps_the_lock_of_a_session_until_it_learns_of_its_end(fault, is_released):
    pg = pytest.importorskip("pg8000.native")
    cluster, call = open_cluster({"db": servers.postgres()})

    def connect():
        return pg.Connection("shop", host="db", password="secret", ssl_context=False)

    def try_lock():
        time.sleep(1)
        return connect().run("SELECT pg_try_advisory_lock(1)")[0][0]

    with cluster:
        first = call(connect)
        call(lambda: first.run("SELECT pg_advisory_lock(1)"))
        cluster.inject(fault)
        assert call(try_lock) is is_released


@pytest.mark.usefixtures("needs_redis")  # implies the C compiler
@pytest.mark.parametrize(("kind", "error"), [(faults.ConnectionReset, b"ConnectionResetError"), (faults.ConnectionDrop, b"TimeoutError")])
def test_a_process_host_sees_the_reset_or_its_own_timeout(kind, error, tmp_path):
    (tmp_path / "echo.py").write_text(ECHO, encoding="utf-8")
    cluster, call = open_cluster({"web": app(tmp_path / "echo.py", process=True)})

    def ask(connection):
        connection.sendall(b"?")
        return connection.recv(100)

    with cluster:
        cluster.advance(0.5)
        first = call(lambda: socket.create_connection(("web", 7000)))
        assert call(lambda: ask(first)) == b"none"
        cluster.inject(kind(target="web"))
        assert call(lambda: ask(socket.create_connection(("web", 7000)))) == error
