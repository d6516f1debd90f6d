"""Fixtures that provide a folder of scenarios and run the command line."""

import sys
from math import inf
from pathlib import Path

import pytest
from cli_runs import Killpoint, copy_scenarios, in_process

from killpoint.cli.console import ProgressLog
from killpoint.explore.campaign.check_timeout import CheckTimer


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The working folder of each test; modules imported from it are forgotten afterwards."""
    copy_scenarios(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(str(tmp_path))
    for name in ("replicated_register", "explore_scenarios"):
        monkeypatch.delitem(sys.modules, name, raising=False)
    monkeypatch.setenv("COLUMNS", "120")
    return tmp_path


@pytest.fixture
def killpoint(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Killpoint:
    """The command line, without the progress lines that it would print after some seconds on a busy machine."""
    monkeypatch.setattr("killpoint.cli.heartbeat.SILENCE", inf)
    monkeypatch.setattr("killpoint.cli.read_progress.LONG", inf)
    for reporter in (ProgressLog, CheckTimer):
        monkeypatch.setitem(reporter.__init__.__kwdefaults__, "seconds", inf)
    return in_process(capsys)


@pytest.fixture(autouse=True)
def short_shrinking(monkeypatch: pytest.MonkeyPatch) -> None:
    """Limit shrinking, because these tests check the report of a failure and not its size."""
    monkeypatch.setattr("killpoint.explore.shrink.shrinker.BUDGET", 150)


@pytest.fixture(autouse=True)
def one_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a search in this process on a slow machine too, because workers would lack a test's patches."""
    monkeypatch.setattr("killpoint.cli.cores.ALONE", inf)
