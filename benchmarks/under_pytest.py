"""Compare the cost of a schedule under pytest with its cost under `killpoint explore`.

    python benchmarks/under_pytest.py [--rounds 3]

Both commands run as processes, with the same seed and so the same schedules.  The CPU time of a short run is subtracted from that of a long
one, which removes startup and calibration.  The table has the median of the rounds.
"""

from __future__ import annotations

import argparse
import resource
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from rich.console import Console
from rich.table import Table

SHORT = 5
SERVER = """
from killpoint import Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register

async def server(host):
    written = [None]
    while True:
        message = await host.receive()
        if message.body not in written:
            written.append(message.body)
        message.reply(written[-1])

class Base(Scenario):
    hosts = {"db": server}
    tolerates = 1
    faults = faults.pauses()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("db", value, timeout=1.0)

    @operation()
    async def read(self, client):
        return await client.request("db", None, timeout=1.0)
"""
SCENARIOS = {
    "one server": (SERVER, 1000),
    "civictrust": ("from killpoint.model.civictrust.scenario import CivicTrust as Base", 100),
}
"""The source that defines the scenario `Base`, and the number of schedules of the long run."""

TEST = """
from killpoint import machine

class Measured(Base):
    pass

TestMeasured = machine(Measured).TestCase
"""


def cpu_seconds(folder: str, *arguments: str) -> float:
    """Run a Python module, and return the CPU time of its process."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, "-m", *arguments], cwd=folder, capture_output=True, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def per_schedule(folder: str, schedules: int, *command: str) -> float:
    """Return the milliseconds that each further schedule costs.  The command ends with the option that takes their number."""
    long, short = (cpu_seconds(folder, *command, str(count)) for count in (schedules, SHORT))
    return 1000 * (long - short) / (schedules - SHORT)


def main() -> None:
    """Measure, and print the table."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    table = Table("scenario", "explore, ms", "pytest, ms", "ratio")
    for label, (source, schedules) in SCENARIOS.items():
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "test_measured.py").write_text(source + TEST, encoding="utf-8")
            explore = ("killpoint", "explore", "test_measured.py:Measured", "--seed", "1", "--jobs", "1", "--examples")
            pytest = ("pytest", "--killpoint-seed=1", "--killpoint-examples")
            pairs = [(per_schedule(folder, schedules, *explore), per_schedule(folder, schedules, *pytest)) for _ in range(rounds)]
        ratio = statistics.median(second / first for first, second in pairs)
        table.add_row(label, *(f"{statistics.median(column):.2f}" for column in zip(*pairs, strict=True)), f"{ratio:.2f}")
    Console(width=120).print(table)


if __name__ == "__main__":
    main()
