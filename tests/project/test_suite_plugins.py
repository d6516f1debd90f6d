"""The suite's own plugins skip only for a missing extra, and keep pytest's selection and its assertion messages."""

import os
import subprocess
import sys

import extras
import pytest
from project_files import ROOT


def test_only_a_package_that_is_not_installed_excuses_an_import_error(monkeypatch):
    assert extras.explain_missing(ModuleNotFoundError("No module named 'pytest.misspelt'")) is None
    monkeypatch.setattr(extras.metadata, "distributions", lambda name: [])
    assert extras.explain_missing(ModuleNotFoundError("No module named 'misspelt'")) is None
    assert "`shardex`" in extras.explain_missing(ModuleNotFoundError("No module named 'numpy'"))


@pytest.mark.medium
def test_a_test_that_is_selected_by_a_computed_id_shows_its_values(tmp_path):
    source = "import pytest\n@pytest.mark.parametrize('word', ['a', 'x' * 3])\ndef test_it(word):\n    assert len(word) == 1\n"
    (tmp_path / "test_words.py").write_text(source)
    command = [sys.executable, "-m", "pytest", "-p", "late_rewriting", "-k", "xxx"]
    environment = os.environ | {"PYTHONPATH": str(ROOT / "tests")}
    output = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False).stdout
    assert "assert 3 == 1" in output
    assert "1 failed, 1 deselected" in output


EARLIER_TESTS = """
import pytest

class TestSome:
    @pytest.mark.parametrize("path", ["a/b.py::c", "a.b.c"])
    def test_it(self, path):
        assert "/" in path

    def test_it_with_an_extra(self):
        pytest.skip("needs an extra")
"""


@pytest.mark.medium
def test_only_the_tests_that_passed_earlier_are_left_out(tmp_path):
    (tmp_path / "test_some.py").write_text(EARLIER_TESTS)
    environment = os.environ | {"PYTHONPATH": str(ROOT / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    for option in ("--junitxml=first.xml", "--passed-in=first.xml"):
        command = [sys.executable, "-m", "pytest", "-p", "passed_tests", option]
        output = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False).stdout
    assert "1 failed, 1 skipped, 1 deselected" in output
