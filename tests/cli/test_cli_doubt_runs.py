"""The first run behind a doubt is saved, and its replay repeats the doubt."""

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

SHOP = """
import os
from killpoint import Failed, Scenario, operation

async def serve(host):
    while True:
        (await host.receive()).reply(1)

async def leave(host):
    print("password=hunter2hunter2")

class Shop(Scenario):
    hosts = {"db": serve, "first": leave, "second": leave}

    @operation()
    async def read(self, client):
        return await client.request("db", "read", timeout=1)

class Refused(Shop):
    @operation(word=[os.environ.get("SHOP_PASSWORD", "none")], weight=20)
    async def write(self, client, word):
        raise Failed("no")
"""

TESTS = """
import threading, time
import pytest
from hypothesis.stateful import rule
from killpoint import machine
from doubted_shop import Shop

TestPlain = machine(Shop).TestCase

class Rules(machine(Shop)):
    @rule()
    def look(self):
        pass

TestRules = Rules.TestCase

@pytest.mark.killpoint
def test_marked():
    threading.Thread(target=time.sleep, args=[1e6]).start()
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("doubted_shop.py").write_text(SHOP)


def explore(killpoint, *options, name="Shop"):
    return killpoint("explore", f"doubted_shop.py:{name}", "--examples", 3, "--seed", 1, "--jobs", 1, *options)


def read_files():
    return {path: path.read_text() for path in sorted(Path(".killpoint/doubts").iterdir())}


def execute(*words):
    return subprocess.run([sys.executable, "-m", *words], capture_output=True, text=True, check=False, timeout=300)


@pytest.mark.medium
def test_each_replay_repeats_its_doubt_and_answers_questions(killpoint):
    doubts = [doubt for doubt in explore(killpoint, "--json", name="Refused").document["doubts"] if "replay" in doubt]
    assert sorted(doubt["subject"] for doubt in doubts) == ["first", "second", "write"]
    for doubt in doubts:
        path = shlex.split(doubt["replay"])[-1]
        repeated = killpoint("replay", path, "--json").document["doubts"]
        assert (doubt["code"], doubt["subject"]) in [(each["code"], each["subject"]) for each in repeated]
    assert "serve(" in killpoint("ask", path, "calls", "serve").out
    assert not list(Path(".killpoint").glob("*.json"))
    assert "hunter2" not in str(read_files())


@pytest.mark.slow
@pytest.mark.parametrize("options", [("--jobs", 2), ("--results", "counts.db")])
def test_workers_save_the_same_runs(killpoint, options):
    def list_schedules():
        return {path: text.partition('"made_by"')[0] for path, text in read_files().items()}

    explore(killpoint)
    expected = list_schedules()
    out = explore(killpoint, "-v", *options).out
    assert list_schedules() == expected
    assert all(f"Replay: killpoint replay {path}\n" in out for path in expected)


@pytest.mark.medium
def test_a_search_replaces_and_removes_only_its_own_files(killpoint):
    explore(killpoint)
    edited, foreign = read_files()
    explore(killpoint, "--seed", 2)
    assert list(read_files()) == [edited, foreign]
    edited.with_stem(f"{edited.stem}-copy").write_text(edited.read_text())
    edited.write_text(edited.read_text() + "\n")
    foreign.write_text("mine")
    mine = read_files()
    explore(killpoint)
    assert len(read_files()) == len(mine) + 2
    foreign.unlink()
    explore(killpoint)
    assert len(read_files()) == len(mine) + 1
    del mine[foreign]
    assert mine.items() <= read_files().items()


@pytest.mark.medium
def test_an_unwritable_folder_keeps_the_verdict(killpoint):
    Path(".killpoint").mkdir()
    Path(".killpoint/doubts").write_text("mine")
    ended = explore(killpoint)
    assert ended.code == 2
    assert "The run is not saved: .killpoint/doubts cannot be written" in ended.out


@pytest.mark.medium
def test_a_secret_of_the_environment_is_not_saved(killpoint, monkeypatch):
    monkeypatch.setenv("SHOP_PASSWORD", "Zq81-very-private")
    assert "holds the value of $SHOP_PASSWORD" in explore(killpoint, name="Refused").out
    assert not any("Zq81" in path.read_text() for path in Path(".killpoint").glob("doubts/*"))


@pytest.mark.slow
def test_machines_and_marked_tests_print_commands_that_repeat_their_doubts():
    Path("test_shop.py").write_text(TESTS)
    ended = execute("pytest", "--killpoint-examples=3", "--killpoint-seed=1")
    assert "2 failed, 1 passed" in ended.stdout
    found = re.findall(r"(\[[a-z-]+\]): .*\n    Replay: killpoint replay (.killpoint/doubts/(\w+)-.*)", ended.stdout)
    tests = {f"test_shop.py::{name}": (code, path) for code, path, name in found}
    assert len(tests) == 3, ended.stdout
    for test, (code, path) in tests.items():
        assert code in execute("killpoint", "replay", path).stdout
        if "Plain" not in test:
            assert code in execute("pytest", test, f"--killpoint-replay={path}").stdout
