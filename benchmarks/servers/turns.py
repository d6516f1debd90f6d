"""Measure the CPU time of one turn of a process host, in the simulator alone and with the host's processes.

    python -m benchmarks.servers.turns
    taskset -c 0 python -m benchmarks.servers.turns --against ../other-checkout

The host has 30 threads.  In `sleeps`, five of them sleep for a few milliseconds at a time and the others wait for good.  In `echoes`, one
thread also exchanges messages with a second host.  With `--against`, the checkouts alternate.  The table gives the medians, and whether
the digests are equal.  On a busy machine, use one core: wake-ups between cores vary more than the checkouts do.
"""

import json
import statistics
import subprocess
import sys
import time
from pathlib import Path

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table, parse_count
from benchmarks.support.processes import read_total_cpu
from killpoint import Scenario, Schedule, app
from killpoint.sim.session import Session

SECONDS = {"sleeps": 6, "echoes": 3}
"""The virtual time that each case measures."""

PROGRAM = """
import socket, sys, threading, time

def sleep(seconds):
    while True:
        time.sleep(seconds)

for number in range(29):
    function = sleep if number < 5 else threading.Event().wait
    threading.Thread(target=function, args=[0.003 + number / 7000 if number < 5 else None]).start()
if sys.argv[1] == "echoes" and socket.gethostname() == "a":
    peer, _ = socket.create_server(("", 7)).accept()
elif sys.argv[1] == "echoes":
    time.sleep(0.1)
    peer = socket.create_connection(("a", 7))
    peer.sendall(b"ping")
while sys.argv[1] == "echoes":
    peer.sendall(peer.recv(100))
"""


def measure(case: str) -> tuple[float, float, str]:
    """Return the CPU microseconds of a batch of turns in the simulator and in total, and the digest."""

    class Measured(Scenario):
        hosts = dict.fromkeys("ab", app("python", args=["-c", PROGRAM, case], process=True, preload=False))

    session = Session.under(Schedule("measured", 0, ()), Measured)
    world = session.world
    try:
        world.advance(1)

        def count_batches() -> int:
            return world.slices - sum(machine.slices for machine in world.machines.values())

        batches, total, own = count_batches(), read_total_cpu(), time.process_time()
        world.advance(SECONDS[case])
        own, total, batches = time.process_time() - own, read_total_cpu() - total, count_batches() - batches
        return own / batches * 1e6, total / batches * 1e6, world.event_log.digest.hexdigest()
    finally:
        session.close()


def measure_in(checkout: Path) -> dict[str, tuple[float, float, str]]:
    """Measure all cases with the Killpoint of a checkout, which need not have this file."""
    code = f"import sys, killpoint; sys.path.insert(0, {str(ROOT)!r}); from {__spec__.name} import print_cases; print_cases()"
    return json.loads(subprocess.check_output([sys.executable, "-c", code], cwd=checkout))  # `-c` imports from the working directory first


def print_cases() -> None:
    """Print the measurements of this process as JSON."""
    print(json.dumps({case: measure(case) for case in SECONDS}))


def main() -> None:
    """Print one row for each case and checkout."""
    parser = Parser(__doc__)
    parser.add_argument("--against", type=Path, metavar="CHECKOUT", help="another checkout of Killpoint")
    parser.add_argument("--repeats", type=parse_count, default=3, help="the measurements of each checkout (default: 3)")
    options = parser.parse_args()
    checkouts = [ROOT, options.against.resolve()] if options.against else [ROOT]
    rounds = [[measure_in(checkout) for checkout in checkouts] for _ in range(options.repeats)]
    table = Table("case", "checkout", "simulator, µs", "total, µs", "digests")
    for case in SECONDS:
        for place, checkout in enumerate(checkouts):
            own, total, digests = zip(*(found[place][case] for found in rounds), strict=True)
            is_equal = set(digests) == {rounds[0][0][case][2]}
            table.add_row(
                case, checkout.name, round(statistics.median(own)), round(statistics.median(total)), "equal" if is_equal else "DIFFER"
            )


if __name__ == "__main__":
    main()
