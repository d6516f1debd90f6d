"""Without `--jobs`, `killpoint explore` starts in one process and continues on the usable cores."""

import os
import re
import runpy
import time
from pathlib import Path

import pytest
from cli_runs import Killpoint

from killpoint.cli import cores, explore
from killpoint.cli.campaign_source import CampaignSource
from killpoint.cli.cores import count_usable_cores, is_worth_workers
from killpoint.explore.calibration import RUNS
from killpoint.explore.generate import generate

ONE_SERVER = "explore_scenarios.py:OneServer"

LATE_FAILURE = """
from killpoint import Scenario, faults, operation

async def server(host):
    while True:
        message = await host.receive()
        assert host.settings["size"] != BAD_SIZE
        message.reply(None)

class Late(Scenario):
    hosts = {"a": server}
    settings = {"size": list(range(30))}
    faults = faults.pauses()

    @operation()
    async def ping(self, client):
        await client.request("a", None, timeout=0.5)
"""


@pytest.fixture
def handovers(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Move to two workers as early as possible, and list the first schedule that each pool gets."""
    firsts, open_runner = [], CampaignSource.open_runner

    def note_first(source, limits):
        firsts.append(source.driver.next)
        return open_runner(source, limits)

    monkeypatch.setattr(explore, "is_worth_workers", lambda **_: True)
    monkeypatch.setattr(explore, "count_usable_cores", lambda: 2)
    monkeypatch.setattr("killpoint.cli.campaign_source.count_usable_cores", lambda: 2)
    monkeypatch.setattr(explore, "is_traced", lambda: False)  # coverage may be tracing
    monkeypatch.setattr(CampaignSource, "open_runner", note_first)
    return firsts


def without_times(output: str) -> str:
    return re.sub(r'"(wall|shrinking)_seconds": [\d.]+', "", output)


@pytest.mark.slow
def test_moving_to_workers_changes_no_count(killpoint: Killpoint, handovers: list[int]) -> None:
    alone = killpoint("explore", ONE_SERVER, "--examples", 30, "--json", "--jobs", 1)
    assert handovers == []
    moved = killpoint("explore", ONE_SERVER, "--examples", 30, "--json")
    assert handovers == [RUNS + 1]
    assert (moved.code, without_times(moved.out)) == (0, without_times(alone.out))
    assert "one process" not in moved.err


@pytest.mark.slow
def test_workers_find_the_same_first_failure(killpoint: Killpoint, handovers: list[int]) -> None:
    Path("correct.py").write_text(LATE_FAILURE.replace("BAD_SIZE", "-1"))
    correct = runpy.run_path("correct.py")["Late"]
    sizes = (generate(correct, 0, number).settings["size"] for number in range(200))
    before_the_move = {next(sizes) for _ in range(RUNS + 1)}
    bad_size = next(size for size in sizes if size not in before_the_move)
    Path("late.py").write_text(LATE_FAILURE.replace("BAD_SIZE", str(bad_size)))
    alone = killpoint("explore", "late.py:Late", "--examples", 200, "--json", "--jobs", 1)
    moved = killpoint("explore", "late.py:Late", "--examples", 200, "--json")
    assert handovers == [RUNS + 1]
    assert (moved.code, without_times(moved.out)) == (1, without_times(alone.out))


@pytest.mark.slow
def test_a_scenario_that_workers_cannot_load_continues_in_one_process(killpoint: Killpoint, handovers: list[int]) -> None:
    Path("local.py").write_text(
        f"import os\nfrom explore_scenarios import OneServer\nassert os.getpid() == {os.getpid()}, 'in use'\nclass Local(OneServer): pass\n"
    )
    ended = killpoint("explore", "local.py:Local", "--examples", 20, "--json")
    assert handovers == [RUNS + 1]
    assert (ended.code, ended.document["next"]) == (0, 20)
    assert re.search("continues in one process, because a worker failed: .*in use", ended.err)


@pytest.mark.medium
def test_workers_are_not_given_code_that_was_edited_meanwhile(killpoint: Killpoint, handovers: list[int]) -> None:
    later = time.time() + 3600
    os.utime("explore_scenarios.py", (later, later))
    ended = killpoint("explore", ONE_SERVER, "--examples", RUNS + 3, "--json")
    os.utime("explore_scenarios.py")  # the module may stay loaded
    assert handovers == []
    assert (ended.code, ended.document["next"]) == (0, RUNS + 3)
    assert re.search("continues in one process, because .*explore_scenarios.* has changed", ended.err)


@pytest.mark.parametrize(
    ("elapsed", "calibrating", "remaining", "expected"),
    [(2.0, 0.1, 58.0, False), (3.0, 0.1, 57.0, True), (3.0, 0.1, 1.0, False), (25.0, 25.0, 35.0, False), (25.0, 25.0, 600.0, True)],
)
def test_workers_start_only_if_they_would_make_up_for_their_start(monkeypatch, elapsed, calibrating, remaining, expected) -> None:
    monkeypatch.setattr(cores, "ALONE", 3.0)
    assert is_worth_workers(elapsed=elapsed, calibrating=calibrating, remaining=remaining) is expected


@pytest.fixture
def eight_cores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _pid: set(range(8)), raising=False)
    monkeypatch.delenv("PYTEST_XDIST_WORKER_COUNT", raising=False)


@pytest.mark.usefixtures("eight_cores")
@pytest.mark.parametrize(
    ("groups", "files", "expected"),
    [
        ("", {}, 8),
        ("0::/", {"cpu.max": "max 100000\n"}, 8),
        ("0::/", {"cpu.max": "250000 100000\n"}, 3),
        ("0::/", {"cpu.max": "1600000 100000\n"}, 8),
        ("0::/a/b", {"a/cpu.max": "200000 100000\n", "a/b/cpu.max": "400000 100000\n"}, 2),
        ("4:cpu,cpuacct:/docker/1", {"cpu,cpuacct/cpu.cfs_quota_us": "50000\n", "cpu,cpuacct/cpu.cfs_period_us": "100000\n"}, 1),
        ("4:cpuacct,cpu:/", {"cpu,cpuacct/cpu.cfs_quota_us": "200000\n", "cpu,cpuacct/cpu.cfs_period_us": "100000\n"}, 2),
        ("4:cpu:/", {"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, 8),
    ],
)
def test_the_strictest_quota_limits_the_cores(tmp_path: Path, groups: str, files: dict[str, str], expected: int) -> None:
    for name, text in {"proc/self/cgroup": groups, **{f"sys/fs/cgroup/{name}": text for name, text in files.items()}}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert count_usable_cores(tmp_path) == expected


@pytest.mark.usefixtures("eight_cores")
@pytest.mark.parametrize(("workers", "expected"), [("4", 2), ("16", 1), ("many", 8)])
def test_the_workers_of_xdist_share_the_cores(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, workers: str, expected: int) -> None:
    monkeypatch.setenv("PYTEST_XDIST_WORKER_COUNT", workers)
    assert count_usable_cores(tmp_path) == expected


MISCONFIGURED = """
from killpoint import Failed, Scenario, app, operation

class Broken(Scenario):
    hosts = {"web": app("complain.py")}

    @operation()
    def ask(self, client):
        raise Failed("down")
"""


@pytest.mark.slow
def test_an_error_of_the_first_run_is_reported_once_with_workers(killpoint: Killpoint) -> None:
    Path("complain.py").write_text("import time\nprint('ERROR: no database')\ntime.sleep(1000)\n")
    Path("misconfigured.py").write_text(MISCONFIGURED)
    ended = killpoint("explore", "misconfigured.py:Broken", "--examples", 8, "--jobs", 2)
    assert ended.code == 3
    assert ended.err.count("served no client") == 1
    assert "ERROR: no database" in ended.err
    assert "worker failed" not in ended.err
