"""Link faults affect their share of the messages, and the trace, the counters and the digest cover all traffic."""

import socket
import time
from collections import Counter
from itertools import count, product

import pytest
import trio
from sim_worlds import idle, open_world

from killpoint.properties.values import take_snapshot
from killpoint.sim.net.corruption import corrupt_value
from killpoint.sim.net.link_effects import LinkEffect
from killpoint.sim.recording.trace import ServerSegment
from killpoint.sim.schedule import Noise

LINK = [("n1", "n2")]
SENT = 300


@pytest.mark.parametrize("rate", [0.0, 0.3, 1.0])
@pytest.mark.parametrize("how", ["corrupt", "late", "duplicated", "lost"])
def test_a_fault_affects_its_share_of_the_messages_and_counts_them(how, rate):
    received = []

    async def send(host):
        for _ in range(SENT):
            host.send("n2", 0)
        await trio.sleep_forever()

    async def receive(host):
        while True:
            received.append(((await host.receive()).body, world.now))

    effects = {
        "corrupt": LinkEffect(corrupt=rate, delay=1.0),
        "late": LinkEffect(stragglers=rate, straggler_delay=2.0, delay=1.0),
        "duplicated": LinkEffect(noise=Noise(duplicate=rate), copy_delay=2.0, delay=1.0),
        "lost": LinkEffect(noise=Noise(loss=rate), delay=1.0),
    }
    with open_world(send, receive, boot=False) as world:
        network = world.network
        network.trouble(LINK, effects[how])
        world.boot()
        world.advance(10)
        changed, late = sum(body != 0 for body, _ in received), sum(at > 3 for _, at in received)
        affected = {"corrupt": changed, "late": late, "duplicated": late, "lost": SENT - len(received)}[how]
        assert affected == pytest.approx(SENT * rate, rel=0.25)
        assert all(1 < at < 1.5 or 3 < at < 3.5 for _, at in received)
        assert (network.count_affected(how, LINK), network.count_affected("sent", LINK)) == (affected, SENT)
        assert (network.sent, network.delivered, network.dropped) == (SENT, len(received), affected if how == "lost" else 0)


def list_neighbours(value):
    """Return all values that differ from `value` by one flipped bit."""
    match value:
        case bool():
            return [not value]
        case int():
            return [value ^ 2**bit for bit in range(8)]
        case float():
            return [-value or 1.0]
        case str() if value:
            return [value[:at] + chr(ord(each) ^ 1) + value[at + 1 :] for at, each in enumerate(value)]
        case bytes() | tuple() | list() if value:
            return [type(value)([*value[:at], new, *value[at + 1 :]]) for at, each in enumerate(value) for new in list_neighbours(each)]
        case dict() if value:
            return [{**value, key: new} for key, each in value.items() for new in list_neighbours(each)]
    return [value]


@pytest.mark.parametrize(
    "value", [True, 5, 0.0, 2.5, "ab", b"abcd", (1, 2), [b"ab", "c"], {"a": 1, "b": (2, 3)}, None, "", b"", (), [], {}]
)
def test_corruption_can_flip_each_bit_and_changes_nothing_else(value):
    assert {repr(corrupt_value(take_snapshot(value), number)) for number in range(200)} == set(map(repr, list_neighbours(value)))


class Redis:
    """A program that looks like a database server, and optionally sends one request to `port` on n1."""

    wire_protocol, port = "resp", 6379

    def __init__(self, *, listens=0, calls=0):
        self.listens, self.calls = listens, calls

    def __call__(self, _host):
        if self.listens:
            with socket.create_server(("", self.listens)) as server, server.accept()[0] as connection:
                connection.sendall(connection.recv(9) * 2)
                connection.recv(9)
        else:
            time.sleep(1)
            with socket.create_connection(("n1", self.calls)) as connection:
                connection.sendall(b"ask")
                connection.recv(9)
                time.sleep(1)
        time.sleep(100)


class Other(Redis):
    pass


@pytest.mark.parametrize(("client", "port"), list(product([Redis, Other], [6379, 16379, 7000])))
def test_segments_are_numbered_and_labelled_with_the_protocol_of_their_port(client, port):
    protocol = {6379: "resp", 16379: "redis-bus" if client is Redis else None, 7000: None}[port]
    with open_world(Redis(listens=port), client(calls=port), trace=True) as world:
        world.advance(10)
        trace, network = list(world.event_log.trace), world.network
        assert all(1 < machine.heard_at < 1.5 for machine in world.machines.values()), "closing is not a reply"
        assert 1 < world.machines["n2"].asked_at < 1.5
    assert [event.index for event in trace] == list(range(trace[0].index, trace[0].index + len(trace)))
    kinds = Counter(event.kind for event in trace)
    assert (network.sent, network.delivered, network.dropped) == (kinds["send"], kinds["deliver"], kinds["drop"])
    for kind, host in product(("send", "deliver"), ("n1", "n2")):
        events = [event for event in trace if (event.kind, event.host) == (kind, host)]
        is_request = (kind == "send") == (host == "n2")
        assert b"".join(event.detail["segment"].data for event in events) == (b"ask" if is_request else b"askask")
        for number, event in zip(count(1), events):
            segment = event.detail["segment"]
            assert event.detail["boundary"] == number
            assert (segment.target if is_request else segment.source, segment.size) == (port, len(segment.data))
            assert isinstance(segment, ServerSegment) == (protocol is not None)
            if protocol is not None:
                labels = segment.protocol, segment.to_server, segment.server_kind, segment.client_kind
                assert labels == (protocol, is_request, "redis", client.__name__.lower())


@pytest.mark.parametrize("is_datagram", [False, True])
def test_the_digest_depends_on_the_content_and_the_fate_of_a_message(is_datagram):
    def find_digest(body, delay, is_cut):
        def send(host):
            if is_datagram:
                with socket.socket(type=socket.SOCK_DGRAM) as sock:
                    sock.sendto(body, ("n2", 53))
            else:
                host.send("n2", body)
            time.sleep(100)

        def listen(_host):
            with socket.socket(type=socket.SOCK_DGRAM) as sock:
                sock.bind(("", 53))
                time.sleep(100)

        with open_world(send, listen if is_datagram else idle, boot=False) as world:
            world.network.trouble(LINK, LinkEffect(delay=delay))
            world.boot()
            world.advance(0.5)
            world.network.cut(LINK if is_cut else [])
            world.advance(10)
            return world.event_log.digest.hexdigest()

    cases = list(product((b"a", b"b"), (1.0, 2.0), (False, True)))
    assert len({find_digest(*case) for case in cases * 2}) == len(cases)
