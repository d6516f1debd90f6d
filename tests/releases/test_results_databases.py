"""Each results database that a release wrote opens whole, and its failures replay.

Releases 0.2 to 0.7 stored the absolute path of the scenario's file.  In their databases that one cell was changed to `/project/inbox.py`.
"""

import json
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

pytestmark = pytest.mark.smoke

HERE = Path(__file__).parent
DATABASES = sorted(path.relative_to(HERE).as_posix() for path in HERE.glob("v*/*/saved/*.db"))

REPLAY = """
import sys
import killpoint

for name in sys.argv[1:]:
    record = killpoint.load(name).record
    print(record.failure and record.failure.reason)
"""


def query(path, statement):
    with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as database:
        return database.execute(statement).fetchall()


def run_python(folder, *arguments):
    return subprocess.run([sys.executable, *arguments], cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", DATABASES)
def test_a_database_opens_whole_and_its_failures_replay(tmp_path, name):
    path = HERE / name
    folder = shutil.copytree(path.parents[1], tmp_path / "project")
    done = run_python(folder, "-m", "killpoint", "campaign", f"saved/{path.name}", "--json", "--failures", "failures")
    assert done.returncode == 1, done.stderr
    assert (folder / "saved" / path.name).read_bytes() == path.read_bytes()

    results = json.loads(done.stdout)
    ((seed, tally),) = query(path, "SELECT seed, tally FROM counts")
    counts = json.loads(tally)
    assert (results["verdict"], results["seeds"]) == ("invalid", {str(seed): counts["schedules"]})
    for field in ("events", "messages", "dropped", "struck", "operations", "boundaries", "properties", "reasons"):
        assert results["summary"][field] == counts[field], field

    failures = query(path, "SELECT number, reason FROM failures ORDER BY number")
    assert sum(group["times"] for group in results["failures"]) == len(failures) > 0
    done = run_python(folder, "-c", REPLAY, *(f"failures/seed-{seed}-number-{number}.json" for number, _ in failures))
    assert done.stdout.splitlines() == [reason for _, reason in failures], done.stderr
