"""A sweep reports each reason once, and tries only the kinds of crash that were asked for."""

import json
from pathlib import Path

import pytest
from crash_runs import Written

from killpoint.cli import crashes, main
from killpoint.explore.crashes import results as tally
from killpoint.explore.support.reasons import reason_pattern

TWO_BUGS = """
from pathlib import Path
def main():
    Path("index").write_text("i")
    print("indexed")
    Path("notes").write_text("n")
def check(printed):
    if printed and not Path("index").exists():
        return "no index"
    if Path("notes").exists() and not Path("notes").read_text():
        return "blank notes"
"""
SOURCE = 'a = f"key {key} is lost"\nb = f"bad: {problem}"\nc = f"{x} {y}"'


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("1 entry of 5 is at -0.5", "12 entry of 500 is at 3"),
        ("lost 1 record", "lost 2 records"),
        ("[1] is gone", "[2, [3, 'x']] is gone"),
        ("read b'' from n1", 'read "it\'s" from n22'),
        ("got None", "got {'a': (1, 2)}"),
        ("lost 1, 2 and 3", "lost 4"),
        ("key apple is lost", "key pear is lost"),
        ("AssertionError: key apple is lost", "AssertionError: key pear is lost"),
    ],
)
def test_other_values_are_the_same_reason(one: str, other: str) -> None:
    assert reason_pattern(one, "", SOURCE) == reason_pattern(other, "", SOURCE)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("the log is gone", "the index is gone"),
        ("bad: the log is gone", "bad: the index is torn"),
        ("no index", "blank notes"),
        ("it's torn and isn't read", "it's gone and isn't read"),
        ("damaged (no header)", "damaged (wrong checksum)"),
        ("damaged [no header]", "damaged [wrong checksum]"),
    ],
)
def test_other_words_are_another_reason(one: str, other: str) -> None:
    assert reason_pattern(one, "", SOURCE) != reason_pattern(other, "", SOURCE)


def test_two_lines_that_raise_are_two_reasons() -> None:
    assert reason_pattern("AssertionError: 1", "at a.py:3") != reason_pattern("AssertionError: 1", "at a.py:4")


@pytest.mark.slow
def test_both_reasons_are_reported_and_saved(written: Written, capsys: pytest.CaptureFixture[str]) -> None:
    written("two", TWO_BUGS)
    assert main(["crashes", "two.py", "--json"]) == 1
    failures = json.loads(capsys.readouterr().out)["failures"]
    assert [json.loads(Path(each["file"]).read_text())["failure"]["reason"] for each in failures] == ["no index", "blank notes"]


@pytest.mark.slow
def test_reasons_beyond_the_limit_are_listed(written: Written, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (tally, crashes):
        monkeypatch.setattr(module, "DETAILED", 0)
    monkeypatch.setattr(crashes, "LISTED", 1)
    written("two", TWO_BUGS)
    assert main(["crashes", "two.py", "--kinds", "power-loss"]) == 1
    out = capsys.readouterr().out
    assert "Not tried: kills, since --kinds is power-loss." in out
    assert "2 more reasons, not saved: at most 0 of each property and kind get a full report.\n    check: no index (" in out
    assert "and 1 more, which --json lists" in out


@pytest.mark.slow
def test_kills_alone_find_only_the_second_reason(written: Written, capsys: pytest.CaptureFixture[str]) -> None:
    written("two", TWO_BUGS)
    assert main(["crashes", "two.py", "--kinds", "kill", "--json"]) == 1
    document = json.loads(capsys.readouterr().out)
    assert [each["reason"] for each in document["failures"]] == ["blank notes"]
    assert (document["not_tried"], sum(row["power_losses"] for row in document["boundaries"])) == (["power-loss"], 0)


@pytest.mark.parametrize("kinds", ["pause", "", "kill,"])
def test_an_unknown_kind_is_refused(written: Written, capsys: pytest.CaptureFixture[str], kinds: str) -> None:
    written("two", TWO_BUGS)
    assert main(["crashes", "two.py", "--kinds", kinds]) == 3
    assert "is not a kind of crash; give kill or power-loss" in capsys.readouterr().err


def test_a_list_that_is_cut_short_is_the_same_reason_as_a_whole_one():
    assert reason_pattern("items are lost: 1, 2, 3 and 4 more") == reason_pattern("items are lost: 7")
