"""`killpoint crashes`: its table, its exit codes, and `--resume`."""

import json
from pathlib import Path

import pytest
from crash_runs import JOURNAL, Written

from killpoint.cli import main
from killpoint.explore.crashes.results import SweepTally, load_sweep_state, save_sweep_state
from killpoint.explore.crashes.sweep import CrashSweep
from killpoint.explore.crashes.workload import workload


def told(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str, str]:
    code = main(["crashes", *arguments])
    captured = capsys.readouterr()
    return code, captured.out, captured.err


@pytest.mark.smoke
@pytest.mark.slow
def test_a_script_that_loses_an_entry_fails_and_its_schedule_replays(written: Written, capsys: pytest.CaptureFixture[str]) -> None:
    written("journal", JOURNAL)
    code, out, _ = told(capsys, "journal.py", "--json")
    document = json.loads(out)
    assert (code, document["verdict"], document["interrupted"]) == (1, "invalid", False)
    assert sum(row["kills"] + row["power_losses"] for row in document["boundaries"]) == document["crashes"] == document["total"]
    for failure in document["failures"]:
        assert failure["confirmed"]
        assert failure["actions"] == 1
        assert main(["replay", failure["file"]]) == 1
        assert "Same failure, the identical run" in capsys.readouterr().out
    assert not list(Path(".killpoint").glob("*unshrunk*"))


@pytest.mark.slow
def test_a_resumed_sweep_gives_the_same_table(written: Written, capsys: pytest.CaptureFixture[str]) -> None:
    script = written("quiet", "def main():\n    for n in range(3):\n        open('f', 'a').write('x')\ndef check(): pass\n")
    whole = json.loads(told(capsys, "quiet.py", "--json")[1])
    names = ("scenario", "mutant", "operations", "seed", "samples", "again", "noise", "together", "exhaustive", "most")
    asked = {**{name: whole[name] for name in names}, "code": script.code_digest()}
    survey = CrashSweep(script, workload(script, 0, reference="quiet.py"))
    plan, half = survey.plan(), SweepTally()
    half.expect(plan.boundaries, len(plan.crashes))
    survey.carry_out(half.add, range(3))
    save_sweep_state(Path(".killpoint/quiet.crashes.json"), asked, half)
    rest = json.loads(told(capsys, "quiet.py", "--json", "--resume")[1])
    assert rest["boundaries"] == whole["boundaries"]
    assert rest["total"] == rest["next"] == whole["total"] > 3
    half.total += 1
    save_sweep_state(Path(".killpoint/quiet.crashes.json"), asked, half)
    code, _, said = told(capsys, "quiet.py", "--resume")
    assert (code, f"had {half.total} crashes, and this one has {whole['total']}" in said) == (3, True)
    Path(".killpoint/quiet.crashes.json").unlink()
    code, _, said = told(capsys, "quiet.py", "--resume")
    assert (code, "there is no sweep to resume" in said) == (3, True)


def test_the_state_of_another_sweep_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "state.json"
    save_sweep_state(path, {"seed": 1}, SweepTally())
    assert load_sweep_state(path, {"seed": 1}) == SweepTally()
    with pytest.raises(ValueError, match="seed was 1 then, not 2"):
        load_sweep_state(path, {"seed": 2})
    with pytest.raises(ValueError, match="exhaustive was True then, not False"):  # older sweeps were always exhaustive
        load_sweep_state(path, {"seed": 1, "exhaustive": False})
    path.write_text("{")
    with pytest.raises(ValueError, match="does not hold the state of an interrupted"):
        load_sweep_state(path, {"seed": 1})
