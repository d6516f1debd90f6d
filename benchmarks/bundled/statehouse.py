"""Measure the throughput, startup time and simulation speed of Statehouse.

    python -m benchmarks.bundled.statehouse [--folder FOLDER] [--redis redis-server] [--seconds 2] [--only-commits]

- Durable commits of two records per second, compared with Redis with `appendfsync always`.  The servers alternate on loopback and on the
  same disk, with the same trio client program.  The ratio is the median of three rounds.
- The time from process start until the daemon listens, with 100,000 transactions since the last snapshot.  The slowest of three starts
  counts.
- Simulated transactions per CPU second, including 50 connected clients and the network, with and without threads for file writes.

The benchmark stops every server that it starts.
"""

import os
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, nullcontext
from itertools import count
from operator import truediv
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import trio

from benchmarks.support.command import Parser, Table
from benchmarks.support.optional import has_program, require_extra
from killpoint import Host
from killpoint.sim.world import World

with require_extra("statehouse"):
    from killpoint.model.statehouse.client import Statehouse
    from killpoint.model.statehouse.daemon import live
    from killpoint.model.statehouse.engine import Engine, Settings
    from killpoint.model.statehouse.records import Operation, Transaction
    from killpoint.model.statehouse.storage_log import EventLog

STATEHOUSED = [sys.executable, "-m", "killpoint.model.statehouse.daemon"]
ROUNDS = 3
EVENTS = 100_000
VALUE = {"fact": "x" * 100}
TEXT = b'{"fact":"%b"}' % (b"x" * 100)

Commit = Callable[[int], Awaitable[object]]
"""A function that commits a client's n-th transaction."""


# -- the servers --------------------------------------------------------------------------------------


def free_port() -> int:
    """Return an unused loopback port."""
    with socket.socket() as found:
        found.bind(("127.0.0.1", 0))
        return int(found.getsockname()[1])


@contextmanager
def running(command: list[str], **environment: str) -> Iterator[subprocess.Popen[str]]:
    """Run a server process inside the block."""
    pipes: dict[str, Any] = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, env={**os.environ, **environment}, **pipes) as server:
        try:
            yield server
        finally:
            server.terminate()
            server.communicate()


def create_store(folder: Path) -> None:
    """Create an empty Statehouse store."""
    subprocess.run([*STATEHOUSED, "--init"], env={**os.environ, "STATEHOUSE_DATA_DIR": str(folder)}, capture_output=True, check=True)


@contextmanager
def statehoused(folder: Path) -> Iterator[int]:
    """Run the Statehouse daemon inside the block, and yield its port."""
    port = free_port()
    with running(STATEHOUSED, STATEHOUSE_DATA_DIR=str(folder), STATEHOUSE_LISTEN_ADDR=f"127.0.0.1:{port}") as server:
        assert server.stderr is not None
        said: list[str] = []
        while "listening" not in "".join(said[-1:]):
            said.append(server.stderr.readline())
            if not said[-1]:
                raise SystemExit(f"the daemon did not start: {''.join(said)}")
        yield port


@contextmanager
def redis(program: str, folder: Path) -> Iterator[int]:
    """Run a Redis server that syncs every commit inside the block, and yield its port."""
    folder.mkdir()
    port = free_port()
    options = {"port": str(port), "bind": "127.0.0.1", "dir": str(folder), "save": "", "appendonly": "yes", "appendfsync": "always"}
    with running([program, *(part for name, value in options.items() for part in (f"--{name}", value))]) as server:
        while True:
            try:
                socket.create_connection(("127.0.0.1", port)).close()
            except ConnectionRefusedError:
                if server.poll() is not None:
                    raise SystemExit(f"{program} did not start") from None
                time.sleep(0.05)
            else:
                break
        yield port


# -- their clients ------------------------------------------------------------------------------------


async def of_statehouse(port: int, name: str, use: Callable[[Commit], Awaitable[None]]) -> None:
    """Connect to Statehouse, and call `use` with a commit function."""
    async with Statehouse(f"127.0.0.1:{port}") as client:

        async def commit(number: int) -> None:
            transaction = client.begin_transaction(staged=False)
            await transaction.write(name, f"left-{number % 100}", VALUE)
            await transaction.write(name, f"right-{number % 100}", VALUE)
            await transaction.commit()

        await use(commit)


async def of_redis(port: int, name: str, use: Callable[[Commit], Awaitable[None]]) -> None:
    """Connect to Redis, and call `use` with a commit function."""
    stream = await trio.open_tcp_stream("127.0.0.1", port)

    def words(*parts: bytes) -> bytes:
        return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)

    async def commit(number: int) -> None:
        keys = (f"{name}:{side}-{number % 100}".encode() for side in ("left", "right"))
        await stream.send_all(words(b"MULTI") + b"".join(words(b"SET", key, TEXT) for key in keys) + words(b"EXEC"))
        answer = b""
        while not answer.endswith(b"*2\r\n+OK\r\n+OK\r\n"):
            if not (more := await stream.receive_some()) or b"-" in more:
                raise SystemExit(f"Redis refuses a commit: {answer + more!r}")
            answer += more

    async with stream:
        await use(commit)


def commits(client: Callable[..., Awaitable[None]], port: int, clients: int, seconds: float) -> float:
    """Return the commits per second of `clients` concurrent clients."""
    done = 0

    async def use(commit: Commit) -> None:
        nonlocal done
        for number in count():
            await commit(number)
            done += 1

    async def main() -> float:
        nonlocal done
        with trio.move_on_after(seconds + 0.3):
            async with trio.open_nursery() as nursery:
                for number in range(clients):
                    nursery.start_soon(client, port, f"client-{number}", use)
                await trio.sleep(0.3)  # let all clients connect
                done = 0
        return done / seconds

    return trio.run(main)


def measure_commits(program: str, folder: Path, seconds: float) -> Iterator[tuple[str, str]]:
    """Yield a row for each number of clients: the median commits per second, and Redis's median if `program` is installed."""
    ours: dict[int, list[float]] = {1: [], 50: []}
    theirs: dict[int, list[float]] = {1: [], 50: []}
    peer = redis(program, folder / "redis") if has_program(program, "redis-server") else nullcontext()
    create_store(folder / "statehouse")
    with statehoused(folder / "statehouse") as own, peer as other:
        for clients in [*ours] * ROUNDS:
            ours[clients].append(commits(of_statehouse, own, clients, seconds))
            if other is not None:
                theirs[clients].append(commits(of_redis, other, clients, seconds))
    for clients, rates in ours.items():
        result = f"{statistics.median(rates):,.0f} a second"
        if theirs[clients]:
            ratio = statistics.median(map(truediv, rates, theirs[clients], strict=False))
            result += f"; Redis {statistics.median(theirs[clients]):,.0f}; ratio {ratio:.2f}"
        who = "one client" if clients == 1 else f"{clients} clients"
        yield f"durable commits, {who}", result


# -- starting -----------------------------------------------------------------------------------------


class UnsyncedLog(EventLog):
    """An event log that syncs only when it is closed, for building a long log quickly."""

    def make_durable(self) -> None:
        """Skip the sync."""


def start(folder: Path) -> float:
    """Return the seconds until a daemon with `EVENTS` events to replay listens, as the slowest of three starts."""
    folder.mkdir()
    log = UnsyncedLog(folder)
    log.open(0)
    for number in range(1, EVENTS + 1):
        change = Operation("default", f"agent-{number % 100}", f"key-{number % 1000}", TEXT, (number - 1) // 1000 + 1)
        log.append([Transaction(number, f"transaction-{number}", (change,))])
    log.close()
    seconds = []
    for _ in range(ROUNDS):
        began = time.perf_counter()
        with statehoused(folder):
            seconds.append(time.perf_counter() - began)
    return max(seconds)


# -- the simulation -----------------------------------------------------------------------------------


class ThreadlessEngine(Engine):
    """An engine that writes files without threads, blocking the event loop."""

    async def run_blocking(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call the function directly."""
        return function(*arguments)


def simulated(engine: type[Engine], clients: int = 50, each: int = 60) -> float:
    """Return the simulated transactions per CPU second, measured after all clients have connected."""

    async def server(_: Host) -> None:
        await live(Settings(listen_addr="db:50051", data_dir="data"), log=lambda _: None, create=True, engine_type=engine)

    async def client(host: Host) -> None:
        async with Statehouse("db:50051") as statehouse:
            for number in range(-1, each):
                if number == 0:
                    await trio.sleep(1.0)
                transaction = statehouse.begin_transaction(staged=False)
                await transaction.write(host.name, f"left-{number}", VALUE)
                await transaction.write(host.name, f"right-{number}", VALUE)
                await transaction.commit()
        host.observe(done=True)

    names = [f"c{number}" for number in range(clients)]
    world = World({"db": server, **dict.fromkeys(names, client)}, seed=1)
    world.boot()
    world.advance(0.9)
    began = time.process_time()
    while not all(world.machines[name].observed.get("done") for name in names):
        world.advance(0.1)
    spent = time.process_time() - began
    world.tear_down()
    return clients * each / spent


def main() -> int:
    """Measure, and print the table."""
    parser = Parser(__doc__)
    parser.add_argument("--folder", type=Path, help="an existing folder on the disk to measure; nothing is left in it")
    parser.add_argument("--redis", default="redis-server", help="the name or path of the Redis executable")
    parser.add_argument("--seconds", type=float, default=2.0, help="the duration of each throughput measurement")
    parser.add_argument("--only-commits", action="store_true", help="measure only the durable commits")
    options = parser.parse_args()
    with TemporaryDirectory(dir=options.folder) as name:
        rows = list(measure_commits(options.redis, Path(name), options.seconds))
        if not options.only_commits:
            seconds = start(Path(name) / "long")
            rows.append((f"start with {EVENTS:,} events", f"{seconds:.2f} s"))
            for what, engine in (("simulated transactions", ThreadlessEngine), ("the same, with threads", Engine)):
                rate = statistics.median(simulated(engine) for _ in range(ROUNDS))
                rows.append((what, f"{rate:,.0f} per CPU second"))
    table = Table("measure", "result")
    for row in rows:
        table.add_row(*row)
    return 0


if __name__ == "__main__":
    sys.exit(main())
