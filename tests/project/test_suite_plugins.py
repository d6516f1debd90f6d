"""The suite's own plugins skip only for a missing extra, and keep pytest's selection and its assertion messages."""

import os
import subprocess
import sys

import extras
import pytest
import records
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


def run_recorded(folder, source):
    """Run a module as CI does, and return pytest's exit code, the results in the record, and the number of its lines."""
    (folder / "test_some.py").write_text(source)
    environment = os.environ | {"PYTHONPATH": str(ROOT / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-B", "-m", "pytest", "-p", "records", "--record=record", "--passed-in=record"]
    code = subprocess.run(command, cwd=folder, env=environment, capture_output=True, check=False).returncode
    results = {test.partition("::")[2]: entry["result"] for test, entry in records.read_records([folder / "record"]).items()}
    return code, results, len((folder / "record").read_text().splitlines())


@pytest.mark.medium
def test_only_the_tests_that_passed_earlier_are_left_out(tmp_path):
    names = ["TestSome::test_it[a/b.py::c]", "TestSome::test_it[a.b.c]", "TestSome::test_it_with_an_extra"]
    results = dict(zip(names, ["passed", "failed", "skipped"], strict=True))
    assert run_recorded(tmp_path, EARLIER_TESTS) == (1, results, 3)
    assert run_recorded(tmp_path, EARLIER_TESTS) == (1, results, 5)


@pytest.mark.medium
def test_a_killed_session_resumes_at_the_test_that_was_running(tmp_path):
    source = "import os\ndef test_first(): pass\ndef test_second(): {}\n"
    assert run_recorded(tmp_path, source.format("os._exit(9)")) == (9, {"test_first": "passed"}, 1)
    assert run_recorded(tmp_path, source.format("pass")) == (0, {"test_first": "passed", "test_second": "passed"}, 2)
    assert run_recorded(tmp_path, source.format("pass"))[0] == 0


@pytest.mark.medium
def test_a_selection_without_tests_fails_despite_a_record(tmp_path):
    run_recorded(tmp_path, "def test_it(): pass")
    assert run_recorded(tmp_path, "")[0] == pytest.ExitCode.NO_TESTS_COLLECTED


def test_a_line_that_a_crash_has_cut_is_left_out(tmp_path):
    (tmp_path / "record").write_text('{"test": "a", "result": "passed"}\n{"test": "b", "res')
    assert list(records.read_records([tmp_path / "record"])) == ["a"]


@pytest.mark.medium
def test_a_failed_teardown_repeats_its_whole_module(tmp_path):
    source = "import pytest\n@pytest.fixture(scope='module')\ndef broken():\n    yield\n    1 / 0\n"
    source += "def test_first(broken): pass\ndef test_second(): pass\n"
    results = {"test_first": "passed", "test_second": "failed in teardown"}
    assert run_recorded(tmp_path, source) == (1, results, 2)
    assert run_recorded(tmp_path, source) == (1, results, 4)
