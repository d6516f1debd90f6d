"""The single faults have each kind of outage, stall handshakes, and hold periodic threads."""

import re
import socket
import threading
import time
from contextlib import nullcontext, suppress
from functools import cache, reduce
from itertools import combinations
from operator import or_
from pathlib import Path

import pytest
import trio
from single_fault_names import list_single_faults

from killpoint import Scenario, faults, operation, unique
from killpoint.explore.generate import generate_named
from killpoint.properties import Durable
from killpoint.sim.fs.power_loss import Pending
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


class Service(Scenario):
    tolerates = 2

    @operation(item=unique)
    async def add(self, client, item):
        await client.request("a", item, timeout=1.0)


def declare(mix, hosts, **members):
    return type("Service", (Service,), {"hosts": hosts, "faults": mix, **members})


def list_failing(scenario, text):
    """Return the failing cases among those with a text in their names.  Each must be injected in full, and replay."""
    cases = {number: name for number, name in enumerate(list_single_faults(scenario, 1)) if text in name}
    assert cases
    failing = []
    for number, name in cases.items():
        drawn = generate_named(scenario, 1, number, nemesis="single-faults")
        assert not drawn.single_fault.shortfall, name
        assert run(drawn.schedule, scenario).digest == drawn.record.digest, name
        if drawn.record.failure:
            failing.append(name)
    return failing


async def answer(host):
    while True:
        (await host.receive()).reply(None)


async def log_and_forward(host):
    await host.request("b", "register", timeout=1000)
    while True:
        message = await host.receive()
        await host.disk.append("log", b"entry")
        await host.request("b", "copy", timeout=1000)
        message.reply(None)


MIXES = (faults.kills(), faults.power_losses(), faults.pauses(), faults.partitions(), faults.delays(max_delay=60), faults.connections())


@pytest.mark.parametrize("peers", ["b", "bc"])
def test_adding_a_kind_never_removes_a_case(peers, monkeypatch):
    monkeypatch.setattr("killpoint.explore.nemeses.single_faults.player._LOAD_WRITES", 3)
    monkeypatch.setattr("killpoint.explore.nemeses.single_faults.nemesis.measure_unit", lambda _ctx: 1.0)  # spares the calibrations

    @cache
    def list_names(places):
        mix = reduce(or_, (MIXES[place] for place in places))
        names = list_single_faults(declare(mix, {"a": log_and_forward} | dict.fromkeys(peers, answer)), 1)
        assert len(names) == len(set(names))
        return {re.sub(r"\bc\d\b", "a client", name) for name in names}

    for size in (2, len(MIXES)):
        for larger in combinations(range(len(MIXES)), size):
            for smaller in combinations(larger, size - 1):
                assert not list_names(smaller) - list_names(larger), (smaller, larger)


def test_a_host_that_cannot_start_after_a_long_time_is_found_beside_pauses():
    async def serve(host):
        assert host.incarnation == 1 or await host.request("b", "silence", timeout=1000) < 100
        await answer(host)

    async def tell_uptime(host):
        started = trio.current_time()
        while True:
            (await host.receive()).reply(trio.current_time() - started)

    scenario = declare(reduce(or_, MIXES[:4]), {"a": serve, "b": tell_uptime})
    assert list_failing(scenario, " a for 120 s") == ["kill a for 120 s", "power-loss a for 120 s"]


def greet(_host):
    def talk(connection):
        with connection, suppress(OSError):
            connection.sendall(b"ready")
            while connection.recv(100):
                connection.sendall(b"done")

    with socket.create_server(("", 9000)) as listener:
        while True:
            threading.Thread(target=talk, args=listener.accept()[:1], daemon=True).start()


def make_subscriber(fragile):
    """Return a program that does not expect a timeout at one pair of a session and a step."""

    def serve(host):
        while True:
            host.receive().reply(None)

    def subscribe(host):
        threading.Thread(target=serve, args=[host], daemon=True).start()
        sessions = 0
        while True:
            time.sleep(0.5)
            step = 0
            try:
                with socket.create_connection(("b", 9000), timeout=30) as connection:
                    connection.recv(100)
                    for request in (b"login", b"subscribe"):
                        step += 1
                        connection.sendall(request)
                        connection.recv(100)
                    sessions += 1
                    connection.settimeout(None)
                    connection.recv(100)
            except TimeoutError:
                assert (sessions, step) != fragile
            except OSError:
                pass

    return subscribe


@pytest.mark.parametrize("mix", [faults.pauses(), faults.partitions(longest=40)], ids=["pauses", "partitions"])
@pytest.mark.parametrize(
    ("fragile", "expected"),
    [
        (None, []),
        ((0, 1), ["send 1 from a to b after the start", "send 1 from a to b after kill a"]),
        ((1, 2), ["send 2 from a to b after kill b"]),
    ],
)
def test_each_step_of_a_start_and_of_a_reconnect_times_out(mix, fragile, expected):
    scenario = declare(faults.kills() | mix, {"a": make_subscriber(fragile), "b": greet})
    assert [name.partition(" to stall ")[2] for name in list_failing(scenario, " from a to b ")] == expected


def test_a_registration_without_a_connection_times_out():
    async def serve(host):
        await host.request("b", "register", timeout=60)
        await answer(host)

    failing = list_failing(declare(faults.pauses(), {"a": serve, "b": answer}), " from a to b ")
    assert failing == ["pause b to stall send 1 from a to b after the start"]


def make_archiver(make_lock, **members):
    """Return a service that moves its recent items to a file every five minutes."""

    def serve(host):
        recent, lock, archive = [], make_lock(), Path("archive")
        archive.touch()

        def move():
            while True:
                time.sleep(300)
                with lock:
                    with archive.open("a") as file:
                        file.write("".join(f"{item} " for item in recent))
                    recent.clear()

        threading.Thread(target=move, daemon=True).start()
        while True:
            message = host.receive()
            with lock:
                if message.body != "read":
                    recent.append(message.body)
                message.reply(tuple(sorted({*recent, *map(int, archive.read_text().split())})))

    async def read(self, client):
        return await client.request("a", "read", timeout=1.0)

    members |= {"read": operation(final=True, weight=1)(read), "properties": (Durable("add", "read"),)}
    return declare(faults.pauses(), {"a": serve}, **members)


def test_a_write_during_the_file_call_of_a_periodic_thread_is_lost_without_a_lock():
    assert {name.split()[-1] for name in list_failing(make_archiver(nullcontext), "hold ")} == {"add"}
    assert not list_failing(make_archiver(threading.Condition), "hold ")


def test_no_thread_is_held_without_preemption():
    assert not any("hold " in name for name in list_single_faults(make_archiver(nullcontext, preemption=False), 1))


def test_a_survey_without_power_losses_computes_none_of_their_states(monkeypatch):
    monkeypatch.delattr(Pending, "__init__")
    names = list_single_faults(declare(faults.kills(), {"a": log_and_forward, "b": answer}), 1)
    assert any(name.startswith("kill a at disk:append") for name in names)
