"""A leader among apps that has crashed at an injection point leads again, because it may read its files only in that role."""

import socket

import pytest

from killpoint import Scenario, Unknown, app, faults, operation
from killpoint.explore.campaign import search

LOCK = """
import socket
server = socket.create_server(("", 1))
while True:
    holder, _ = server.accept()
    try:
        holder.send(b"1")
        holder.recv(1)
    except OSError:
        pass
"""

NODE = """
import os, socket, sys, time
time.sleep(0.1)
lock = socket.create_connection(("lock", 1))
lock.recv(1)
print("leading", flush=True)
count = int(open("count").read()) if os.path.exists("count") else 0
server = socket.create_server(("", 2))
while True:
    with server.accept()[0] as client:
        count += 1
        with open(sys.argv[1], "w") as file:
            file.write(str(count))
        os.replace(sys.argv[1], "count")
        client.send(b"1")
"""


def make_scenario(folder, written):
    (folder / "lock.py").write_text(LOCK)
    (folder / "node.py").write_text(NODE)

    class Counters(Scenario):
        hosts = {name: app(str(folder / "node.py"), args=[written], roles={"leader": "leading"}) for name in "abc"}  # noqa: RUF012
        outsiders = {"lock": app(str(folder / "lock.py"))}  # noqa: RUF012
        faults = faults.kills()

        @operation()
        def count(self, client):
            for name in self.hosts:
                try:
                    with socket.create_connection((name, 2), timeout=0.2) as leader:
                        if leader.recv(1):
                            return
                except OSError:
                    continue
            raise Unknown("no leader")

    return Counters


@pytest.mark.smoke
def test_a_file_that_only_its_leader_reads_is_read_after_the_crash_that_tore_it(tmp_path):
    found = search(make_scenario(tmp_path, "count"), seed=1, examples=14, nemesis="single-faults")
    assert found.failure.name == "NoCrash"
    assert " at disk:" in found.single_fault.name
    assert [strike.hosts for strike in found.strikes] == [("a",), ("b",), ("c",)]


@pytest.mark.smoke
def test_a_file_that_is_replaced_atomically_passes(tmp_path):
    assert search(make_scenario(tmp_path, "count.tmp"), seed=1, examples=14, nemesis="single-faults") is None
