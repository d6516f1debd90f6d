"""Measure the schedules per CPU second of examples/redis_job_queue.py, in this checkout and in others.

    python benchmarks/job_queue.py [CHECKOUT ...] [--examples 30] [--rounds 1]

Each checkout runs `killpoint explore` with its own simulator and its own example.  The CPU time is that of the whole command, including its
start and the Redis servers.  Checkouts may generate schedules of different lengths, so the table also shows operations per CPU second.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console
from rich.table import Table

ROOT = Path(__file__).resolve().parents[1]
SCENARIO = "examples/redis_job_queue.py:JobQueue"


@dataclass
class Totals:
    """The sums of one checkout over all rounds."""

    schedules: int = 0
    operations: int = 0
    cpu_seconds: float = 0.0


def read_cpu_seconds() -> float:
    """Return the CPU time of all child processes that have ended, and of their children."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def explore(checkout: Path, examples: int, seed: int, totals: Totals) -> None:
    """Explore the example in `checkout`, and add the result to `totals`."""
    began = read_cpu_seconds()
    with tempfile.TemporaryDirectory() as out:
        command = [
            sys.executable,
            "-m",
            "killpoint",
            "explore",
            SCENARIO,
            f"--examples={examples}",
            f"--seed={seed}",
            f"--out={out}",
            "--json",
            "--jobs=1",
        ]
        environment = {**os.environ, "PYTHONPATH": str(checkout)}
        done = subprocess.run(command, cwd=checkout, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"the example in {checkout} did not pass:\n{done.stdout}{done.stderr}")
    totals.cpu_seconds += read_cpu_seconds() - began
    result = json.loads(done.stdout)
    totals.schedules += result["next"]
    totals.operations += sum(sum(outcomes.values()) for outcomes in result["summary"]["operations"].values())


def main() -> None:
    """Print one row for each checkout."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkouts", nargs="*", type=Path, metavar="CHECKOUT", help="another checkout of Killpoint to compare with")
    parser.add_argument("--examples", type=int, default=30, help="schedules in each round")
    parser.add_argument("--rounds", type=int, default=1, help="rounds, each with another seed")
    arguments = parser.parse_args()
    results = {checkout.resolve(): Totals() for checkout in (ROOT, *arguments.checkouts)}
    for seed in range(arguments.rounds):
        for checkout, totals in results.items():
            explore(checkout, arguments.examples, seed, totals)
    table = Table("checkout", "schedules", "CPU seconds", "schedules per CPU second", "operations per CPU second")
    for checkout, totals in results.items():
        rates = (totals.schedules / totals.cpu_seconds, totals.operations / totals.cpu_seconds)
        table.add_row(checkout.name, str(totals.schedules), f"{totals.cpu_seconds:.1f}", f"{rates[0]:.2f}", f"{rates[1]:.0f}")
    Console().print(table)


if __name__ == "__main__":
    main()
