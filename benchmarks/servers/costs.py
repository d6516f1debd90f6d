"""Measure the CPU time of real servers as hosts: a run's reset, a kill with its recovery, and a connection.

python -m benchmarks.servers.costs
"""

import socket

from benchmarks.support.command import Parser
from benchmarks.support.optional import has_server
from benchmarks.support.processes import read_total_cpu
from killpoint import Call, Inject, Scenario, Schedule, faults, operation, servers
from killpoint.sim.servers import ServerProgram
from killpoint.sim.servers.postgres_protocol import run_sql
from killpoint.sim.session import run

RUNS, ACTIONS = 10, 10


def measure_run(program: ServerProgram, actions: list[Call | Inject]) -> float:
    """Return the mean CPU milliseconds of a run, in the simulator and the server together."""

    class Measured(Scenario):
        hosts = {"db": program}  # noqa: RUF012
        clients = tolerates = 1
        calm = 0.1

        @operation()
        def connect(self, _client: object) -> None:
            """Connect, send one command and disconnect."""
            if program.wire_protocol == "postgres":
                run_sql("db", program.port, "SELECT * FROM item")
                return
            with socket.create_connection(("db", program.port)) as connection:
                connection.sendall(b"GET item\r\n")
                connection.recv(100)

    schedule = Schedule("measured", 0, tuple(actions))
    run(schedule, Measured)
    before = read_total_cpu()
    for _ in range(RUNS):
        run(schedule, Measured)
    return (read_total_cpu() - before) / RUNS * 1000


def main() -> None:
    """Print one line for each server."""
    Parser(__doc__).parse_args()
    times = [0.1 + 0.05 * number for number in range(ACTIONS)]
    for program in filter(has_server, [servers.postgres("CREATE TABLE item (n int)"), servers.redis()]):
        empty = measure_run(program, [])
        killed = measure_run(program, [Inject(at, faults.Kill(target="db", duration=0.01)) for at in times])
        connected = measure_run(program, [Call(at, "c1", "connect") for at in times])
        version = program.describe_version(program.find_executable())
        print(f"{version}: run {empty:.0f} ms, kill {(killed - empty) / ACTIONS:.0f} ms, connection {(connected - empty) / ACTIONS:.1f} ms")


if __name__ == "__main__":
    main()
