"""A command imports what Python would import, and prints names as text."""

import os
import re
import subprocess
import sys

import pytest

SCENARIO = """
import tariff
from killpoint import Scenario

async def till(host):
    assert tariff.RATE == 2

class Shop(Scenario):
    hosts = {"till": till}
    run_for = 1.0
"""
COLOURED = """
from killpoint import Scenario

async def fail(host):
    raise KeyError

class Coloured(Scenario):
    hosts = {"a\\x1b[31m\\x9b1m": fail}
    run_for = 1.0
"""


@pytest.mark.slow
@pytest.mark.smoke("shop.py:Shop")
@pytest.mark.parametrize("reference", ["shop.py:Shop", "shop:Shop"])
def test_the_module_beside_a_scenario_hides_an_installed_release(tmp_path, reference):
    project, installed = tmp_path / "project", tmp_path / "site-packages"
    for folder, rate in ((project, 3), (installed, 2)):
        folder.mkdir()
        (folder / "tariff.py").write_text(f"RATE = {rate}")
        (folder / "shop.py").write_text(SCENARIO)
    (project / "random.py").write_text("raise ImportError('a fresh process must start without this file')")
    command = [sys.executable, "-P", "-m", "killpoint", "explore", reference, "--examples", "2", "--jobs", "1"]
    done = subprocess.run(
        command, cwd=project, env={**os.environ, "PYTHONPATH": str(installed)}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 1, done.stderr
    assert "confirmed in a fresh process" in done.stdout


@pytest.mark.medium
@pytest.mark.parametrize("option", ["--all", "--json"])
def test_a_host_s_name_sends_no_control_character(tmp_path, option, killpoint, monkeypatch):
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "coloured.py").write_text(COLOURED)
    schedule = tmp_path / "run.json"
    schedule.write_text('{"format": "killpoint.schedule/1", "scenario": "coloured.py:Coloured", "seed": 1, "actions": []}')
    code, output, errors = killpoint("replay", str(schedule), option)
    assert code == 1
    assert "[31m" in output
    assert not re.search("[\x1b\x9b]", output + errors)
