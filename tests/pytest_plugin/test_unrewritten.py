"""Test which modules pytest rewrites, and which come from their bytecode."""

import sys

import pytest

pytest_plugins = ["pytester"]

PRELUDE = """
import importlib, pytest

def is_rewritten(name):
    return "@pytest_ar" in vars(importlib.import_module(name))
"""
USER = f"""{PRELUDE}
from killpoint import machine

def test_ours():
    assert not is_rewritten("killpoint.sim.noise")
    assert not is_rewritten("killpoint.pytest_plugin.summary")
    assert not is_rewritten("hypothesis.stateful")

def test_the_projects_own():
    pytest.register_assert_rewrite("killpoint_helpers")
    assert is_rewritten("killpoint_helpers")
    assert is_rewritten(__name__)
"""


@pytest.mark.medium
def test_killpoint_and_hypothesis_are_not_rewritten_but_the_project_is(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_user=USER, killpoint_helpers="assert True")
    # The mark is the one that a wheel gets.  Whether an editable install gets it depends on the version of pytest.
    pytester.makeconftest("import pytest; pytest.register_assert_rewrite('killpoint.sim')")
    pytester.runpytest_subprocess("-Werror").assert_outcomes(passed=2)


@pytest.mark.medium
def test_a_project_that_does_not_use_killpoint_loads_hypothesis_as_without_the_plugin(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(f"{PRELUDE}\ndef test_theirs():\n    assert is_rewritten('hypothesis.stateful')")
    without = pytester.runpytest_subprocess("-Werror", "-p", "no:killpoint")  # the result depends on the version of Hypothesis
    assert pytester.runpytest_subprocess("-Werror").parseoutcomes() == without.parseoutcomes()


@pytest.mark.medium
def test_a_second_session_in_the_process_does_not_warn_about_imported_modules(pytester: pytest.Pytester) -> None:
    pytester.makepyfile("from killpoint import machine\ndef test_nothing_else(): assert machine")
    result = pytester.run(sys.executable, "-c", "import pytest; pytest.main([]); pytest.main([])")
    assert result.stdout.str().count("1 passed") == 2
    assert "cannot be rewritten; killpoint" not in result.stdout.str()
    pytester.makepyfile("import hypothesis\ndef test_nothing_else(): assert hypothesis")
    without = pytester.run(sys.executable, "-c", "import pytest; pytest.main(['-pno:killpoint']); pytest.main(['-pno:killpoint'])")
    warning = "cannot be rewritten; hypothesis"  # recent releases of Hypothesis cause it themselves
    assert (warning in result.stdout.str()) == (warning in without.stdout.str())


@pytest.mark.smoke("options0-False")
@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "is_loaded"),
    [
        (("-p", "no:killpoint"), False),
        (("--assert=plain",), True),
        (("-p", "killpoint"), True),
    ],
)
def test_options_decide_whether_the_plugin_is_loaded(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, options: tuple[str, ...], is_loaded: bool
) -> None:
    if options[0] == "-p" and is_loaded:
        monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile("def test_import():\n    from killpoint.sim.machine import Machine")
    result = pytester.runpytest_subprocess("-Werror", *options)
    result.assert_outcomes(passed=1)
    assert ("killpoint: --killpoint-seed=" in result.stdout.str()) == is_loaded
