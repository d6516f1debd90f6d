"""A failure that depends on the order of a set replays without a setting, and any other difference is named."""

import json
import os
import re
import subprocess
import sys
from argparse import Namespace
from pathlib import Path

import pytest

from killpoint.cli.restart import choose_hash_seed
from killpoint.explore.findings.finding import explain_in_time
from killpoint.explore.findings.other_seeds import SeededReplays
from killpoint.explore.support.hash_seeds import read_hash_seed
from killpoint.properties._secrets.masking import mask
from killpoint.sim import codec
from killpoint.sim.schedule import Schedule

PROGRAM = """
import os, zlib
from killpoint import Scenario, machine

async def vote(host):
    host.observe(order=" ".join(set("abcdefghijklmnop")))
    # Every random seed fails, so that the test has one outcome.
    assert os.environ.get("PYTHONHASHSEED") not in (None, "1") or os.environ.get("FIXED")

class Ordered(Scenario):
    hosts = {"a": vote}
    run_for = 0.1

TestOrdered = machine(Ordered).TestCase
KEPT = []

async def label(host):
    KEPT.append(object())
    host.observe(label=zlib.crc32(b"%d" % id(KEPT[-1])))
    raise ValueError("planted")

class Labelled(Scenario):
    hosts = {"a": label}
    run_for = 0.1
"""


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    (tmp_path / "test_votes.py").write_text(PROGRAM)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONHASHSEED", raising=False)


def execute(command, code=1, **variables):
    ended = subprocess.run(
        [sys.executable, "-m", *command.split()], env=os.environ | variables, capture_output=True, text=True, check=False
    )
    assert ended.returncode == code, ended.stdout + ended.stderr
    return " ".join(ended.stdout.split())


@pytest.mark.smoke
@pytest.mark.slow
def test_a_command_saves_its_hash_seed_and_a_replay_uses_it():
    assert "confirmed in a fresh process" in execute("killpoint explore test_votes.py:Ordered --seed 1 --examples 1 --jobs 1")
    (saved,) = Path(".killpoint").glob("*.json")
    assert "Same failure, the identical run" in execute(f"killpoint replay {saved}")
    assert "PYTHONHASHSEED=1" in execute(f"killpoint replay {saved}", 0, PYTHONHASHSEED="2")


@pytest.mark.slow
def test_pytest_finds_a_failure_again_under_a_fixed_seed_and_keeps_it_as_a_regression():
    assert "found again and confirmed" in execute("pytest --killpoint-seed=1")
    (saved,) = Path(".killpoint").glob("*.json")
    assert read_hash_seed(saved) == 1
    assert "Same failure, the identical run" in execute(f"killpoint replay {saved}")
    assert "with the hash seed 1" in execute("pytest", PYTHONHASHSEED="2")
    execute(f"pytest --killpoint-replay={saved}", 0, FIXED="1")


@pytest.mark.slow
def test_a_run_that_differs_has_a_story_and_the_setting_that_repairs_it():
    command = "killpoint explore test_votes.py:Labelled --examples 1 --jobs 1 -v"
    report = execute(command)
    assert "The steps are from a second run" in report
    assert re.search(r"Replays differ.* one .*label.* other .*label", report)
    names = re.search(r"add (\[.*?\]) to the scenario's `repeatable_ids`", report)[1]
    Path("test_votes.py").write_text(f"{PROGRAM}    repeatable_ids = {names}\n")
    assert "confirmed in a fresh process" in execute(f"{command} --out repaired")


@pytest.mark.parametrize(
    ("launch", "seed"),
    [
        ("bin/killpoint", 5),
        ("-X dev -um killpoint", 5),
        ("-I -m killpoint", None),
        ("-m pdb -m killpoint", None),
        ("pydevd.py --file killpoint", None),
        ("own.py", None),
        ("-", None),
    ],
)
def test_only_a_plain_command_restarts(launch, seed, monkeypatch):
    monkeypatch.setattr(sys, "orig_argv", ["python", *launch.split(), "explore"])
    monkeypatch.setattr(sys, "argv", ["killpoint", "explore"])
    assert choose_hash_seed(Namespace(command="explore", seed=2**32 + 5)) == seed


@pytest.mark.parametrize("notes", [{}, [], {"hash seed": "-1"}, {"hash seed": str(2**32)}, {"hash seed": "random"}])
def test_an_unusable_seed_in_a_file_is_ignored(notes):
    Path("saved.json").write_text(json.dumps({"made_by": notes}))
    assert read_hash_seed(Path("saved.json")) is None


@pytest.mark.medium
def test_a_secret_that_only_the_fresh_process_has_recognized_is_masked(tmp_path):
    source, saved = tmp_path / "refusing.py", tmp_path / "run.json"
    source.write_text(
        "from killpoint import Scenario\n"
        "async def refuse(host):\n"
        "    api_token = 'Qw83' + 'kdLp02Zx'\n"
        "    host.observe(last=api_token)\n"
        "    raise ValueError(f'bad {api_token}')\n"
        "class Refusing(Scenario):\n"
        "    hosts = {'n1': refuse}\n"
    )
    codec.write(saved, Schedule(f"{source}:Refusing", seed=1))
    report = SeededReplays(explain_in_time, lambda: False).report(saved, 3)
    assert "bad ***" in mask(repr(report.record.failure.evidence))
