"""The unmodified `statehoused` keeps its promises, and its scenarios notice when it does not."""

import importlib
from pathlib import Path

import pytest

pytest.importorskip("hpack")

from test_examples import run_killpoint

from killpoint import Cluster, faults

pytestmark = pytest.mark.slow

FOLDER = Path(__file__).resolve().parents[2] / "examples" / "bundled"


@pytest.fixture
def scenarios(monkeypatch):
    monkeypatch.syspath_prepend(FOLDER)
    return vars(importlib.import_module("statehouse_daemon"))


def explore(name, examples, folder, file="statehouse_daemon.py"):
    return run_killpoint("explore", f"{FOLDER}/{file}:{name}", f"--examples={examples}", "--jobs=1", f"--out={folder}")


@pytest.mark.parametrize("name", ["Daemon", "Sqlite", "Backups", "SqliteBackups", "Supervised", "Trimmed", "SqliteTrimmed"])
def test_a_short_search_passes(name, tmp_path):
    code, output = explore(name, 8, tmp_path)
    assert code == 0, output


@pytest.mark.parametrize("name", ["Unsynced", "PartialBackups"])
def test_a_planted_loss_is_found(name, tmp_path):
    code, output = explore(name, 50, tmp_path)
    assert code == 1, output
    assert "properties failed: Durable" in output or "properties failed: Linearizable" in output, output


@pytest.mark.parametrize("name", ["Monitored", "SqliteMonitored"])
def test_the_health_check_follows_the_commits(name, tmp_path):
    code, output = explore(name, 20, tmp_path, "statehouse_health.py")
    assert code == 0, output
    assert "warning" not in output, output


@pytest.mark.parametrize("name", ["AlwaysServing", "NeverRecovers"])
def test_a_planted_lie_of_the_health_check_is_found(name, tmp_path):
    code, output = explore(name, 50, tmp_path, "statehouse_health.py")
    assert code == 1, output
    assert "properties failed: HealthFollowsCommits" in output, output


@pytest.mark.smoke
@pytest.mark.parametrize("name", ["Backups", "SqliteBackups"])
def test_a_lost_disk_returns_to_its_backup(scenarios, name):
    with Cluster(scenarios[name]) as cluster:
        for _ in range(7):
            cluster.call("put", key="k1")
        saved = cluster.call("back_up")
        cluster.call("put", key="k1")
        cluster.inject(faults.DiskLoss("db", duration=0.1))
        cluster.advance(1)
        assert cluster.call("replay") == saved


@pytest.mark.parametrize("name", ["Daemon", "Sqlite", "Backups"])
@pytest.mark.parametrize("stop", [faults.PowerLoss, faults.GracefulStop])
def test_the_daemon_recovers_from_a_restart_on_a_full_disk(scenarios, name, stop):
    with Cluster(scenarios[name]) as cluster:
        cluster.call("put", key="k1", value=1)
        cluster.inject(faults.DiskFull("db", duration=3))
        cluster.inject(stop("db", duration=0.1))
        cluster.advance(6)
        assert cluster.call("get", key="k1") == 1
