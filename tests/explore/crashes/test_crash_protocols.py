"""Each script of docs/protocols has the results that the table in docs/how-to/update-files-safely.md gives."""

import re
from pathlib import Path

import pytest
from crash_runs import Written

from killpoint.explore.crash_points.points import KILL, CrashOutcome
from killpoint.explore.crashes.sweep import CrashSweep
from killpoint.explore.crashes.workload import workload

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "how-to" / "update-files-safely.md").read_text(encoding="utf-8")
ROW = re.compile(r"^\| \[(\w+)\.py\]\(\.\./protocols/\1\.py\) " + r"\| \**(passes|fails)\** " * 3 + r"\|$", re.MULTILINE)
TABLE = {name: dict(zip((KILL, "posix", "ext4"), results, strict=True)) for name, *results in ROW.findall(PAGE)}


def source(name: str) -> str:
    return (DOCS / "protocols" / f"{name}.py").read_text(encoding="utf-8")


def test_the_table_lists_every_script_and_agrees_with_its_docstring() -> None:
    assert sorted(TABLE) == sorted(path.stem for path in (DOCS / "protocols").glob("*.py"))
    assert len(TABLE) >= 12
    for name, row in TABLE.items():
        claim = "Right" if row["posix"] == "passes" else "Wrong except on ext4:" if row["ext4"] == "passes" else "Wrong:"
        assert source(name).startswith(f'"""{claim}'), name


@pytest.mark.smoke("truncate_and_write-posix")
@pytest.mark.slow
@pytest.mark.parametrize("persistence", ["posix", "ext4"])
@pytest.mark.parametrize("name", TABLE)
def test_a_protocol_has_the_result_in_the_table(written: Written, name: str, persistence: str) -> None:
    script = written(name, source(name))
    survey = CrashSweep(script, workload(script, 0, persistence=persistence))
    plan = survey.plan()
    assert (plan.outcome.verdict, plan.coverage.sampled) == ("valid", 0)
    outcomes: list[CrashOutcome] = []
    survey.carry_out(outcomes.extend, range(len(plan.crashes)))
    assert [outcome for outcome in outcomes if outcome.error or outcome.verdict == "unknown"] == []
    failures = [outcome for outcome in outcomes if outcome.verdict == "invalid"]
    assert {failure.kind for failure in failures} <= {"AssertionError"}  # and no mistake in the script
    assert ("fails" if failures else "passes") == TABLE[name][persistence]
    assert ("fails" if any(failure.crashes[0].keep == KILL for failure in failures) else "passes") == TABLE[name][KILL]
