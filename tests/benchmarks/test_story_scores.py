"""benchmarks/stories.py finds the last faulty step without the story, and scores a kept failure."""

import runpy
from pathlib import Path
from types import SimpleNamespace

import pytest

from killpoint.sim import codec

BENCHMARKS = Path(__file__).resolve().parents[2] / "benchmarks"


@pytest.fixture
def stories(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    monkeypatch.syspath_prepend(BENCHMARKS)
    monkeypatch.syspath_prepend(BENCHMARKS / "protocols")
    return SimpleNamespace(**runpy.run_path(str(BENCHMARKS / "stories.py")))


def test_the_last_faulty_step_is_not_a_harmless_call_before_or_after_it(stories: SimpleNamespace) -> None:
    # Every start runs the faulty code, but only the restart of p1 at 0.4 s forgets an outcome.
    protocol = stories.load("atomic_commit")
    schedule = protocol.TRIGGERS["outcomes-forgotten"].replace(mutant="outcomes-forgotten")
    step = stories.find_last_faulty_step(schedule, protocol.SCENARIO)
    assert step == (pytest.approx(0.4, abs=0.01), "p1", "recover", "run")


def test_a_kept_failure_is_scored_without_a_search(
    stories: SimpleNamespace, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    schedule = stories.load("atomic_commit").TRIGGERS["refusal-in-memory"].replace(mutant="refusal-in-memory")
    codec.write(tmp_path / "atomic_commit.refusal-in-memory.json", schedule, notes={"shrink_seconds": "123"})
    monkeypatch.setattr("sys.argv", ["stories.py", "--keep", str(tmp_path), "atomic_commit:refusal-in-memory"])
    stories.main()
    output = capsys.readouterr().out
    assert "| 123.0 |" in output
    assert "shown in 1 of 1 stories" in output
