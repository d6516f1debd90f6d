"""Measure how soon `killpoint explore` gives a result on the FastAPI example, and compare two checkouts.

    python benchmarks/first_result.py [--against OTHER_CHECKOUT] [--rounds 3] [--seed 0]

Each command runs as a process in a new folder, and the checkouts take turns.  The times include the start of Python, and the fresh process
that confirms a failure.  The table has the median of the rounds.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
TASKS = {"first result": 1, "bug found and shrunk": 100}
"""The value of `--examples` for each task."""


class Timing(NamedTuple):
    """The seconds that one command took, and its outcome."""

    wall: float
    cpu: float
    outcome: str


def read_children_cpu() -> float:
    """Return the CPU seconds of all child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def explore(checkout: Path, examples: int, seed: int) -> Timing:
    """Explore this checkout's example with the Killpoint of `checkout`."""
    command = [sys.executable, "-m", "killpoint", "explore", "scenario.py:Orders", "--json", f"--examples={examples}", f"--seed={seed}"]
    command.append("--jobs=1")
    environment = {**os.environ, "PYTHONPATH": str(checkout)}
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(ROOT / "examples" / "fastapi_orders", folder, dirs_exist_ok=True)
        wall, cpu = time.monotonic(), read_children_cpu()
        ended = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
        wall, cpu = time.monotonic() - wall, read_children_cpu() - cpu
    if not ended.stdout:
        sys.exit(f"killpoint of {checkout} printed no result:\n{ended.stderr}")
    result = json.loads(ended.stdout)
    failure = result["failure"]
    if failure is None:
        return Timing(wall, cpu, result["verdict"])
    return Timing(wall, cpu, f"schedule {failure['found_at']}, {failure['actions']} actions after {failure['shrinking_runs']} runs")


def main() -> None:
    """Run the rounds and print a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--against", type=Path, help="another checkout of Killpoint")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    checkouts = {"this": ROOT}
    if options.against is not None:
        checkouts["other"] = options.against.resolve()
    for path in checkouts.values():
        explore(path, 1, options.seed)  # fills the bytecode caches
    print("| task | checkout | wall s | CPU s | outcome |\n| --- | --- | ---: | ---: | --- |")
    for task, examples in TASKS.items():
        rounds = [{name: explore(path, examples, options.seed) for name, path in checkouts.items()} for _ in range(options.rounds)]
        wall = {name: statistics.median(timings[name].wall for timings in rounds) for name in checkouts}
        cpu = {name: statistics.median(timings[name].cpu for timings in rounds) for name in checkouts}
        for name in checkouts:
            print(f"| {task} | {name} | {wall[name]:.1f} | {cpu[name]:.1f} | {rounds[0][name].outcome} |")
        if "other" in checkouts:
            print(f"| {task} | other / this | {wall['other'] / wall['this']:.2f} | {cpu['other'] / cpu['this']:.2f} | |", flush=True)


if __name__ == "__main__":
    main()
