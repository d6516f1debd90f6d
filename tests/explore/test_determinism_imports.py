"""The determinism check reports a difference after its first runs, and names the variable and the line of an import that causes it."""

import sys
import textwrap

import pytest

from killpoint.cli import main
from killpoint.explore.determinism.compare import check_determinism
from killpoint.explore.determinism.report import divergence_lines

pytestmark = pytest.mark.slow

LIBRARY = """\
import itertools, time, uuid
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
class Node:
    name = {value}
"""
SCENARIO = """
    import pathlib, uuid
    from killpoint import Scenario, app, operation
    from peer import Node

    def serve(host):
        while True:
            host.receive().reply({answer})

    class Planted(Scenario):
        hosts = dict(a={program})

        @operation()
        def ask(self, client):
            return {call}
"""
SERVER = """
    import os, socket
    {imports}
    server = socket.create_server(("", 80))
    while True:
        with server.accept()[0] as connection:
            connection.sendall(str({answer}).encode())
"""
CONNECT = "__import__('socket').create_connection(('a', 80), timeout=1).recv(99)"


@pytest.fixture
def plant(tmp_path, monkeypatch):
    """Return a function that installs a package with a value, and returns the reference of a scenario that uses it."""
    packages = tmp_path / "site-packages"
    packages.mkdir()
    monkeypatch.syspath_prepend(packages)
    monkeypatch.delitem(sys.modules, "peer", raising=False)

    def write(value, answer, program="serve", imports="from peer import Node"):
        (packages / "peer.py").write_text(LIBRARY.format(value=value))
        (tmp_path / "server.py").write_text(textwrap.dedent(SERVER).format(answer=answer, imports=imports))
        call = "client.request('a', 'ask', timeout=1)" if program == "serve" else CONNECT
        (tmp_path / "planted.py").write_text(textwrap.dedent(SCENARIO).format(answer=answer, program=program, call=call))
        return f"{tmp_path / 'planted.py'}:Planted"

    return write


@pytest.mark.parametrize(
    ("value", "answer", "program", "is_in_event"),
    [
        ("uuid.uuid4()", "Node.name.hex", "serve", True),
        ("time.time()", "Node.name * 2", "serve", False),
        ("Ed25519PrivateKey.generate()", "Node.name.public_key().public_bytes_raw()", "serve", True),
        ("uuid.uuid4()", "Node.name", "app('server.py')", True),
    ],
)
def test_a_value_of_an_import_is_named_after_one_pair_of_runs(plant, value, answer, program, is_in_event):
    steps, full_runs, early = [], [], []
    reference = plant(value, answer, program)
    report = check_determinism(reference, schedules=1000, each=full_runs.append, on_step=steps.append, on_difference=early.append)
    assert (report.compared, full_runs) == (1, [])
    assert "measuring the scenario" not in steps
    assert steps[-1].startswith("looking for the cause, test 1 ")
    for found in (*early, report.divergence):
        assert found.imported[0].startswith("peer.Node.name (")
        assert found.imported[0].endswith("peer.py:4), whose value is in the event" if is_in_event else "peer.py:4)")
        assert found.left_stack[-1].endswith("planted.py:8 in serve" if program == "serve" else "server.py:7 in <module>")
    assert any("An import outside a host gets the real clock" in line for line in divergence_lines("planted", report)) == is_in_event


def test_a_counter_of_an_import_is_named_without_another_process(plant):
    steps = []
    report = check_determinism(plant("itertools.count()", "next(Node.name)"), schedules=1000, on_step=steps.append)
    assert "something outlives a run" in report.divergence.cause
    assert report.divergence.leaked[0].startswith("peer.Node.name: count(0) before the first run")
    assert all(step.startswith("a quick round") for step in steps)


@pytest.mark.usefixtures("preloaded_library")
def test_a_process_host_differs_only_by_what_the_scenario_gives_it(plant):
    reference = plant(
        "uuid.uuid4(), time.time(), itertools.count()", "(Node.name[:2], next(Node.name[2]))", "app('server.py', process=True)"
    )
    assert check_determinism(reference, schedules=1).divergence is None

    program = "app('server.py', process=True, env={'NAME': uuid.uuid4().hex})"
    found = check_determinism(plant("1", "os.environ['NAME']", program), schedules=1000).divergence
    assert ".Planted.hosts (" in found.imported[0]
    assert found.imported[0].endswith("planted.py:11), whose value is in the event")


def test_an_interruption_keeps_the_first_difference(plant):
    early = []
    report = check_determinism(plant("uuid.uuid4()", "Node.name.hex"), schedules=1000, on_difference=early.append, stop=lambda: bool(early))
    assert report.divergence == early[0]
    assert "interruption" in report.divergence.cause
    assert report.divergence.left.detail != report.divergence.right.detail


def test_the_command_announces_the_difference_before_its_report(plant, capfd):
    assert main(["determinism", plant("uuid.uuid4()", "Node.name.hex")]) == 1
    printed = capfd.readouterr()
    assert "differs after its import: peer.Node.name" in printed.err
    assert "Variables that differ after their import:" in printed.out
