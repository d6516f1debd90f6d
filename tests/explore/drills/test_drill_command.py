"""Test the output, the files and the exit codes of `killpoint drill`, in the simulator and in a real run."""

import json
import re
import shlex
import sys
from pathlib import Path

import pytest

from killpoint.cli import main

CIVIC = ("drill", "civictrust", "node-crash", "--documents", "30", "--nodes", "5", "--seed", "3")


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give each test its own folder, which contains the small systems."""
    source = Path(__file__).with_name("drilled.py").read_text(encoding="utf-8")
    (tmp_path / "drilled.py").write_text(source, encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(str(tmp_path))
    monkeypatch.delitem(sys.modules, "drilled", raising=False)
    return tmp_path


def drilled(capsys: pytest.CaptureFixture[str], *arguments: object) -> tuple[int, str, str]:
    """Run a command, and return its exit code, standard output and standard error."""
    capsys.readouterr()
    code = main([str(argument) for argument in arguments])
    return code, *capsys.readouterr()


@pytest.mark.medium
def test_a_leader_is_killed_and_nothing_is_lost(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = drilled(capsys, *CIVIC, "--json")
    (drill,) = json.loads(out)["drills"]
    assert (code, drill["verdict"], drill["reason"]) == (0, "passed", "")
    assert (len(drill["hosts"]), drill["seed"], len(drill["struck"])) == (5, 3, 1)
    assert 0 < drill["time_to_detect"] <= drill["time_to_failover"] <= drill["time_to_recover"] < 10
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", drill["date"])
    assert [moment["kind"] for moment in drill["moments"]][:1] == ["injected"]
    counts = drill["counts"]
    assert counts["acknowledged"] >= 31
    assert (counts["lost"], counts["duplicated"], counts["stale"], counts["pending"]) == (0, 0, 0, 0)


@pytest.mark.medium
def test_documents_that_are_issued_twice_are_counted(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = drilled(capsys, "drill", "civictrust", "node-crash", "--mutant", "no-request-dedup")
    assert code == 1
    assert re.search(r"FAILED +nothing is there twice +\d", out)
    assert "NoDuplicates(audit) fails" in out
    assert "Again:    killpoint drill civictrust node-crash --mutant no-request-dedup" in out


@pytest.mark.medium
def test_a_report_repeats_its_drill(capsys: pytest.CaptureFixture[str], folder: Path) -> None:
    code, out, _ = drilled(capsys, "drill", "drilled.py:Store", "node-crash", "--nodes", "4", "--report", "out", "--json")
    (drill,) = json.loads(out)["drills"]
    assert code == 0
    assert sorted(path.name for path in (folder / "out").iterdir()) == [
        "node-crash.html",
        "node-crash.json",
        "node-crash.md",
        "node-crash.schedule.json",
    ]
    program, *arguments = shlex.split(drill["replay"])
    assert program == "killpoint"
    again = json.loads(drilled(capsys, *arguments, "--json")[1])["drills"][0]
    assert again["digest"] == drill["digest"]
    _, *arguments = shlex.split(drill["command"])
    assert json.loads(drilled(capsys, *arguments, "--json")[1])["drills"][0]["digest"] == drill["digest"]


@pytest.mark.medium
def test_all_drills_run_and_end_with_a_table_even_if_one_crashes(capsys: pytest.CaptureFixture[str], folder: Path) -> None:
    code, out, _ = drilled(capsys, "drill", "drilled.py:Crashing", "--report", "out")
    rows = [line.split()[:2] for line in out.splitlines()]
    assert code == 1
    assert rows[:4] == [["drill", "verdict"], ["node-crash", "passed"], ["partition", "passed"], ["broken", "crashed"]]
    assert "KeyError: 'no such thing'" in out
    summary = (folder / "out" / "summary.md").read_text(encoding="utf-8")
    assert "[node-crash](node-crash.md)" in summary
    assert "killpoint drill drilled.py:Crashing\n" in summary


def test_a_single_drill_that_crashes_says_why_in_a_sentence(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, err = drilled(capsys, "drill", "drilled.py:Crashing", "broken")
    assert code == 1
    assert re.fullmatch(r"broken crashed: KeyError: 'no such thing' \(.*drilled\.py:\d+ in broken\)\n", out)
    assert "Traceback" not in err


@pytest.mark.smoke
@pytest.mark.real_time
def test_real_processes_are_killed(capsys: pytest.CaptureFixture[str], folder: Path) -> None:
    arguments = ("drill", "drilled.py:Brief", "node-crash", "--documents", "8", "--real", "tried")
    code, out, _ = drilled(capsys, *arguments, "--json")
    (drill,) = json.loads(out)["drills"]
    assert (code, drill["verdict"], drill["real"], drill["digest"]) == (0, "passed", True, ""), drill["reason"]
    assert drill["struck"] == ["n1"]
    assert drill["command"] == "killpoint drill drilled.py:Brief node-crash --documents 8 --real tried-2"
    assert (folder / "tried" / "node-crash" / "history.jsonl").exists()
    code, _, complaint = drilled(capsys, *arguments)
    assert code == 3
    assert "tried/node-crash is not empty" in complaint


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (("drilled.py:Store", "node-crahs"), "Store has no drill 'node-crahs'; did you mean node-crash?"),
        (("drilled.py:Roleless",), "Roleless has no drills: declare its `roles`"),
        (("drilled.py:Store", "--documents", "0"), "--documents 0 leaves nothing to drill"),
        (("drilled.py:Store", "node-crash", "--nodes", "0"), "cluster.hosts is a whole number from 1 to 10,000, and not 0"),
        (("drilled.py:Store", "--report", "drilled.py"), "--report: the folder drilled.py cannot be written to"),
        (("drilled.py:Store", "--mutant", "nobody"), "Store has no mutant 'nobody'"),
        (("missing.json", "node-crash"), "missing.json cannot be read"),
    ],
)
def test_bad_input_is_answered_in_a_sentence(capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], complaint: str) -> None:
    code, out, err = drilled(capsys, "drill", *arguments)
    assert (code, out) == (3, "")
    assert complaint in err
    assert "Traceback" not in err


def test_drill_names_may_follow_options(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = drilled(capsys, "drill", "drilled.py:Store", "--documents", "4", "partition", "--json")
    assert (code, [drill["drill"] for drill in json.loads(out)["drills"]]) == (0, ["partition"])
    code, _, complaint = drilled(capsys, "drill", "drilled.py:Store", "--document", "4", "--nonsense")
    assert code == 3
    assert "unrecognized arguments: --nonsense" in complaint


def test_drills_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    code, out, _ = drilled(capsys, "drill", "drilled.py:Planned", "--list")
    assert code == 0
    assert [line.split()[0] for line in out.splitlines()] == ["node-crash", "partition", "outage", "refusal"]


@pytest.mark.parametrize("name", ["summary.md", "node-crash.md", "node-crash.json", "node-crash.html", "node-crash.schedule.json"])
def test_a_report_does_not_overwrite_the_users_file(capsys: pytest.CaptureFixture[str], name: str) -> None:
    Path(name).write_bytes(b"# Drill notes")
    code, _, error = drilled(capsys, "drill", "drilled.py:Store", "--report", ".")
    assert (code, Path(name).read_bytes()) == (3, b"# Drill notes")
    assert f"{name} is not an earlier output" in error


@pytest.mark.medium
def test_reports_replace_earlier_reports(capsys: pytest.CaptureFixture[str]) -> None:
    codes = [drilled(capsys, "drill", "drilled.py:Crashing", "--report", "out")[0] for _ in range(2)]
    assert codes[0] == codes[1] != 3
