"""Tests keep their outcomes when pytest's built-in plugins are disabled."""

import pytest
from _pytest.config import default_plugins, essential_plugins

pytest_plugins = ["pytester"]

OPTIONAL = [name for name in default_plugins if name not in (*essential_plugins, "python", "unittest")]  # those two collect the tests

CONFTEST = """
def pytest_runtest_logreport(report):
    if report.when == "call" or report.failed:
        with open("outcomes", "a") as file:
            print(report.outcome, "planted" in report.longreprtext, file=file)
"""
UNRELATED = """
def test_passes():
    pass

def test_fails():
    raise ValueError("planted")
"""
SIMULATED = """
import pytest
from killpoint import Cluster, Scenario, machine
from killpoint.properties import Converges

async def idle(host):
    host.observe(same=1, planted=host.name)
    await host.receive()

class Good(Scenario):
    hosts = {"n1": idle, "n2": idle}
    properties = [Converges("same")]
    run_for = 1.0

class Bad(Good):
    properties = [Converges("planted")]

TestGood = machine(Good, examples=1).TestCase
TestBad = machine(Bad, examples=1).TestCase

@pytest.mark.parametrize("scenario", [Good, Bad])
def test_cluster(scenario):
    Cluster(scenario)

@pytest.mark.killpoint(examples=1)
@pytest.mark.parametrize("text", ["1", "planted"])
def test_marked(text):
    int(text)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "pairs", "kept"),
    [(UNRELATED, 1, None), (SIMULATED, 3, None), (SIMULATED, 3, "terminal")],
    ids=["unrelated", "simulated", "summary"],
)
def test_outcomes_need_no_optional_plugin(pytester, monkeypatch, source, pairs, kept):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makeconftest(CONFTEST)
    pytester.makepyfile(source)
    result = pytester.runpytest_subprocess("-p", "_killpoint_pytest", *(f"-pno:{name}" for name in OPTIONAL if name != kept))
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    assert not result.errlines
    assert (pytester.path / "outcomes").read_text().splitlines() == ["passed False", "failed True"] * pairs
