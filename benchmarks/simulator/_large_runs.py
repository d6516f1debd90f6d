"""The cases of `costs.py` that matter in large runs: events among 5 to 100 nodes, clock readings, and the check of large messages."""

import asyncio
import socket
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from itertools import cycle

import msgspec
import trio

from benchmarks.simulator._small_runs import SAMPLES, Figures, raft
from killpoint import Host
from killpoint.sim.noise import NoiseSource
from killpoint.sim.recording import payload
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World

SIZES = (5, 20, 50, 100)
EVENTS, READINGS, ITEMS = 1000, 2000, 3000
"""The size of one sample of each case."""
INTERVAL = 0.05
"""The seconds between two messages of a node."""
PORT = 7000


def time_call(call: Callable[..., object], *arguments: object) -> float:
    """Return the CPU seconds of one call."""
    began = time.thread_time()
    call(*arguments)
    return time.thread_time() - began


async def gossip(host: Host) -> None:
    """Send the time to each peer in turn."""
    for peer in cycle(host.random.sample(host.peers, len(host.peers))):
        host.send(peer, ("alive", time.time()))
        with trio.move_on_after(INTERVAL):
            while True:
                await host.receive()


def gossip_over_udp(host: Host) -> None:
    """Send a datagram to each peer in turn, by name, from a blocking socket."""
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.bind(("", PORT))
        number = int(host.name.removeprefix("n"))
        for peer in cycle(host.peers[number:] + host.peers[:number]):  # so that each node gets one datagram per turn
            time.sleep(INTERVAL)
            sock.sendto(b"alive", (peer, PORT))
            sock.recv(100)


def broadcast_over_tcp(host: Host) -> None:
    """Keep an asyncio connection from the first node to each other one, which echoes its heartbeats."""

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(100):
            writer.write(data)

    async def beat(peer: str) -> None:
        reader, writer = await asyncio.open_connection(peer, PORT)
        while True:
            writer.write(b"alive")
            await reader.read(100)
            await asyncio.sleep(INTERVAL)

    async def main() -> None:
        server = await asyncio.start_server(echo, "", PORT)
        await asyncio.sleep(INTERVAL)
        if host.name == "n0":
            await asyncio.gather(*map(beat, host.peers))
        await server.serve_forever()

    asyncio.run(main())


def time_event(world: World) -> float:
    """Return the CPU seconds per event, over the next `EVENTS` or more.  Whole intervals keep the mix of events equal."""
    first, spent = world.event_log.index, 0.0
    with world.drive:
        while world.event_log.index - first < EVENTS:
            spent += time_call(world.advance, INTERVAL)
            assert all(machine.alive for machine in world.machines.values()), "a node has crashed"
    return spent / (world.event_log.index - first)


def measure_nodes() -> Figures:
    """Yield the cost of an event for each program and size.  The sizes take turns, because the machine's speed drifts."""
    for program in (raft, gossip, gossip_over_udp, broadcast_over_tcp):
        worlds = [World({f"n{number}": program for number in range(size)}, noise=NoiseSource(1, Noise(latency=0.5))) for size in SIZES]
        for world in worlds:
            world.boot()
            world.advance(1.0)
        for world in worlds * SAMPLES:
            yield f"{program.__name__}, {len(world.system)} nodes", time_event(world) * 1e6, "µs"
        for world in worlds:
            world.tear_down()


async def read_in_task(read: Callable[[], object], _host: Host) -> None:
    """Read a clock `READINGS` times each second, under trio."""
    while True:
        for _ in range(READINGS):
            read()
        await trio.sleep(1)


def read_in_thread(read: Callable[[], object], _host: Host) -> None:
    """Read a clock `READINGS` times each second, in a simulated thread."""
    while True:
        for _ in range(READINGS):
            read()
        time.sleep(1)


def measure_clocks() -> Figures:
    """Yield the cost of a reading for each clock and engine."""
    clocks = {"time": time.time, "time_ns": time.time_ns, "monotonic": time.monotonic, "datetime.now": lambda: datetime.now(UTC)}
    for name, read in clocks.items():
        for engine, program in (("trio", read_in_task), ("threads", read_in_thread)):
            world = World({"a": partial(program, read)})
            world.boot()
            with world.drive:
                world.advance(0.5)
                spent = min(time_call(world.advance, 1.0) for _ in range(SAMPLES))
            world.tear_down()
            yield f"{name}, {engine}", spent / READINGS * 1e6, "µs"


@dataclass(frozen=True)
class Entry:
    """An entry of a replicated log."""

    term: int
    command: object


def measure_messages() -> Figures:
    """Yield the cost of checking a message of `ITEMS` items, without that of encoding it."""
    pack = msgspec.msgpack.Encoder(order="deterministic").encode
    shapes: dict[str, Callable[[int], object]] = {
        "integers": int,
        "strings": str,
        "triples": lambda number: (number, "put", str(number)),
        "nested": lambda number: (number, ("put", str(number), number)),
        "dataclasses": lambda number: Entry(number, ("put", str(number))),
    }
    for name, create in shapes.items():
        fresh = [tuple(map(create, range(start, start + ITEMS))) for start in range(SAMPLES)]
        grown = [fresh[0][: ITEMS - missing] for missing in range(SAMPLES, 0, -1)]
        for how, bodies in (("grown", grown), ("resent", [fresh[0]] * SAMPLES), ("fresh", fresh[1:])):
            samples = [(time_call(pack, body), time_call(payload.encode_immutable, body), time_call(pack, body)) for body in bodies]
            yield f"{name}, {how}", statistics.median(whole - packing for _warming, whole, packing in samples) * 1e6, "µs"
