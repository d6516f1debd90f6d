"""Measure the README's example in a new environment, for this checkout and for others.

    python -m benchmarks.exploring.first_run [--against CHECKOUT]... [--rounds 3]

pip builds each checkout's wheel and installs it with its dependencies in an environment of its own, which needs a package index.  Each
round deletes the modules that pytest has cached there, and runs the example twice, each time in a new copy of `examples/`.

The time is the CPU time of all processes.  The checkouts alternate, and the table has the median of the rounds.
"""

import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import venv
from pathlib import Path

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.processes import read_children_cpu

ARGUMENTS = ("examples", "-k", "invariants", "--killpoint-seed=1")
SESSIONS = ("first", "second")

# Variables such as PYTHONPATH and PYTHONPYCACHEPREFIX would bring in other code or other caches.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST", "KILLPOINT"))}


def install(checkout: Path, home: Path) -> None:
    """Create an environment in `home` with the wheel of `checkout`."""
    venv.create(home, symlinks=True)
    command = [sys.executable, "-m", "pip", "--python", str(home / "bin" / "python"), "install", "--quiet", f"{checkout}[test]"]
    subprocess.run(command, env=ENVIRONMENT, check=True)


def time_example(checkout: Path, home: Path) -> float:
    """Return the CPU seconds of the example.  Exit unless it reports the shrunk and confirmed failure."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(checkout / "examples", Path(folder, "examples"), ignore=shutil.ignore_patterns("__pycache__"))
        before = read_children_cpu()
        done = subprocess.run(
            [home / "bin" / "pytest", *ARGUMENTS], cwd=folder, env=ENVIRONMENT, capture_output=True, text=True, check=False
        )
        seconds = read_children_cpu() - before
    if "actions to 3 (" not in done.stdout or "), confirmed in a fresh process" not in done.stdout:
        sys.exit(f"the example of {checkout} did not report the README's failure:\n{done.stdout}{done.stderr}")
    return seconds


def measure_round(checkout: Path, home: Path) -> dict[str, float]:
    """Return the CPU seconds of each session, starting from the environment as pip left it."""
    for cached in list(home.rglob("*-pytest-*.pyc")):
        cached.unlink()
    return {session: time_example(checkout, home) for session in SESSIONS}


def main() -> None:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    parser.add_argument("--against", type=Path, action="append", default=[], metavar="CHECKOUT", help="another checkout of Killpoint")
    parser.add_argument("--rounds", type=parse_count, default=3)
    options = parser.parse_args()
    checkouts = [ROOT, *(path.resolve() for path in options.against)]
    for checkout in checkouts:
        if not (checkout / "killpoint").is_dir():
            parser.error(f"{checkout} is not a checkout of Killpoint")
    with tempfile.TemporaryDirectory() as folder:
        homes = {checkout: Path(folder, str(number)) for number, checkout in enumerate(checkouts)}
        for checkout, home in homes.items():
            install(checkout, home)
        rounds = [{checkout: measure_round(checkout, home) for checkout, home in homes.items()} for _ in range(options.rounds)]
    table = Table("session", "checkout", "CPU seconds", "ratio to this checkout")
    for session in SESSIONS:
        medians = {checkout: statistics.median(each[checkout][session] for each in rounds) for checkout in homes}
        for checkout, median in medians.items():
            table.add_row(session, checkout.name, f"{median:.2f}", f"{median / medians[ROOT]:.2f}")


if __name__ == "__main__":
    main()
