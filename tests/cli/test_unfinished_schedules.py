"""An interrupted search saves the schedule that it was running."""

import json
import os
import re
import subprocess
import sys
import time
from signal import SIGINT, SIGTERM

import pytest

from killpoint import Scenario
from killpoint.explore.storage.unfinished_runs import attach_unfinished, find_unfinished, save_unfinished
from killpoint.sim.schedule import Call, Schedule

PROGRAM = """
import time
from pathlib import Path

from killpoint import Scenario, faults, machine, operation
from killpoint.sim.engines.driving import outside

def serve(host):
    if host.incarnation > 1:
        with outside():
            Path("begun").touch()
        while True:
            time.sleep(1e-6)
    while True:
        host.receive().reply(None)

class Endless(Scenario):
    hosts = {"n1": serve}
    tolerates = 1
    faults = faults.kills()

    @operation()
    async def ping(self, client):
        await client.request("n1", None, timeout=1)

TestEndless = machine(Endless).TestCase
"""

EXPLORE = "killpoint explore endless.py:Endless --examples 4"


@pytest.mark.slow
@pytest.mark.smoke("here")
@pytest.mark.parametrize(
    ("command", "number"),
    [
        (f"{EXPLORE} --jobs 1", SIGINT),
        (f"{EXPLORE} --jobs 2", SIGINT),
        (f"{EXPLORE} --results r.db", SIGTERM),
        ("pytest endless.py", SIGINT),
    ],
    ids=["here", "workers", "results", "pytest"],
)
def test_an_interrupted_search_saves_its_schedule(command, number, tmp_path):
    (tmp_path / "endless.py").write_text(PROGRAM)
    words = [sys.executable, "-m", *command.split()]
    with subprocess.Popen(words, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, process_group=0) as process:
        while not (tmp_path / "begun").exists():
            assert process.poll() is None, process.stdout.read()
            time.sleep(0.05)
        os.killpg(process.pid, number)
        output, _ = process.communicate()
    assert re.search("Schedule [01] was unfinished, and is saved", output)  # on a busy machine, only the second worker may have begun
    [path] = (tmp_path / ".killpoint" / "unfinished").iterdir()
    assert path.name in output
    saved = json.loads(path.read_text())
    assert saved["scenario"].endswith(":Endless")
    assert "kill" in [action.get("fault") for action in saved["actions"]]


class Empty(Scenario):
    pass


def save(arguments, folder):
    interrupt = KeyboardInterrupt()
    attach_unfinished(interrupt, Empty, Schedule("Empty", 1, (Call(0.0, "c1", "send", arguments),)), number=3)
    return save_unfinished(find_unfinished(interrupt), folder).describe()


def test_a_schedule_with_a_secret_is_not_saved(tmp_path, monkeypatch):
    monkeypatch.setenv("DEPOT_API_KEY", "q7Zr-41xk-Pm20-vv93")
    [line] = save({"text": "q7Zr-41xk-Pm20-vv93"}, tmp_path / "out")
    assert line == "Schedule 3 was unfinished, and is not saved: its schedule holds the value of $DEPOT_API_KEY."
    assert not (tmp_path / "out").exists()


def test_a_folder_that_cannot_be_written_is_named(tmp_path):
    (tmp_path / "unfinished").touch()
    [line] = save({}, tmp_path)
    assert "unfinished cannot be written" in line
