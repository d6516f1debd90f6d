"""A twin has its original's identity and files, and the schedule decides who reaches which copy."""

import os
import platform
import socket
import sys
import time
import uuid
from contextlib import suppress
from functools import partial

import pytest
import trio

from killpoint import Boundary, Call, Cluster, Inject, Scenario, ScenarioError, Schedule, app, faults, operation
from killpoint.faults import DiskLoss, DiskRollback, FaultError, Kill, Twin
from killpoint.properties import Agreement, Progress
from killpoint.properties.invariants.fault_context import FaultContext
from killpoint.sim.session import run


async def node(host):
    """Answer with a token that differs between the copies, and keep the plain messages."""
    token, heard = uuid.uuid4().hex, ()
    host.observe(token=token, role="leader" if host.name == "a" else "follower")
    while True:
        message = await host.receive()
        match message.body:
            case "token":
                message.reply(token)
            case "names":
                message.reply((host.name, socket.gethostname(), platform.node(), os.uname().nodename, host.peers, message.to))
            case ("store", name):
                await host.disk.write(name, b"x")
                if name != "unsynced":
                    await host.disk.fsync(name)
                    await host.disk.fsync_directory()
                message.reply(None)
            case "files":
                message.reply(tuple(await host.disk.list("")))
            case ("ask", other):
                with suppress(trio.TooSlowError):
                    message.reply(await host.request(other, "token", timeout=0.1))
            case ("tell", other, body):
                host.send(other, body)
                message.reply(None)
            case "ping":
                message.reply("pong")
            case body:
                heard += ((message.sender, body),)
                host.observe(heard=heard)


class Nodes(Scenario):
    hosts = dict.fromkeys("abc", node)
    roles = ("leader",)

    @operation(to=["a"], body=["token"])
    async def ask(self, client, to, body):
        with suppress(trio.TooSlowError):
            return await client.request(to, body, timeout=0.5)
        return "silence"


def vary(base=Nodes, **members):
    return type("Varied", (base,), members)


@pytest.fixture
def start():
    clusters = []

    def start(scenario=Nodes, *injected, **options):
        clusters.append(cluster := Cluster(scenario, **options))
        cluster.advance(0.01)
        for fault in injected:
            assert cluster.inject(fault).struck
        cluster.advance(0.01)
        return cluster

    yield start
    for cluster in clusters:
        cluster.close()


def find_copy(cluster, token):
    [name] = cluster.find(token=token)
    return name


def play(scenario, *actions, budget="unlimited", **options):
    return run(Schedule("test", 1, actions, budget=budget), scenario, **options)


def list_effects(record):
    return [strike.effect for strike in record.strikes]


# -- identity and routes ------------------------------------------------------------------------------


@pytest.mark.parametrize(("durable_only", "copied"), [(False, ("synced", "unsynced")), (True, ("synced",))])
def test_a_twin_has_the_names_and_the_files_of_its_original(start, durable_only, copied):
    cluster = start()
    cluster.call("ask", "a", ("store", "synced"))
    cluster.call("ask", "a", ("store", "unsynced"))
    cluster.inject(Twin("a", ("c1",), durable_only=durable_only))
    assert cluster.call("ask", "a", "names", client="c1") == ("a", "a", "a", "a", ("b", "c"), "a")
    cluster.call("ask", "a", ("store", "own"), client="c1")
    assert cluster.call("ask", "a", "files", client="c1") == ("own", *copied)
    assert cluster.call("ask", "a", "files", client="c2") == ("synced", "unsynced")
    assert cluster.hosts == ("a", "b", "c")


def test_requests_follow_the_sides_until_the_twin_ends(start):
    cluster = start(Nodes, Twin("a", ("b", "c1"), duration=1.0))
    calls = [("c1", "a", "token"), ("c2", "a", "token"), ("c2", "b", ("ask", "a")), ("c1", "c", ("ask", "a"))]
    reached = [find_copy(cluster, cluster.call("ask", to, body, client=client)) for client, to, body in calls]
    assert reached == ["a-twin", "a", "a-twin", "a"]
    cluster.advance(1.0)
    assert find_copy(cluster, cluster.call("ask", "a", "token", client="c1")) == "a"
    assert "restart" not in [getattr(event, "kind", "") for event in cluster.finish().record.history]


@pytest.mark.parametrize(("client", "asker", "other"), [("c1", "a-twin", "a"), ("c2", "a", "a-twin")])
def test_a_reply_reaches_only_the_copy_that_asked(start, client, asker, other):
    cluster = start(Nodes, Twin("a", ("b", "c1")))
    for peer in "bc":
        assert find_copy(cluster, cluster.call("ask", "a", ("ask", peer), client=client)) == peer
        cluster.call("ask", "a", ("tell", peer, "ping"), client=client)
    cluster.advance(0.1)
    assert cluster.observed(asker)["heard"] == (("b", "pong"), ("c", "pong"))
    assert "heard" not in cluster.observed(other)


@pytest.mark.parametrize(("apart", "original", "twin", "to_c"), [(False, "bc", "bc", "a"), (True, "c", "b", "")])
def test_plain_messages_reach_both_copies_unless_they_are_apart(start, apart, original, twin, to_c):
    cluster = start(Nodes, Twin("a", ("b", "c1"), apart))
    for peer in "bc":
        cluster.call("ask", peer, ("tell", "a", "vote"))
    cluster.call("ask", "a", ("tell", "c", "vote"), client="c1")
    cluster.advance(0.1)
    senders = ["".join(sender for sender, _ in cluster.observed(name).get("heard", ())) for name in ("a", "a-twin", "c")]
    assert senders == [original, twin, to_c]


@pytest.mark.parametrize(("others", "why"), [((), "apart"), ((faults.Partition("a", duration=5.0),), "cut")])
def test_a_message_to_the_other_side_is_not_blamed_on_a_partition(others, why):
    injections = [Inject(0.1, fault) for fault in (Twin("a", ("b",), apart=True, duration=5.0), *others)]
    record = play(Nodes, *injections, Call(0.2, "c1", "ask", {"to": "a", "body": ("tell", "b", "vote")}), trace=True)
    assert [event.detail["why"] for event in record.trace if event.kind == "drop"] == [why]


def test_overlapping_faults_share_one_twin_and_the_latest_decides(start):
    cluster = start(Nodes, Twin("a", ("c1",), duration=1.0))
    token = cluster.call("ask", "a", "token", client="c1")
    cluster.inject(Twin("a", ("c2",), duration=2.0))
    assert cluster.call("ask", "a", "token", client="c1") != token
    cluster.advance(1.5)
    assert cluster.call("ask", "a", "token", client="c2") == token


@pytest.mark.parametrize("fault", [faults.Partition("a"), faults.Loss("a", rate=1.0, duration=5.0)])
def test_a_twin_shares_the_link_faults_of_its_original(start, fault):
    cluster = start(Nodes, Twin("a", ("b",)), fault)
    assert cluster.call("ask", "b", ("ask", "a")) == "silence"
    assert cluster.finish().record.strikes[1].effective


def test_a_packet_fault_that_names_the_twin_hits_the_shared_links(start):
    cluster = start(Nodes, Twin("a", ("b",)), faults.Loss("a-twin", rate=1.0, duration=5.0))
    assert cluster.call("ask", "b", ("ask", "a")) == "silence"


def test_roles_and_groups_mean_originals(start):
    cluster = start(Nodes, Twin("leader"))
    assert sorted(cluster.inject(Kill("all")).hosts) == ["a", "b", "c"]
    assert not cluster.inject(Kill("leader")).struck
    assert cluster.inject(Kill("a-twin")).hosts == ("a-twin",)


def test_a_twin_is_effective_only_after_traffic():
    def is_effective(client):
        call = Call(0.2, client, "ask", {"to": "a", "body": "token"})
        return play(Nodes, Inject(0.1, Twin("a", ("c1",), duration=1.0)), call).strikes[0].effective

    assert is_effective("c1")
    assert not is_effective("c2")


def test_a_call_to_a_twin_names_it_and_its_end_is_no_outage():
    call = Call(0.2, "c1", "ask", {"to": "a", "body": "token"})
    record = play(
        Nodes,
        Inject(0.0, Twin("a", ("c1",)), Boundary("b", "deliver")),
        Call(0.1, "c2", "ask", {"to": "b", "body": "token"}),
        call,
        trace=True,
    )
    assert record.asked[2] == ("a-twin",)
    context = FaultContext()
    for event in record.history:
        context.feed(event)
    assert context.describe_outages(0) == {}


# -- sockets ------------------------------------------------------------------------------------------


def serve_tcp(host):
    token = uuid.uuid4().hex
    host.observe(token=token)
    with socket.create_server((socket.gethostbyname(socket.gethostname()), 7000)) as server:
        while True:
            with server.accept()[0] as connection:
                while connection.recv(10):
                    connection.sendall(token.encode())


class Tcp(Scenario):
    hosts = dict.fromkeys("a", serve_tcp)
    tolerates = 1

    @operation(keep=[False])
    async def ask(self, client, keep):
        stream = client.memory.pop("stream", None) or await trio.open_tcp_stream("a", 7000)
        await stream.send_all(b"?")
        token = (await stream.receive_some()).decode()
        if keep:
            client.memory["stream"] = stream
        else:
            await stream.aclose()
        return token


def test_new_connections_follow_the_sides_and_open_ones_stay(start):
    cluster = start(Tcp)
    cluster.call("ask", True, client="c1")
    cluster.inject(Twin("a", ("c1",)))
    cluster.advance(0.01)
    assert [find_copy(cluster, cluster.call("ask", False, client=client)) for client in ("c1", "c1", "c2")] == ["a", "a-twin", "a"]


@pytest.mark.parametrize("target", ["a", "a-twin"])
@pytest.mark.parametrize("segment", [0, 1])
def test_a_connection_fault_hits_the_connections_of_the_twin(target, segment):
    first, second = (Call(at, "c1", "ask", {"keep": True}) for at in (0.2, 0.4))
    reset = Inject(0.3, faults.ConnectionReset(target, segment=segment, duration=1.0))
    record = play(Tcp, Inject(0.1, Twin("a", ("c1",), duration=1.0)), first, reset, second)
    assert [event.detail["peer"] for event in record.history if getattr(event, "kind", "") == "connection-reset"] == ["a-twin"]


def echo_udp(host):
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("", 7000))
        while True:
            data, source = server.recvfrom(100)
            host.observe(source=source[0])
            server.sendto(data, source)


def ask_udp(host, port):
    token = uuid.uuid4().bytes
    with socket.socket(type=socket.SOCK_DGRAM) as own:
        own.bind(("", port))
        own.settimeout(0.05)
        time.sleep(0.02)
        for count in range(1, 4):
            time.sleep(0.1 - time.time() % 0.1)  # both copies ask at once
            own.sendto(token, ("echo", 7000))
            assert own.recv(100) == token
            host.observe(answers=count)
    time.sleep(1000)


@pytest.mark.parametrize("port", [0, 7001])
@pytest.mark.parametrize("peers", [(), ("echo",)])
def test_the_answer_to_a_datagram_reaches_the_copy_that_sent_it(start, port, peers):
    cluster = start(vary(hosts={"a": partial(ask_udp, port=port), "echo": echo_udp}), Twin("a", peers))
    cluster.advance(1.0)
    assert cluster.find(answers=3) == ("a", "a-twin")
    assert cluster.observed("echo") == {"source": "10.0.0.1"}


@pytest.mark.parametrize(("peers", "reached"), [((), "echo"), (("a",), "echo-twin")])
def test_other_datagrams_follow_the_sides(start, peers, reached):
    cluster = start(vary(hosts={"a": partial(ask_udp, port=0), "echo": echo_udp}), Twin("echo", peers))
    cluster.advance(1.0)
    assert cluster.find(source="10.0.0.1") == (reached,)


# -- rollbacks ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_down", [False, True])
@pytest.mark.parametrize(("durable_only", "copied"), [(False, ("old", "unsynced")), (True, ("old",))])
def test_a_rollback_returns_to_the_files_of_its_start(start, is_down, durable_only, copied):
    cluster = start()
    cluster.call("ask", "a", ("store", "old"))
    cluster.call("ask", "a", ("store", "unsynced"))
    cluster.inject(DiskRollback("a", duration=1.0, durable_only=durable_only))
    cluster.call("ask", "a", ("store", "new"))
    if is_down:
        cluster.kill("a")
    cluster.advance(1.0)
    assert bool(cluster.down) == is_down
    cluster.restart()
    assert cluster.call("ask", "a", "files") == copied
    assert cluster.finish().record.strikes[0].effective


def test_a_rollback_of_unchanged_files_is_not_effective():
    [strike] = play(Nodes, Inject(0.1, DiskRollback("a", duration=0.5))).strikes
    assert strike.struck
    assert not strike.effective


@pytest.mark.medium
@pytest.mark.parametrize(
    ("fault", "counts"),
    [(Inject(0.5, Twin("a")), "01"), (Inject(0.0, Twin("a")), "00"), (Inject(0.0, DiskRollback("a", duration=0.5)), "00")],
)
def test_the_initial_files_of_an_app_belong_to_its_disk(tmp_path, fault, counts):
    source = tmp_path / "count_starts.py"
    source.write_text(
        "import os, time\n"
        "with open('starts', 'r+') as file:\n"
        "    count = int(file.read()); print(count); file.seek(0); file.write(str(count + 1)); file.flush(); os.fsync(file)\n"
        "time.sleep(1000)\n"
    )
    record = play(vary(hosts={"a": app(source, files={"starts": "0"})}, tolerates=1), fault)
    assert record.failure is None
    assert "".join(log.text.strip() for log in record.logs) == counts


# -- limits -------------------------------------------------------------------------------------------

DAMAGES = [Twin, DiskRollback, DiskLoss, faults.LostFsync]


@pytest.mark.parametrize("first", DAMAGES)
@pytest.mark.parametrize("second", DAMAGES)
def test_all_faulty_hosts_share_one_limit_even_in_an_unlimited_run(first, second):
    actions = [Inject(at, kind(name, duration=0.05)) for at, kind, name in ((0.1, first, "a"), (0.2, second, "b"), (0.3, second, "a"))]
    assert list_effects(play(vary(faults=faults.twins()), *actions)) == ["struck", "over-budget", "struck"]
    assert list_effects(play(vary(faults=faults.twins(), max_faulty_hosts=2), *actions)) == ["struck"] * 3


def test_a_scenario_without_forks_has_no_limit_until_one_strikes():
    def inject(*kinds):
        return list_effects(play(Nodes, *(Inject(0.1, kind(name)) for kind, name in zip(kinds, "ab", strict=True))))

    assert inject(DiskLoss, DiskLoss) == ["struck", "struck"]
    assert inject(Twin, DiskLoss) == inject(DiskLoss, Twin) == ["struck", "over-budget"]


def test_a_forked_host_stays_impaired():
    record = play(Nodes, Inject(0.1, Twin("a", duration=0.1)), Inject(0.5, Kill("b")), budget="quorum-safe")
    assert list_effects(record) == ["struck", "over-budget"]


def test_a_forked_outsider_impairs_the_whole_system():
    class Dependent(Nodes):
        outsiders = dict.fromkeys(["log"], node)
        liveness = (Progress(),)
        survives_outages = True

    twin = Inject(0.1, Twin("log"))
    assert list_effects(play(Dependent, twin, budget="quorum-safe")) == ["over-budget"]
    record = play(Dependent, twin)
    assert list_effects(record) == ["struck"]
    assert "Progress" not in [verdict.name for verdict in record.verdicts]


def test_neither_kind_is_among_all_faults():
    assert {"twin", "disk-rollback"}.isdisjoint(faults.chosen("all", Nodes.cast()).names())
    assert list(faults.chosen("twin,disk-rollback", Nodes.cast()).names()) == ["twin", "disk-rollback"]


# -- verdicts and refusals ----------------------------------------------------------------------------


async def registry(host):
    """Let the latest start of each name win."""
    newest, seen = {}, set()
    while True:
        message = await host.receive()
        if message.body not in seen:
            seen.add(message.body)
            newest[message.sender] = message.body
        message.reply(newest[message.sender] == message.body)


async def member(host, stop):
    token = uuid.uuid4().hex
    while await host.request("registry", token, timeout=1.0):  # noqa: ASYNC110  # a heartbeat
        await trio.sleep(0.5)
    stop()


def raise_error(kind):
    raise kind("another process has this name")


@pytest.mark.parametrize(
    ("stop", "is_correct"),
    [
        (partial(sys.exit, "duplicate"), True),
        (lambda: os._exit(1), True),
        (partial(raise_error, RuntimeError), True),
        (partial(raise_error, AssertionError), False),
    ],
)
def test_a_copy_may_stop_even_after_the_other_has_ended(stop, is_correct):
    scenario = vary(hosts={"a": partial(member, stop=stop)}, outsiders={"registry": registry}, tolerates=1, check_hangs=False)
    record = play(scenario, Inject(0.1, Twin("a", duration=0.1)))
    assert any(getattr(event, "kind", "") in ("exit", "crash") and event.host == "a" for event in record.history)
    assert (record.failure is None) == is_correct


def test_other_hosts_may_not_stop():
    async def strict(host):
        await host.receive()
        await host.receive()
        sys.exit("a second greeting")

    async def greet(host):
        host.send("b", "hello")
        await trio.sleep_forever()

    assert play(vary(hosts={"a": greet, "b": strict}), Inject(0.1, Twin("a"))).failure.evidence.hosts == ("b",)


@pytest.mark.parametrize("fault", [Twin("a"), DiskRollback("a", duration=0.1), DiskLoss("a", duration=0.1)])
def test_agreement_can_leave_out_faulty_hosts(fault):
    async def decide(host, key):
        host.observe(decided=(key or host.name, uuid.uuid4().hex))
        await trio.sleep_forever()

    def fails(prop, key=None):
        return play(vary(hosts=dict.fromkeys("abc", partial(decide, key=key)), properties=(prop,)), Inject(0.1, fault)).failure is not None

    assert fails(Agreement("decided"))
    assert not fails(Agreement("decided", twins=False))
    assert fails(Agreement("decided", twins=False), key="shared")


def test_agreement_of_the_honest_hosts_still_judges_one_that_only_lost_power():
    async def decide(host):
        host.observe(decided=(host.name, uuid.uuid4().hex))
        await trio.sleep_forever()

    scenario = vary(hosts=dict.fromkeys("abc", decide), properties=(Agreement("decided", twins=False),))
    record = play(scenario, Inject(0.1, DiskLoss("a", duration=0.1)), Inject(0.3, faults.PowerLoss("b", duration=0.1)))
    assert set(record.failure.evidence.hosts) == {"b"}


@pytest.mark.parametrize(
    ("scenario", "fault", "error", "message"),
    [
        (Nodes, Twin("c1"), FaultError, "twin cannot hit c1: it is a client"),
        (Nodes, DiskRollback("c1"), FaultError, "disk-rollback cannot hit c1"),
        (vary(outsiders={"a-twin": node}), Twin("a"), FaultError, "another host is called a-twin"),
        (Nodes, Twin("a", ("d",)), ScenarioError, "there is no host 'd' that could reach the twin"),
    ],
)
def test_an_impossible_fork_is_refused(start, scenario, fault, error, message):
    with pytest.raises(error, match=message):
        start(scenario, fault)


def test_the_limit_must_be_a_number_of_hosts():
    with pytest.raises(ScenarioError, match="`max_faulty_hosts` is a number of hosts"):
        Cluster(vary(max_faulty_hosts=0))


@pytest.mark.parametrize("second", DAMAGES)
def test_a_fault_beyond_the_faulty_hosts_names_the_limit(start, second):
    strike = start(Nodes, Twin("a")).inject(second("b"))
    assert strike.effect == "over-budget"
    assert "max_faulty_hosts" in strike.detail
