"""PostgreSQL has the write skew that the how-to shows, and none at SERIALIZABLE."""

import os
import re
import runpy
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from killpoint import Call, Schedule
from killpoint.sim.session import run

ROOT = Path(__file__).resolve().parents[3]
EXAMPLE = ROOT / "examples" / "postgres_isolation.py"
PAGE = (ROOT / "docs" / "how-to" / "check-isolation.md").read_text(encoding="utf-8")


def find_blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)


def run_command(command, folder):
    arguments = [sys.executable, "-m", *shlex.split(command), "--jobs", "1"]
    environment = os.environ | {"KILLPOINT_SHRINKING": "600"}  # the limit is in real seconds
    return subprocess.run(arguments, cwd=folder, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture
def folder(tmp_path, needs_postgres):
    pytest.importorskip("psycopg")
    (tmp_path / "examples").mkdir()
    shutil.copy(EXAMPLE, tmp_path / "examples")
    return tmp_path


def test_the_page_quotes_the_example():
    assert [quote in EXAMPLE.read_text() for quote in find_blocks("py")] == [True]


@pytest.mark.slow
def test_the_search_shrinks_write_skew_to_two_transactions_of_two_micro_operations(folder):
    done = run_command(find_blocks("console")[0], folder)
    assert done.returncode == 1, done.stdout + done.stderr
    assert "G2-item" in done.stdout
    transactions = re.findall(r"^ +T\d+ \(.*?\): (.*) -> ok$", done.stdout, re.MULTILINE)
    assert [sorted(re.findall("read|append", each)) for each in transactions] == [["append", "read"]] * 2


@pytest.mark.slow
def test_the_search_passes_at_serializable(folder):
    done = run_command(find_blocks("console")[1], folder)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"^[1-9]\d* faults injected", done.stdout, re.MULTILINE)


@pytest.mark.slow
@pytest.mark.usefixtures("folder")
def test_serializable_aborts_one_transaction_of_a_write_skew():
    first = Call(0.0, "c1", "txn", {"transaction": (("r", "k1", None), ("append", "k2", 1))})
    second = Call(0.0, "c2", "txn", {"transaction": (("r", "k2", None), ("append", "k1", 2))})
    record = run(Schedule("Serializable", seed=1, actions=(first, second)), runpy.run_path(str(EXAMPLE))["Serializable"])
    assert record.failure is None
    assert sorted(str(operation.outcome) for operation in record.history.operations[:2]) == ["fail", "ok"]
