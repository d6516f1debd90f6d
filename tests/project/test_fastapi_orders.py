"""The tutorial's order service has the bug that the tutorial shows, and the tutorial's fix removes it."""

import re
import runpy
import shutil

import pytest
from project_files import ROOT

from killpoint import Boundary, Call, Inject, Schedule
from killpoint.sim.faults import Kill
from killpoint.sim.session import run

EXAMPLE = ROOT / "examples" / "fastapi_orders"
PAGE = (ROOT / "docs" / "tutorial" / "existing-service.md").read_text(encoding="utf-8")


def kill_at_each_sync(scenario):
    """Place one order and kill the service at each of its syncs in turn."""
    kills = (Inject(0.5, Kill(target="shop", duration=0.1), Boundary("shop", "disk:fsync", ordinal)) for ordinal in range(1, 7))
    return [run(Schedule("Orders", 0, actions=(kill, Call(0.6, "c1", "place", {"cart": 1}))), scenario) for kill in kills]


@pytest.fixture
def folder(tmp_path, monkeypatch):
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    monkeypatch.syspath_prepend(tmp_path)
    return tmp_path


def test_the_page_quotes_the_example():
    sources = [path.read_text() for path in EXAMPLE.glob("*.py")]
    blocks = re.findall(r"^```py\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
    assert len(blocks) == 3
    assert all(any(block in source for source in sources) for block in blocks)


@pytest.mark.slow
def test_a_kill_between_the_two_commits_duplicates_an_order(folder):
    scenario = runpy.run_path(str(folder / "scenario.py"))["Orders"]
    records = kill_at_each_sync(scenario)
    assert {record.failure.signature[0] for record in records if record.failure} == {"NoDuplicates(carts)"}
    assert [record.digest for record in kill_at_each_sync(scenario)] == [record.digest for record in records]


@pytest.mark.slow
def test_the_fix_survives_those_kills(folder):
    ((bug, fix),) = re.findall(r"```diff\n-(.*)\n\+(.*)\n```", PAGE)
    service = folder / "orders.py"
    assert service.read_text().count(bug) == 1
    service.write_text(service.read_text().replace(bug, fix))
    records = kill_at_each_sync(runpy.run_path(str(folder / "scenario.py"))["Orders"])
    assert {str(record.status) for record in records} == {"valid"}
