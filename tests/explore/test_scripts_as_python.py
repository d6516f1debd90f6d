"""A script does in a sweep what it does under Python."""

import sys
from textwrap import dedent

import pytest

from killpoint import Inject, Schedule, faults
from killpoint.explore.crashes.script import ENDED, load_script
from killpoint.sim.session import run

AS_PROCESS = pytest.param(True, marks=[pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs process hosts")])
pytestmark = pytest.mark.parametrize("process", [False, AS_PROCESS])


@pytest.fixture
def play(tmp_path, monkeypatch, process):
    """Return a function that runs a script's `main`, kills the host, and returns the verdict of `check`."""
    monkeypatch.setattr(sys, "path", list(sys.path))

    def play(source, name="store.py", encoding="utf-8"):
        file = tmp_path / name
        file.write_text(dedent(source).lstrip() + f"\nprocess = {process}\n", encoding)
        script = load_script(file)
        record = run(Schedule("script", 0, (Inject(5.0, faults.Kill(next(iter(script.hosts)))),), budget="unlimited"), script, trace=True)
        assert any(event.detail.get("name") == ENDED for event in record.trace), record.verdicts
        return next(verdict for verdict in record.verdicts if verdict.name == "check")

    yield play
    sys.modules.pop("store", None)


@pytest.mark.parametrize("name", ["store.py", "queue.py"])
def test_a_script_pickles_its_own_classes(play, name):
    source = """
        from __future__ import annotations
        import dataclasses, pathlib, pickle
        @dataclasses.dataclass
        class Row:
            number: int
        def main():
            pathlib.Path("row").write_bytes(pickle.dumps(Row(3)))
        def check():
            assert pickle.loads(pathlib.Path("row").read_bytes()) == Row(3)
    """
    queue = sys.modules["queue"]
    assert play(source, name).status == "valid"
    assert sys.modules["queue"] is queue


@pytest.mark.parametrize(("encoding", "first"), [("utf-8-sig", ""), ("latin-1", "# coding: latin-1")])
def test_a_script_declares_its_encoding(play, encoding, first):
    verdict = play(f"{first}\ndef main(): pass\ndef check(): return 'caf\u00e9'", encoding=encoding)
    assert (verdict.status, verdict.reason) == ("invalid", "caf\u00e9")


@pytest.mark.parametrize("prefix", ["", "async "])
@pytest.mark.parametrize(("status", "expected"), [("0", "valid"), ("", "valid"), ("3", "invalid"), ("'lost'", "invalid")])
def test_an_exit_with_status_zero_is_a_return(play, prefix, status, expected):
    assert play(f"import sys\n{prefix}def main(): sys.exit(0)\n{prefix}def check(): sys.exit({status})").status == expected


def test_an_exit_before_check_is_called_is_not_a_pass(play):
    source = """
        import os, sys
        if os.path.exists("done"):
            sys.exit(0)
        def main():
            open("done", "w").close()
        def check():
            return "broken"
    """
    assert play(source).status == "invalid"


def test_replaced_output_stays_replaced_until_the_next_start(play):
    source = """
        import io, sys, time
        def main():
            print("promised")
            sys.stdout = io.StringIO()
            time.sleep(2)
            print("hidden")
        def check(printed):
            fresh = not isinstance(sys.stdout, io.StringIO)
            sys.stdout.close()
            sys.stdout = None
            return f"{printed} {fresh}"
    """
    assert play(source).reason == "['promised'] True"


def test_the_module_beside_a_script_hides_an_installed_one(play, tmp_path, process):
    (tmp_path / "installed").mkdir()
    name = f"beside_{process}"
    (tmp_path / "installed" / f"{name}.py").write_text("WHERE = 'installed'")
    (tmp_path / f"{name}.py").write_text("WHERE = 'beside'")
    sys.path[:] = [str(tmp_path / "installed"), *sys.path, str(tmp_path)]
    assert play(f"import {name}\ndef main(): pass\ndef check(): return {name}.WHERE").reason == "beside"
