"""benchmarks/search/stories.py finds the last faulty call without the story, and scores a kept failure."""

from pathlib import Path

import pytest

from benchmarks import ROOT
from benchmarks.search import stories
from killpoint.sim import codec


@pytest.fixture(autouse=True)
def prefer_protocols(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "benchmarks" / "systems" / "protocols")  # also restores the path, which `load` extends


def test_the_last_faulty_call_is_not_a_harmless_call_before_or_after_it() -> None:
    # Every start runs the faulty code, but only the restart of p1 at 0.4 s forgets an outcome.
    protocol = stories.load("atomic_commit")
    schedule = protocol.TRIGGERS["outcomes-forgotten"].replace(mutant="outcomes-forgotten")
    call = stories.find_last_faulty_call(schedule, protocol.SCENARIO)
    assert call == (pytest.approx(0.4, abs=0.01), "p1", "recover", "run")


@pytest.mark.medium
def test_a_kept_failure_is_scored_without_a_search(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    schedule = stories.load("atomic_commit").TRIGGERS["refusal-in-memory"].replace(mutant="refusal-in-memory")
    codec.write(tmp_path / "atomic_commit.refusal-in-memory.json", schedule, notes={"shrink_seconds": "123"})
    monkeypatch.setattr("sys.argv", ["stories.py", "--keep", str(tmp_path), "atomic_commit:refusal-in-memory"])
    stories.main()
    output = capsys.readouterr().out
    assert "| 123.0 |" in output
    assert "shown in 1 of 1 stories" in output
