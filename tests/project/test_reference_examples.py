"""The reference's examples fail or warn as it says, and its tables of settings are complete."""

import doctest
import os
import re
import shlex
import shutil
import subprocess
import sys

import pytest
from project_files import ROOT

from killpoint.sim.scenario.settings import MARKER_SETTINGS, SCENARIO_SETTINGS


def read_section(page, heading):
    """Return the text from a heading to the next one of the second or third level."""
    text = (ROOT / "docs" / page).read_text(encoding="utf-8")
    return text.split(f"## {heading}\n")[1].split("\n##")[0]


def run_example(text, folder, exit_code):
    """Write the text's files, run its command, and return its transcript and its output."""
    for source, name in re.findall(r"```python\n(# (\w+\.py)\n.*?)```", text, re.DOTALL):
        (folder / name).write_text(source, encoding="utf-8")
    command, shown = re.search(r"```console\n\$ (.*?)\n(.*?)```", text, re.DOTALL).groups()
    arguments, environment = [sys.executable, "-m", *shlex.split(command)], os.environ | {"KILLPOINT_SHRINKING": "0"}
    done = subprocess.run(arguments, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == exit_code, done.stderr
    return shown, done.stdout


def check_search(text, folder, failed):
    _, output = run_example(text, folder, exit_code=1)
    assert f"{failed} fails" in output


def list_settings(heading):
    return set(re.findall(r"`([a-z_]+)`", read_section("reference/scenarios.md", heading)))


@pytest.mark.slow
@pytest.mark.usefixtures("short_reports")
def test_the_read_back_finds_the_lost_key(tmp_path):
    check_search(read_section("reference/scenarios.md", "Keys"), tmp_path, "Linearizable(KeyValue)")


@pytest.mark.slow
@pytest.mark.usefixtures("short_reports")
def test_the_check_of_recovery_finds_the_stale_lock(tmp_path):
    check_search(read_section("reference/hangs.md", "A failure"), tmp_path, "NoHang")


@pytest.mark.slow
@pytest.mark.usefixtures("short_reports")
@pytest.mark.parametrize(("heading", "failed"), [("Demand service during a fault", "Available"), ("Act on a failed recovery", "NoHang")])
def test_the_systems_that_stop_serving_fail_as_their_page_shows(heading, failed, tmp_path):
    shutil.copytree(ROOT / "examples/guides", tmp_path / "examples/guides")
    check_search(read_section("how-to/test-availability.md", heading), tmp_path, failed)


@pytest.mark.slow
def test_calibration_times_the_failover_and_suggests_a_longer_calm(tmp_path):
    group = read_section("how-to/test-a-protocol.md", "A controller beside replicas")
    shown, output = run_example(read_section("reference/nemeses.md", "Calibration") + group, tmp_path, exit_code=0)
    assert doctest.OutputChecker().check_output(shown, output, doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE), output


def test_the_tables_name_every_setting_and_those_of_the_marker():
    shared = list_settings("Settings shared with the marker")
    assert shared == set(MARKER_SETTINGS)
    # `name` is not documented: it only labels a scenario.
    assert list_settings("Scenario attributes") | list_settings("Other settings") | shared == set(SCENARIO_SETTINGS) - {"name"}
