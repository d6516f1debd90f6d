"""The commands of docs/how-to/find-races.md print what the page shows."""

import doctest
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.usefixtures("short_reports")

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs" / "how-to" / "find-races.md").read_text(encoding="utf-8")


def blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)


TRANSCRIPTS = [block for block in blocks("console") if block.startswith("$ ")]


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize(("source", "transcript"), list(zip(blocks("python"), TRANSCRIPTS, strict=True)), ids=["threads", "tasks", "hang"])
def test_a_command_prints_what_the_page_shows(source, transcript, folder):
    command, _, shown = transcript.removeprefix("$ ").partition("\n")
    words = shlex.split(command)
    (folder / words[1]).write_text(source)
    ended = subprocess.run([sys.executable, "-m", *words], capture_output=True, text=True, check=False)
    assert ended.returncode == 1, ended.stdout + ended.stderr
    assert doctest.OutputChecker().check_output(shown, ended.stdout, doctest.ELLIPSIS), ended.stdout + ended.stderr
