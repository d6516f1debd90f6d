"""Resets and silent drops of TCP connections, while both hosts stay up."""
# ruff: noqa: RUF012  # scenarios are declared as users do

import errno
import socket
import threading
import time
from contextlib import suppress
from random import Random

import pytest

from killpoint import Call, ClusterMachine, Inject, PropertyFailedError, Scenario, Schedule, Unknown, faults, operation
from killpoint.explore.campaign.loop import search
from killpoint.explore.shrink.simplify import simpler_faults
from killpoint.properties import Converges, NoDuplicates, Status
from killpoint.properties.history import Incident, Observe
from killpoint.report.formatting import connection_fault_text
from killpoint.report.text import action_text
from killpoint.sim import codec
from killpoint.sim.schedule import Boundary
from killpoint.sim.session import run

ConnectionDrop, ConnectionReset = faults.ConnectionDrop, faults.ConnectionReset

PORT = 7000


def serve(handle):
    def guard(connection):
        with connection, suppress(OSError):
            handle(connection)

    with socket.create_server(("", PORT)) as listener:
        while True:
            threading.Thread(target=guard, args=(listener.accept()[0],), daemon=True).start()


def echo(host):
    def handle(connection):
        try:
            while data := connection.recv(1 << 16):
                host.observe(saw=data.decode())
                connection.sendall(data)
        except OSError as error:
            host.observe(saw=errno.errorcode[error.errno])

    serve(handle)


def play(client, *actions, server=echo, seconds=3.0):
    """Run `client(connection, note)` on the host `app`, and return the record."""

    def program(host):
        time.sleep(0.1)
        with socket.create_connection(("db", PORT)) as connection:
            try:
                client(connection, lambda value: host.observe(saw=value))
            except OSError as error:
                host.observe(saw=errno.errorcode[error.errno])
            time.sleep(10_000)

    class Pair(Scenario):
        hosts = {"app": program, "db": server}
        tolerates = 2
        run_for = seconds
        preemption = False

    return run(Schedule("test", 1, actions), Pair, trace=True)


def list_notes(record, host):
    return [event for event in record.history if isinstance(event, Observe) and event.host == host]


def saw(record, host):
    return [event.values["saw"] for event in list_notes(record, host)]


def list_breaks(record):
    return [event for event in record.history if isinstance(event, Incident) and event.kind.startswith("connection-")]


def ask_twice(connection, note):
    for word in (b"one", b"two"):
        connection.sendall(word)
        note(connection.recv(10).decode())
        time.sleep(1)


def listen(connection, note):
    note(connection.recv(10).decode())


@pytest.mark.parametrize("target", ["app", "db", "all"])
def test_a_reset_reaches_both_ends_of_an_idle_connection(target):
    record = play(listen, Inject(0.5, ConnectionReset(target=target)))
    assert saw(record, "app") == saw(record, "db") == ["ECONNRESET"]
    assert record.strikes[0].effective
    assert [(event.host, event.detail["peer"], event.detail["port"]) for event in list_breaks(record)] == [("app", "db", PORT)]


@pytest.mark.parametrize(("segment", "executed"), [(1, []), (2, ["one"])])
def test_a_reset_loses_the_request_or_its_reply(segment, executed):
    record = play(ask_twice, Inject(0.0, ConnectionReset(target="db", segment=segment)))
    assert saw(record, "app") == ["ECONNRESET"]
    assert saw(record, "db") == [*executed, "ECONNRESET"]


def test_data_that_arrived_before_a_reset_can_be_read():
    def read_late(connection, note):
        connection.sendall(b"one")
        time.sleep(1)
        listen(connection, note)
        listen(connection, note)

    assert saw(play(read_late, Inject(0.5, ConnectionReset(target="db"))), "app") == ["one", "ECONNRESET"]


def test_a_half_open_reset_reaches_the_server_only_when_it_sends():
    fault = ConnectionReset(target="db", half_open=True)
    assert saw(play(listen, Inject(0.5, fault)), "db") == []
    in_flight = play(ask_twice, Inject(0.1025, fault))
    assert saw(in_flight, "app") == ["ECONNRESET"]
    assert saw(in_flight, "db") == ["one", "ECONNRESET"]


@pytest.mark.parametrize("event", ["send", "deliver"])
def test_a_reset_can_wait_for_an_injection_point(event):
    record = play(ask_twice, Inject(0.5, ConnectionReset(target="any"), Boundary("db", event)))
    assert saw(record, "app") == ["one", "ECONNRESET"]


def test_a_sender_on_a_dropped_connection_times_out_and_its_peer_notices_nothing():
    record = play(ask_twice, Inject(0.5, ConnectionDrop(target="db")), seconds=1000.0)
    assert saw(record, "app") == ["one", "ETIMEDOUT"]
    assert list_notes(record, "app")[-1].time == pytest.approx(925.7, abs=0.1)
    assert saw(record, "db") == ["one"]


def test_a_blocked_sender_on_a_dropped_connection_times_out():
    def flood(connection, _note):
        connection.sendall(b"x" * 1_000_000)

    record = play(flood, Inject(0.5, ConnectionDrop(target="db")), server=lambda _: serve(lambda _: time.sleep(5000)), seconds=1200.0)
    assert saw(record, "app") == ["ETIMEDOUT"]


def test_keepalive_ends_a_dropped_connection():
    def probe(connection, note):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
            connection.setsockopt(socket.IPPROTO_TCP, option, 2)
        listen(connection, note)

    assert saw(play(probe, seconds=10.0), "app") == []
    assert saw(play(probe, Inject(0.5, ConnectionDrop(target="db")), seconds=10.0), "app") == ["ETIMEDOUT"]


def test_a_dropped_connection_hides_the_death_of_the_peer():
    kill = Inject(1.0, faults.Kill(target="db", duration=0.1))
    assert saw(play(listen, kill), "app") == [""]
    assert saw(play(listen, Inject(0.5, ConnectionDrop(target="db")), kill), "app") == []


def test_a_rebooted_host_can_connect_from_the_port_of_a_dropped_connection():
    record = play(ask_twice, Inject(0.5, ConnectionDrop(target="db")), Inject(0.6, faults.PowerLoss(target="app", duration=0.1)))
    assert saw(record, "app") == ["one", "one", "two"]


def test_only_the_chosen_connection_breaks():
    def use_two(first, note):
        with socket.create_connection(("db", PORT)) as second:
            time.sleep(1)
            ask_twice(first, note)
            ask_twice(second, note)

    record = play(use_two, Inject(0.5, ConnectionReset(target="db", connection=4)), seconds=5.0)
    assert saw(record, "app") == ["one", "two", "ECONNRESET"]


@pytest.mark.parametrize("kind", [ConnectionReset, ConnectionDrop])
def test_a_fault_that_hits_no_connection_is_not_effective(kind):
    assert play(ask_twice, Inject(0.05, kind(target="db"))).strikes[0].effect == "nothing"
    expired = play(ask_twice, Inject(0.5, kind(target="db", segment=1, duration=0.1)))
    assert not expired.strikes[0].effective
    assert saw(expired, "app") == ["one", "two"]
    assert play(ask_twice, Inject(0.5, kind(target="db", segment=1, duration=1.0))).strikes[0].effective


def test_the_story_names_the_connection_when_it_breaks():
    (event,) = [
        each for each in play(ask_twice, Inject(0.5, ConnectionDrop(target="db", segment=1))).trace if each.kind == "connection-drop"
    ]
    assert event.time == pytest.approx(1.105)
    assert connection_fault_text(event) == "its connection to db:7000 is dropped silently"


def test_the_faults_are_saved_described_and_simplified():
    fault = ConnectionReset(target="db", segment=2, half_open=True, duration=1.0)
    schedule = Schedule("test", 1, (Inject(0.0, fault), Inject(0.5, ConnectionDrop(target="db", connection=2))))
    assert codec.decode(codec.encode(schedule).encode(), "saved").schedule == schedule
    assert action_text(schedule.actions[0]) == ("connection-reset db, at its data segment 2, half-open", "if within 1.0 s")
    assert ConnectionReset(target="db", segment=2, duration=1.0) in simpler_faults(fault)
    with pytest.raises(ValueError, match="only one"):
        ConnectionDrop(target="db", connection=1, segment=1)


def test_the_mix_reaches_outsiders_and_keeps_to_its_limits():
    cast, random = faults.Cast(("a", "b"), outsiders=("db",)), Random(0)

    def sample(mix):
        return [draw(random, cast) for _, draw in mix for _ in range(100)]

    assert {fault.target for fault in sample(faults.connections())} == {"a", "b", "db"}
    assert all(fault.target == "b" and fault.duration <= 0.2 for fault in sample(faults.connections(hosts="b", longest=0.2)))
    assert set(faults.connections().names()).isdisjoint(faults.every(cast).names())


# -- searches -----------------------------------------------------------------------------------------


def explore(scenario, examples=30, seed=0):
    """Return the failing record or None, and all records."""
    records = []
    return search(scenario, seed=seed, examples=examples, each=lambda _, record: records.append(record)), records


def make_follower(*, resumes=True, timeout=None):
    def feed(host):
        def stream(connection):
            for number in range(int(connection.recv(10) or 10), 10):
                connection.sendall(b"%d" % number)
                time.sleep(0.2)
            connection.recv(1)

        host.observe(last=9)
        serve(stream)

    def follow(host):
        seen = ()
        host.observe(last=None)
        while len(seen) < 10:
            with suppress(OSError), socket.create_connection(("feed", PORT), timeout) as connection:
                connection.sendall(b"%d" % (len(seen) if resumes else 0))
                while len(seen) < 10 and (digit := connection.recv(1)):
                    seen += (int(digit),)
                    host.observe(seen=seen, last=seen[-1])
            time.sleep(0.01)
        time.sleep(100_000)

    class Following(Scenario):
        hosts = {"feed": feed, "follower": follow}
        run_for = 3.0
        preemption = False
        faults = faults.connections()
        properties = [NoDuplicates(observed="seen"), Converges("last")]

    return Following


@pytest.mark.medium
def test_a_search_finds_a_follower_that_starts_over():
    failure, _ = explore(make_follower(resumes=False, timeout=1.0))
    assert failure.failure.name == "NoDuplicates(seen)"


@pytest.mark.medium
def test_a_search_finds_a_follower_that_waits_on_a_dropped_connection_for_ever():
    failure, _ = explore(make_follower())
    assert failure.failure.name.startswith("Converges")
    assert failure.schedule.catch_up


@pytest.mark.medium
def test_a_follower_with_a_timeout_longer_than_calm_passes_with_a_warning():
    failure, records = explore(make_follower(timeout=60.0), examples=15)
    assert failure is None
    assert any(doubt.code == "short-calm" for record in records for doubt in record.doubts)


def drop_in_a_machine(follower, fault=None):
    state = type("Steps", (ClusterMachine,), {"scenario": follower})()
    state.start()
    state.advance(0.3)
    state.inject(fault or ConnectionDrop(target="follower"))
    state.teardown()
    return state.cluster._kp_record


@pytest.mark.medium
def test_a_machine_gives_a_follower_time_to_notice_a_dropped_connection():
    follower = make_follower(timeout=60.0)
    record = drop_in_a_machine(follower)
    assert "short-calm" in [doubt.code for doubt in record.doubts]
    assert run(record.schedule, follower).digest == record.digest
    assert run(record.schedule.replace(catch_up=False), follower).failure is not None


def test_a_machine_finds_a_follower_that_waits_on_a_dropped_connection_for_ever():
    with pytest.raises(PropertyFailedError, match="Converges"):
        drop_in_a_machine(make_follower())


def make_upload(timeout):
    """Return a scenario whose store reads one upload at a time, so that a dead connection blocks the retry until `timeout`."""

    def store(host):
        host.observe(text=None)
        listener = socket.create_server(("", PORT))
        while True:
            connection, _ = listener.accept()
            connection.settimeout(timeout)
            with suppress(OSError), connection, connection.makefile() as stream:
                host.observe(text=stream.readline())

    def upload(host):
        host.observe(text="whole\n")
        while True:
            with suppress(OSError), socket.create_connection(("store", PORT)) as connection:
                connection.sendall(b"who")
                time.sleep(0.5)
                connection.sendall(b"le\n")
                break
        time.sleep(100_000)

    class Upload(Scenario):
        hosts = {"store": store, "uploader": upload}
        run_for = 1.0
        faults = faults.connections()
        properties = [Converges("text")]

    return Upload


@pytest.mark.medium
def test_a_server_gets_time_to_notice_a_reset_that_only_its_client_has_seen():
    reset = ConnectionReset(target="store", half_open=True)
    record = drop_in_a_machine(make_upload(timeout=60.0), reset)
    assert "short-calm" in [doubt.code for doubt in record.doubts]
    with pytest.raises(PropertyFailedError, match="Converges"):
        drop_in_a_machine(make_upload(timeout=None), reset)


def make_caller(timeout):
    class Calling(Scenario):
        hosts = {"db": echo}
        preemption = False
        faults = faults.connections()

        @operation(timeout=30, must_end=True)
        def ping(self, client):
            try:
                with socket.create_connection(("db", PORT), timeout) as connection:
                    connection.sendall(b"x")
                    connection.recv(1)
            except OSError as error:
                raise Unknown(str(error)) from error

    return Calling


@pytest.mark.medium
def test_a_search_finds_a_client_without_a_timeout_although_its_connections_are_brief():
    failure, _ = explore(make_caller(None), examples=10)
    assert failure.failure.evidence.kind == "overdue"
    assert explore(make_caller(2.0), examples=10)[0] is None


def make_gateway(*, reconnects, final=False):
    def gateway(_host):
        time.sleep(0.1)
        upstream = socket.create_connection(("db", PORT))
        with socket.create_server(("", PORT), backlog=4096) as listener:
            while True:
                with listener.accept()[0] as caller:
                    try:
                        upstream.sendall(b"x")
                        reply = upstream.recv(1)
                    except OSError:
                        if reconnects:
                            upstream = socket.create_connection(("db", PORT))
                        continue
                    with suppress(OSError):
                        caller.sendall(reply)

    class Gateway(Scenario):
        hosts = {"web": gateway}
        outsiders = {"db": echo}
        clients = 1
        preemption = False

        @operation(final=final)
        def ask(self, client):
            try:
                with socket.create_connection(("web", PORT), 1.0) as connection:
                    reply = connection.recv(1)
            except OSError as error:
                raise Unknown(str(error)) from error
            if not reply:
                raise Unknown("no reply")

    return Gateway


IDLE_DROP = Schedule("test", 1, (Call(0.3, "c1", "ask", {}), Inject(0.5, ConnectionDrop(target="db"))))


@pytest.mark.medium
def test_a_server_may_recover_only_after_tcp_gives_up():
    assert run(IDLE_DROP, make_gateway(reconnects=True)).status is Status.VALID
    assert run(IDLE_DROP, make_gateway(reconnects=False)).failure.evidence.kind == "no-recovery"


@pytest.mark.medium
def test_a_final_operation_waits_for_tcp_if_it_is_the_first_to_use_a_dropped_connection():
    scenario = make_gateway(reconnects=True, final=True)
    assert not run(IDLE_DROP, scenario).history.operations[-1].ok
    assert run(IDLE_DROP.replace(catch_up=True), scenario).history.operations[-1].ok
