"""The cases of `costs.py` with a few hosts: messages, sleeps, restarts, idle Raft, and the memory of a million messages."""

import gc
import time
from collections.abc import Callable, Iterator
from dataclasses import make_dataclass
from functools import partial

import trio

from benchmarks.support.processes import read_peak_megabytes
from killpoint import Host
from killpoint.model.raft import RaftNode
from killpoint.sim.noise import NoiseSource
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World

SAMPLES = 7
MESSAGES = 1_000_000
EXPLORING = Noise(latency=1.0, loss=0.001, duplicate=0.001, reorder=0.01, tasks=0.05)

Figures = Iterator[tuple[str, float, str]]
"""Samples, each with its label, value and unit.  A label may occur many times."""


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


async def starter(host: Host, body: object = None) -> None:
    """Send four messages, and then echo."""
    for number in range(4):
        host.send("a", body or ("ping", number))
    await echo(host)


def per_message(noise: Noise, *, trace: bool = False, digest: bool = True, body: object = None) -> float:
    """Return the CPU seconds per delivered message, for two hosts that keep four messages in flight."""
    world = World({"a": echo, "b": partial(starter, body=body)}, noise=NoiseSource(1, noise), trace=trace)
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


def measure_basics() -> Figures:
    """Yield the basic costs.  Each sample also measures the checkpoint, so that the ratios hold on a machine whose speed drifts."""
    measures: dict[str, Callable[[], float]] = {
        "message, noise 0, no digest": lambda: per_message(Noise(), digest=False),
        "message, as explore runs it": lambda: per_message(EXPLORING),
        "message, with the full trace": lambda: per_message(EXPLORING, trace=True),
        "trio.sleep wake-up": per_sleep,
    }
    for _ in range(SAMPLES):
        for label, measure in measures.items():
            unit, spent = checkpoint(), measure()
            yield label, spent / unit, "checkpoints"
            yield label, spent * 1e6, "µs"
        for size in (3, 5):
            yield f"{size} idle Raft nodes", idle_raft(size), "virtual s per CPU s"
        yield "kill and restart", kill_and_restart() * 1e6, "µs"


FIELDS = {"type": "append", **{f"field{number}": number for number in range(9)}}


def measure_tuples() -> Figures:
    """Yield the cost of a message that is a tuple."""
    for _ in range(SAMPLES):
        yield "2 items", per_message(EXPLORING) * 1e6, "µs"
        yield "10 items", per_message(EXPLORING, body=tuple(FIELDS.values())) * 1e6, "µs"


def measure_copies() -> Figures:
    """Yield the cost of a message that must be copied, as a multiple of that of a tuple of ten items."""
    bodies = {
        "dict of 10 fields": FIELDS,
        "the same with a list of 3 dicts": {**FIELDS, "entries": [{"term": 1, "command": "put"}] * 3},
        "dataclass of 10 fields": make_dataclass("Append", FIELDS)(**FIELDS),
    }
    for _ in range(SAMPLES):
        for label, body in bodies.items():
            yield label, per_message(EXPLORING, body=body) / per_message(EXPLORING, body=tuple(FIELDS.values())), "tuples"


def measure_memory(*, trace: bool) -> Figures:
    """Yield the peak memory of this process after two hosts have exchanged `MESSAGES` small messages."""

    async def talk(host: Host) -> None:
        for number in range(10):
            host.send("n2", ("message", number))
        await echo(host)

    world = World({"n1": talk, "n2": echo}, trace=trace)
    world.boot()
    while world.network.delivered < MESSAGES:
        world.advance(1.0)
    yield f"peak after {MESSAGES:,} messages", read_peak_megabytes(), "MB"
