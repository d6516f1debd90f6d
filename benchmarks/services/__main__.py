"""Search small broken services and their corrections with `killpoint explore`, and print a table.

    python benchmarks/services [--schedules N] [--seed N] [NAME ...]

Each other file in this folder has the scenarios `Broken` and `Corrected`. They use little more than the README teaches,
so the table shows what a new user would see. The exit code is 1 if a broken service passes without a warning that it is stuck, a
correction does not pass, or a search has no verdict.
"""

import argparse
import json
import resource
import subprocess
import sys
import tempfile
from pathlib import Path

FOLDER = Path(__file__).parent
SERVICES = sorted(path.stem for path in FOLDER.glob("[!_]*.py"))
VALID, INVALID, UNKNOWN = range(3)
EXPECTED_EXIT_CODES = {"Broken": {INVALID, UNKNOWN}, "Corrected": {VALID}}


def measure_cpu() -> float:
    """Return the CPU seconds of all child processes that have been waited for."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def explore(scenario: str, schedules: int, seed: int) -> subprocess.CompletedProcess[str]:
    """Search a scenario in a new process, and discard its failing schedule."""
    with tempfile.TemporaryDirectory() as out:
        options = [f"--examples={schedules}", f"--seed={seed}", f"--out={out}", "--jobs=1", "--json"]
        return subprocess.run(
            [sys.executable, "-m", "killpoint", "explore", scenario, *options], capture_output=True, text=True, check=False
        )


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


def warns_of_stall(search: subprocess.CompletedProcess[str]) -> bool:
    """Return True if a search passed, but warned that an operation did not recover."""
    if search.returncode != VALID:
        return False
    return any(doubt["code"] == "stuck-operation" for doubt in json.loads(search.stdout)["summary"]["doubts"])


def main() -> int:
    """Print one row for each scenario, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"services to search (default: {', '.join(SERVICES)})")
    parser.add_argument("--schedules", type=int, default=20, metavar="N", help="schedules for each scenario (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=0, metavar="N", help="seed of each search (default: %(default)s)")
    options = parser.parse_args()
    for name in options.names:
        if name not in SERVICES:
            parser.error(f"unknown service {name!r}; choose from {', '.join(SERVICES)}")
    if options.schedules < 1:
        parser.error("--schedules must be at least 1")

    print("| service | scenario | exit code | CPU seconds | failed property or doubts |")
    print("| --- | --- | --- | --- | --- |")
    exit_code = 0
    for name in options.names or SERVICES:
        for scenario, expected in EXPECTED_EXIT_CODES.items():
            before = measure_cpu()
            search = explore(f"{FOLDER / name}.py:{scenario}", options.schedules, options.seed)
            seconds = measure_cpu() - before
            print(f"| {name} | {scenario} | {search.returncode} | {seconds:.1f} | {describe(search)} |", flush=True)
            if scenario == "Broken" and warns_of_stall(search):
                continue
            if search.returncode not in expected:
                exit_code = 1
    return exit_code


if __name__ == "__main__":
    sys.exit(main())
