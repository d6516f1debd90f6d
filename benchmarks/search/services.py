"""Search small broken services and their corrections with `killpoint explore`, and print a table.

    python -m benchmarks.search.services [--schedules N] [--seed N] [CASE ...]

Each file in `services/` has the scenarios `Broken` and `Corrected`. They use little more than the README teaches,
so the table shows what a new user would see. The exit code is 1 if a broken service passes, a correction does not pass,
or a search has no verdict.  Otherwise it is 2 if a package or a server is missing.
"""

import json
import subprocess
import sys
import tempfile

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.optional import INCOMPLETE, can_run
from benchmarks.support.processes import Timing, time_module

FOLDER = ROOT / "benchmarks" / "systems" / "services"
SERVICES = sorted(path.stem for path in FOLDER.glob("[!_]*.py"))
VALID, INVALID, UNKNOWN = range(3)
EXPECTED_EXIT_CODES = {"Broken": {INVALID, UNKNOWN}, "Corrected": {VALID}}


def is_installed(system: str) -> bool:
    """Return True if a service's packages and server are installed."""
    return can_run(f"{FOLDER / system}.py:Broken")


def explore(scenario: str, schedules: int, seed: int) -> Timing:
    """Search a scenario in a new process, and discard its failing schedule."""
    with tempfile.TemporaryDirectory() as out:
        options = [f"--examples={schedules}", f"--seed={seed}", f"--out={out}", "--jobs=1", "--json"]
        return time_module("killpoint", "explore", scenario, *options, folder=ROOT)


def describe(search: subprocess.CompletedProcess[str]) -> str:
    """Return the failed property, or else the doubts. Return the error output if the search has no verdict."""
    if search.returncode not in {VALID, INVALID, UNKNOWN}:
        return " ".join(search.stderr.split())
    result = json.loads(search.stdout)
    if failure := result["failure"]:
        return f"{failure['property']}: {failure['reason']}"
    summary = result["summary"]
    reasons = [f"{name}: {reason}." for name, reason in summary["reasons"].items()]
    return " ".join(reasons + summary["warnings"])


def main() -> int:
    """Print one row for each scenario, and return the exit code."""
    parser = Parser(__doc__)
    parser.add_cases(SERVICES)
    parser.add_argument("--schedules", type=parse_count, default=20, metavar="N", help="schedules for each scenario (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=0, metavar="N", help="seed of each search (default: %(default)s)")
    options = parser.parse_args()
    installed = list(filter(is_installed, options.cases))
    table = Table("service", "scenario", "exit code", "CPU seconds", "failed property or doubts")
    exit_code = 0 if installed == options.cases else INCOMPLETE
    for name in installed:
        for scenario, expected in EXPECTED_EXIT_CODES.items():
            search, _wall, seconds = explore(f"{FOLDER / name}.py:{scenario}", options.schedules, options.seed)
            table.add_row(name, scenario, search.returncode, f"{seconds:.1f}", describe(search))
            if search.returncode not in expected:
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
