"""A server reaches neither the real network nor the real resolver."""

import socket
from pathlib import Path

import pytest
from server_clients import open_cluster

from killpoint import servers
from killpoint.sim.processes.errors import ServerError
from killpoint.sim.servers.postgres_protocol import run_sql

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("needs_postgres")]


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        yield server


@pytest.fixture
def connect_from_server():
    """Return a function that lets PostgreSQL connect to a host and port, and returns the error or None."""
    cluster, call = open_cluster({"db": servers.postgres(), "other": servers.postgres()})

    def connect(host, port):
        target = f"host={host} port={port} user=postgres connect_timeout=2"
        subscribe = f"CREATE SUBSCRIPTION s CONNECTION '{target}' PUBLICATION p WITH (create_slot = false, enabled = false)"
        try:
            run_sql("db", 5432, subscribe)
        except ServerError as error:
            return str(error)
        return None

    with cluster:
        cluster.advance(1.0)
        yield lambda host, port: call(lambda: connect(host, port))


@pytest.mark.smoke
def test_a_server_reaches_another_host_but_no_real_listener(connect_from_server, listener):
    assert "Connection refused" in connect_from_server("127.0.0.1", listener.getsockname()[1])
    assert connect_from_server("other", 5432) is None
    with pytest.raises(BlockingIOError):
        listener.accept()


def test_a_server_cannot_resolve_a_name_of_the_real_machine(connect_from_server, listener):
    # Only a name for loopback is tried, so that a broken guard would still not ask a name server.
    rows = [line.partition("#")[0].split() for line in Path("/etc/hosts").read_text().splitlines()]
    names = [name for row in rows if row[:1] in (["127.0.0.1"], ["::1"]) for name in row[1:] if not name.startswith("localhost")]
    if not names:
        pytest.skip("loopback has no other name than localhost")
    assert "could not translate host name" in connect_from_server(names[0], listener.getsockname()[1])
