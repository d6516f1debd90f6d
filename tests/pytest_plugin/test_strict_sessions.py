"""Strictness reaches every check of a pytest session, from the command line or from the configuration."""

import json
import subprocess

import pytest

from killpoint import check_crashes
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.testing.errors import UndecidedError

pytest_plugins = ["pytester"]


def save_orphan(pytester, path):
    file = pytester.path / path
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps({"format": "killpoint.schedule/4", "scenario": "gone.py:Gone", "seed": 1}))


@pytest.mark.medium
@pytest.mark.parametrize(
    ("setting", "options", "is_regression", "code"),
    [("false", [], True, 0), ("true", [], True, 1), ("false", ["--killpoint-strict"], True, 1), ("true", [], False, 0)],
    ids=["lenient", "configured", "option", "old-failure"],
)
def test_only_an_unchecked_regression_file_fails_a_strict_session(pytester, setting, options, is_regression, code):
    pytester.makeini(f"[pytest]\nkillpoint_strict = {setting}")
    pytester.makepyfile(test_plain="def test_plain(): pass")
    save_orphan(pytester, ".killpoint/test_renamed-1234.json")
    if is_regression:
        save_orphan(pytester, "tests/schedules/kept.json")
    result = pytester.runpytest_inprocess(*options)
    result.stdout.fnmatch_lines(["*never replayed: *test_renamed*"])
    assert result.ret == code


@pytest.mark.parametrize("strict", [False, True])
def test_a_sweep_is_as_strict_as_its_session_and_fails_without_a_result(monkeypatch, tmp_path, strict):
    commands = []

    def exit_without_result(command, **_options):
        commands.append(command)
        return subprocess.CompletedProcess(command, 0, "", "")

    monkeypatch.setattr("killpoint.testing.crashes.subprocess.run", exit_without_result)
    with use(ExploreOptions(strict=strict)), pytest.raises(UndecidedError, match="did not finish"):
        check_crashes("script.py", out=tmp_path)
    assert ["--strict" in command for command in commands] == [strict]
