"""The list of mistakes passes only if a test that passes without a mistake fails with it."""

import json
import subprocess

import pytest

from benchmarks import ROOT
from benchmarks.suite import mistakes
from benchmarks.suite._entries import LIST, check_entries, read_mistakes

SOURCE = """
def larger(a, b):
    return max(a, b)

def largest(values):
    return max(values)
"""
TESTS = """
import pytest
from killpoint.properties import larger, largest

def test_larger():
    assert larger(1, 2) == 2

def test_largest():
    assert largest([1, 2]) == 2

def test_broken():
    assert larger(1, 2) == 1

def test_skipped():
    pytest.skip("no server")

@pytest.mark.nightly
def test_at_night():
    assert larger(1, 2) == 2
"""
ENTRY = {"name": "smaller", "effect": "It is smaller.", "path": "properties/__init__.py", "right": "max(a, b)", "wrong": "min(a, b)"}


def name_tests(*names):
    return [f"tests/test_small.py::test_{name}" for name in names]


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    for name, text in {"killpoint/__init__.py": "", "properties/__init__.py": SOURCE, "tests/test_small.py": TESTS, LIST: ""}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "killpoint/properties").symlink_to("../properties")
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")

    def check(*changes, arguments=()):
        lines = []
        for change in changes:
            entry = ENTRY | {"tests": name_tests("larger")} | change
            lines += ["[[mistake]]", *(f"{key} = {json.dumps(value)}" for key, value in entry.items())]
        (tmp_path / LIST).write_text("\n".join(lines))
        monkeypatch.setattr("sys.argv", ["mistakes", "--checkout", str(tmp_path), "--jobs=1", *arguments])
        code = mistakes.main()
        assert (tmp_path / "properties/__init__.py").read_text() == SOURCE
        return code, "".join(capsys.readouterr())

    return check


@pytest.mark.medium
def test_a_mistake_is_undone_before_the_next_one_which_survives(check):
    code, output = check({}, {"name": "smallest", "right": "max", "wrong": "min", "after": "def largest"})
    assert code == 1
    assert "smaller is caught by tests/test_small.py::test_larger\n" in output
    assert "smallest SURVIVES in properties/__init__.py: It is smaller.\n1 of 2 mistakes" in output


@pytest.mark.medium
def test_other_tests_can_be_tried_for_a_named_mistake(check):
    code, output = check({"name": "other"}, {"tests": []}, arguments=["smaller", "--tests", *name_tests("largest", "larger")])
    assert code == 0
    assert "1 of 1 mistakes" in output


@pytest.mark.medium
def test_a_module_that_cannot_be_imported_catches_nothing(check):
    code, output = check({"right": "def larger(", "wrong": "def other("})
    assert code == 1
    assert "because no test ran" in output


@pytest.mark.medium
@pytest.mark.parametrize(
    ("test", "reason"), [("broken", "fail without"), ("skipped", "is skipped"), ("at_night", "does not always run"), ("gone", "no test")]
)
def test_a_listed_test_must_pass_in_ci_without_the_mistake(check, test, reason):
    code, output = check({"tests": name_tests("larger", test)})
    assert code == 2
    assert reason in output


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"right": "max(b, a)"}, "0 times"),
        ({"right": "max"}, "2 times"),
        ({"after": "def largest"}, "has no 'max(a, b)' after"),
        ({"wrong": "min(a, b"}, "syntax error"),
        ({"wrong": "max(a, b)"}, "different texts"),
        ({"path": "gone.py"}, "cannot read gone.py"),
        ({"tests": []}, "no test is named"),
        ({"test": []}, "unknown field"),
    ],
)
def test_an_entry_that_does_not_fit_the_source_is_an_error(check, change, reason):
    code, output = check(change)
    assert code == 2
    assert reason in output


@pytest.mark.medium
def test_each_entry_of_the_list_fits_the_source_and_names_existing_tests():
    listed = read_mistakes(ROOT)
    check_entries(ROOT, listed)
    for test in sorted({test for mistake in listed for test in mistake.tests}):
        path, *names = test.partition("[")[0].split("::")
        source = (ROOT / path).read_text(encoding="utf-8")
        assert all(name in source for name in names), test
