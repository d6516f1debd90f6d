"""Measure how many documents a simulated CivicTrust cluster issues per CPU second, with every property checked.

    python -m benchmarks.bundled.civictrust [--documents 3000] [--clients 64]

The cluster has three nodes and the transparency log.  Each client issues a document every 10 ms, which is about one round trip.
"""

from benchmarks.support.command import Parser
from benchmarks.support.timing import measure_cpu
from killpoint import Call, Schedule
from killpoint.explore.catalog import find_scenario
from killpoint.properties import Status
from killpoint.sim.session import run


def main() -> None:
    """Run the schedule and print the rate."""
    parser = Parser(__doc__)
    parser.add_argument("--documents", type=int, default=3000)
    parser.add_argument("--clients", type=int, default=64)
    options = parser.parse_args()
    scenario = find_scenario("civictrust").sized(clients=options.clients)
    names = scenario.client_names()
    calls = tuple(
        Call(0.5 + number * 0.01 / len(names), names[number % len(names)], "issue", {"document": number + 1, "issuer": "court"})
        for number in range(options.documents)
    )
    schedule = Schedule("civictrust", 1, calls, settings={"clients": options.clients})
    run(schedule.replace(actions=calls[:100]), scenario)  # warm up lazy imports
    seconds, record = measure_cpu(lambda: run(schedule, scenario))
    issued = sum(operation.ok for operation in record.history.operations if operation.function == "issue")
    assert record.status is not Status.INVALID, record.failure
    speed = issued / seconds
    print(f"{issued:,} documents in {seconds:.2f} s of CPU: {speed:,.0f} a second")


if __name__ == "__main__":
    main()
