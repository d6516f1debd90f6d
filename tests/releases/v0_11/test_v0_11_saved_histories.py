"""The histories of version 3 that 0.11.0 wrote keep their verdicts.  Each file is named for its verdict."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

PROJECT = Path(__file__).parent / "project"

CHECK = """
import labels
from killpoint import check
from killpoint.properties import Register
from killpoint.properties.readers import read_history

for status in ("valid", "invalid"):
    history = read_history(f"histories/{status}.jsonl")
    assert history.operations[0].argument == labels.Label("SILVER"), history.operations[0]
    assert check(history, Register()).status == status, status
"""


def test_each_history_keeps_its_verdict(tmp_path):
    headers = [json.loads(path.read_text().partition("\n")[0]) for path in PROJECT.glob("histories/*.jsonl")]
    assert [header["version"] for header in headers] == [3, 3]
    folder = shutil.copytree(PROJECT, tmp_path / "project")
    done = subprocess.run([sys.executable, "-c", CHECK], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
