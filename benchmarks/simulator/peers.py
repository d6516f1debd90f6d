"""Compare the CPU time of Killpoint and the asyncio simulators seedloop, simloom and simloop on the same workloads.

    python -m venv peers && peers/bin/pip install . seedloop simloom simloop
    peers/bin/python -m benchmarks.simulator.peers [--peer seedloop] [CASE ...]

Each workload is written once for trio and once for asyncio.  The simulators alternate in one process, so that the ratios hold on a machine
whose speed drifts.  All figures are medians.

- echo: one server and four clients, each with 3,000 round trips of 8 bytes over TCP, at a latency of 1 to 10 ms
- asyncio echo, blocking echo: the same with Killpoint running asyncio, or threads with blocking sockets
- connections: four asyncio clients, each with 300 calls on a new connection and with a timeout; the server restarts every second
- messages: the same with Killpoint's host messages, while simloom and simloop use TCP
- heartbeats: three nodes that send each other a heartbeat every 50 ms for 300 virtual seconds

seedloop has no sockets, so it runs only the last two, with its own messages.  Their latency is fixed at 1 to 20 ms.
"""

import asyncio
import gc
import socket
import statistics
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from types import SimpleNamespace

import trio

from benchmarks.support.command import Parser, Table
from benchmarks.support.optional import has_packages
from benchmarks.support.timing import measure_cpu
from killpoint import Host
from killpoint.sim.noise import NoiseSource
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World

PEERS = ("simloop", "simloom", "seedloop")
ROUNDS = 5
CLIENTS, TRIPS, SIZE = 4, 3_000, 8
NODES, INTERVAL, SECONDS = ("n0", "n1", "n2"), 0.05, 300.0
CALLS, TIMEOUT, RESTARTS, UPTIME = 300, 0.2, 6, 1.0
LATENCY = (0.001, 0.010)
NOISE = Noise(latency=4.5)  # 1 ms, and on average 4.5 ms more


# -- Killpoint --------------------------------------------------------------------------------------


def _world(programs: dict[str, Callable[[Host], object]]) -> World:
    world = World(programs, noise=NoiseSource(1, NOISE))  # type: ignore[arg-type]
    world.boot()
    return world


def killpoint_echo() -> None:
    """Echo over TCP."""

    async def server(_host: Host) -> None:
        async def handle(stream: trio.SocketStream) -> None:
            while data := await stream.receive_some():
                await stream.send_all(data)

        await trio.serve_tcp(handle, 8000)

    async def client(host: Host) -> None:
        await trio.sleep(0.01)
        stream = await trio.open_tcp_stream("server", 8000)
        for _ in range(TRIPS):
            await stream.send_all(b"x" * SIZE)
            assert len(await stream.receive_some()) == SIZE
        host.observe(done=True)

    _run_echo(server, client)


def _run_echo(server: Callable[[Host], object], client: Callable[[Host], object]) -> None:
    world = _world({"server": server, **{f"c{number}": client for number in range(CLIENTS)}})
    world.advance(200.0)
    assert all(world.machines[f"c{number}"].observed.get("done") for number in range(CLIENTS))
    world.tear_down()


def killpoint_asyncio_echo() -> None:
    """Echo over TCP, with the same asyncio programs as the other simulators."""

    def client(host: Host) -> None:
        asyncio.run(_echo_client())
        host.observe(done=True)

    _run_echo(lambda _host: asyncio.run(_echo_server()), client)


def killpoint_blocking_echo() -> None:
    """Echo over TCP, with blocking sockets and a thread per connection."""

    def handle(connection: socket.socket) -> None:
        while data := connection.recv(64):
            connection.sendall(data)

    def server(_host: Host) -> None:
        listener = socket.create_server(("", 8000))
        while True:
            threading.Thread(target=handle, args=listener.accept()[:1]).start()

    def client(host: Host) -> None:
        time.sleep(0.01)
        with socket.create_connection(("server", 8000)) as connection:
            for _ in range(TRIPS):
                connection.sendall(b"x" * SIZE)
                assert len(connection.recv(64)) == SIZE
        host.observe(done=True)

    _run_echo(server, client)


def killpoint_connections() -> None:
    """Make each call on its own connection, while the server restarts."""

    def client(host: Host) -> None:
        asyncio.run(_call_client())
        host.observe(done=True)

    clients = [f"c{number}" for number in range(CLIENTS)]
    world = _world({"server": lambda _host: asyncio.run(_call_server()), **dict.fromkeys(clients, client)})
    with world.drive:
        for _ in range(RESTARTS):
            world.advance(UPTIME)
            world.kill(world.machines["server"])
            world.restart(world.machines["server"])
        world.advance(CALLS * TIMEOUT)
    assert all(world.machines[name].observed.get("done") for name in clients)
    world.tear_down()


def killpoint_messages() -> None:
    """Echo with host messages."""

    async def server(host: Host) -> None:
        while True:
            message = await host.receive()
            host.send(message.sender, message.body)

    async def client(host: Host) -> None:
        for _ in range(TRIPS):
            host.send("server", b"x" * SIZE)
            await host.receive()
        host.observe(done=True)

    _run_echo(server, client)


def killpoint_heartbeats() -> None:
    """Heartbeats."""

    async def node(host: Host) -> None:
        async def listen() -> None:
            while True:
                await host.receive()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(listen)
            while True:
                for peer in host.peers:
                    host.send(peer, b"x" * SIZE)
                await trio.sleep(INTERVAL)

    world = _world(dict.fromkeys(NODES, node))
    world.advance(SECONDS)
    assert world.network.delivered > SECONDS / INTERVAL * 5
    world.tear_down()


# -- asyncio ----------------------------------------------------------------------------------------


async def _echo_server() -> None:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(64):
            writer.write(data)

    server = await asyncio.start_server(handle, "server", 8000)
    async with server:
        await server.serve_forever()


async def _echo_client() -> None:
    await asyncio.sleep(0.01)
    reader, writer = await asyncio.open_connection("server", 8000)
    for _ in range(TRIPS):
        writer.write(b"x" * SIZE)
        assert len(await reader.read(64)) == SIZE
    writer.close()


async def _call_server() -> None:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, EOFError):
            writer.write(await reader.readexactly(SIZE))
            await writer.drain()

    server = await asyncio.start_server(handle, "server", 8000)
    await server.serve_forever()


async def _call_client() -> None:
    async def call() -> None:
        reader, writer = await asyncio.open_connection("server", 8000)
        try:
            writer.write(b"x" * SIZE)
            await reader.readexactly(SIZE)
        finally:
            writer.close()
            await writer.wait_closed()

    answered = 0
    for _ in range(CALLS):
        with suppress(OSError, EOFError):
            await asyncio.wait_for(call(), TIMEOUT)
            answered += 1
    assert answered > 0.9 * CALLS


async def _node(name: str) -> None:
    async def handle(reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
        while await reader.read(64):
            pass

    await asyncio.start_server(handle, name, 8000)
    await asyncio.sleep(0.05)
    writers = [(await asyncio.open_connection(peer, 8000))[1] for peer in NODES if peer != name]
    while True:
        for writer in writers:
            writer.write(b"x" * SIZE)
        await asyncio.sleep(INTERVAL)


def simloop_echo() -> None:
    """Echo over TCP."""
    import simloop  # noqa: PLC0415  # so that --help works without it

    @simloop.sim_test(seeds=1)
    async def run() -> None:
        net = asyncio.get_running_loop().net  # type: ignore[attr-defined]
        net.set_defaults(latency=LATENCY)
        net.host("server").create_task(_echo_server())
        await asyncio.gather(*[net.host(f"c{number}").create_task(_echo_client()) for number in range(CLIENTS)])

    run()


def simloop_connections() -> None:
    """Make each call on its own connection, while the server restarts."""
    import simloop  # noqa: PLC0415  # so that --help works without it

    @simloop.sim_test(seeds=1)
    async def run() -> None:
        net = asyncio.get_running_loop().net  # type: ignore[attr-defined]
        net.set_defaults(latency=LATENCY)
        net.host("server").create_task(_call_server())
        clients = [net.host(f"c{number}").create_task(_call_client()) for number in range(CLIENTS)]
        for _ in range(RESTARTS):
            await asyncio.sleep(UPTIME)
            net.crash("server")
            await asyncio.sleep(0.001)  # its tasks are cancelled, and must end first
            net.restart("server")
            net.host("server").create_task(_call_server())
        await asyncio.gather(*clients)

    run()


def simloop_heartbeats() -> None:
    """Heartbeats."""
    import simloop  # noqa: PLC0415  # so that --help works without it

    @simloop.sim_test(seeds=1)
    async def run() -> None:
        net = asyncio.get_running_loop().net  # type: ignore[attr-defined]
        net.set_defaults(latency=LATENCY)
        for name in NODES:
            net.host(name).create_task(_node(name))
        await asyncio.sleep(SECONDS)

    run()


def simloom_echo() -> None:
    """Echo over TCP."""
    import simloom  # noqa: PLC0415  # so that --help works without it

    async def run(world: simloom.World) -> None:
        world.net.set_latency(*LATENCY)
        world.host("server").spawn(_echo_server)
        await asyncio.gather(*[world.host(f"c{number}").spawn(_echo_client) for number in range(CLIENTS)])

    simloom.run(run, seed=1)


def simloom_heartbeats() -> None:
    """Heartbeats."""
    import simloom  # noqa: PLC0415  # so that --help works without it

    async def run(world: simloom.World) -> None:
        world.net.set_latency(*LATENCY)
        for name in NODES:
            world.host(name).spawn(lambda name=name: _node(name))
        await world.sleep(SECONDS)

    simloom.run(run, seed=1)


def seedloop_messages() -> None:
    """Echo with seedloop's messages."""
    import seedloop  # noqa: PLC0415  # so that --help works without it

    async def run(world: seedloop.World) -> None:
        server = world.net.bind(CLIENTS)

        async def serve() -> None:
            while True:
                await server.send(*await server.recv())

        async def call(client: seedloop.Endpoint) -> None:
            for _ in range(TRIPS):
                await client.send(server.address, b"x" * SIZE)
                await client.recv()

        world.start(SimpleNamespace(run=serve))
        await asyncio.gather(*[call(world.net.bind(number)) for number in range(CLIENTS)])

    seedloop.replay(run, seed=1)


def seedloop_heartbeats() -> None:
    """Heartbeats."""
    import seedloop  # noqa: PLC0415  # so that --help works without it

    delivered = 0

    def start_node(world: seedloop.World, address: int) -> None:
        endpoint = world.net.bind(address)
        peers = [peer for peer in range(len(NODES)) if peer != address]

        async def listen() -> None:
            nonlocal delivered
            while True:
                await endpoint.recv()
                delivered += 1

        async def beat() -> None:
            while True:
                for peer in peers:
                    await endpoint.send(peer, b"x" * SIZE)
                await asyncio.sleep(INTERVAL)

        world.start(SimpleNamespace(run=listen), SimpleNamespace(run=beat))

    async def run(world: seedloop.World) -> None:
        for address in range(len(NODES)):
            start_node(world, address)
        await asyncio.sleep(SECONDS)

    seedloop.replay(run, seed=1)
    assert delivered > SECONDS / INTERVAL * 5


# -- the table --------------------------------------------------------------------------------------

ECHOED, BEATS = CLIENTS * TRIPS * 2, int(SECONDS / INTERVAL) * len(NODES) * (len(NODES) - 1)
RUNS: dict[str, dict[str, Callable[[], None]]] = {
    "echo": {"killpoint": killpoint_echo, "simloop": simloop_echo, "simloom": simloom_echo},
    "asyncio echo": {"killpoint": killpoint_asyncio_echo, "simloop": simloop_echo},
    "blocking echo": {"killpoint": killpoint_blocking_echo, "simloop": simloop_echo},
    "connections": {"killpoint": killpoint_connections, "simloop": simloop_connections},
    "messages": {"killpoint": killpoint_messages, "simloop": simloop_echo, "simloom": simloom_echo, "seedloop": seedloop_messages},
    "heartbeats": {
        "killpoint": killpoint_heartbeats,
        "simloop": simloop_heartbeats,
        "simloom": simloom_heartbeats,
        "seedloop": seedloop_heartbeats,
    },
}


def main() -> None:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    parser.add_cases(RUNS)
    parser.add_argument("--peer", action="append", choices=PEERS, help="run only this peer; may be repeated (default: all installed)")
    options = parser.parse_args()
    simulators = ["killpoint", *filter(has_packages, options.peer or PEERS)]
    table = Table("workload", "simulator", "us per message", "times as long as Killpoint")
    for workload in options.cases:
        runs = {name: run for name, run in RUNS[workload].items() if name in simulators}
        times: dict[str, list[float]] = {name: [] for name in runs}
        for _ in range(ROUNDS):
            for name, run in runs.items():
                gc.collect()
                times[name].append(measure_cpu(run)[0])
        count = {"heartbeats": BEATS, "connections": CLIENTS * CALLS * 2}.get(workload, ECHOED)
        for name, seconds in times.items():
            ratio = statistics.median(other / own for other, own in zip(seconds, times["killpoint"], strict=True))
            said = "" if name == "killpoint" else f"{ratio:.2f}"
            table.add_row(workload, name, f"{statistics.median(seconds) / count * 1e6:.1f}", said)


if __name__ == "__main__":
    main()
