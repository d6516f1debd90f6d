"""The story shows what happened on the connections of real processes."""

import socket

import pytest

from killpoint import Call, Inject, Scenario, Schedule, app, faults, operation, unique
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import Durable
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

COLLECTOR = """
import socket
with socket.create_server(("", 7000)) as listener:
    while True:
        with listener.accept()[0] as link:
            while link.recv(100):
                pass
"""
FORWARDER = """
import socket
upstream = None
with socket.create_server(("", 7000)) as listener:
    while True:
        with listener.accept()[0] as link:
            if item := link.recv(100):
                upstream = upstream or socket.create_connection(("collector", 7000))
                upstream.sendall(item)
                link.sendall(b"ok")
"""


@pytest.mark.smoke
def test_a_process_writes_the_lost_item_to_a_closed_connection(tmp_path, monkeypatch):
    monkeypatch.delenv("KILLPOINT_VERBOSE", raising=False)
    for name, source in {"collector": COLLECTOR, "forwarder": FORWARDER}.items():
        (tmp_path / f"{name}.py").write_text(source)

    class Forwarding(Scenario):
        hosts = {name: app(str(tmp_path / f"{name}.py"), process=True) for name in ("collector", "forwarder")}  # noqa: RUF012
        properties = (Durable("add", "stored"),)

        @operation(item=unique)
        def add(self, client, item):
            with socket.create_connection(("forwarder", 7000)) as link:
                link.sendall(b"%d" % item)
                link.recv(2)

        @operation(final=True)
        def stored(self, client):
            return (41,)

    kill = Inject(1.0, faults.Kill(target="collector", duration=0.2))
    actions = Call(0.5, "c1", "add", {"item": 41}), kill, Call(2.0, "c1", "add", {"item": 42})
    record = run(Schedule("forwarding", seed=0, actions=actions, budget="unlimited"), Forwarding)
    text = " ".join(" ".join(explain_failure(record, Forwarding).lines("Schedule")).split())
    assert "forwarder writes 42 to connection 1 to collector:7000, which collector closed at 1.000 s; the data is discarded" in text
