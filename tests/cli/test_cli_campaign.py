"""`killpoint explore --results` and `killpoint campaign` run every schedule, store the results in a file, and resume from it."""

import gc
import os
import signal
import sqlite3
import time
from pathlib import Path
from subprocess import PIPE, Popen
from sys import executable

import pytest
from cli_runs import REGISTER, Killpoint

from killpoint.explore.campaign.results import Results
from killpoint.explore.support import sources

pytestmark = pytest.mark.slow


@pytest.mark.smoke
def test_a_campaign_continues_after_failures_and_groups_them(killpoint: Killpoint, folder: Path) -> None:
    ended = killpoint("explore", REGISTER, "--seed", 3, "--examples", 60, "--results", "found.db")
    assert ended.code == 1
    assert "Seed 3: 60 schedules." in ended.out
    assert "Linearizable(Register) fails: cannot-be-placed, in " in ended.out
    (paste,) = [line.partition("actions: killpoint ")[2] for line in ended.out.splitlines() if "shrink the shortest" in line]
    again = killpoint(*paste.split())
    assert again.code == 1
    assert "Linearizable(Register) fails: " in again.out
    shown = killpoint("campaign", "found.db", "--html", "found.html", "--failures", "failures")
    assert shown.code == 1
    assert "shrink the shortest" in shown.out
    saved = sorted((folder / "failures").iterdir())
    assert len(saved) > 1
    assert killpoint("replay", saved[0]).code == 1
    page = (folder / "found.html").read_text()
    assert "<td>cannot-be-placed</td>" in page
    assert "killpoint campaign found.db --failures failures" in page
    assert any(f"killpoint replay failures/{path.name}" in page for path in saved)


def test_an_interrupted_campaign_resumes_with_the_missing_schedules(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    arguments = ("explore", "explore_scenarios.py:OneServer", "--examples", 30, "--results", "found.db")
    add = Results.add
    monkeypatch.setattr("killpoint.cli.explore_results._STORE_EVERY", 0.0)

    def add_and_press(self: Results, *arguments) -> None:
        if not self.seeds():
            signal.raise_signal(signal.SIGINT)  # Ctrl-C at the first unsaved batch; a second Ctrl-C would abort
        add(self, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(Results, "add", add_and_press)
        ended = killpoint(*arguments)
    assert ended.code == 130
    assert "Run the same command again to resume." in ended.out
    with Results(Path("found.db")) as results:
        assert 0 < results.seeds()[0] < 30
    whole = killpoint(*arguments, "--json").document
    assert whole["seeds"] == {"0": 30}
    fresh = killpoint(*arguments[:-1], "fresh.db", "--json").document
    assert fresh["summary"] == whole["summary"], "a resumed campaign has the same counts as an uninterrupted one"


@pytest.mark.parametrize(
    ("make", "said"),
    [
        (lambda path: path.write_text("seed,number\n1,2\n"), "cannot be read as results of a campaign"),
        (lambda path: sqlite3.connect(path).execute("CREATE TABLE mine (a)").connection.close(), "holds no results of a campaign"),
        (lambda path: path.mkdir(), "there is no file"),
    ],
    ids=["text", "another-base", "folder"],
)
def test_a_file_that_holds_something_else_is_refused_and_left_alone(killpoint: Killpoint, folder: Path, make, said: str) -> None:
    path = folder / "mine"
    make(path)
    before = path.read_bytes() if path.is_file() else None
    for command in (("campaign", path), ("explore", REGISTER, "--examples", 5, "--results", path)):
        ended = killpoint(*command)
        assert ended.code == 3
        assert said in ended.err
    assert before == (path.read_bytes() if path.is_file() else None)


def test_results_of_another_campaign_or_of_changed_code_are_not_mixed(killpoint: Killpoint, folder: Path) -> None:
    killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 4, "--results", "found.db")
    ended = killpoint("explore", REGISTER, "--examples", 4, "--results", "found.db")
    assert ended.code == 3
    assert "found.db has results with the scenario explore_scenarios.py:OneServer" in ended.err
    base = sqlite3.connect(folder / "found.db")
    with base:
        base.execute("UPDATE campaign SET code = 'other'")
    base.close()
    assert "whose code has changed" in killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 8, "--results", "found.db").err


def test_deleting_the_results_file_ends_the_campaign_with_an_error(
    killpoint: Killpoint, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    added = Results.add

    def add(self: Results, *arguments) -> None:
        (folder / "found.db").unlink()
        added(self, *arguments)

    monkeypatch.setattr(Results, "add", add)
    ended = killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 4, "--results", "found.db")
    assert ended.code == 3
    assert "found.db cannot be written: " in ended.err


def test_a_newer_file_is_refused(killpoint: Killpoint, folder: Path) -> None:
    killpoint("explore", "explore_scenarios.py:OneServer", "--examples", 4, "--results", "found.db")
    base = sqlite3.connect(folder / "found.db")
    base.execute("PRAGMA user_version = 2")
    base.close()
    assert "upgrade Killpoint" in killpoint("campaign", "found.db").err


# -- a cluster --------------------------------------------------------------------------------------


@pytest.fixture
def cluster(folder: Path):
    """Start a scheduler and two workers on loopback.  Provide its address and the workers' processes."""
    pytest.importorskip("distributed")
    local = ("--host", "127.0.0.1", "--no-dashboard")
    dask = (executable, "-m", "dask")
    scheduler = Popen([*dask, "scheduler", *local, "--port", "0", "--scheduler-file", "scheduler.json"], stderr=PIPE, text=True)
    processes = [scheduler]
    address = next(line.split()[-1] for line in scheduler.stderr if "Scheduler at:" in line)
    for number in range(2):
        command = [*dask, "worker", address, *local, "--nthreads", "1", "--no-nanny", "--local-directory", f"worker-{number}"]
        processes.append(Popen(command, stderr=PIPE, text=True))
    for worker in processes[1:]:
        assert any("Registered to" in line for line in worker.stderr)
    yield address, processes[1:]
    for process in reversed(processes):
        process.kill()
        process.wait()
        process.stderr.close()
    gc.collect()  # run the finalizers of the client's reference cycles here, not in another test


def test_a_cluster_runs_the_same_and_a_killed_worker_loses_nothing(killpoint: Killpoint, cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    address, workers = cluster
    added = Results.add

    def add(self: Results, *arguments) -> None:
        workers[0].kill()  # at the first result, while the worker has other batches
        added(self, *arguments)

    arguments = ("explore", REGISTER, "--seed", 3, "--examples", 60, "--json")
    with monkeypatch.context() as patch:
        patch.setattr(Results, "add", add)
        there = killpoint(*arguments, "--dask", address, "--results", "there.db")
    assert there.code == 1, there.err
    here = killpoint(*arguments, "--results", "here.db")
    assert there.document == here.document


def test_a_cluster_ends_with_the_first_failure_as_one_process_does(killpoint: Killpoint, cluster) -> None:
    address, _ = cluster
    alone = killpoint("explore", REGISTER, "--seed", 3, "--examples", 300, "--json").document
    there = killpoint("explore", REGISTER, "--seed", 3, "--examples", 300, "--json", "--dask", address).document
    assert there["next"] == alone["next"]
    assert there["failure"]["digest"] == alone["failure"]["digest"]


def test_workers_that_cannot_load_the_scenario_are_named(killpoint: Killpoint, cluster, folder: Path) -> None:
    address, _ = cluster
    (folder / "elsewhere.py").write_text(
        "from pathlib import Path\nif 'explore.support.workers' in Path('/proc/self/cmdline').read_text():\n"
        "    raise OSError('the licence is missing')\nfrom explore_scenarios import OneServer\n"
    )
    ended = killpoint("explore", "elsewhere.py:OneServer", "--examples", 8, "--dask", address)
    assert ended.code == 3
    assert "cannot take part: " in ended.err
    assert "the licence is missing" in ended.err


PINNED = """
import os
from killpoint import Scenario

async def main(host):
    pass

class Pinned(Scenario):
    hosts = {{"db": main}}
    hash_seed = 7

class OnlyHere(Scenario):
    hosts = {{"db": main}} if os.getpid() == {pid} else {{"db": 1}}
"""


def test_a_cluster_runs_a_scenario_with_its_hash_seed(cluster, folder: Path) -> None:
    (folder / "pinned.py").write_text(PINNED.format(pid=0))
    command = [executable, "-m", "killpoint", "explore", "pinned.py:Pinned", "--examples=2", "--dask", cluster[0], "--results=there.db"]
    with Popen(command, stdout=PIPE, stderr=PIPE, text=True) as process:
        out, err = process.communicate()
    assert process.returncode == 0, out + err


def test_a_search_that_cannot_use_its_cluster_says_so(killpoint: Killpoint, cluster, folder: Path) -> None:
    (folder / "pinned.py").write_text(PINNED.format(pid=os.getpid()))
    ended = killpoint("explore", "pinned.py:OnlyHere", "--examples", 2, "--dask", cluster[0])
    assert "The search continues in one process, because a worker failed" in ended.err


GUARDED = """
from killpoint import Scenario, faults

async def main(host):
    try:
        import late
        await host.disk.read("missing")
    except FileNotFoundError:
        pass
    try:
        await host.disk.read("missing")
    except FileNotFoundError:
        pass

class Guarded(Scenario):
    hosts = {"db": main}
    faults = faults.kills()
    tolerates = 1
"""


def test_a_cluster_removes_safeguards_as_this_machine_does(killpoint: Killpoint, cluster, folder: Path) -> None:
    (folder / "guarded.py").write_text(GUARDED)
    (folder / "late.py").write_text("")
    arguments = ("safeguards", "guarded.py:Guarded", "--files", "guarded.py", "--examples", 2, "--json")
    there = killpoint(*arguments, "--dask", cluster[0])
    assert there.code == 0, there.err
    assert [entry["outcome"] for entry in there.document["safeguards"]] == ["broken", "broken"]
    assert there.document == killpoint(*arguments).document

    (folder / "late.py").write_text("# the worker's copy")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sources, "_locate", lambda name: str(folder / "guarded.py") if name == "late" else None)
        refused = killpoint(*arguments, "--dask", cluster[0])
    assert refused.code == 3
    assert "its copy of the module late" in refused.err


@pytest.mark.real_time
def test_an_unreachable_scheduler_is_reported_quickly(killpoint: Killpoint) -> None:
    pytest.importorskip("distributed")
    began = time.monotonic()
    ended = killpoint("explore", REGISTER, "--examples", 8, "--dask", "tcp://127.0.0.1:1")
    assert ended.code == 3
    assert "no dask scheduler answers at tcp://127.0.0.1:1" in ended.err
    assert time.monotonic() - began < 30
    gc.collect()  # as above
