"""`killpoint safeguards` leads from a weak scenario to its missing part."""

import json
import shutil
import signal
import subprocess
import sys
import time

import pytest

pytestmark = pytest.mark.slow

STORAGE = """import re
async def load(disk):
    return list(map(int, re.findall(b"<([0-9]+)>", await disk.read("log")))) if await disk.exists("log") else []

async def append(disk, item):
    await disk.append("log", b"<%d>" % item)
    await disk.fsync("log")
"""
SCENARIO = """
import storage
from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Durable

async def serve(host):
    items = await storage.load(host.disk)
    await host.disk.append("log", b"")
    await host.disk.fsync_directory()  # killpoint: redundant
    while True:
        message = await host.receive()
        if message.body is not None:
            await storage.append(host.disk, message.body)
            items.append(message.body)
        message.reply(tuple(items))

class Weak(Scenario):
    hosts = {"db": serve}
    tolerates = 1
    faults = faults.kills()
    properties = (Durable("add", "read"),)

    @operation(item=unique)
    async def add(self, client, item):
        try:
            await client.request("db", item, timeout=1.0)
        except KeyError:
            pass

    @operation(final=True, weight=0)
    async def read(self, client):
        return await client.request("db", None, timeout=1.0)

class Broken(Weak):
    @operation(final=True, weight=0)
    async def read(self, client):
        return ()
"""
APP = """
import os

def recover():
    try:
        os.unlink("missing")
    except FileNotFoundError:
        pass

def never_called(file):
    os.fsync(file)

recover()
__import__("time").sleep(1000)
"""
APP_SCENARIO = """
from killpoint import Scenario, app, faults

class Service(Scenario):
    hosts = {{"web": app("service.py", process={})}}
    faults = faults.kills()
    tolerates = 1
    run_for = 1.0
"""
TEST = """
import threading
import pytest

@pytest.mark.killpoint
def test_count():
    lock, counts = threading.Lock(), [0]

    def add():
        with lock:
            seen = min(counts)
            counts[0] = max(seen, 0) + 1

    threads = [threading.Thread(target=add) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert counts == [2]
"""
COMMAND = [sys.executable, "-m", "killpoint", "safeguards"]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, text in {"storage.py": STORAGE, "scenario.py": SCENARIO}.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    return tmp_path


def run(*words, code=0):
    ended = subprocess.run([*COMMAND, *words], capture_output=True, text=True, timeout=200, check=False)
    assert ended.returncode == code, ended.stdout + ended.stderr
    return ended.stdout


def refuse(*words):
    ended = subprocess.run([*COMMAND, *words], capture_output=True, text=True, timeout=200, check=False)
    assert ended.returncode == 3, ended.stdout + ended.stderr
    return ended.stderr


def list_outcomes(output):
    return {(entry["file"], entry["kind"], entry["outcome"]) for entry in json.loads(output)["safeguards"]}


def test_a_scenario_without_power_losses_is_told_to_add_them(project):
    output = run("scenario.py:Weak", "--examples", "10", "--strict", code=2)
    assert 'storage.py:7  sync  await disk.fsync("log")  (10 runs)\n    -> No power loss struck' in output
    assert "KeyError" not in output  # a client's handler
    assert "Marked as redundant: 1." in output
    assert (project / "storage.py").read_text(encoding="utf-8") == STORAGE
    output = run("scenario.py:Weak", "--examples", "20", "--faults", "power-loss", "--files", "storage.py", "--json")
    assert list_outcomes(output) == {("storage.py", "sync", "noticed")}
    assert json.loads(output)["notes"] == []


def test_a_call_is_needed_only_by_the_runs_in_which_it_syncs(project):
    store = """
async def remember(disk, items, item, limit):
    items.append(item)
    if len(items) > limit:
        await append(disk, item)
"""
    (project / "storage.py").write_text(STORAGE + store, encoding="utf-8")
    calls = "await storage.remember(host.disk, items, message.body, 0)\n            await storage.remember(host.disk, [], 0, 5)"
    changed = SCENARIO.replace("await storage.append(host.disk, message.body)\n            items.append(message.body)", calls)
    (project / "scenario.py").write_text(changed, encoding="utf-8")
    report = json.loads(run("scenario.py:Weak", "--examples", "20", "--faults", "power-loss", "--json"))
    often, never = [entry for entry in report["safeguards"] if entry["code"].startswith("the syncs in")]
    assert (often["outcome"], never["outcome"]) == ("noticed", "unneeded")
    assert never["remedy"].startswith("No run reached this sync")


def test_a_weak_property_and_a_single_client_are_named(project):
    weaker = SCENARIO.replace('properties = (Durable("add", "read"),)', "clients = 1").replace("kills()", "power_losses()")
    (project / "scenario.py").write_text(weaker, encoding="utf-8")
    output = run("scenario.py:Weak", "--examples", "10", "--files", "storage.py")
    assert "Removed, and the test still passes:\n  storage.py:7  sync" in output
    assert "No removal made one of the scenario's own properties fail" in output
    assert "Add a second client" in output


def test_an_operation_that_stops_working_is_a_warning(project):
    guarded = "try:\n                await storage.append(host.disk, message.body)\n                raise LookupError\n"
    guarded += "            except LookupError:\n                pass\n            except Exception:\n                continue"
    changed = SCENARIO.replace("await storage.append(host.disk, message.body)", guarded).replace("tolerates = 1", "check_hangs = False")
    (project / "scenario.py").write_text(changed, encoding="utf-8")
    report = json.loads(run("scenario.py:Weak", "--examples", "4", "--files", "scenario.py", "--json"))
    (handler,) = [entry for entry in report["safeguards"] if entry["code"] == "except LookupError"]
    assert (handler["outcome"], handler["detail"]) == ("warned", "no call of add succeeded any more")


def test_a_failing_scenario_gets_its_schedule(project):
    report = json.loads(run("scenario.py:Broken", "--json", "--results", "kept.json", code=1))
    run("scenario.py:Weak", "--examples", "1", "--results", "kept.json")
    assert report["failure"].startswith("Durable")
    assert (project / report["failure_file"]).is_file()


def test_a_program_without_safeguards_gets_a_message(project):
    (project / "empty.py").touch()
    output = run("scenario.py:Weak", "--files", "empty.py", "--results", "kept.json")
    assert "has no safeguards" in output
    assert "kept.json was not written" in output


@pytest.mark.parametrize("process", [False, True])
def test_apps_of_both_kinds_are_edited(project, process):
    if process and (sys.platform != "linux" or not shutil.which("cc")):
        pytest.skip("process hosts need Linux and a C compiler")
    (project / "service.py").write_text(APP, encoding="utf-8")
    (project / "apps.py").write_text(APP_SCENARIO.format(process), encoding="utf-8")
    output = run("apps.py:Service", "--examples", "2", "--json")
    assert list_outcomes(output) == {("service.py", "handler", "broken"), ("service.py", "sync", "unneeded")}
    assert "No run called never_called()" in output
    assert json.loads(output)["notes"] == []


def test_a_marked_test_notices_its_lock(project):
    (project / "test_count.py").write_text(TEST, encoding="utf-8")
    assert list_outcomes(run("test_count.py::test_count", "--examples", "20", "--json")) == {("test_count.py", "lock", "noticed")}


def test_a_machine_is_found_by_its_id_and_gives_its_options(project):
    text = """
from hypothesis.stateful import invariant
from killpoint import machine
from scenario import Weak

class Own(machine(Weak)):
    @invariant()
    def holds(self):
        pass

TestPlain, TestOwn = machine(Weak, examples=2).TestCase, Own.TestCase
"""
    (project / "test_store.py").write_text(text, encoding="utf-8")
    output = run("test_store.py::TestPlain::runTest", "--files", "storage.py", "--json")
    assert (json.loads(output)["schedules"], list_outcomes(output)) == (2, {("storage.py", "sync", "unneeded")})
    assert "name scenario.py:Weak" in refuse("test_store.py::TestOwn")


def test_a_results_file_is_kept_and_reused(project):
    words = ["scenario.py:Weak", "--examples", "10", "--json", "--results"]
    first = json.loads(run(*words, "kept.json"))
    stored = json.loads((project / "kept.json").read_bytes())
    assert stored["report"] == first
    for result in stored["results"].values():
        result["runs"] = 777
    (project / "kept.json").write_text(json.dumps(stored), encoding="utf-8")
    assert 777 in [entry["runs"] for entry in json.loads(run(*words, "kept.json"))["safeguards"]]

    before = (project / "kept.json").read_bytes()
    assert "other options" in refuse(*words, "kept.json", "--seed", "1")
    assert "holds no results" in refuse(*words, "storage.py")
    assert "name another file" in refuse(*words, "storage.py/kept.json")
    assert (project / "storage.py").read_text(encoding="utf-8") == STORAGE
    (project / "storage.py").write_text(STORAGE + "# edited", encoding="utf-8")
    assert "other code" in refuse(*words, "kept.json")
    assert (project / "kept.json").read_bytes() == before


@pytest.mark.real_time
def test_an_interrupted_command_resumes(project):
    words = ["scenario.py:Weak", "--examples", "10", "--jobs", "1", "--json"]
    with subprocess.Popen([*COMMAND, *words], stdout=subprocess.PIPE, text=True) as process:
        while process.poll() is None and not list(project.glob(".killpoint/safeguards/*.progress")):
            time.sleep(0.02)
        process.send_signal(signal.SIGINT)
        output, _ = process.communicate()
    assert process.returncode == 130
    assert ("scenario.py", "persist", "pending") in list_outcomes(output)
    resumed = subprocess.run([*COMMAND, *words], capture_output=True, text=True, timeout=200, check=True)
    assert "Resuming" in resumed.stderr
    assert json.loads(resumed.stdout)["schedules"] == 10
    assert ("scenario.py", "persist", "noticed") in list_outcomes(resumed.stdout)
    assert list(project.glob(".killpoint/safeguards/*")) == []
