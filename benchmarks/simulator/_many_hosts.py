"""The case of `costs.py` that compares a run with one that has ten times the hosts."""

import time

from benchmarks.simulator._small_runs import Figures
from killpoint import Client, Cluster, Host, Scenario, faults, operation

RUNS = {"one call": (200, []), "one partition, ten times": (60, ["n1"] * 10), "ten partitions": (60, [f"n{n}" for n in range(1, 11)])}
"""The hosts of the smaller run, and the targets of its partitions into halves."""


async def answer(host: Host) -> None:
    """Reply to each request."""
    while True:
        (await host.receive()).reply(None)


class Idle(Scenario):
    """Hosts that only answer."""

    hosts = dict.fromkeys(["n1", "n2", "n3"], answer)
    faults = faults.partitions()

    @operation()
    async def ask(self, client: Client) -> None:
        """Ask the first host."""
        await client.request("n1", None, timeout=1.0)


def time_run(hosts: int, targets: list[str]) -> float:
    """Return the CPU seconds of a run with one call and these partitions."""
    began = time.process_time()
    with Cluster(Idle.sized(hosts=hosts)) as cluster:
        cluster.call("ask")
        for target in targets:
            cluster.partition(target, shape="halves")
            cluster.heal()
    return time.process_time() - began


def measure_hosts() -> Figures:
    """Yield the cost of each kind of run at two sizes, and their ratio."""
    time_run(5, ["n1"])  # imports
    for name, (hosts, targets) in RUNS.items():
        small, large = time_run(hosts, targets), time_run(10 * hosts, targets)
        yield f"{name}, {10 * hosts} hosts", large, "s"
        yield f"{name}, against {hosts} hosts", large / small, "times"
