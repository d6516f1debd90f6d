"""A search of a costly scenario makes few runs, and a stored calibration never changes its schedules."""

import importlib
import json
import subprocess
import sys
import time
import traceback
from collections import Counter
from weakref import WeakKeyDictionary

import pytest

from killpoint import app
from killpoint.explore import generate
from killpoint.explore.calibration import RUNS
from killpoint.explore.campaign.loop import search
from killpoint.explore.inspection import work_limit
from killpoint.sim.processes import read_cache
from killpoint.sim.schedule import Inject
from killpoint.sim.session import run
from killpoint.sim.trials import measurements
from killpoint.sim.trials.identity import digest_value
from killpoint.sim.world import World

pytestmark = pytest.mark.medium

SERVER = """
import contextlib, os, socket
if os.path.exists("started"):  # only a run with a crash gets here
    if open("on_restart.txt").read() == "sync":
        os.fsync(os.open("started", os.O_WRONLY))
open("started", "w").close()
listener = socket.create_server(("", 80))
while True:
    with contextlib.suppress(OSError), listener.accept()[0] as peer:
        peer.sendall(b"y")
"""
SCENARIO = """
import socket
from killpoint import Scenario, Unknown, app, faults, operation

HOST = "web"

def declare(process):
    class Service(Scenario):
        hosts = {"web": app("server.py", process=process)}
        faults = faults.kills()

        @operation(final=True, weight=1)
        def ask(self, client):
            try:
                with socket.create_connection((HOST, 80)) as peer:
                    return peer.recv(1)
            except OSError as error:
                raise Unknown("down") from error

    return Service
"""
SEARCH = """
import json, pathlib, sys
from killpoint.explore.campaign.loop import search
from killpoint.sim.processes import read_cache
from killpoint.sim.world import World
import costly

read_cache.find_cache_folder = lambda _name: pathlib.Path(sys.argv[1])
boots, boot, digests = [], World.boot, []
World.boot = lambda world: (boots.append(1), boot(world))
search(costly.declare(True), seed=0, first=3, examples=9, each=lambda _number, record: digests.append(record.digest))
print(json.dumps([len(boots), digests]))
"""
CALLERS = ("open_trial", "check_first_run", "find_fault_free_failure", "_reopen", "observe_run", "search")


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Return the folder of the module `costly`, and give the test an empty cache."""
    folder = tmp_path / "project"
    folder.mkdir()
    (tmp_path / "cache").mkdir()
    for name, text in {"server.py": SERVER, "costly.py": SCENARIO, "search.py": SEARCH, "on_restart.txt": "wait"}.items():
        (folder / name).write_text(text)
    monkeypatch.setattr(read_cache, "find_cache_folder", lambda _name: tmp_path / "cache")
    monkeypatch.syspath_prepend(folder)
    yield folder
    sys.modules.pop("costly", None)


@pytest.fixture
def runs(monkeypatch):
    """Return the count of the runs by their caller."""
    counts, boot = Counter(), World.boot

    def count(world):
        names = [frame.name for frame in traceback.extract_stack()]
        counts[next((name for name in CALLERS if name in names), "other")] += 1
        boot(world)

    monkeypatch.setattr(World, "boot", count)
    return counts


@pytest.fixture
def measure(project, runs, monkeypatch):
    """Return a function that calibrates as a new process would, and returns the events of the points and the number of runs."""

    def calibrate(*, process=True, started=None):
        monkeypatch.setattr(measurements, "_PROCESS_START", started or time.time())
        monkeypatch.setattr(generate, "_calibrations", WeakKeyDictionary())
        runs.clear()
        scenario = importlib.import_module("costly").declare(process)
        return {point.event for point in generate.calibrate(scenario).points}, runs["observe_run"]

    return calibrate


@pytest.mark.usefixtures("project")
def test_the_first_five_schedules_cost_eight_runs(runs):
    assert search(importlib.import_module("costly").declare(True), seed=1, examples=5) is None
    assert runs == {"open_trial": 1, "search": 5 + 1, "find_fault_free_failure": 1}  # one finds the injection points


def test_an_app_has_a_digest_that_follows_its_patterns(project):
    patterns = [{}, {"roles": {"leader": "won"}}, {"roles": {"leader": "leads"}}, {"observations": {"leader": "won"}}]
    digests = [digest_value(app(project / "server.py", **each)) for each in patterns]
    assert len(set(digests) - {None}) == len(patterns)
    assert digest_value(app(project / "server.py", **patterns[1])) == digests[1]


def test_a_second_process_gets_the_same_runs_without_calibrating(project):
    def search_anew():
        command = [sys.executable, "search.py", str(project.with_name("cache"))]
        return json.loads(subprocess.run(command, cwd=project, capture_output=True, check=True).stdout)

    time.sleep(0.05)  # the start of a process is known only to a clock tick, and must be later than the files
    (cold_runs, cold), (warm_runs, warm) = search_anew(), search_anew()
    assert cold == warm
    assert warm_runs == len(warm) + 1 == 7  # the points of single faults depend on the seed, and are not kept
    assert cold_runs > warm_runs + 1


@pytest.mark.parametrize("process", [True, False])
def test_a_file_that_only_a_restart_reads_invalidates_the_calibration(project, measure, process):
    events, cold_runs = measure(process=process)
    assert cold_runs
    assert measure(process=process) == (events, 0)
    (project / "on_restart.txt").write_text("sync")
    assert measure(process=process)[0] - events == {"disk:fsync"}


@pytest.mark.smoke
def test_a_module_that_only_an_app_imports_invalidates_the_calibration(project, measure):
    (project / "server.py").write_text("__import__('plugin')" + SERVER)
    (project / "plugin.py").write_text("")
    events, _ = measure(process=False)
    (project / "plugin.py").write_text("import os; os.fsync(os.open('state', os.O_CREAT | os.O_WRONLY))")
    assert measure(process=False)[0] - events == {"disk:fsync"}


def test_a_value_in_memory_or_a_variable_invalidates_the_calibration(measure, monkeypatch):
    assert "send" in measure(process=False)[0]
    monkeypatch.setenv("SHOP_MODE", "other")
    assert measure(process=False)[1]
    monkeypatch.setattr("costly.HOST", "nowhere")
    assert "send" not in measure(process=False)[0]


def test_a_process_that_is_older_than_its_sources_neither_writes_nor_reads(project, measure):
    before = (project / "costly.py").stat().st_ctime - 1
    measure(process=False, started=before)
    assert measure(process=False)[1]
    assert measure(process=False, started=before)[1]


def test_a_damaged_entry_is_replaced(project, measure):
    cold = measure(process=False)
    (entry,) = project.with_name("cache").iterdir()
    content = bytearray(entry.read_bytes())
    content[content.rindex(b"PK\1\2") + 8] |= 1  # the flag of an encrypted member
    for damaged in (content, content[:100]):
        entry.write_bytes(damaged)
        assert measure(process=False) == cold
    assert measure(process=False) == (cold[0], 0)


def test_a_run_that_the_watchdog_has_ended_is_not_stored(project, measure, monkeypatch):
    (project / "server.py").write_text("while True: pass")
    monkeypatch.setattr("killpoint.sim.engines.watchdog.watchdog.limit", 0.2)
    measure(process=False)
    assert not list(project.with_name("cache").iterdir())


@pytest.mark.usefixtures("project")
@pytest.mark.parametrize("nemesis", ["hand-overs", "recovery-faults"])
def test_a_limit_on_work_ends_the_faults_and_not_the_checks(monkeypatch, nemesis):
    scenario = importlib.import_module("costly").declare(True)
    whole = generate.generate_named(scenario, 1, 0, nemesis=nemesis).record
    monkeypatch.setattr(work_limit, "_PROCESS_WORK", 20)
    cut = generate.generate_named(scenario, 1, 0, nemesis=nemesis).record
    assert any(isinstance(action, Inject) for action in cut.schedule.actions)
    assert len(cut.schedule.actions) < len(whole.schedule.actions)
    assert cut.history.operations[-1].ok
    assert cut.verdicts == whole.verdicts
    assert run(cut.schedule, scenario).digest == cut.digest


@pytest.mark.parametrize("tolerates", [1, 0])
def test_a_calibration_makes_all_its_runs_and_sees_a_restart(project, measure, tolerates):
    (project / "on_restart.txt").write_text("sync")
    (project / "costly.py").write_text(SCENARIO.replace("faults = ", f"tolerates = {tolerates}\n        faults = "))
    events, count = measure(process=False)
    assert "disk:fsync" in events
    assert count == RUNS
