"""A report's commands work as printed, and a failure that cannot be saved gets its seed instead."""

import errno
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
from cli_runs import Killpoint

pytestmark = [pytest.mark.slow, pytest.mark.smoke]

SCENARIO = """
import pytest
from killpoint import Cluster, ClusterMachine, Scenario, faults, machine

def main(host):
    raise ValueError("planted")

class Broken(Scenario):
    hosts = {"a": main}
    tolerates = 1
    faults = faults.kills()
"""

TESTS = """
TestNumbered = machine(Broken).TestCase

class Rules(ClusterMachine):
    scenario = Broken

TestRules = Rules.TestCase

def test_script():
    with Cluster(Broken):
        pass

@pytest.mark.killpoint
def test_marked():
    main(None)
"""


@pytest.fixture(autouse=True)
def broken(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    (folder / "a b.py").write_text(SCENARIO)


def execute(command: str, folder: Path) -> str:
    """Run a command as its installed script would, and return the output of its failure."""
    words = [sys.executable, "-P", "-m", *shlex.split(command)]
    ended = subprocess.run(words, cwd=folder, capture_output=True, text=True, check=False)
    assert ended.returncode == 1, ended.stdout + ended.stderr
    return ended.stdout


def test_commands_find_the_modules_that_pytest_found(folder: Path) -> None:
    project = folder / "my project"
    files = {
        "the src/by_option.py": "",
        "lib/by_conftest.py": "",
        "conftest.py": "import os, sys\nsys.path.append(os.path.dirname(__file__) + '/lib')",
        "checks/__init__.py": "",
        "checks/test_it.py": "import by_option, by_conftest" + SCENARIO + TESTS,
    }
    for name, text in files.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    report = execute("""pytest -o 'pythonpath="the src"' -k Numbered""", project)
    replay, look = re.findall(r"^(?:Replay|Look): +(.+)", report, re.MULTILINE)
    assert "planted" in execute(replay, project)
    assert "planted" in execute(look, project)
    moved = project.rename(folder / "moved")
    (path,) = moved.glob(".killpoint/*.json")
    assert "planted" in execute(f"killpoint shrink {shlex.quote(str(path))}", folder)
    assert all("the src" in each.read_text() for each in moved.glob(".killpoint/*.json"))


def test_the_command_of_a_campaign_keeps_the_options_that_decide_its_schedules(killpoint: Killpoint) -> None:
    report = killpoint("explore", "a b.py:Broken", "--examples", 1, "--jobs", 1, "--results", "r.db", "--persistence", "ext4").out
    (command,) = re.findall(r"shrink the shortest.*: killpoint (.+)", report)
    assert "--persistence ext4" in command
    assert killpoint(*shlex.split(command)).code == 1


@pytest.mark.parametrize("command", ["explore", "crashes"])
def test_a_command_reports_a_failure_on_a_full_disk(command: str, killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with monkeypatch.context() as full:
        full.setattr("killpoint.explore.storage.schedule_files.write_atomically", refuse)
        ended = killpoint(command, "a b.py:Broken", "--seed", 7)
        assert '"file": null' in killpoint(command, "a b.py:Broken", "--json").out
    assert ended.code == 1
    assert "planted" in ended.out
    assert "No space left" in ended.out
    assert "Replay:" not in ended.out
    (again,) = re.findall(r"Repeat: +killpoint (.+--seed 7.+)", ended.out)
    assert "Replay:" in killpoint(*shlex.split(again)).out


def test_every_kind_of_test_reports_a_failure_that_cannot_be_saved(folder: Path) -> None:
    Path("test_it.py").write_text(SCENARIO + TESTS)
    Path(".killpoint").write_text("not a folder")
    output = execute("pytest test_it.py --killpoint-seed=7 --tb=short", folder)
    reports = re.split(r"\n_{3,} .+ _{3,}\n", output)[1:]
    assert len(reports) == 4
    for report in reports:
        assert "planted" in report
        assert "Unsaved:" in report
        assert "Replay:" not in report
    assert sum("Seed:     --killpoint-seed=7" in report for report in reports) == 3  # a script has no search to repeat
