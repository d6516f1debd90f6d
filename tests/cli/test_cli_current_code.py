"""Campaigns run the current code, on a cluster and when they resume, and refuse to mix in results of other code."""

import gc
import os
import shutil
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE, Popen

import pytest
from cli_runs import Killpoint

from killpoint.explore.campaign import executors as pools
from killpoint.explore.campaign.remote import Campaign, LoadedCode
from killpoint.explore.campaign.results import Results, ResultsError
from killpoint.explore.campaign.tasks import Finished
from killpoint.explore.support.sources import LocalSources, ModuleSource
from killpoint.report.campaigns.stats import Tally

pytestmark = pytest.mark.slow

SCENARIO = """
from killpoint import Scenario, operation, unique
from killpoint.properties import Linearizable, Register
import cell_early


async def server(host):
    import cell_late

    held = None
    while True:
        request = await host.receive()
        if request.body is not None and cell_early.STORES and cell_late.STORES:
            held = request.body
        request.reply(held)


class Cell(Scenario):
    hosts = {"server": server}
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("server", value, timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("server", None, timeout=1.0)
"""
HELPERS = ("cell_early", "cell_late")
EXPLORE = ("explore", "cell.py:Cell", "--examples", 4, "--seed", 1)


@pytest.fixture(autouse=True)
def cell(folder: Path) -> Iterator[None]:
    """Write a correct scenario with one helper that is imported with it, and one that its host imports."""
    (folder / "cell.py").write_text(SCENARIO)
    for name in HELPERS:
        (folder / f"{name}.py").write_text("STORES = True\n")
    yield
    for name in ("cell", *HELPERS):
        sys.modules.pop(name, None)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    """Start a scheduler and a worker on loopback.  Yield the address, and a folder whose modules the worker prefers to the caller's."""
    pytest.importorskip("distributed")
    home, preferred = tmp_path_factory.mktemp("cluster"), tmp_path_factory.mktemp("preferred")
    (home / "cell_late.py").write_text("STORES = True  # in the worker's own folder, which must not hide the caller's\n")
    dask, local = (sys.executable, "-m", "dask"), ("--host", "127.0.0.1", "--no-dashboard", "--dashboard-address", "127.0.0.1:0")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, [str(preferred), os.environ.get("PYTHONPATH")]))}
    processes = [Popen([*dask, "scheduler", *local, "--port", "0"], stderr=PIPE, text=True, cwd=home)]
    try:
        address = next(line.split()[-1] for line in processes[0].stderr if "Scheduler at:" in line)
        command = [*dask, "worker", address, *local, "--nthreads", "1", "--no-nanny", "--local-directory", "."]
        processes.append(Popen(command, stderr=PIPE, text=True, cwd=home, env=environment))
        assert any("Registered to" in line for line in processes[1].stderr)
        yield address, preferred
    finally:
        for process in reversed(processes):
            with process:
                process.kill()
        gc.collect()  # run the clients' finalizers here, not in another test


@pytest.mark.smoke
def test_a_second_campaign_on_a_cluster_runs_the_edited_helper(killpoint: Killpoint, cluster: tuple[str, Path]) -> None:
    assert killpoint(*EXPLORE, "--dask", cluster[0]).code == 0
    Path("cell_late.py").write_text("STORES = False\n")
    assert killpoint(*EXPLORE, "--dask", cluster[0], "--results", "second.db").code == 1


@pytest.mark.parametrize("helper", HELPERS)
def test_a_worker_runs_the_helper_beside_the_scenario(killpoint: Killpoint, cluster: tuple[str, Path], helper: str) -> None:
    address, preferred = cluster
    copy = Path(shutil.copy(f"{helper}.py", preferred))
    Path(f"{helper}.py").write_text("STORES = False\n")
    ended = killpoint(*EXPLORE, "--dask", address)
    copy.unlink()
    assert ended.code == 1


@pytest.mark.parametrize("helper", HELPERS)
def test_a_worker_with_another_copy_of_a_helper_is_refused(
    killpoint: Killpoint, cluster: tuple[str, Path], helper: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    address, preferred = cluster
    copy = Path(shutil.move(f"{helper}.py", preferred))
    Path("library").mkdir()
    Path(f"library/{helper}.py").write_text("STORES = False\n")
    monkeypatch.syspath_prepend(Path("library").absolute())
    ended = killpoint(*EXPLORE, "--dask", address)
    copy.unlink()
    assert ended.code == 3
    assert "the worker tcp://127.0.0.1:" in ended.err
    assert f"its copy of the module {helper} (" in ended.err


def test_another_killpoint_is_refused(killpoint: Killpoint, cluster: tuple[str, Path], monkeypatch: pytest.MonkeyPatch) -> None:
    job = pools._Job
    monkeypatch.setattr(pools, "_Job", lambda *fields: job(*fields)._replace(killpoint="another version"))
    ended = killpoint(*EXPLORE, "--dask", cluster[0])
    assert ended.code == 3
    assert "its Killpoint differs from the one here" in ended.err


def test_results_do_not_resume_after_a_helper_has_changed(killpoint: Killpoint) -> None:
    assert killpoint(*EXPLORE, "--results", "found.db").code == 0
    for helper in HELPERS:
        Path(f"{helper}.py").write_text("STORES = False\n")
        ended = killpoint(*EXPLORE, "--results", "found.db")
        assert ended.code == 3
        assert f"found.db has results of other code, since the module {helper} (" in ended.err
        Path(f"{helper}.py").write_text("STORES = True\n")
    assert killpoint(*EXPLORE, "--results", "found.db").code == 0

    with sqlite3.connect("found.db") as base:  # as the first release wrote it
        base.execute("DROP TABLE sources")
    base.close()
    assert killpoint(*EXPLORE, "--results", "found.db").code == 0
    os.utime("cell_early.py", (0, Path("found.db").stat().st_mtime + 1))
    assert "since the module cell_early (" in killpoint(*EXPLORE, "--results", "found.db").err


def test_a_batch_of_code_that_was_edited_during_the_campaign_is_not_entered() -> None:
    with Results.of(Path("found.db"), Campaign("cell.py:Cell", 0), "code") as results:
        results.add(0, {0: Finished(Tally(), LoadedCode({"helper": ModuleSource("helper.py", "before")}))}, Tally())
        with pytest.raises(ResultsError, match="helper changed during the campaign"):
            results.add(1, {0: Finished(Tally(), LoadedCode({"helper": ModuleSource("helper.py", "after")}))}, Tally())
        assert list(results.seeds()) == [0]


def test_a_missing_module_is_a_difference_unless_it_is_an_installed_package() -> None:
    assert LocalSources().first_difference({"absent": ModuleSource("/lib/site-packages/absent.py", "1")}) is None
    assert LocalSources().first_difference({"absent": ModuleSource("absent.py", "1")}) == "the module absent (absent.py)"
