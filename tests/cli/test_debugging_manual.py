"""The commands and the Python sessions of docs/how-to/examine-a-replay.md print what the page shows."""

import doctest
import io
import re
import shlex
import sys
from pathlib import Path

import pytest
from cli_runs import Killpoint

PAGE = (Path(__file__).resolve().parents[2] / "docs" / "how-to" / "examine-a-replay.md").read_text(encoding="utf-8")
FLAGS = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)


@pytest.fixture(autouse=True)
def example(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (folder / "leases.py").write_text(*blocks("python"))
    (folder / "stale-read.json").write_text(*blocks("json"))
    monkeypatch.setitem(sys.modules, "leases", sys)  # so that the imported example is removed after the test


@pytest.mark.medium
@pytest.mark.parametrize("block", blocks("console"), ids=lambda block: block.partition("\n")[0])
def test_a_command_prints_what_the_page_shows(block: str, killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    for session in block.split("$ killpoint ")[1:]:
        command, _, shown = session.partition("\n")
        monkeypatch.setattr("sys.stdin", io.StringIO("".join(re.findall(r"^\(Pdb\) (.*\n)", shown, re.MULTILINE))))
        ended = killpoint(*shlex.split(command))
        expected = re.sub(r"^\(Pdb\) .*\n", "(Pdb) ", shown, flags=re.MULTILINE)
        assert doctest.OutputChecker().check_output(expected, ended.out, FLAGS), ended.out + ended.err


def test_the_python_sessions_print_what_the_page_shows() -> None:
    test = doctest.DocTestParser().get_doctest("\n".join(blocks("pycon")), {}, "debugging.md", None, 0)
    results = doctest.DocTestRunner(optionflags=FLAGS).run(test)
    assert (results.failed, results.attempted) == (0, 8)
