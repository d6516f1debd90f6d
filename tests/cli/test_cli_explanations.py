"""Test that `killpoint check` explains transaction anomalies as documented, and wraps them on a terminal."""

import re
from pathlib import Path

import pytest
from cli_runs import Killpoint
from rich.console import Console

from killpoint.cli.console import show

PAGE = (Path(__file__).parents[2] / "docs" / "reference" / "consistency.md").read_text(encoding="utf-8")


def block(language: str) -> str:
    """Return the first fenced block in a language."""
    found = re.search(rf"^```{language}\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
    assert found is not None
    return found[1]


def test_the_documentation_matches_the_output(killpoint: Killpoint) -> None:
    Path("history.edn").write_text(block("clojure"))
    command, _, shown = block("console").partition("\n")
    assert killpoint(*command.removeprefix("$ killpoint ").split()).out == shown


def test_the_page_says_what_the_terminal_says(killpoint: Killpoint) -> None:
    Path("history.edn").write_text(block("clojure"))
    said = killpoint("check", "history.edn", "--model", "list-append", "--html", "page.html").out.splitlines()
    page = Path("page.html").read_text(encoding="utf-8")
    rows = re.findall(r"<li>(.*?)</li>", page[page.index('<section class="anomalies">') :])
    assert [row.replace("&gt;", ">") for row in rows[: len(said) - 2]] == [line.removeprefix("    ") for line in said[1:-1]]


def test_long_lines_are_wrapped_on_a_terminal(capsys: pytest.CaptureFixture[str]) -> None:
    lines = ["short", "    ww  T1 appended 3 to x before T0 appended 4"]
    show(lines, fitted=True)
    assert capsys.readouterr().out.splitlines() == lines, "what goes into a file or a pipe stays as it is"
    terminal = Console(force_terminal=True, width=30, soft_wrap=True, highlight=False, color_system=None)
    show(lines, terminal, fitted=True)
    assert capsys.readouterr().out.splitlines() == ["short", "    ww  T1 appended 3 to x", "        before T0 appended 4"]
