"""Measure the cost of the simulator, as multiples of a bare trio checkpoint.

    python benchmarks/simulator.py

Every figure is the median CPU time of several rounds.  Each round also measures the checkpoint, so that the ratios hold on a machine whose
speed drifts.
"""

from __future__ import annotations

import gc
import statistics
import time
from collections.abc import Callable

import trio
from rich.console import Console
from rich.table import Table
from usage import exit_on_help

from killpoint import Host
from killpoint.model.raft import RaftNode
from killpoint.sim.noise import NoiseSource
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World

ROUNDS = 7
EXPLORING = Noise(latency=1.0, loss=0.001, duplicate=0.001, reorder=0.01, tasks=0.05)


def checkpoint() -> float:
    """Return the CPU seconds per bare trio checkpoint."""

    async def main() -> float:
        began = time.process_time()
        for _ in range(40_000):
            await trio.lowlevel.checkpoint()
        return (time.process_time() - began) / 40_000

    return trio.run(main)


async def echo(host: Host) -> None:
    """Send everything back."""
    while True:
        message = await host.receive()
        host.send(message.sender, message.body)


async def starter(host: Host) -> None:
    """Send four messages, and then echo."""
    for number in range(4):
        host.send("a", ("ping", number))
    await echo(host)


def per_message(noise: Noise, *, trace: bool = False, digest: bool = True) -> float:
    """Return the CPU seconds per delivered message, for two hosts that keep four messages in flight."""
    world = World({"a": echo, "b": starter}, noise=NoiseSource(1, noise), trace=trace)
    if not digest:
        world.note = lambda _: None  # type: ignore[assignment]
    world.boot()
    began = time.process_time()
    world.advance(5.0 if noise else 2.5)
    spent = time.process_time() - began
    delivered = world.network.delivered
    world.tear_down()
    return spent / delivered


def per_sleep() -> float:
    """Return the CPU seconds per `trio.sleep` wake-up."""

    async def sleeper(_: Host) -> None:
        for _wake in range(100_000):
            await trio.sleep(0.001)

    world = World({"a": sleeper})
    world.boot()
    began = time.process_time()
    world.advance(10.0)
    spent = time.process_time() - began
    world.tear_down()
    return spent / 10_000


class Nothing:
    """A state machine that does nothing."""

    async def apply(self, index: int, command: object) -> None:
        """Ignore the command."""


async def raft(host: Host) -> None:
    """Run a Raft member without clients."""
    node = RaftNode(host, Nothing())
    await node.recover()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(node.run)
        while True:
            await node.handle(await host.receive())


def idle_raft(size: int) -> float:
    """Return the virtual seconds per CPU second of an idle Raft cluster with 50 ms heartbeats and random latency."""
    world = World({f"n{number}": raft for number in range(size)}, noise=NoiseSource(1, Noise(latency=0.5)))
    world.boot()
    world.advance(2.0)
    began = time.process_time()
    world.advance(30.0)
    spent = time.process_time() - began
    world.tear_down()
    return 30.0 / spent


def kill_and_restart() -> float:
    """Return the CPU seconds per kill and restart of a host with a few tasks, including teardown and garbage collection."""

    async def program(host: Host) -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(trio.sleep_forever)
            await echo(host)

    began = time.process_time()
    for _ in range(10):
        world = World({"a": program})
        world.boot()
        world.advance(0.001)
        for _ in range(50):
            world.kill(world.machines["a"])
            world.restart(world.machines["a"])
            world.advance(0.001)
        world.tear_down()
    gc.collect()
    return (time.process_time() - began) / 500


def ratio(measure: Callable[[], float]) -> tuple[float, float]:
    """Return the median cost of `measure`, as a multiple of a checkpoint and in microseconds."""
    multiples, absolute = [], []
    for _ in range(ROUNDS):
        unit = checkpoint()
        spent = measure()
        multiples.append(spent / unit)
        absolute.append(spent * 1e6)
    return statistics.median(multiples), statistics.median(absolute)


def main() -> None:
    """Measure and print."""
    table = Table("measure", "result", "")
    rows: list[tuple[str, Callable[[], float]]] = [
        ("message, noise 0, no digest", lambda: per_message(Noise(), digest=False)),
        ("message, as explore runs it", lambda: per_message(EXPLORING)),
        ("message, with the full trace", lambda: per_message(EXPLORING, trace=True)),
        ("trio.sleep wake-up", per_sleep),
    ]
    for name, measure in rows:
        multiple, microseconds = ratio(measure)
        table.add_row(name, f"{multiple:.2f} checkpoints", f"{microseconds:.1f} us")
    for size in (3, 5):
        speed = statistics.median(idle_raft(size) for _ in range(ROUNDS))
        table.add_row(f"{size} idle Raft nodes", f"{speed:.0f} virtual s per CPU s", "")
    spent = statistics.median(kill_and_restart() for _ in range(ROUNDS))
    table.add_row("kill and restart", f"{spent * 1e6:.0f} us", "")
    Console(width=110).print(table)


if __name__ == "__main__":
    exit_on_help(__doc__)
    main()
