"""Lookups can fail, hosts can move, and a removed host answers nothing."""

import errno
import json
import socket
import time
from itertools import groupby
from random import Random

import named_clients
import pytest
import trio
from named_clients import PORT, store

from killpoint import Cluster, Scenario, Unknown, app, faults, operation
from killpoint.explore.shrink.simplify import simpler_faults
from killpoint.sim import codec
from killpoint.sim.budget import impaired
from killpoint.sim.fault import Cast
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run


def as_process(name):
    marks = [pytest.mark.slow, pytest.mark.smoke]
    return pytest.param(app(named_clients.__file__, args=[name], process=True), marks=marks, id="process")


LOOPS = [named_clients.look_up_in_trio, named_clients.look_up_in_asyncio]
RESOLVERS = [named_clients.look_up_in_thread, *LOOPS, as_process("look_up_in_thread")]


@pytest.fixture(autouse=True)
def _library(request):
    if request.node.get_closest_marker("slow"):
        request.getfixturevalue("preloaded_library")


def create_scenario(front, back=store):
    return type("Names", (Scenario,), {"hosts": {"front": front, "store": back}, "preemption": False})


def list_printed(front, *steps, back=store):
    """Inject faults and let seconds pass, in this order.  Return the printed lines."""
    with Cluster(create_scenario(front, back)) as cluster:
        for step in steps:
            cluster.inject(step) if isinstance(step, faults.Fault) else cluster.advance(step)
        record = cluster.finish().record
    assert record.failure is None
    return [line.text for line in record.logs if line.level == "print"]


def list_changes(lines):
    return [line for line, _ in groupby(line for line in lines if line != "tick")]


def try_connect(address, seconds=1.0):
    try:
        socket.create_connection((address, PORT), timeout=seconds).close()
    except OSError as error:
        return type(error).__name__
    return "connected"


# -- lookups ------------------------------------------------------------------------------------------


@pytest.mark.parametrize("front", RESOLVERS)
@pytest.mark.parametrize(("error", "timeout"), [("EAI_NONAME", 0), ("EAI_AGAIN", 10)])
def test_lookups_fail_while_the_fault_lasts(front, error, timeout):
    lines = list_printed(front, 1.5, faults.LookupFailure("front", error, timeout, duration=2), 15)
    assert list_changes(lines) == ["10.0.0.2 0", f"{getattr(socket, error)} {timeout}", "10.0.0.2 0"]


@pytest.mark.parametrize("front", LOOPS)
def test_a_slow_lookup_does_not_block_the_event_loop(front):
    lines = list_printed(front, 1.5, faults.LookupFailure("front", timeout=10, duration=2), 15)
    assert lines[: lines.index(f"{socket.EAI_AGAIN} 10")].count("tick") >= 11


def test_every_way_to_use_a_name_fails():
    def front(_host):
        time.sleep(1)
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            for call in (socket.gethostbyname, lambda name: sock.connect((name, 1)), lambda name: sock.sendto(b"x", (name, 1))):
                with pytest.raises(socket.gaierror, match="Temporary failure in name resolution"):
                    call("store")
        with pytest.raises(socket.herror, match="Host name lookup failure"):
            socket.gethostbyaddr("10.0.0.2")
        print(try_connect("10.0.0.2"))
        time.sleep(100)

    assert list_printed(front, faults.LookupFailure("front"), 2) == ["connected"]


@pytest.mark.parametrize("front", [named_clients.describe_names, as_process("describe_names")])
def test_a_moved_host_knows_its_own_names_without_the_resolver(front):
    lines = list_printed(front, 1, faults.LookupFailure("front"), faults.AddressChange("front", stale=50, duration=1), 5)
    usual = ["localhost localhost localhost", "True"]
    assert lines == ["10.0.0.1 127.0.0.1 127.0.0.1", *usual, "10.1.0.1 127.0.0.1 127.0.0.1", *usual]


@pytest.mark.parametrize("front", [lambda _host: named_clients.connect_in_background(), as_process("connect_in_background")])
def test_a_refused_connection_by_name_is_tolerated_in_a_background_task(front):
    assert list_printed(front, 5) == []


def test_the_lookups_of_clients_fail_even_if_the_budget_spares_the_target():
    class Direct(create_scenario(store)):
        @operation()
        def ping(self, client):
            return try_connect("store")

    actions = Inject(0.1, faults.LookupFailure("store", clients=True, duration=1)), Call(0.5, "c2", "ping", {}), Call(2, "c2", "ping", {})
    record = run(Schedule("Direct", 1, actions), Direct)
    assert [operation.result for operation in record.history.operations][:2] == ["gaierror", "connected"]
    assert record.strikes[0].hosts == Direct.client_names()


def test_a_lookup_failure_is_effective_only_if_a_lookup_meets_it():
    actions = tuple(Inject(0.5, faults.LookupFailure(host, duration=1)) for host in ("front", "store"))
    record = run(Schedule("Names", 1, actions, budget="unlimited"), create_scenario(named_clients.look_up_in_thread))
    assert [strike.effective for strike in record.strikes] == [True, False]


# -- moves --------------------------------------------------------------------------------------------


@pytest.mark.parametrize("front", RESOLVERS)
def test_lookups_return_the_old_address_until_it_is_no_longer_stale(front):
    move = faults.AddressChange("store", stale=2, duration=1)
    lines = [line.split()[0] for line in list_printed(front, 0.5, move, 5, move, 5) if line != "tick"]
    assert lines[:10] == ["10.0.0.2"] * 4 + ["10.1.0.2"] * 5 + ["10.2.0.2"]


@pytest.mark.parametrize("stale", [0, 2])
@pytest.mark.parametrize("duration", [0, 50])
def test_the_stale_time_begins_with_an_early_restart(stale, duration):
    move = faults.AddressChange("store", stale=stale, duration=duration)
    lines = list_printed(named_clients.look_up_in_thread, 0.5, move, 1, faults.Restart("store"), 5)
    assert lines[:6] == ["10.0.0.2 0"] * (2 + stale) + ["10.1.0.2 0"] * (4 - stale)


def test_a_move_ends_when_its_address_is_published():
    with Cluster(create_scenario(store)) as cluster:
        cluster.inject(faults.AddressChange("store", stale=2, duration=1))
        cluster.advance(5)
        (strike,) = cluster.finish().record.strikes
    assert strike.ended == strike.time + 3


@pytest.mark.parametrize("back", [store, as_process("store")])
def test_only_the_new_address_answers(back):
    def front(_host):
        time.sleep(3)
        print(try_connect("10.0.0.2"), try_connect("10.1.0.2"), try_connect("store"), socket.gethostbyaddr("10.1.0.2")[0])
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.settimeout(1)
            sock.connect(("10.0.0.2", 9))
            sock.send(b"x")
            with pytest.raises(TimeoutError):
                sock.recv(1)
        with pytest.raises(socket.herror):
            socket.gethostbyaddr("10.0.0.2")
        time.sleep(100)

    assert list_printed(front, 1, faults.AddressChange("store", duration=1), 9, back=back) == ["TimeoutError connected connected store"]


def test_keep_alive_gets_no_reset_from_the_old_address():
    def hold(_host):
        with socket.create_server(("", PORT)):
            time.sleep(1000)

    def front(_host):
        time.sleep(0.1)
        with socket.create_connection(("store", PORT)) as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option in (getattr(socket, "TCP_KEEPIDLE", None) or socket.TCP_KEEPALIVE, socket.TCP_KEEPINTVL):
                sock.setsockopt(socket.IPPROTO_TCP, option, 3)
            with pytest.raises(TimeoutError) as raised:
                sock.recv(1)
            print(raised.value.errno)
        time.sleep(1000)

    steps = faults.Partition("store", duration=0.5), faults.AddressChange("store", duration=1)  # the partition loses the kill's reset
    assert list_printed(front, 1, *steps, 60, back=hold) == [str(errno.ETIMEDOUT)]


def test_messages_and_partitions_follow_a_host_that_has_moved():
    async def back(host):
        await host.disk.append("starts", b"x")
        while True:
            (await host.receive()).reply(await host.disk.read("starts"))

    async def front(host):
        await trio.sleep(2)
        for _ in range(2):
            with trio.move_on_after(1):
                print(await host.request("store", "?", timeout=5))
            await trio.sleep(2)
        await trio.sleep_forever()

    steps = 0.5, faults.AddressChange("store", duration=1), faults.LookupFailure("front"), 2.5, faults.Partition("store"), 5
    assert list_printed(front, *steps, back=back) == ["b'xx'"]


@pytest.mark.parametrize("fault", [faults.AddressChange("store", stale=2, duration=1), faults.LookupFailure("store", duration=3)])
def test_the_host_is_impaired_until_names_work_again(fault):
    with Cluster(create_scenario(store)) as cluster:
        cluster.inject(fault)
        cluster.advance(2.5)
        assert impaired(cluster._kp_session.world) == {"store"}
        cluster.advance(1)
        assert not impaired(cluster._kp_session.world)


def create_front(*, resolves):
    def front(host):
        address = socket.gethostbyname("store")
        while True:
            host.receive().reply(try_connect("store" if resolves else address, 0.3))

    class Front(create_scenario(front)):
        tolerates = 1
        recovery_time = 30

        @operation()
        def ping(self, client):
            if client.request("front", "ping", timeout=1.0) != "connected":
                raise Unknown("unreachable")

    return Front


@pytest.mark.medium
@pytest.mark.parametrize("duration", [0.0, 0.5])
def test_a_client_that_resolves_once_fails_no_hang(duration):
    actions = (
        Call(0.1, "c1", "ping", {}),
        Inject(0.2, faults.AddressChange("store", stale=1, duration=duration)),
        Call(0.4, "c1", "ping", {}),
    )
    schedule = codec.decode(codec.encode(Schedule("Front", 1, actions)).encode(), "saved").schedule
    assert run(schedule, create_front(resolves=False)).failure.name == "NoHang"
    assert run(schedule, create_front(resolves=True)).status == "valid"


# -- mixes --------------------------------------------------------------------------------------------


def test_neither_kind_joins_the_mix_of_all_faults():
    assert {"lookup-failure", "address-change"}.isdisjoint(faults.chosen("all", Cast(("a", "b", "c"))).names())


def test_the_limit_of_a_move_includes_the_stale_time():
    ((_, draw),), random = faults.address_changes(longest=0.3), Random(0)
    drawn = [draw(random, Cast(("a",))) for _ in range(200)]
    assert all(fault.duration > 0 and fault.duration + fault.stale <= 0.3 + 1e-9 for fault in drawn)
    assert any(fault.stale for fault in drawn)


def test_the_parameters_shrink():
    assert faults.AddressChange("a") in simpler_faults(faults.AddressChange("a", stale=2))
    assert faults.LookupFailure("a") in simpler_faults(faults.LookupFailure("a", "EAI_NONAME", 10))


@pytest.mark.parametrize(
    ("create", "words"),
    [
        (lambda: faults.LookupFailure("a", "SERVFAIL"), "EAI_AGAIN"),
        (lambda: faults.lookup_failures(timeout=-1), "timeout"),
        (lambda: faults.AddressChange("a", stale=float("nan")), "stale"),
    ],
)
def test_a_bad_parameter_is_named(create, words):
    with pytest.raises(ValueError, match=words):
        create()


# -- removals -----------------------------------------------------------------------------------------


def test_a_removed_host_is_silent_unless_an_older_file_has_removed_it():
    def front(_host):
        time.sleep(0.5)
        print(try_connect("store", 0.1))
        time.sleep(100)

    def play(document):
        record = run(codec.decode(json.dumps(document).encode(), "saved").schedule, create_scenario(front))
        return [line.text for line in record.logs]

    document = json.loads(codec.encode(Schedule("Names", 1, (Inject(0.1, faults.RemoveHost("store")),), budget="unlimited")))
    assert play(document) == ["TimeoutError"]
    del document["actions"][0]["silent"]
    assert play(document) == ["ConnectionRefusedError"]
