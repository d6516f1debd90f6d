"""Measure the speed of exploration on one core, and the speedup from a second worker.

    python -m benchmarks.exploring.throughput [--rounds 5] [CASE ...]

- one-core: schedules per CPU second, for one server, three clients and 100 request-response operations.  The table shows the median
  and the fastest of many short rounds.
- two-workers: the speedup of two workers over one, on the same batches of CivicTrust schedules.  The speedup of an empty loop shows the
  limit of the machine, which is below 2 on shared cores.
"""

import statistics
import time
from collections.abc import Callable
from concurrent.futures import Executor, ProcessPoolExecutor, wait
from multiprocessing import get_context

from benchmarks.support.command import Parser, Table
from killpoint import Call, Client, Host, Scenario, Schedule, operation, unique
from killpoint.explore.campaign.remote import Campaign, run_for_parent
from killpoint.explore.campaign.tasks import Task
from killpoint.properties import Complete, Linearizable, Register
from killpoint.properties._support.gc_control import gc_frozen
from killpoint.sim.session import run

OPERATIONS = 100
SCHEDULES = 100
SHORT = 4
"""The number of single-core rounds for each round of the speedup measurement."""
BATCHES, BATCH = 24, 2


async def server(host: Host) -> None:
    """Serve one register."""
    value = None
    while True:
        message = await host.receive()
        match message.body:
            case ("write", new):
                value = new
                message.reply("ok")
            case "read":
                message.reply(value)


class OneServer(Scenario):
    """One server, and clients that write and read its register."""

    hosts = {"db": server}  # noqa: RUF012  # read only
    clients = 3
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> object:
        """Write a value."""
        return await client.request("db", ("write", value), timeout=1.0)

    @operation()
    async def read(self, client: Client) -> object:
        """Read the value."""
        return await client.request("db", "read", timeout=1.0)


def calls() -> tuple[Call, ...]:
    """Return `OPERATIONS` alternating reads and writes, from each client in turn."""
    kinds = [("write", {"value": number + 1}) if number % 2 else ("read", {}) for number in range(OPERATIONS)]
    return tuple(Call(0.02 * number, f"c{1 + number % 3}", *kind) for number, kind in enumerate(kinds))


def measure_rates(rounds: int) -> list[float]:
    """Return the schedules per CPU second of each round."""
    schedules = [Schedule(OneServer.label(), seed, calls()) for seed in range(SCHEDULES)]
    rates = []
    with gc_frozen():
        for _ in range(rounds * SHORT):
            began = time.process_time()
            for schedule in schedules:
                if sum(type(event) is Complete for event in run(schedule, OneServer).history) != OPERATIONS:
                    raise SystemExit("an operation did not complete")
            rates.append(SCHEDULES / (time.process_time() - began))
    return rates


def explore_batch(first: int) -> None:
    """Run one batch of schedules."""
    for number in range(first, first + BATCH):
        run_for_parent(Campaign("civictrust", 1), [Task(number)])


def spin(_: int) -> None:
    """Run an empty loop, which needs almost no memory bandwidth."""
    for _ in range(2_500_000):
        pass


def measure_speedup(executor: Executor, work: Callable[[int], None], rounds: int) -> float:
    """Return the median speedup of two workers.  Each round measures one worker before and after the two, to cancel drift."""
    ratios = []
    for number in range(rounds):
        batches = [(number * BATCHES + place) * BATCH for place in range(BATCHES)]
        seconds = []
        for at_once in (False, True, False):
            began = time.perf_counter()
            if at_once:
                wait([executor.submit(work, first) for first in batches])
            else:
                for first in batches:
                    executor.submit(work, first).result()
            seconds.append(time.perf_counter() - began)
        ratios.append((seconds[0] + seconds[2]) / 2 / seconds[1])
    return statistics.median(ratios)


def main() -> None:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_cases(["one-core", "two-workers"])
    options = parser.parse_args()
    table = Table("measure", "result")
    if "one-core" in options.cases:
        rates = measure_rates(options.rounds)
        rate = statistics.median(rates)
        table.add_row("one server, 100 operations", f"{rate:.0f} schedules per CPU second (fastest round: {max(rates):.0f})")
    if "two-workers" in options.cases:
        with ProcessPoolExecutor(2, get_context("spawn")) as pool:
            wait([pool.submit(explore_batch, number) for number in (0, BATCH)])  # warm up imports and calibration
            two, machine = (measure_speedup(pool, work, options.rounds) for work in (explore_batch, spin))
        table.add_row("speedup of two workers", f"{two:.2f} (empty loop: {machine:.2f})")


if __name__ == "__main__":
    main()
