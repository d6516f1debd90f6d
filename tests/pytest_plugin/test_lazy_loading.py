"""Test that the plugin imports Killpoint only when a session uses it, and that a late import loses nothing."""

import sys

import pytest

import _killpoint_pytest
from killpoint import _unpatched
from killpoint.explore.support import sources
from killpoint.explore.support.options import PROFILES, as_seed
from killpoint.pytest_plugin import reports
from killpoint.sim.state.packages import is_library, is_user_module
from killpoint.sim.trials.inputs import list_module_files

pytest_plugins = ["pytester"]

LIST_LOADED = """
import sys, pytest
pytest.main(["--hypothesis-seed=x"])
names = [*sys.modules, *(type(finder).__module__ for finder in sys.meta_path)]
print([name for name in names if "killpoint" in name])
"""
OPEN_CLUSTER = """
import sys, pytest

def open_cluster():
    assert "killpoint" not in sys.modules
    from killpoint import Cluster, Scenario
    from killpoint.explore.support.options import current
    from killpoint.properties import Converges

    async def idle(host):
        host.observe(planted=host.name)
        await host.receive()

    class Planted(Scenario):
        hosts = {"n1": idle, "n2": idle}
        properties = [Converges("planted")]

    assert current().seed == 7
    return Cluster(Planted)

@pytest.fixture
def cluster():
    yield open_cluster()

def test_body():
    open_cluster()

def test_fixture(cluster):
    pass
"""
HIDE_PACKAGE = """
import builtins, sys, types, pytest
from unittest import mock

@pytest.fixture(params=[None, mock.MagicMock(), types.ModuleType("killpoint")])
def hidden(request, monkeypatch):
    monkeypatch.setitem(sys.modules, "killpoint", request.param)

def test_hidden(hidden):
    print(1)

def test_refused(monkeypatch):
    def refuse(name, *rest, real=__import__, **options):
        if name.startswith("killpoint"):
            raise ImportError(name)
        return real(name, *rest, **options)
    monkeypatch.setattr(builtins, "__import__", refuse)
"""
IMPORT_TWICE = """
import sys
import typing  # as pytest does: msgspec keeps the `ClassVar` of its first import
from unittest import mock

def simulate():
    from killpoint import Cluster, Scenario
    hashes = []
    def program(host):
        hashes.append(hash(type("Own", (), {})()))
    class Hashing(Scenario):
        hosts = {"n1": program}
    with Cluster(Hashing):
        pass
    return hashes[0], len(sys.meta_path)

with mock.patch.dict(sys.modules):
    first = simulate()
assert simulate() == first
"""


@pytest.mark.medium
def test_an_unrelated_session_loads_one_module_and_no_finder(pytester):
    pytester.makepyfile("def test_passes(tmp_path): print(1)\ndef test_fails(): assert False")
    result = pytester.runpython_c(LIST_LOADED)
    result.assert_outcomes(passed=1, failed=1)
    assert result.outlines[-1] == "['_killpoint_pytest']"


@pytest.mark.medium
@pytest.mark.parametrize(("test", "outcomes"), [("test_body", {"failed": 1}), ("test_fixture", {"passed": 1, "errors": 1})])
def test_a_test_that_imports_killpoint_first_gets_its_options_and_final_checks(pytester, test, outcomes):
    pytester.makepyfile(test_it=OPEN_CLUSTER)
    result = pytester.runpytest_subprocess(f"test_it.py::{test}", "--killpoint-seed=7")
    result.assert_outcomes(**outcomes)
    result.stdout.fnmatch_lines(["E *PropertyFailedError*planted*"])


@pytest.mark.medium
@pytest.mark.parametrize("start", ["", "import killpoint"], ids=["unused", "imported"])
def test_a_test_may_pretend_that_killpoint_is_not_installed(pytester, start):
    pytester.makepyfile(test_it=start + HIDE_PACKAGE)
    pytester.runpytest_subprocess().assert_outcomes(passed=4)


@pytest.mark.medium
def test_an_original_that_conftest_has_dropped_is_still_found(pytester):
    pytester.makeconftest("import gc, os\nos.getloadavg = lambda: None\ngc.freeze()")
    pytester.makepyfile("import os, killpoint\ndef test_it(): assert killpoint._unpatched._find_original(os, 'getloadavg')()")
    pytester.runpytest_subprocess().assert_outcomes(passed=1)


@pytest.mark.medium
def test_an_option_beside_the_entry_point_registers_the_plugin_once(pytester):
    pytester.makepyfile("def test_it(): pass")
    result = pytester.runpytest_subprocess("-Werror", "-p", "killpoint", "-o", "required_plugins=killpoint")
    result.assert_outcomes(passed=1)
    assert result.stdout.str().count("--killpoint-seed=") == 1


@pytest.mark.medium
def test_a_second_import_simulates_like_the_first_and_adds_no_finder(pytester):
    assert pytester.run(sys.executable, "-c", IMPORT_TWICE).ret == 0


def test_the_plugin_is_never_part_of_the_program():
    name, file = _killpoint_pytest.__name__, _killpoint_pytest.__file__
    assert not is_user_module(name)
    assert not is_library(name)
    assert not sources.is_user_module(name, file)
    assert name not in dict(list_module_files())


def test_the_plugin_agrees_with_the_modules_that_it_does_not_import():
    assert tuple(PROFILES) == _killpoint_pytest._PROFILES
    assert tuple(_unpatched._NAMES) == _killpoint_pytest._WATCHED
    assert reports.PREFIX == _killpoint_pytest.PREFIX
    for seed in (0, -1, 2**63, -(2**70) - 1, "text"):
        assert _killpoint_pytest._as_seed(seed) == as_seed(seed)
