"""The manual's examples of drills work as it describes."""

import re
from pathlib import Path

import pytest

from killpoint.cli import main
from killpoint.cli.arguments import parse
from killpoint.model.civictrust.drills import DrillResult, KeyCompromiseResult, NodeCrashResult, PartitionResult, RestoreResult

RESULTS = {
    "NodeCrashDrill": NodeCrashResult,
    "PartitionDrill": PartitionResult,
    "KeyCompromiseRunbook": KeyCompromiseResult,
    "RestoreValidator": RestoreResult,
}

ROOT = Path(__file__).resolve().parents[3]


def blocks(page: str, language: str) -> list[str]:
    """Return the fenced blocks in a language."""
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / page).read_text(encoding="utf-8"), re.DOTALL | re.MULTILINE)


@pytest.mark.medium
def test_the_register_is_drilled_as_the_guide_says(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.chdir(ROOT)
    monkeypatch.syspath_prepend(str(ROOT / "examples"))
    *_, command = blocks("docs/how-to/drills.md", "console")
    assert main(command.split()[1:]) == 1
    table = capsys.readouterr().out.partition("drill       verdict")[2].splitlines()[1:]
    assert [line.split()[:2] for line in table] == [["node-crash", "failed"], ["partition", "failed"], ["no-writes", "passed"]]


@pytest.mark.smoke
@pytest.mark.slow
def test_the_program_of_a_drill_runs() -> None:
    *_, program = blocks("docs/how-to/drills.md", "py")
    exec(program, {})


def test_the_results_have_the_fields_that_the_page_lists() -> None:
    page = (ROOT / "docs" / "how-to" / "drills.md").read_text(encoding="utf-8")
    for name, result in RESULTS.items():
        (row,) = [line for line in page.splitlines() if line.startswith(f"| `{name}` |")]
        listed = re.findall(r"`(\w+)`", row.split("|")[2])
        own = [field for field in result.__struct_fields__ if field not in DrillResult.__struct_fields__]
        assert listed == own


@pytest.mark.medium
def test_the_drill_of_a_partial_issuance_prints_what_the_page_shows(capsys: pytest.CaptureFixture[str]) -> None:
    (command,) = (block for block in blocks("docs/systems/civictrust.md", "console") if block.startswith("killpoint drill"))
    (shown,) = blocks("docs/systems/civictrust.md", "text")
    assert main(command.split()[1:]) == 0
    output = capsys.readouterr().out
    # Ignore times and names, which may change with the simulator without making the page wrong.
    for line in shown.splitlines():
        assert re.sub(r"\d+", "0", line) in re.sub(r"\d+", "0", output)
    assert re.search(r"partial issuances found: (d.*)\n +partial issuances completed: d", output)


def test_commands_are_accepted() -> None:
    commands, _ = blocks("docs/how-to/drills.md", "console")
    for line in commands.splitlines():
        assert parse(line.split()[1:]).command == "drill"
