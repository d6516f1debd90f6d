"""The Django example has the lost update that the tutorial shows, and the tutorial's fix removes it."""

import doctest
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "examples" / "django_postgres"
PAGE = (ROOT / "docs" / "tutorial" / "postgres.md").read_text(encoding="utf-8")


def find_blocks(language):
    return re.findall(rf"^```{language}\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)


def run_command(transcript, folder, exit_code, *, shrink=False):
    command = transcript.removeprefix("$ ").partition("\n")[0]
    # The limit is in real seconds, so on a busy machine it would change the result.
    environment = os.environ | {"KILLPOINT_SHRINKING": "600" if shrink else "0"}
    arguments = [sys.executable, "-m", *shlex.split(command), "--jobs", "1"]
    done = subprocess.run(arguments, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == exit_code, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def folder(tmp_path, needs_postgres):
    for package in ("django", "gunicorn", "psycopg", "httpx"):
        pytest.importorskip(package)
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__", ".killpoint"))
    return tmp_path


def test_the_page_quotes_the_example():
    sources = [path.read_text() for path in EXAMPLE.rglob("*.py")]
    quotes = find_blocks("py")
    assert len(quotes) == 4
    assert [quote for quote in quotes if not any(quote in source for source in sources)] == []


def test_the_example_has_at_most_150_lines():
    assert sum(len(path.read_text().splitlines()) for path in EXAMPLE.rglob("*.py")) <= 150


@pytest.mark.smoke
@pytest.mark.slow
def test_the_search_finds_the_lost_update(folder):
    assert "Linearizable(Counter) fails" in run_command(find_blocks("console")[0], folder, 1)


@pytest.mark.slow
def test_the_lost_update_shrinks_to_two_interleaved_transactions(folder):
    output = run_command(find_blocks("console")[0], folder, 1, shrink=True)
    assert "Linearizable(Counter) fails" in output
    assert re.search(r"^Shrunk from \d+ actions to 2 ", output, re.MULTILINE)


@pytest.mark.slow
def test_the_fix_holds_under_faults(folder):
    ((bug, fix),) = re.findall(r"```diff\n-(.*)\n\+(.*)\n```", PAGE)
    views = folder / "shop" / "urls.py"
    assert views.read_text().count(bug) == 1
    views.write_text(views.read_text().replace(bug, fix))
    transcript = find_blocks("console")[1]
    output = run_command(transcript, folder, 0)
    assert doctest.OutputChecker().check_output(transcript.partition("\n")[2], output, doctest.ELLIPSIS), output
    assert re.search(r"^[1-9]\d* faults injected", output, re.MULTILINE)
