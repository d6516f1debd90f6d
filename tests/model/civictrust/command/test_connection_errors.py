"""An error on one connection, or in writing the output, does not end a process."""

import resource
import socket
import struct
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from clusters import cluster, until

from killpoint.model.civictrust.command.installation import CLUSTER, NODE, Cluster, Node, parse_address, read
from killpoint.model.civictrust.command.requests import READS
from killpoint.model.civictrust.command.serve import is_serving
from killpoint.real.service.client import NoAnswerError, RefusedError, ServiceConnection
from killpoint.real.service.wire import frame

pytestmark = [pytest.mark.slow, pytest.mark.smoke, pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/full and prlimit")]


@pytest.fixture(scope="module", params=["n1", "log"])
def served(request, tmp_path_factory):
    """A process whose output cannot be written, and its configuration."""
    with cluster(tmp_path_factory.mktemp("errors"), "--nodes", 1, start=False) as made, Path("/dev/full").open("wb") as full:
        folder = made.folder / request.param
        node = read(folder / NODE, Node)
        command = [sys.executable, "-m", "killpoint.model.civictrust.command", "serve", folder]
        with subprocess.Popen(command, stdout=full, stderr=full) as process:
            try:
                until(lambda: is_serving(node), "it serves")
                if node.name == "n1":
                    assert made.run("issue", "--issuer", "registry", "--subject", "lot 1").code == 0
                yield process, node
            finally:
                process.kill()


def connect(node):
    connection = ServiceConnection(parse_address(node.listen), node.cluster, timeout=20)
    connection.ask(("service",), timeout=20)
    return connection


@pytest.mark.parametrize("data", [b"", b"\xff" * 4, frame(b"\xc1"), frame(b"\x94\xa3ask\x02\xc4\x00\xa1\xff")])
def test_a_reset_or_a_bad_second_frame_ends_only_its_connection(served, data):
    _, node = served
    with connect(node) as other:
        with connect(node) as connection:
            connection._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            if data:
                connection._socket.sendall(data)
                assert not connection._socket.recv(1)
        connect(node).close()
        assert other.ask(("status",), timeout=20)


def test_bad_arguments_end_nothing(served):
    _, node = served
    for name in sorted(READS):
        for arguments in (("",), ("..",), ("\0",), ("x" * 300,), (-1, 2**63), (2**63, -1), ((b"",),), (None,)):
            with connect(node) as connection, suppress(RefusedError, NoAnswerError):
                connection.ask((name, *arguments), timeout=20)
    connect(node).close()


def test_a_process_accepts_again_after_it_ran_out_of_descriptors(served):
    process, node = served
    resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (32, 32))
    with ExitStack() as stack:
        for _ in range(40):
            stack.enter_context(socket.create_connection(parse_address(node.listen)))
        until(lambda: not is_serving(node), "it cannot accept")
    until(lambda: is_serving(node), "it accepts again")


def test_a_silent_machine_is_unreachable_and_a_closed_port_is_down(tmp_path):
    with cluster(tmp_path, start=False) as made:
        address = tuple(parse_address(read(tmp_path / CLUSTER, Cluster).nodes["n3"]))
        with socket.create_server(address, backlog=0), socket.create_connection(address):
            problems = made.status()["problems"]
    assert [problem.partition(":")[0] for problem in problems[:3]] == ["n1 is down", "n2 is down", "n3 is unreachable"]
