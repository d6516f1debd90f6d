"""Run the default pytest search on each planted bug of whole services, for docs/benchmarks/track-record.md.

    python -m benchmarks.search.unseen [--seed N] [--python PATH] [CASE ...]

Each search has one job and no shrinking.  Its CPU seconds include the start of pytest and the report.  The case `SERVICE/correct` has no
bug, and must pass.  `--python` measures the Killpoint of another environment.  The bugs are applied with `patch`.
"""

import os
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table, parse_count

FOLDER = ROOT / "benchmarks" / "systems" / "unseen"
CORRECT = "correct"


def list_cases() -> list[str]:
    """Return the names `SERVICE/BUG`."""
    services = sorted(path.parent for path in FOLDER.glob("*/bugs"))
    return [f"{folder.name}/{bug}" for folder in services for bug in (CORRECT, *sorted(path.stem for path in folder.glob("bugs/*.patch")))]


def copy_case(case: str, folder: Path) -> None:
    """Copy a service into a folder, and plant its bug."""
    service, bug = case.split("/")
    shutil.copytree(FOLDER / service, folder, dirs_exist_ok=True)
    if bug != CORRECT:
        subprocess.run(["patch", "--silent", "-p1", f"--input=bugs/{bug}.patch"], cwd=folder, check=True)


def read_cpu_seconds() -> float:
    """Return the CPU time of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def search(case: str, seed: int, python: str) -> tuple[str, float]:
    """Return the result of one search, and its CPU seconds."""
    command = [python, "-m", "pytest", "-q", "-k", "invariants", f"--killpoint-seed={seed}", "--killpoint-jobs=1"]
    with tempfile.TemporaryDirectory() as folder:
        copy_case(case, Path(folder))
        before = read_cpu_seconds()
        run = subprocess.run(
            command, cwd=folder, env=os.environ | {"KILLPOINT_SHRINKING": "0"}, capture_output=True, text=True, check=False
        )
    seconds = read_cpu_seconds() - before
    if run.returncode == 0:
        return "passes", seconds
    if " fails: " in run.stdout:
        return "fails", seconds
    return f"exits with {run.returncode}, without a violation", seconds


def main() -> None:
    """Run the searches and print the table."""
    parser = Parser(__doc__)
    parser.add_cases(list_cases())
    parser.add_argument("--seed", type=parse_count, default=1, metavar="N", help="the seed of each search (default: %(default)s)")
    parser.add_argument("--python", default=sys.executable, metavar="PATH", help="the interpreter of the searches (default: this one)")
    options = parser.parse_args()
    table = Table("case", "result", "CPU seconds")
    for case in options.cases:
        result, seconds = search(case, options.seed, options.python)
        table.add_row(case, result, f"{seconds:.0f}")


if __name__ == "__main__":
    main()
