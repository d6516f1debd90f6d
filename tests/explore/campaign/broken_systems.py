"""Generate small broken systems and their corrections, with the variations that must not change a verdict."""

import re
from random import Random
from typing import NamedTuple


class Variation(NamedTuple):
    engine: str
    nodes: int
    idle_timeout: int | None
    has_handler: bool
    further_fault: str


def draw_variation(key):
    choose = Random(key).choice
    further = choose(["", " | faults.pauses()", " | faults.kills()"])
    return Variation(choose(["trio", "asyncio", "threads"]), choose([1, 3]), choose([None, 300]), choose([False, True]), further)


HEADER = """
import asyncio, signal, socket, socketserver, sys, threading, time
from contextlib import suppress
from types import SimpleNamespace

import pytest
import trio

from killpoint import Boundary, Failed, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Durable, NoDuplicates

TIMEOUTS = (TimeoutError, trio.TooSlowError)


def handle_signals():
    if HAS_HANDLER:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
"""

SERVER = """
async def serve(host):
    handle_signals()
    names = await host.disk.list()
    items = [] if BUG == "forgets" else [name for name in names if name != "lock"]
    assert BUG != "cannot-restart" or not items
    if BUG == "exits" and items:
        return
    is_locked = BUG == "stale-lock" and "lock" in names
    slots = 12
    while True:
        message = await host.receive()
        slots -= 1
        if BUG == "silent" or (BUG == "leaks-slots" and slots < 0):
            continue
        if message.body is None:
            message.reply(tuple(items))
        elif BUG == "refuses":
            message.reply(False)
        elif not is_locked:
            if BUG == "early-reply":
                message.reply(True)
            try:
                await host.disk.write("lock", b"1")
                await host.disk.write(message.body, b"1")
                await host.disk.fsync(message.body)
                if BUG != "no-sync":
                    await host.disk.fsync_directory()
                await host.disk.remove("lock")
            except OSError:
                is_locked = BUG in ("sync-error", "write-error")
                continue
            if message.body not in items:
                items += [message.body] * (2 if BUG == "duplicates" else 1)
            if BUG != "early-reply":
                message.reply(True)


async def ship(host):
    while True:
        with suppress(*() if BUG == "dead-worker" else TIMEOUTS):
            await host.request("n1", None, timeout=0.5)
        await sleep(1)


async def do_nothing(host):
    pass


async def migrate(host):
    handle_signals()
    while BUG == "stuck-job":
        with suppress(*TIMEOUTS):
            await host.request("n1", None, timeout=1.0)
        await sleep(5)
"""

SHIPPERS = {
    "trio": "sleep = trio.sleep\nrun_shipper = ship",
    "asyncio": """sleep = asyncio.sleep
async def run_shipper(host):
    task = asyncio.create_task(ship(host))
    await host.receive()""",
    "threads": """sleep = time.sleep
def run_shipper(host):
    threading.Thread(target=ship, args=[host], daemon=True).start()
    host.receive()""",
}

SCENARIO = """
class Echo(socketserver.StreamRequestHandler):
    timeout = IDLE_TIMEOUT

    def handle(self):
        with suppress(OSError):
            for line in self.rfile:
                self.wfile.write(line)


class EchoServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = True


def echo(host):
    EchoServer(("", 7000), Echo).serve_forever(60)


def send_line(driver):
    try:
        if not hasattr(driver, "link"):
            driver.link = socket.create_connection(("echo", 7000), timeout=0.5)
        driver.link.sendall(b"\\n")
        if not driver.link.recv(1):
            raise ConnectionResetError
    except OSError as error:
        if BUG is None and hasattr(driver, "link"):
            driver.link.close()
            del driver.link
        raise Unknown("no connection") from error


class System(Scenario):
    loop = {loop!r}
    hosts = dict.fromkeys({nodes}, serve)
    tolerates = 1
    message_noise = ()
    faults = Scenario.faults if BUG == "no-faults" else {mix}
    properties = [] if BUG == "no-properties" else [Durable("add", "items"), NoDuplicates("items")]
    {members}

    @operation(item=unique.text("item-{{}}"))
    async def add(self, client, item):
        if not await client.request("n1", item, timeout=0.5):
            raise Failed("refused")

    @operation(final=True)
    async def items(self, client):
        return await client.request("n1", None, timeout=0.5)


def disturb(cluster):
    cluster.inject({fault})
"""

CLIENT = """hosts = dict(echo=echo, **hosts)
    clients_under_test = True

    @operation()
    def ping(self, client):
        send_line(client.memory.setdefault("driver", {}()))"""

SEARCHES = ("explore", "sample", "machine", "invariant", "standard-rules", "own-rules", "own-scenario")
RUNS = (*SEARCHES, "cluster")
CRASHES = (*RUNS, "sweep")


class Row(NamedTuple):
    """The entry points that can run a bug, its mix of faults, the fault that a script injects, and further members of its scenario."""

    entries: tuple[str, ...] = RUNS
    mix: str = "faults.kills()"
    fault: str = "faults.Kill(target='n1', duration=3)"
    members: str = ""


ROWS = {
    "forgets": Row(CRASHES),
    "cannot-restart": Row(CRASHES),
    "exits": Row(CRASHES),
    "duplicates": Row(CRASHES),
    "silent": Row(CRASHES),
    "refuses": Row(CRASHES),
    "early-reply": Row(CRASHES, fault="faults.Kill(target='n1', duration=3), Boundary('n1', 'disk')"),
    "stale-lock": Row(CRASHES, fault="faults.Kill(target='n1', duration=3), Boundary('n1', 'disk:fsync')"),
    "no-sync": Row(CRASHES, "faults.power_losses()", "faults.PowerLoss(target='n1', duration=3)"),
    "sync-error": Row(RUNS, "faults.fsync_errors()", "faults.FsyncError(target='n1')"),
    "write-error": Row(RUNS, "faults.WriteError.mix()", "faults.WriteError(target='n1', duration=3)"),
    "leaks-slots": Row(SEARCHES, "faults.pauses()"),
    "dead-worker": Row(members="outsiders = dict(shipper=run_shipper)"),
    "dead-client": Row(fault="faults.Kill(target='echo', duration=3)", members=CLIENT.format("SimpleNamespace")),
    "thread-local": Row(fault="faults.Kill(target='echo', duration=3)", members=CLIENT.format("threading.local")),
    "stuck-job": Row(
        mix="faults.rolling_restarts()",
        fault="faults.RollingRestart(version='v2')",
        members="hosts = dict(hosts, job=do_nothing); versions = dict(v2=dict(job=migrate)); release_jobs = ['job']",
    ),
    # A script and the user's rules make their own checks, and a script its own faults.
    "no-properties": Row(("explore", "sample", "machine", "standard-rules", "own-scenario")),
    "no-faults": Row(SEARCHES),
    **dict.fromkeys(["lost-update", "deadlock", "dead-helper"], Row(("marker",))),
}

MARKED = """
@pytest.mark.killpoint
def test_workers():
    handle_signals()
    locks, state = [threading.Lock(), threading.Lock()], SimpleNamespace(count=0)

    def work(number):
        outer, inner = locks[::-1] if BUG == "deadlock" and number else locks
        early = state.count
        with outer:
            with inner:
                state.count = (early if BUG == "lost-update" else state.count) + 1
        if BUG == "dead-helper":
            raise TimeoutError

    threads = [threading.Thread(target=work, args=[number]) for number in range({workers})]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert state.count == len(threads)
"""


def make_blocking(source):
    return re.sub(r"\b(async|await) ", "", source)


def generate_system(name, variation, *, is_broken):
    """Return the source of a module with `System` and `disturb`, or with a marked test."""
    row = ROWS[name]
    constants = f"BUG = {name if is_broken else None!r}\nHAS_HANDLER = {variation.has_handler}\nIDLE_TIMEOUT = {variation.idle_timeout}"
    if "marker" in row.entries:
        return "\n".join([constants, HEADER, MARKED.format(workers=variation.nodes + 1)])
    server = make_blocking(SERVER) if variation.engine == "threads" else SERVER
    scenario = SCENARIO.format(
        loop="asyncio" if variation.engine == "asyncio" else "trio",
        nodes=[f"n{number + 1}" for number in range(variation.nodes)],
        mix=row.mix + variation.further_fault,
        fault=row.fault,
        members=row.members,
    )
    if "def ping" in scenario:  # the operations of a scenario are all of one kind
        scenario = make_blocking(scenario)
    return "\n".join([constants, HEADER, server, SHIPPERS[variation.engine], scenario])
