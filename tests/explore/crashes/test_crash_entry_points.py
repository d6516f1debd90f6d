"""Plain scripts work in `explore` and `determinism`, and `check_crashes` runs a sweep from a test."""

import json
import re
import runpy
from pathlib import Path

import pytest
from crash_runs import JOURNAL, STORE, Written

from killpoint import PropertyFailedError, check_crashes
from killpoint.cli import main
from killpoint.explore.catalog import find_scenario, module_of, refers_to
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run
from killpoint.testing.errors import UndecidedError

PAGE = (Path(__file__).parents[3] / "docs" / "how-to" / "crash-sweep.md").read_text(encoding="utf-8")
UNFINISHED = "import trio\nasync def main():\n    open('f', 'w').close()\n    await trio.sleep(5)\ndef check(): pass\n"


@pytest.mark.slow
def test_explore_finds_a_failure_that_replays_from_another_folder_and_shrinks(
    written: Written, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    written("journal", JOURNAL)
    assert main(["explore", "journal.py", "--examples", "50", "--json"]) == 1
    failure = json.loads(capsys.readouterr().out)["failure"]
    assert (failure["confirmed"], failure["actions"]) == (True, 1)
    assert main(["shrink", failure["file"]]) == 1
    assert failure["reason"] in capsys.readouterr().out
    monkeypatch.chdir(".killpoint")
    assert main(["replay", Path(failure["file"]).name]) == 1
    assert "Same failure" in capsys.readouterr().out


@pytest.mark.medium
def test_explore_does_not_pass_a_script_whose_end_no_fault_reaches(written: Written, capsys: pytest.CaptureFixture[str]) -> None:
    written("slow", UNFINISHED)
    assert main(["explore", "slow.py", "--examples", "3"]) == 2
    printed = capsys.readouterr().out
    assert "No operation was called" not in printed
    assert "unknown [main-unfinished]: main() had not returned" in printed
    assert main(["explore", "slow.py", "--examples", "3", "--results", "found.db"]) == 3
    assert main(["explore", "slow.py", "--nemesis", "poisson"]) == 3


def test_the_traceback_of_a_crashing_script_shows_only_its_own_frames(written: Written) -> None:
    script = written("broken", "def main():\n    1 / 0\ndef check(): pass\n")
    crash = next(event for event in run(Schedule("broken.py", 0), script).history if getattr(event, "kind", "") == "crash")
    frame, _error = crash.detail["traceback"]
    assert 'broken.py", line 2, in main' in frame


@pytest.mark.slow
def test_determinism_finds_a_script_that_depends_on_the_hash_seed(written: Written) -> None:
    written("unordered", "def main():\n    for name in set('abcdefgh'):\n        open(name, 'w').close()\ndef check(): pass\n")
    assert main(["determinism", "unordered.py", "--seeds", "5"]) == 1


def test_a_saved_schedule_belongs_only_to_its_own_two_functions(written: Written) -> None:
    script = written("both", "def main(): pass\ndef check(): pass\ndef other(): pass\n")
    other = find_scenario("both.py:other,check")
    near = Path(".killpoint/both.json")
    assert refers_to("./both.py", script, near)
    assert refers_to("./both.py:other,check", other, near)
    assert not refers_to("both.py", other, near)


@pytest.mark.slow
def test_the_example_of_the_page_passes_kills_and_fails_power_losses(written: Written, capsys: pytest.CaptureFixture[str]) -> None:
    (example,) = re.findall(r"^```python\n(# test_settings.py\n.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
    written("test_settings", f"{example}\ndef main(): pass\ndef check(): pass\n")  # the fixture wants a script, and unloads the module
    tests = vars(module_of("test_settings.py"))
    tests["test_settings_survive_a_kill"]()
    with pytest.raises(PropertyFailedError, match="check fails: AssertionError: the settings are damaged") as failed:
        tests["test_settings_survive_a_power_loss"]()
    assert f"Replay:   {failed.value.replay}" in str(failed.value)
    assert main(["replay", str(failed.value.path)]) == 1
    assert "Same failure" in capsys.readouterr().out


@pytest.mark.slow
def test_an_unknown_result_fails_the_test(written: Written) -> None:
    Path("tests").mkdir()
    Path("tests/slow.py").write_text(UNFINISHED)
    Path("tests/caller.py").write_text("import killpoint\nkillpoint.check_crashes('slow.py', kinds=['kill'])\n")
    with pytest.raises(UndecidedError, match=r"unknown \[main-unfinished\]: main\(\) had not returned"):
        runpy.run_path("tests/caller.py")


@pytest.mark.slow
def test_a_scenario_class_is_swept_with_the_options(written: Written) -> None:
    report = check_crashes(written("store", STORE), operations=2, kinds="kill", most=3)
    assert "2 operations" in report
    assert "Not tried: power losses" in report


@pytest.mark.slow
def test_bad_arguments_are_refused(written: Written) -> None:
    with pytest.raises(ValueError, match="define it at the top level of a file"):
        check_crashes(lambda: None, lambda: None)
    with pytest.raises(ValueError, match="without a check function"):
        check_crashes(main)
    with pytest.raises(ValueError, match=r"there is no file missing\.py"):
        check_crashes("missing.py")
