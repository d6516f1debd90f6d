"""How fast exploring is: a small scenario on one core, and two workers beside one.

    python benchmarks/exploring.py [--rounds 5]

- **Schedules a second of CPU** of one server, three clients and 100 operations, each a request and its answer.  The median of many short
  rounds counts; the fastest is shown beside it.
- **Two workers beside one**: in each round the same batches of CivicTrust's schedules are run one after the other, and two at a time.  So
  are loops that only count, which shows what the machine has to give: cores that are shared give less than twice as much.

Returns 1 if something wanted is missed.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import Executor, wait

from rich.console import Console
from rich.table import Table

from killpoint import Call, Client, Host, Scenario, Schedule, operation, unique
from killpoint.explore.campaign.batch import Campaign, run_for_parent
from killpoint.explore.campaign.executors import processes
from killpoint.properties import Complete, Linearizable, Register
from killpoint.properties._support.gc_control import settled
from killpoint.sim.session import run

OPERATIONS = 100
SCHEDULES = 100
SHORT = 4
"""Rounds of these schedules in each round of the others."""
BATCHES, BATCH = 24, 2


async def server(host: Host) -> None:
    """One register."""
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
    """Clients that write and read it."""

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
    """A hundred, in turn by each client."""
    kinds = [("write", {"value": number + 1}) if number % 2 else ("read", {}) for number in range(OPERATIONS)]
    return tuple(Call(0.02 * number, f"c{1 + number % 3}", *kind) for number, kind in enumerate(kinds))


def small(rounds: int) -> list[float]:
    """Schedules a second of CPU, in each round."""
    schedules = [Schedule(OneServer.label(), seed, calls()) for seed in range(SCHEDULES)]
    rates = []
    with settled():
        for _ in range(rounds * SHORT):
            began = time.process_time()
            for schedule in schedules:
                if sum(type(event) is Complete for event in run(schedule, OneServer).history) != OPERATIONS:
                    raise SystemExit("an operation was not carried out")
            rates.append(SCHEDULES / (time.process_time() - began))
    return rates


def explored(first: int) -> None:
    """A batch of schedules."""
    run_for_parent(Campaign("civictrust", 1), first, first + BATCH)


def counted(_: int) -> None:
    """Work without any memory to speak of."""
    for _ in range(2_500_000):
        pass


def gain(executor: Executor, work: Callable[[int], None], rounds: int) -> float:
    """How many times as fast two workers are as one: the median of rounds, in each of which one has its turn before and after two."""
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


def main() -> int:
    """Measure, and print the table."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    rates = small(options.rounds)
    rate = statistics.median(rates)
    with processes(2) as pool:
        wait([pool.executor.submit(explored, number) for number in (0, BATCH)])  # imports, and the first looks at the scenario
        two, machine = (gain(pool.executor, work, options.rounds) for work in (explored, counted))
    table = Table("what", "wanted", "measured", "met")
    found = f"{rate:.0f}; in the fastest round {max(rates):.0f}"
    table.add_row("one server, 100 operations", "200 schedules a second", found, "yes" if rate >= 200 else "no")
    found = f"{two:.2f}; loops that count {machine:.2f}"
    table.add_row("two workers beside one", "1.9 times as fast", found, "yes" if two >= 1.9 else "no")
    Console(width=120).print(table)
    return 0 if rate >= 200 and two >= 1.9 else 1


if __name__ == "__main__":
    sys.exit(main())
