"""The default search crashes both kinds of app while they create their files."""

import socket

import pytest
from process_runs import declare

from killpoint import Unknown, app, faults, operation
from killpoint.explore.generate import generate
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

SERVER = """
import os, socket, sys
from pathlib import Path
for name in sys.argv[2:]:
    Path("new").write_text(name)
    os.replace("new", name)
if not os.path.exists("key"):
    Path(sys.argv[1]).write_text("secret")
    os.replace(sys.argv[1], "key")
assert Path("key").read_text() == "secret"
listener = socket.create_server(("", 80))
while True:
    listener.accept()[0].close()
"""


def declare_server(tmp_path, process, *args):
    @operation()
    def connect(self, client):
        try:
            socket.create_connection(("a", 80), timeout=1).close()
        except OSError as error:
            raise Unknown from error

    (tmp_path / "main.py").write_text(SERVER)
    program = app(tmp_path / "main.py", args=args, process=process)
    return declare({"a": program}, None, connect=connect, faults=faults.kills())


@pytest.mark.parametrize("process", [True, False])
def test_a_file_is_reached_after_others_that_are_written_alike(tmp_path, process):
    scenario = declare_server(tmp_path, process, "key", *"abcd")
    assert any(run(generate(scenario, 1, number, nemesis="single-faults"), scenario).failure for number in range(50))


@pytest.mark.smoke("key-True-True")
@pytest.mark.parametrize("process", [True, False])
@pytest.mark.parametrize(("written", "fails"), [("key", True), ("key.new", False)])
def test_a_key_that_is_created_in_place_is_found_empty(tmp_path, process, written, fails):
    scenario = declare_server(tmp_path, process, written)
    assert any(run(generate(scenario, 1, number), scenario).failure for number in range(50)) is fails
