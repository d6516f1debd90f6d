"""Each statement keeps its own result in the less common modes of the two protocols."""

import struct

import pytest
from wire_traces import COLUMN_N, NONE, ONE, SYNC, Wire, command, done, pack

from killpoint.report.wire import read_http_requests
from killpoint.report.wire.postgres import PostgresDecoder
from killpoint.report.wire.postgres_values import format_value
from killpoint.report.wire.redis import RedisDecoder
from killpoint.sim.recording.trace import TracedSegment, TraceEvent

READY, COPY_IN, COPY_OUT = pack("Z", b"I"), pack("G", b"\0", NONE), pack("H", b"\0", NONE)
DATA, END, PREPARED = pack("d", b"a\n"), pack("c"), pack("1") + pack("2")
FAILURE = pack("E", "VERROR", "C22P02", "Mbad", "")
COPY = "COPY t FROM STDIN"


def extended(sql, rows=0):
    return pack("P", "", sql, NONE) + pack("B", "", "", NONE, NONE, NONE) + pack("E", "", struct.pack("!I", rows))


def row(number):
    return pack("D", ONE, struct.pack("!i", 1), b"%d" % number)


FIRST_COPY = extended(COPY) + pack("H") + SYNC, PREPARED + COPY_IN
POSTGRES = {
    "copy in": ([FIRST_COPY, (DATA + SYNC + DATA + END + SYNC, done("COPY 2", b"I"))], [(COPY, "COPY 2")]),
    "copy in without waiting": (
        [(extended(COPY) + SYNC + DATA + END + SYNC + pack("Q", "DELETE FROM t"), PREPARED + COPY_IN + done("COPY 1") + done("DELETE 1"))],
        [(COPY, "COPY 1"), ("DELETE FROM t", "DELETE 1")],
    ),
    "copy with bad data": ([FIRST_COPY, (DATA, FAILURE), (DATA + END + SYNC, READY)], [(COPY, "ERROR 22P02 bad")]),
    "copy that the client fails": ([FIRST_COPY, (pack("f", "no") + SYNC, FAILURE + READY)], [(COPY, "ERROR 22P02 bad")]),
    "copy that fails before it reads": (
        [FIRST_COPY, (END + SYNC + pack("Q", "DELETE FROM t"), FAILURE + READY + READY + done("DELETE 1"))],
        [(COPY, "ERROR 22P02 bad"), ("DELETE FROM t", "DELETE 1")],
    ),
    "simple copy that fails": ([(pack("Q", COPY) + DATA + END, COPY_IN + FAILURE + READY)], [(COPY, "ERROR 22P02 bad")]),
    "two copies in one query": (
        [(f"{COPY}; {COPY}", COPY_IN), (DATA + END, pack("C", "COPY 1") + COPY_IN), (SYNC + END, done("COPY 0"))],
        [(f"{COPY}; {COPY}", "COPY 1; COPY 0")],
    ),
    "a name that is in use keeps its statement": (
        [
            (pack("P", "s", "DELETE FROM t", NONE) + SYNC, pack("1") + READY),
            (pack("P", "s", "DELETE FROM u", NONE) + SYNC, pack("E", "VERROR", "C42P05", "Mexists", "") + READY),
            (pack("B", "", "s", NONE, NONE, NONE) + pack("E", "", bytes(4)) + SYNC, pack("2") + done("DELETE 1", b"I")),
        ],
        [("prepare DELETE FROM u", "ERROR 42P05 exists"), ("DELETE FROM t", "DELETE 1")],
    ),
    "copy out": (
        [(extended("COPY t TO STDOUT") + SYNC, PREPARED + COPY_OUT + DATA + END + done("COPY 1"))],
        [("COPY t TO STDOUT", "COPY 1")],
    ),
    "copy both": (
        [("START_REPLICATION 0/0", pack("W", b"\0", NONE) + pack("d", b"k", bytes(17))), (END, END + done("START_REPLICATION"))],
        [("START_REPLICATION 0/0", "")],
    ),
    "query before the sync": (
        [(extended("SELECT a") + pack("Q", "DELETE FROM t") + SYNC, FAILURE + READY)],
        [("SELECT a", "ERROR 22P02 bad"), ("DELETE FROM t", "skipped after the error")],
    ),
    "error of another preparation": (
        [(pack("P", "bad", "SELEC", NONE) + extended("DELETE FROM t") + SYNC, FAILURE + READY)],
        [("prepare SELEC", "ERROR 22P02 bad"), ("DELETE FROM t", "skipped after the error")],
    ),
    "suspended portal": (
        [
            (extended("SELECT n", 1) + SYNC, PREPARED + row(7) + pack("s") + READY),
            (pack("E", "", bytes(4)) + SYNC, row(8) + done("SELECT 1")),
        ],
        [("SELECT n", "7"), ("(more rows of) SELECT n", "8")],
    ),
    "empty queries": ([(pack("Q", "") + extended("") + SYNC, pack("I") + READY + PREPARED + pack("I") + READY)], []),
    "function call": (
        [(pack("F", struct.pack("!I", 957), NONE, NONE, ONE), pack("V", struct.pack("!ih", 2, 5)) + READY)],
        [("(call the function with OID 957)", "\\x0005")],
    ),
    "notice and parameter": (
        [("DELETE FROM t", pack("N", "Mhi", "") + pack("S", "a", "b") + done("DELETE 1")), (pack("H"), pack("N", "Mhi", ""))],
        [("DELETE FROM t", "DELETE 1")],
    ),
}


@pytest.mark.parametrize("piece", [3, 1 << 20])
@pytest.mark.parametrize("name", POSTGRES)
def test_sql_statements_keep_their_results(name, piece):
    steps, expected = POSTGRES[name]
    wire = Wire("postgres", piece).connect("a")
    for step in steps:
        wire.ask("a", *step)
    wire.ask("a", "SELECT n FROM t", COLUMN_N + row(1) + done("SELECT 1", b"I"))
    wire.ask("a", extended("SELECT 2") + SYNC, PREPARED + row(2) + done("SELECT 1", b"I"))
    assert wire.results() == [*expected, ("SELECT n FROM t", "n=1"), ("SELECT 2", "2")]
    assert not wire.report().notes


def test_a_cancel_request_expects_no_reply():
    wire = Wire("postgres")
    wire.ask("a", struct.pack("!II", 8, 80877103), b"N")
    wire.ask("a", struct.pack("!IIII", 16, 80877102, 7, 7))
    assert wire.results() == [("(cancel another connection's statement)", "")]


def confirm(word, channel, count, kind=b"*"):
    return kind + b"3\r\n+%b\r\n+%b\r\n:%d\r\n" % (word, channel, count)


OK, PUSH = b"+OK\r\n", "(from the server)"
REDIS = {
    "quoted inline command": (b'\r\nSET k "a b"\n', OK, [("SET k 'a b'", "OK")]),
    "skip": (b"CLIENT REPLY SKIP\nINCR a\nINCR b\n", b":2\r\n", [("CLIENT REPLY SKIP", ""), ("INCR a", ""), ("INCR b", "2")]),
    "skip while off": (
        b"CLIENT REPLY OFF\nCLIENT REPLY SKIP\nINCR a\nINCR b\nCLIENT REPLY ON\n",
        OK,
        [("CLIENT REPLY OFF", ""), ("CLIENT REPLY SKIP", ""), ("INCR a", ""), ("INCR b", ""), ("CLIENT REPLY ON", "OK")],
    ),
    "reset while off": (b"CLIENT REPLY OFF\nRESET\n", b"+RESET\r\n", [("CLIENT REPLY OFF", ""), ("RESET", "RESET")]),
    "reset while subscribed": (
        b"SUBSCRIBE x\nRESET\n",
        confirm(b"subscribe", b"x", 1) + b"+RESET\r\n",
        [("SUBSCRIBE x", "OK"), ("RESET", "RESET")],
    ),
    "monitor": (
        b"MONITOR\nRESET\n",
        OK + b'+1.5 [0 10.0.0.1:1] "GET" "k"\r\n+RESET\r\n',
        [("MONITOR", "OK"), ("RESET", "RESET"), (PUSH, '1.5 [0 10.0.0.1:1] "GET" "k"')],
    ),
    "shard channels are counted apart": (
        b"SUBSCRIBE x\nSUNSUBSCRIBE s\nUNSUBSCRIBE\n",
        confirm(b"subscribe", b"x", 1)
        + confirm(b"sunsubscribe", b"s", 0)
        + command("message", "x", "1")
        + confirm(b"unsubscribe", b"x", 0),
        [("SUBSCRIBE x", "OK"), ("SUNSUBSCRIBE s", "OK"), ("UNSUBSCRIBE", "OK"), (PUSH, "message on x: '1'")],
    ),
    "subscription in a transaction": (
        b"MULTI\nSUBSCRIBE x\nEXEC\nRESET\n",
        OK + b"+QUEUED\r\n*1\r\n" + confirm(b"subscribe", b"x", 1) + command("message", "x", "1") + b"+RESET\r\n",
        [("MULTI; SUBSCRIBE x; EXEC", "[[subscribe, x, 1]]"), ("RESET", "RESET"), (PUSH, "message on x: '1'")],
    ),
    "subscription in RESP3": (b"SUBSCRIBE x\n", confirm(b"subscribe", b"x", 1, b">"), [("SUBSCRIBE x", "OK")]),
    "streamed string": (b"GET k\n", b"$?\r\n;2\r\nab\r\n;1\r\nc\r\n;0\r\n", [("GET k", "'abc'")]),
    "streamed aggregates": (b"HGETALL k\n", b"%?\r\n+a\r\n*?\r\n:1\r\n:2\r\n.\r\n.\r\n", [("HGETALL k", "{a: [1, 2]}")]),
    "acknowledgement": (b"REPLCONF ACK 1\n", b"", [("REPLCONF ACK 1", "")]),
}


@pytest.mark.parametrize("name", REDIS)
def test_redis_commands_keep_their_results(name):
    requests, replies, expected = REDIS[name]
    wire = Wire("redis", 1 if name.startswith("streamed") else 1 << 20)
    wire.ask("a", requests, replies)
    wire.ask("a", command("LRANGE", "k", "0", "2"), command("message", "x", "y"))
    assert wire.results() == [*expected, ("LRANGE k 0 2", "['message', 'x', 'y']")]


@pytest.mark.parametrize(
    ("ending", "body"), [(b"a;x=1\r\n0123456789\r\n0\r\nSum: 1\r\n\r\n", "ab0123456789"), (b"a\r\n012", "ab012"), (b"a", "ab")]
)
def test_a_chunked_body_is_shown_without_its_sizes_wherever_it_is_cut(ending, body):
    data = b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n" + ending
    send = TraceEvent(0, 0.0, "send", "c1", None, {"to": "web", "segment": TracedSegment("data", 1, 80, 0, len(data), data)})
    assert read_http_requests([send])[0].text == f"POST / {body}"


def test_a_request_is_answered_by_its_final_response():
    def send(index, host, to, ports, offset, data):
        return TraceEvent(index, 0.0, "send", host, None, {"to": to, "segment": TracedSegment("data", *ports, offset, len(data), data)})

    hints = b"HTTP/1.1 103 Early Hints\r\n\r\n"
    trace = [send(0, "c1", "web", (1, 80), 0, b"GET / HTTP/1.1\r\n\r\n"), send(1, "web", "c1", (80, 1), 0, hints)]
    trace += [TraceEvent(2, 0.0, "deliver", "c1", 1, {}), send(3, "web", "c1", (80, 1), len(hints), b"HTTP/1.1 410 Gone\r\n\r\n")]
    [request] = read_http_requests(trace)
    assert (request.result, request.answered) == ("410 Gone", None)


@pytest.mark.parametrize("second", ["COMMIT PREPARED", "ROLLBACK PREPARED"])
def test_a_prepared_transaction_keeps_its_locks_until_its_second_phase(second):
    decoder = PostgresDecoder()
    decoder.feed(struct.pack("!II", 9, 3 << 16) + b"\0", to_server=True)
    decoder.feed(pack("R", bytes(4)) + READY, to_server=False)
    for tag, name, status in ("BEGIN", "", b"T"), ("PREPARE TRANSACTION", " 'g'", b"I"), (second, " 'g'", b"I"):
        decoder.feed(pack("Q", tag + name), to_server=True)
        decoder.feed(done(tag, status), to_server=False)
    assert [(each.setup, each.releases) for each in decoder.exchanges[-2:]] == [(False, False), (False, True)]


@pytest.mark.parametrize("text", ["0.1", "1", "1234567", "16777216", "1.0000001", "3.4028235e+38", "-inf", "nan"])
def test_a_real_has_the_fewest_digits_that_identify_it(text):
    assert format_value(struct.pack("!f", float(text)), 700, binary=True) == text


@pytest.mark.parametrize(
    "line",
    [
        "MSETNX k1 1 k2 2",
        "BZPOPMIN k1 k2 0",
        "ZUNIONSTORE k1 2 k2 k3 WEIGHTS 1 2",
        "LMPOP 2 k1 k2 LEFT",
        "EVAL x 1 k1 y",
        "XREADGROUP GROUP streams c streams k1 k2 > >",
        "XGROUP CREATE k1 g 0",
        "BITOP AND k1 k2",
        "SORT k1 LIMIT 0 1 store k2",
        "MIGRATE h 1 '' 0 5 KEYS k1 k2",
        "SET k1 STREAMS x",
        "PUBLISH news x",
    ],
)
def test_the_keys_of_a_redis_command_are_found(line):
    decoder = RedisDecoder()
    decoder.feed(command(*line.split()), to_server=True)
    assert decoder.exchanges[0].keys == tuple(word for word in line.split() if word[0] == "k")
