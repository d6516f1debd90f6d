"""A twin and a rollback in the files of 0.11.0 get only the durable state, so their runs stay the same."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

PROJECT = Path(__file__).parent / "project"
FILES = sorted(str(path.relative_to(PROJECT)) for path in PROJECT.glob("saved/*.json"))

LOAD = """
import json, sys
import killpoint

records = [killpoint.load(name).record for name in sys.argv[1:]]
with open("loaded.txt", "w") as file:
    json.dump([record.failure and record.failure.reason for record in records], file)
"""


def test_each_file_gives_its_failure(tmp_path):
    folder = shutil.copytree(PROJECT, tmp_path / "project")
    done = subprocess.run([sys.executable, "-c", LOAD, *FILES], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    saved = [json.loads((PROJECT / name).read_text())["failure"]["reason"] for name in FILES]
    assert len(saved) == 2
    assert json.loads((folder / "loaded.txt").read_text()) == saved
