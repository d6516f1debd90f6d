"""Datagrams and segments are labelled by their content, and heartbeats stay out of the way."""

import json
import pickle
import random
import socket
import time
from typing import ClassVar

import msgspec
import pytest
from browser import asked, needs_browser

from killpoint import Scenario, operation
from killpoint.report.messages import arrows
from killpoint.report.payloads import read_payload
from killpoint.run import Run
from killpoint.sim.recording.trace import TracedSegment, TraceEvent
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run

ACCEPT = {"from": "n1", "type": "accept", "slot": 1}
JSON = json.dumps(ACCEPT).encode()


@pytest.mark.parametrize(
    ("data", "name", "text"),
    [
        (JSON + b"\n", "accept", "accept(from='n1', slot=1)"),
        (len(JSON).to_bytes(4, "big") + JSON, "accept", "accept(from='n1', slot=1)"),
        (b"%d:%b" % (len(JSON), JSON), "accept", "accept(from='n1', slot=1)"),
        (b"\x00\x00\x10\x00" + JSON[:-4], "accept", '{"from": "n1", "type": "accept", "slot"'),
        (msgspec.msgpack.encode(ACCEPT), "accept", "accept(from='n1', slot=1)"),
        (pickle.dumps(ACCEPT), "accept", "accept('slot', 1)"),
        (b'["promise", 3, null]', "promise", "promise(3, None)"),
        (b'{"src": "n1", "body": {"type": "echo"}}', "echo", "echo(src='n1')"),
        (b'{"value": 3}', "", "{value=3}"),
        (b"SET x 1\r\n", "SET", "SET x 1"),
        (b"*2\r\n$3\r\nGET\r\n$1\r\nx\r\n", "GET", "GET x"),
        (b"POST /users/7?b=c HTTP/1.1\r\nHost: s", "POST /users/*", "POST /users/7?b=c"),
        (b"HTTP/1.0 404 Not Found\r\n\r\n", "404 Not Found", "404 Not Found"),
        (b"HTTP/1.1 100\r\n\r\nHTTP/1.1 103 Hints\r\nLink: a\r\n\r\nHTTP/1.1 503 Busy\r\n\r\n", "503 Busy", "503 Busy"),
        (b"HTTP/1.1 101 Switching\r\n\r\nHTTP/1.1 200 OK\r\n", "101 Switching", "101 Switching"),
        (b"HTTP/1.1 102 Processing\r\n\r\n", "102 Processing", "102 Processing"),
        (b'\0\0\0\7{"a":1}\0\0\0\7{"a":2}', "", "{a=1}; {a=2}"),
        (b'\7\0{"a":1}\7\0{"a":2}\7\0{"a', "", "{a=1}; {a=2}; ..."),
        (b"\0\4\x81\xa1a\1\0\4\x81\xa1a\2", "", "{a=1}; {a=2}"),
        (b"\0\0\0\5GET a\0\0\0\5GET b", "GET", "GET a; GET b"),
        (b"\x62\2\0\7", "PUBREL", "PUBREL(id=7)"),
        (b"\x50\2\0\7\xc0\0", "PUBREC", "PUBREC(id=7); PINGREQ"),
        (b"\x34\x09\0\3a/b\0\7hi", "PUBLISH", "PUBLISH('a/b', qos=2, id=7, b'hi')"),
        (b"\x10\x16\0\4MQTT\4\xc2\0\x3c\0\1c\0\1u\0\4pass", "CONNECT", "CONNECT"),
        (b"b " + b"x" * 32, "b", "b " + "x" * 32),
        (b"GET /key now", "GET", "GET /key now"),
        (b"\x02\x00\x00\x00\x07", "", "02 00 00 00 07"),
    ],
)
def test_common_encodings_are_read(data, name, text):
    assert read_payload(data)[:2] == (name, text)


@pytest.mark.medium
def test_any_data_gets_a_label():
    source = random.Random(0)
    starts = [b"", b"\x80\x04", b"\x80\x02c", b"{", b"[" * 400, b"\x91" * 400, b"\x81", b"\xdd", JSON, pickle.dumps(ACCEPT)[:20]]
    for _ in range(3000):
        assert read_payload(source.choice(starts) + source.randbytes(source.randrange(1, 40))).text


def sends(kind, *timed):
    sequence = 0
    for index, (moment, data) in enumerate(timed):
        yield TraceEvent(index, moment, "send", "n1", None, {"to": "n2", "segment": TracedSegment(kind, 1, 2, sequence, len(data), data)})
        sequence += len(data)


def test_the_pieces_of_a_message_share_its_type():
    pieces = (0.0, b"\x00\x00\x00\x2b"), (0.0, JSON[:20]), (0.0, JSON[20:]), (0.0, b"PING\n"), (1.0, b"QUIT\n")
    assert [arrow.type for arrow in arrows(list(sends("data", *pieces)))] == ["accept", "accept", "accept", "PING", "QUIT"]


def test_a_later_piece_belongs_to_the_message_only_if_it_completes_it():
    pieces = (0.0, b"SE"), (0.1, b"T x 1\n"), (1.0, b"PING"), (2.0, b"QUIT")
    assert [arrow.type for arrow in arrows(list(sends("data", *pieces)))] == ["SET", "SET", "PING", "QUIT"]


def test_a_heartbeat_is_routine_until_its_term_changes():
    data = b"beat term=1 n=1 0.5", b"vote 1", b"beat term=1 n=2 0.6", b"beat term=2 n=2 0.7"
    assert [arrow.routine for arrow in arrows(list(sends("datagram", *enumerate(data))))] == [False, False, True, False]


def leader(host):
    with socket.socket(type=socket.SOCK_DGRAM) as out:
        for number in range(1000):
            out.sendto(json.dumps({"from": "n1", "type": "heartbeat", "n": number, "sent": time.time()}).encode(), ("n2", 7000))
            time.sleep(0.05)


def follower(host):
    with socket.socket(type=socket.SOCK_DGRAM) as inbox:
        inbox.bind(("", 7000))
        while True:
            assert json.loads(inbox.recv(999))["type"] == "heartbeat"


class Beating(Scenario):
    hosts: ClassVar = {"n1": leader, "n2": follower}

    @operation()
    def write(self, client):
        with socket.socket(type=socket.SOCK_DGRAM) as out:
            out.sendto(b'{"type": "write", "value": "<b>"}', ("n2", 7000))


@pytest.fixture(scope="module")
def failed() -> Run:
    return Run(run(Schedule("Beating", 0, actions=(Call(0.52, "c1", "write"),)), Beating, trace=True), Beating)


def test_explain_leaves_out_the_opening_heartbeats(failed):
    assert "write(value='<b>')" in str(failed.explain())
    assert "heartbeat(" not in str(failed.explain())


@pytest.mark.smoke
@needs_browser
@pytest.mark.slow
def test_the_diagram_draws_the_content(failed, tmp_path):
    script = "return { names: [...document.querySelectorAll('text.name')].map((each) => each.textContent), types: text('.filters') };"
    found = asked(failed.timeline().html(), script, tmp_path)
    assert "write(value='<b>')" in found["names"]
    assert "heartbeat 11" in found["types"]
