"""The commands of docs/how-to/find-races.md print what the page shows."""

import doctest
import re
import shlex
from pathlib import Path

import pytest

PAGE = (Path(__file__).resolve().parents[2] / "docs" / "how-to" / "find-races.md").read_text(encoding="utf-8")


def blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)


@pytest.mark.slow
@pytest.mark.parametrize("block", blocks("console"), ids=lambda block: block.split()[3])
def test_a_command_prints_what_the_page_shows(block, killpoint, folder):
    (folder / "bank.py").write_text(*blocks("python"))
    command, _, shown = block.removeprefix("$ killpoint ").partition("\n")
    ended = killpoint(*shlex.split(command))
    assert doctest.OutputChecker().check_output(shown, ended.out, doctest.ELLIPSIS), ended.out + ended.err
