"""The commands of docs/reference/apps.md fail or pass as the page shows.  test_transcripts.py compares the failures' reports."""

import doctest
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

PAGE = (Path(__file__).resolve().parents[2] / "docs" / "reference" / "apps.md").read_text(encoding="utf-8")
FILES = re.findall(r"^```python\n(# (\w+\.py)\n.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
OUTPUTS = dict(re.findall(r"^\$ ([^\n]*)\n(.*?)(?=^\$ |^```$)", PAGE, re.DOTALL | re.MULTILINE))
FAILURES = {"office.py:Office": "UniqueIds", "office.py:Unconfigured": "NoCrash", "workers.py:Unsupervised": "NoCrash"}


@pytest.mark.slow
@pytest.mark.usefixtures("short_reports")
@pytest.mark.parametrize("command", OUTPUTS)
def test_a_command_has_the_result_that_the_page_shows(command, tmp_path, monkeypatch):
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    for source, name in FILES:
        (tmp_path / name).write_text(source, encoding="utf-8")
    arguments = [sys.executable, "-m", *shlex.split(command), "--jobs", "1"]
    done = subprocess.run(arguments, cwd=tmp_path, capture_output=True, text=True, check=False)
    failed = FAILURES.get(command.split()[2])
    shown = f"...{failed} fails..." if failed else OUTPUTS[command]
    assert doctest.OutputChecker().check_output(shown, done.stdout, doctest.ELLIPSIS), done.stdout + done.stderr
    assert done.returncode == (0 if "verdict valid" in shown else 1)
