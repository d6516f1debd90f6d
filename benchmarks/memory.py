"""Measure the memory of a run with a million messages, with and without the full trace.

    python benchmarks/memory.py

Two hosts exchange small messages until a million are delivered.  Each figure is the peak of a separate process.
"""

from __future__ import annotations

import resource
import subprocess
import sys

from rich.console import Console
from rich.table import Table
from usage import exit_on_help

from killpoint import Host
from killpoint.sim.world import World

MESSAGES = 1_000_000


async def talk(host: Host) -> None:
    """Echo every message.  Host n1 sends the first ten."""
    if host.name == "n1":
        for number in range(10):
            host.send("n2", ("message", number))
    while True:
        message = await host.receive()
        host.send(message.sender, message.body)


def peak(*, trace: bool) -> float:
    """Run the simulation, and return the peak memory in megabytes."""
    world = World({"n1": talk, "n2": talk}, trace=trace)
    world.boot()
    while world.network.delivered < MESSAGES:
        world.advance(1.0)
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def main() -> None:
    """Measure in fresh processes, and print the table."""
    if len(sys.argv) > 1:
        print(peak(trace=sys.argv[1] == "trace"))
        return
    table = Table("trace", "peak memory")
    for trace in (True, False):
        command = [sys.executable, __file__, "trace" if trace else "bare"]
        measured = float(subprocess.run(command, capture_output=True, text=True, check=True).stdout)
        table.add_row("full" if trace else "none", f"{measured:.0f} MB")
    Console().print(table)


if __name__ == "__main__":
    exit_on_help(__doc__)
    main()
