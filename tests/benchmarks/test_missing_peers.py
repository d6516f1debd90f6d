"""A benchmark runs without its optional peers, packages and servers, and names them."""

import runpy
import shlex
import sys
from importlib import import_module

import pytest

from benchmarks import ROOT
from benchmarks.simulator import peers, races
from benchmarks.support.optional import INCOMPLETE, can_run

pytestmark = pytest.mark.medium


@pytest.fixture
def run_without(monkeypatch, capsys):
    """Return a function that hides modules and all programs, runs a command, and returns its exit code, output and error output."""

    def run(line, *modules):
        words = shlex.split(line)
        main = import_module(f"benchmarks.{words[0]}").main
        monkeypatch.setattr("sys.argv", words)
        monkeypatch.setattr("shutil.which", lambda *_arguments, **_options: None)
        for module in modules:
            monkeypatch.setitem(sys.modules, module, None)
        try:
            code = main()
        except SystemExit as ended:
            code = ended.code
        return code, *capsys.readouterr()

    return run


def test_the_installed_simulators_run(run_without, monkeypatch):
    monkeypatch.setattr(peers, "TRIPS", 2)
    monkeypatch.setattr(peers, "ROUNDS", 1)
    monkeypatch.setitem(sys.modules, "simloop", peers)  # any module counts as installed
    monkeypatch.setitem(peers.RUNS["messages"], "simloop", peers.killpoint_messages)
    _, out, err = run_without("simulator.peers messages", "simloom", "seedloop")
    assert [row.split(" | ")[1] for row in out.splitlines()[2:]] == ["killpoint", "simloop"]
    assert [peer for peer in peers.PEERS if f"pip install {peer}" in err] == ["simloom", "seedloop"]


def test_races_are_measured_without_the_other_tools(run_without, monkeypatch):
    monkeypatch.setattr(races, "RUNS", 2)
    monkeypatch.setattr(races, "SEEDS", [0])
    monkeypatch.setattr(races, "THREADED", races.THREADED[:1])
    monkeypatch.setattr(races, "ASYNCIO", races.ASYNCIO[:1])
    _, out, err = run_without("simulator.races", "frontrun", "detangle")
    assert out.count("| - | - | - |") == 2
    assert "pip install frontrun" in err
    assert "pip install detangle" in err


def test_http2_is_measured_without_h2(run_without, monkeypatch):
    monkeypatch.setattr("benchmarks.bundled.http2.CALLS", 10)
    _, out, err = run_without("bundled.http2", "h2")
    assert out.startswith("Killpoint ")
    assert "pip install h2" in err


@pytest.mark.parametrize(
    ("line", "missing", "expected"),
    [
        ("exploring.commands first", "fastapi", None),
        ("exploring.hangs flask_redis_script", "redis", None),
        ("exploring.recovery shardex", "numpy", INCOMPLETE),
        ("histories.elle java", "java", INCOMPLETE),
        ("search.process_pairs mtime_cache", "gunicorn", INCOMPLETE),
        ("search.replays flask_redis_script", "redis", INCOMPLETE),
        ("search.services flask_redis_script", "redis", INCOMPLETE),
        ("search.work services/flask_redis_script", "redis", INCOMPLETE),
        ("servers.applications --django .", "django", None),
        ("servers.costs", "postgres", None),
        ("servers.programs", "kazoo", INCOMPLETE),
    ],
)
def test_a_case_that_cannot_run_names_what_is_missing(line, missing, expected, run_without):
    code, _, err = run_without(line, missing)
    assert code == expected
    assert missing in err


def test_a_benchmark_that_needs_an_extra_names_it(monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "numpy", None)
    with pytest.raises(SystemExit, match=str(INCOMPLETE)):
        runpy.run_path(str(ROOT / "benchmarks" / "bundled" / "shardex_memory.py"))
    assert "pip install '.[shardex]'" in capsys.readouterr().err


def test_a_wrong_scenario_is_not_skipped():
    with pytest.raises(SystemExit, match="absent"):
        can_run("absent.py:Scenario")
