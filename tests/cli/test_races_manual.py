"""The commands of docs/how-to/find-races.md find the page's bugs.  test_transcripts.py compares their reports."""

import re
import shlex
import shutil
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
FAILURES = {
    "threads": r"^E +assert 1 == 2",
    "tasks": r"^E +assert not True",
    "cancellation": "cancel the block while it waits at test_pool.py",
    "hang": "NoCrash fails: the program of test can never return",
}


@pytest.mark.slow
@pytest.mark.parametrize(("transcript", "failure"), list(zip(TRANSCRIPTS, FAILURES.values(), strict=True)), ids=list(FAILURES))
def test_a_command_finds_the_failure_that_the_page_shows(transcript, failure, folder, monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    command = transcript.removeprefix("$ ").partition("\n")[0]
    words = shlex.split(command)
    (folder / "test_bank.py").write_text(blocks("python")[0])
    (folder / "test_pool.py").write_text(blocks("python")[1])
    shutil.copytree(ROOT / "examples/guides", folder / "examples/guides")
    ended = subprocess.run([sys.executable, "-m", *words], capture_output=True, text=True, check=False)
    assert ended.returncode == 1, ended.stdout + ended.stderr
    assert re.search(failure, ended.stdout, re.MULTILINE), ended.stdout + ended.stderr
