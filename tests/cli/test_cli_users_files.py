"""Commands keep the user's files that lie among their output."""

from pathlib import Path

import pytest

from killpoint.cli import main
from killpoint.explore.findings.regressions import saved_failures
from killpoint.model.shardex.scenario import ShardexScenario

SCRIPT = b"""
import os

def main():
    for name in "ab":
        open(name, "w").close()

def check():
    assert os.path.exists("a") == os.path.exists("b")
"""


@pytest.fixture(autouse=True)
def _script(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    Path("pair.py").write_bytes(SCRIPT)


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--fail-fast"]])
def test_a_sweep_keeps_a_file_with_the_name_of_its_state(options):
    Path("pair.crashes.json").write_bytes(b"mine")
    assert main(["crashes", "pair.py", "--jobs", "1", "--out", ".", *options]) == 1
    assert Path("pair.crashes.json").read_bytes() == b"mine"


@pytest.mark.slow
def test_a_campaign_replaces_only_schedules():
    Path(".results.new").write_bytes(b"mine")
    assert main(["explore", "pair.py", "--jobs", "1", "--examples", "20", "--results", "results"]) == 1
    export = ["campaign", "results", "--failures", "out"]
    assert main(export) == main(export) == 1
    path = min(Path("out").iterdir())
    path.write_bytes(b"mine")
    assert main(export) == 3
    assert path.read_bytes() == Path(".results.new").read_bytes() == b"mine"


@pytest.mark.medium
@pytest.mark.parametrize("command", [["run", "pair.py:main,check"], ["check", __file__, "--model", "pair.py:Model"]])
def test_a_page_does_not_overwrite_the_code(command, capsys):
    assert main([*command, "--html", "pair.py"]) == 3
    assert "is also the input file" in capsys.readouterr().err


@pytest.mark.medium
def test_a_draft_that_was_copied_to_the_corpus_stays(tmp_path):
    path = tmp_path / "copied.unshrunk.json"
    path.write_bytes((Path(__file__).parents[1] / "fingerprints/schedules/shardex-1.json").read_bytes())
    (saved,) = saved_failures(ShardexScenario, None, corpus=tmp_path)
    saved.discard_draft()
    assert path.exists()
