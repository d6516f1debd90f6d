"""The marker takes the settings of a scenario that apply to a test."""

import datetime as dt

import pytest

from killpoint import Scenario
from killpoint.sim.scenario.settings import MARKER_SETTINGS

pytest_plugins = ["pytester"]

SOURCE = """
import logging, pytest, threading

def lose_thread():
    def work(): raise TimeoutError
    thread = threading.Thread(target=work)
    thread.start()
    thread.join()

def log_assertion():
    try:
        assert False
    except AssertionError:
        logging.exception("bad input")

pytestmark = pytest.mark.killpoint(examples=2)

@pytest.mark.killpoint(tolerated_errors=(AssertionError,))
def test_tolerated(): log_assertion()

@pytest.mark.killpoint(waive=["no-faults"], shared_localhost=True, repeatable_ids=[__name__])
def test_other_settings(): pass

def test_not_tolerated(): log_assertion()

@pytest.mark.killpoint(tolerated_errors=(AssertionError,))
def test_own_assertion(): assert False

@pytest.mark.killpoint(waive=["no-fault"])
def test_unknown_code(): pass

@pytest.mark.killpoint(waive=True)
def test_no_codes(): pass

@pytest.mark.killpoint(seed=1)
def test_option(): pass

@pytest.mark.killpoint(tolerates=1)
def test_scenario_only(): pass

def test_dead_thread(): lose_thread()

@pytest.mark.killpoint(tolerated_errors=(TimeoutError,))
def test_tolerated_thread(): lose_thread()
"""


@pytest.mark.slow
def test_a_setting_is_honoured_or_refused_with_its_place(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile(test_it=SOURCE)
    result = pytester.runpytest_subprocess("-p", "killpoint", "--killpoint-seed=1", "-rp")
    result.assert_outcomes(passed=3, failed=7)
    result.stdout.fnmatch_lines(
        [
            "*did you mean 'no-faults'*",
            "*`waive` is a list of codes*",
            "*To use `seed`, pass*",
            "*To use `tolerates`, set it in the body of a Scenario*",
            "PASSED *test_tolerated",
            "PASSED *test_other_settings",
            "PASSED *test_tolerated_thread",
        ]
    )


VALUES = {
    "shared_localhost": True,
    "loop": "asyncio",
    "preemption": False,
    "preempt_packages": ["trio"],
    "preempt_exclude": ["pytest"],
    "assume_gil": False,
    "hash_seed": 7,
    "wall_clock_start": dt.date(2031, 5, 6),
    "shared_tls_loads": True,
    "tolerated_errors": ("KeyError",),
    "tolerated_refusals": ["subprocess.Popen"],
    "repeatable_ids": ["test_it"],
    "waive": ["no-faults"],
}

EVERY_SETTING = f"""
import datetime, pytest
from killpoint.sim.threaded import calling_thread

VALUES = {VALUES!r}

@pytest.mark.killpoint(examples=1, **VALUES)
def test_settings():
    scenario = calling_thread().engine.world.scenario
    assert {{name: getattr(scenario, name) for name in VALUES}} == VALUES
"""


def test_every_setting_of_the_marker_has_a_value_to_try():
    assert set(VALUES) == set(MARKER_SETTINGS)
    assert all(value != getattr(Scenario, name) for name, value in VALUES.items())


@pytest.mark.slow
def test_every_setting_of_the_marker_reaches_the_run(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTHONHASHSEED", str(VALUES["hash_seed"]))
    pytester.makepyfile(test_it=EVERY_SETTING)
    pytester.runpytest_subprocess("-p", "killpoint", "--killpoint-seed=1").assert_outcomes(passed=1)
