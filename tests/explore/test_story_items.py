"""Evidence names its items, and a story follows them into libraries."""

import runpy
from types import SimpleNamespace
from typing import ClassVar

import pytest
import trio

from killpoint import Call, Scenario, Schedule, app, operation, unique
from killpoint.explore.explain.story import build_story
from killpoint.explore.explain.story.items import find_items
from killpoint.properties import Converges, Evidence, NoDuplicates, Progress
from killpoint.sim.session import run

LOG = tuple(range(100))
LIBRARY = """
class Box:
    def __init__(self):
        self.values, self.requests = [], 0

    def add(self, value):
        self.requests += 1
        self.values += [value, value]
"""
LOCK_LIBRARY = """
class Lock:
    def __init__(self):
        self.is_held, self.callers = False, []

    def try_acquire(self):
        self.callers.append("caller")
        was_held = self.is_held
        self.is_held = True
        return not was_held
"""
CLIENT_LIBRARY = """
import socket

class Driver:
    requests = 0

    def ask(self):
        self.requests += 1
        waker, woken = socket.socketpair()
        with waker, woken, socket.create_connection(("n1", 7)) as connection:
            waker.send(b"0")
            connection.sendall(b"list")
            return tuple(connection.recv(100).decode().split())
"""
SERVER = """
import socket

listener = socket.create_server(("", 7))
while True:
    connection, _ = listener.accept()
    connection.recv(100)
    connection.sendall(b"v1 v1")
"""


@pytest.mark.parametrize(
    ("reason", "items", "values"),
    [("a job is lost after 2 tries", ("job-1",), ("job-1",)), ("a job is lost after 2 tries", (), ()), ("a job-1", (), ("job-1",))],
)
def test_words_and_counts_in_a_reason_are_not_items(reason, items, values):
    calls = [SimpleNamespace(id=number, argument=argument) for number, argument in enumerate(("a", 2, "job-1"))]
    failure = SimpleNamespace(reason=reason, evidence=Evidence("lost", items=items))
    assert find_items(SimpleNamespace(failure=failure, history=SimpleNamespace(operations=calls))).values == values


@pytest.mark.parametrize(
    ("log", "difference", "items"),
    [
        (LOG[:50] + LOG[51:], "lacks 50", (50,)),
        ((*LOG, 7), "also has 7", (7,)),
        ((1, 0, *LOG[2:]), "has another order, with 1 instead of 0 at position 1", (1, 0)),
    ],
)
def test_equal_hosts_share_a_line_and_the_other_shows_its_difference(log, difference, items):
    async def node(host):
        host.observe(log=log if host.name == "n3" else LOG)
        await trio.sleep_forever()

    class Logs(Scenario):
        hosts: ClassVar = {f"n{number}": node for number in range(1, 10)}
        run_for = 1.0
        properties = (Converges("log"),)

    evidence = run(Schedule("logs", 0, ()), Logs).failure.evidence
    common, odd = evidence.lines
    assert common.startswith("n1, n2, n4, n5 and 4 more: (0, 1")
    assert odd.startswith(f"n3: unlike n1, {difference}, observed")
    assert evidence.items == items


def test_a_library_is_shown_only_where_it_handles_the_item(tmp_path):
    file = tmp_path / "site-packages" / "boxes.py"
    file.parent.mkdir()
    file.write_text(LIBRARY)
    make_box = runpy.run_path(str(file))["Box"]

    async def node(host):
        box = make_box()
        while True:
            message = await host.receive()
            box.add(message.body)
            message.reply(tuple(box.values))

    class Boxes(Scenario):
        hosts: ClassVar = {"n1": node}
        properties = (NoDuplicates("add"),)

        @operation(value=unique.text("v{}"))
        async def add(self, client, value):
            return await client.request("n1", value, timeout=1)

    record = run(Schedule("boxes", 0, (Call(1.0, "c1", "add", {"value": "v1"}),)), Boxes)
    text = " ".join(row.text for row in build_story(record, Boxes, limit=None).rows)
    assert "values gains" in text
    assert "requests" not in text


def test_a_stall_shows_the_state_of_a_library_lock(tmp_path):
    file = tmp_path / "site-packages" / "locks.py"
    file.parent.mkdir()
    file.write_text(LOCK_LIBRARY)
    make_lock = runpy.run_path(str(file))["Lock"]

    async def node(host):
        lock = make_lock()
        while True:
            message = await host.receive()
            if lock.try_acquire():
                message.reply(None)

    class Locked(Scenario):
        hosts: ClassVar = {"n1": node}
        properties = (Progress(),)

        @operation(final=True)
        async def read(self, client):
            await client.request("n1", "read", timeout=1)

    record = run(Schedule("locked", 0, (Call(1.0, "c1", "read"),)), Locked)
    text = " ".join(row.text for row in build_story(record, Locked, limit=None).rows)
    assert "is_held False -> True" in text
    assert "callers" not in text


@pytest.mark.smoke("True")
@pytest.mark.slow
@pytest.mark.usefixtures("preloaded_library")
@pytest.mark.parametrize("process", [True, False])
def test_the_client_library_of_a_process_host_is_not_shown(process, tmp_path):
    file = tmp_path / "site-packages" / "driver.py"
    file.parent.mkdir()
    file.write_text(CLIENT_LIBRARY)
    make_driver = runpy.run_path(str(file))["Driver"]
    (tmp_path / "server.py").write_text(SERVER)

    class Lists(Scenario):
        hosts: ClassVar = {"n1": app(tmp_path / "server.py", process=process)}
        properties = (NoDuplicates("ask"),)

        @operation()
        def ask(self, client):
            return make_driver().ask()

    record = run(Schedule("lists", 0, (Call(1.0, "c1", "ask"),)), Lists)
    assert record.failure.name.startswith("NoDuplicates")
    text = " ".join(row.text for row in build_story(record, Lists, limit=None).rows)
    assert ("requests" in text) is not process
