"""The traffic of PostgreSQL and Redis hosts is shown as statements.  These tests need no server."""

import gzip
import random
import socket
import struct
import time
import zlib
from typing import ClassVar

import pytest
from browser import asked, needs_browser
from wire_traces import COLUMN_N, NONE, ONE, SYNC, Wire, command, done, error, execute, hold_lock, pack

from killpoint import Scenario, faults, operation
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import NoDuplicates
from killpoint.report.failures.statements import statement_report_lines
from killpoint.report.wire import read_http_requests
from killpoint.report.wire.postgres_values import format_value
from killpoint.report.wire.sql import format_sql, shorten_sql
from killpoint.run import Run
from killpoint.sim.recording.trace import TracedSegment
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run


@pytest.mark.parametrize("piece", [1, 7, 1 << 20])
def test_a_lock_wait_names_the_commit_that_ends_it(piece):
    wire = hold_lock(piece)
    wire.ask("b", "UPDATE t SET n = 2")
    wire.now = 0.5
    wire.ask("a", "COMMIT")
    wire.reply("b", done("UPDATE 1", b"I"))
    wire.reply("a", done("COMMIT", b"I"))
    assert wire.rows() == [
        ("a", "BEGIN; UPDATE t SET n = 1", "UPDATE 1"),
        ("b", "UPDATE t SET n = 2", "waits 0.5 s for a lock, until a's COMMIT"),
        ("a", "COMMIT", ""),
        ("b", "(UPDATE ends)", "UPDATE 1"),
    ]
    assert "hunter2" not in str(wire.labels())


@pytest.mark.parametrize(
    ("sql", "end", "reply", "expected"),
    [
        ("SELECT pg_sleep(1)", "commit", done("SELECT 0"), "blocks for 1.0 s"),
        ("SELECT slow()", "", done("SELECT 0"), "is answered after 1.0 s"),
        ("DELETE FROM t", "resume", done("DELETE 0"), "waits 1.0 s, until the server resumes"),
        ("DELETE FROM t", "commit", error("57014", "timeout"), "is answered after 1.0 s"),
        ("DELETE FROM t", "", error("55P03", "lock timeout"), "waits 1.0 s for a lock"),
        ("DELETE FROM t", "fin", done("DELETE 1"), "waits 1.0 s for a lock, until a's disconnection"),
        ("DELETE FROM t", "", b"", "gets no reply; a's transaction is open"),
    ],
)
def test_a_late_reply_is_a_lock_wait_only_with_evidence(sql, end, reply, expected):
    wire = hold_lock()
    wire.ask("b", sql)
    wire.now = 1.0
    if end == "commit":
        wire.ask("a", "COMMIT", done("COMMIT", b"I"))
    elif end == "fin":
        wire.write("a", b"", kind="fin")
    elif end == "resume":
        wire.emit("resume", "db")
    if reply:
        wire.reply("b", reply)
    assert wire.rows()[1] == ("b", sql, expected)


LOGIN = command("AUTH", "hunter2")  # far from its use, because a page quotes the source around a row


def test_a_transaction_ends_with_its_server():
    wire = hold_lock()
    wire.emit("kill", "db")
    wire.connect("c").ask("c", "DELETE FROM t")
    wire.write("a", b"", kind="rst")
    assert wire.rows()[1:] == [("db", "is killed", ""), ("c", "DELETE FROM t", "gets no reply")]


@pytest.mark.parametrize("piece", [3, 1 << 20])
def test_prepared_statements_show_their_binary_parameters_and_rows(piece):
    wire = Wire("postgres", piece).connect("a")
    prepare = pack("P", "s", "SELECT \"n\" /* $1 */\n FROM t WHERE id = $1 AND x = '$1'", NONE) + pack("D", b"S", "s") + pack("H")
    wire.ask("a", prepare, pack("1") + pack("t", ONE, struct.pack("!I", 23)) + COLUMN_N)
    wire.ask("a", execute("s", -7) + SYNC, pack("2") + pack("D", ONE, struct.pack("!ii", 4, 42)) + done("SELECT 1", b"I"))
    wire.ask("a", execute("s", 1) + execute("s", 2) + SYNC, pack("2") + error("22012", "division by zero", b"I"))
    wire.reply("a", pack("A", bytes(4), "news", "hello"))
    wire.ask("a", "COMMIT", done("ROLLBACK", b"E"))
    assert [row[1:] for row in wire.rows()] == [
        ("SELECT n FROM t WHERE id = -7 AND x = '$1'", "n=42"),
        ("SELECT n FROM t WHERE id = 1 AND x = '$1'", "ERROR 22012 division by zero"),
        ("SELECT n FROM t WHERE id = 2 AND x = '$1'", "skipped after the error"),
        ("(from the server)", "notification on news: 'hello'"),
        ("COMMIT", "ROLLBACK"),
    ]


def test_set_up_is_left_out_unless_it_fails():
    wire = Wire("postgres").connect("a")
    wire.ask("a", "BEGIN", done("BEGIN"))
    wire.ask("a", "select pg_catalog.version()", done("SELECT 0"))
    wire.ask("a", "ROLLBACK", done("ROLLBACK", b"I"))
    assert wire.report() is None
    wire.ask("a", "SET TIME ZONE 'Mars'", error("22023", "invalid value", b"I"))
    assert wire.rows() == [("a", "SET TIME ZONE 'Mars'", "ERROR 22023 invalid value")]


@pytest.mark.parametrize(
    ("oid", "data", "text"),
    [
        (16, b"\1", "true"),
        (701, struct.pack("!d", 1.5), "1.5"),
        (1700, struct.pack("!HhHHHH", 2, 0, 0x4000, 2, 12, 5000), "-12.50"),
        (1184, struct.pack("!q", 86_400_000_000), "'2000-01-02 00:00:00+00'"),
        (1184, struct.pack("!q", 2**63 - 1), None),
        (2950, bytes(16), "'00000000-0000-0000-0000-000000000000'"),
        (3802, b'\1{"a": 1}', "'{\"a\": 1}'"),
        (1007, struct.pack("!8i", 1, 1, 23, 2, 1, 4, 5, -1), "ARRAY[5, NULL]"),
        (25, b"it's", "'it''s'"),
    ],
)
def test_binary_values_become_literals(oid, data, text):
    assert format_value(data, oid, binary=True) == (text or f"'\\x{data.hex()}'")


def test_a_long_query_of_an_orm_keeps_its_conditions():
    columns = ", ".join(f'"shop_item"."column_{number}"' for number in range(9))
    sql = format_sql(f'SELECT {columns} FROM "shop_item" WHERE "shop_item"."id" = 1 LIMIT 21 FOR UPDATE')
    assert shorten_sql(sql) == "SELECT \u2026 FROM shop_item WHERE id = 1 LIMIT 21 FOR UPDATE"


@pytest.mark.parametrize("piece", [1, 1 << 20])
def test_redis_replies_are_matched_despite_pipelines_and_pushes(piece):
    wire = Wire("redis", piece)
    wire.ask("a", command("HELLO", "3") + command("CLIENT", "SETINFO", "x"), b"%1\r\n+proto\r\n:3\r\n-ERR unknown\r\n")
    wire.ask("a", command("MULTI") + command("SET", "k", "a b") + command("EXEC"), b"+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n")
    wire.ask("a", b"GET k\r\n", b">3\r\n+message\r\n+news\r\n$2\r\nhi\r\n|1\r\n+ttl\r\n:1\r\n_\r\n")
    wire.ask("b", command("SUBSCRIBE", "x", "y"), b"*3\r\n+subscribe\r\n+x\r\n:1\r\n*3\r\n+subscribe\r\n+y\r\n:2\r\n")
    wire.ask("b", command("UNSUBSCRIBE"), command("message", "x", "1") + b"*3\r\n+unsubscribe\r\n+x\r\n:1\r\n")
    wire.ask("b", command("BLPOP", "q", "1"), b"*3\r\n+unsubscribe\r\n+y\r\n:0\r\n")
    wire.now = 1.0
    wire.reply("b", b"*-1\r\n")
    transaction = [("MULTI; SET k 'a b'; EXEC", "[OK]")]
    if piece == 1:  # other clients' commands could arrive in between
        transaction = [("MULTI", "OK"), ("SET k 'a b'", "QUEUED"), ("EXEC", "[OK]")]
    assert [row[1:] for row in wire.rows()] == [
        *transaction,
        *[("GET k", "nil"), ("(from the server)", "message on news: 'hi'")],
        *[("SUBSCRIBE x y", "OK"), ("UNSUBSCRIBE", "OK"), ("(from the server)", "message on x: '1'")],
        *[("BLPOP q 1", "blocks for 1.0 s"), ("(BLPOP ends)", "nil")],
    ]


def test_lost_segments_are_decoded_once_and_placed_where_they_arrive():
    wire = Wire("redis")
    wire.write("a", command("INCR", "a"), arrives=False)
    lost = wire.events[-1].detail["segment"]
    wire.write("b", command("INCR", "b"))
    wire.reply("b", b":1\r\n", arrives=False)
    wire.send("a", lost)
    wire.emit("kill", "db")
    wire.write("c", command("INCR", "c") + command("INCR", "d")[:9], arrives=False)
    assert wire.rows() == [
        ("b", "INCR b", "1 (the reply does not arrive)"),
        ("a", "INCR a", "gets no reply"),
        ("db", "is killed", ""),
        ("c", "INCR c", "has not arrived when the run ends"),
    ]
    assert wire.labels().count("INCR a") == 4


@pytest.mark.parametrize(
    "request_",
    [
        "ALTER ROLE a PASSWORD 'hunter2'",
        "ALTER ROLE a PASSWORD $$hunter2$$",
        "SELECT dblink('host=a password=hunter2', 'password=''hunter2''', 'postgres://a:hunter2@b')",
        command("AUTH", "a", "hunter2"),
        command("hello", "3", "auth", "a", "hunter2"),
        command("CONFIG", "SET", "requirepass", "hunter2"),
        command("ACL", "SETUSER", "a", ">hunter2"),
        command("SET", "k", '{"password": "hunter2"}'),
    ],
)
def test_passwords_are_hidden_even_if_an_error_quotes_them(request_):
    if isinstance(request_, str):
        wire = Wire("postgres", 9).connect("a")
        wire.ask("a", request_, error("42601", "syntax error at hunter2"))
    else:
        wire = Wire("redis", 9)
        wire.ask("a", request_, b"-ERR unknown command, with args hunter2\r\n")
    assert "***" in wire.rows()[0][1]
    assert "hunter2" not in str([wire.rows(), wire.labels()])


@pytest.mark.medium
def test_damaged_streams_give_bounded_printable_text():
    source = random.Random(0)
    prepare = pack("P", "s", "SELECT $1", ONE, struct.pack("!I", 1700))
    samples = {
        "postgres": (prepare + execute("s", 1) + SYNC, pack("1") + pack("2") + COLUMN_N + pack("D", ONE, bytes(4)) + error("1", "x")),
        "redis": (command("SUBSCRIBE", "x") + command("GET", "k"), b"*3\r\n+subscribe\r\n+x\r\n:1\r\n%1\r\n+a\r\n" + b"*1\r\n" * 50),
    }
    for _ in range(300):
        for protocol, streams in samples.items():
            wire = Wire(protocol, 40)
            if protocol == "postgres":
                wire.connect("a")
            damaged = [bytearray(stream) for stream in streams]
            for stream in damaged:
                stream[source.randrange(len(stream))] = source.randrange(256)
            wire.ask("a", *map(bytes, damaged))
            assert all(line.isprintable() and len(line) < 300 for line in statement_report_lines(wire.report()))
            assert all(0 < len(label) < 2100 for label in wire.labels())


def test_a_long_table_without_a_story_keeps_its_faults_and_its_end_and_drops_polling():
    wire = Wire("redis")
    for number in range(100):
        wire.ask("a", command("INCR", "n"), b":%d\r\n" % number)
        if number == 20:
            wire.emit("pause", "a")
        if number == 95:
            for _ in range(50):
                wire.ask("b", command("GET", "flag"), b"_\r\n")
    rows = wire.rows(12)
    assert ("a", "is paused", "") in rows
    assert ("", "... 49 idle rows not shown", "") in rows
    assert rows[-1] == ("a", "INCR n", "99")
    assert sum(bool(client) for client, _, _ in rows) == 12


@pytest.mark.medium
def test_a_long_table_shows_the_writes_of_the_value_that_the_violation_names():
    wire = Wire("redis")
    for job in [*range(100, 160), 107, *range(160, 220)]:
        wire.ask("worker", command("RPUSH", "sent", str(job)), b":%d\r\n" % len(wire.events))
        wire.ask("worker", command("SET", f"log:{job + 500}", "x"), b"+OK\r\n")
    since = len(wire.events)
    wire.ask("c1", command("LRANGE", "sent", "0", "-1"), command("100", "101"))
    wire.fail("107 appears more than once", "c1", (*range(100, 220), 107), since)
    rows = wire.report(12).rows
    assert [row.mark for row in rows if row.text == "RPUSH sent 107"] == ["related", "related"]
    assert rows[-1].text == "LRANGE sent 0 -1"


def test_an_empty_read_of_the_violations_key_is_not_taken_for_a_poll():
    wire = Wire("redis")
    for seat in [*range(10, 50), 17, *range(50, 90)]:
        wire.ask("web", command("GET", f"seat:{seat}"), b"_\r\n")
    wire.values = (17,)
    wire.fail("seat 17 is sold twice", "c1", None, len(wire.events))
    assert [row.text for row in wire.report(10).rows if row.mark == "related"] == ["GET seat:17", "GET seat:17"]


@pytest.mark.medium
def test_idle_transactions_and_heartbeats_make_room_for_the_statements_on_the_table_that_was_read():
    wire = Wire("postgres").connect("worker", "beat", "c1")
    for number in range(60):
        wire.ask("worker", "BEGIN", done("BEGIN"))
        wire.ask("worker", f"SELECT id FROM jobs WHERE due < {number} FOR UPDATE", done("SELECT 0"))
        wire.ask("worker", "COMMIT", done("COMMIT", b"I"))
        wire.ask("beat", f"UPDATE workers SET seen = '2026-01-01 00:00:{number:02}'", done("UPDATE 1", b"I"))
        if number == 20:
            wire.ask("worker", "DELETE FROM public.mails WHERE old", done("DELETE 2", b"I"))
    since = len(wire.events)
    wire.ask("c1", "SELECT * FROM mails", done("SELECT 0", b"I"))
    wire.fail("an acknowledged item is lost", "c1", (), since)
    verbs = [text.split()[0] for client, text, _ in wire.rows(30) if client]
    assert (verbs.count("DELETE"), verbs[-1]) == (1, "SELECT")
    assert len(verbs) <= 8


def test_writes_whose_result_is_zero_are_not_polls():
    wire = Wire("redis")
    for number in range(40):
        wire.ask("a", command("HSET", "h", "f", str(number)), b":0\r\n")
    assert sum(text.startswith("HSET") for _, text, _ in wire.rows(10)) == 10


def test_many_faults_leave_room_for_statements():
    wire = Wire("redis")
    for number in range(100):
        wire.emit("pause", "a")
        wire.emit("resume", "a")
        wire.ask("a", command("INCR", "n"), b":%d\r\n" % number)
    assert sum(text == "INCR n" for _, text, _ in wire.rows(30)) >= 10


class Constant:
    """A server that gives the same reply to every command."""

    wire_protocol, port = "redis", 6379

    def __call__(self, _host):
        with socket.create_server(("", self.port)) as listener:
            while True:
                with listener.accept()[0] as peer:
                    while peer.recv(1 << 16):
                        peer.sendall(b"$9\r\n<b>\x1b[31m1\r\n")


class Tickets(Scenario):
    outsiders: ClassVar = {"db": Constant()}
    hosts: ClassVar = {"idle": lambda _host: time.sleep(100)}
    properties: ClassVar = [NoDuplicates("ticket", across=True)]

    @operation()
    def ticket(self, _client):
        with socket.create_connection(("db", 6379)) as peer:
            for request in LOGIN, command("SET", "<script>", "x" * 1000, "GET"):
                peer.sendall(request)
                peer.recv(100)
        return (1,)


@pytest.fixture(scope="module")
def record():
    return run(Schedule(scenario="tickets", seed=1, actions=(Call(0.1, "c1", "ticket"), Call(0.2, "c2", "ticket"))), Tickets)


@pytest.mark.medium
def test_every_view_of_a_run_shows_commands_as_text(record):
    replayed = Run(record, Tickets)
    assert replayed.digest == record.digest
    table = "\n".join(statement_report_lines(explain_failure(record, Tickets).statement_report))
    assert "c2  SET <script> xxx" in table
    assert "x GET  -> '<b>\\x1b[31m1'" in table
    assert table in str(replayed.explain())
    assert "to db  SET <script> xxx" in str(replayed.timeline())
    page = replayed.timeline().html()
    assert "SET &lt;script&gt;" in page
    for view in page, str(replayed.timeline()), str(replayed.explain()), str(replayed.explain().words), repr(list(replayed.trace)):
        assert "hunter2" not in view
        assert "\x1b" not in view


@pytest.mark.smoke
@needs_browser
@pytest.mark.slow
def test_the_page_shows_the_table_and_labels_the_arrows(record, tmp_path):
    script = "return { table: text('.statements'), chart: text('.diagram'), bold: text('.statements b') }"
    found = asked(Run(record, Tickets).timeline().html(), script, tmp_path)
    assert "SET <script>" in found["table"]
    assert "SET" in found["chart"]
    assert found["bold"] is None


class Chatty(Tickets):
    tolerates = 1

    @operation()
    def chat(self, _client):
        with socket.create_connection(("db", 6379)) as peer:
            for number in range(60):
                peer.sendall(command("SET", "k", str(number)))
                peer.recv(100)


@needs_browser
@pytest.mark.slow
def test_the_table_opens_at_the_fault_and_the_diagram_at_the_violation(tmp_path):
    kill = Inject(0.5, faults.Kill("db", duration=0.1))
    actions = Call(0.1, "c1", "chat"), kill, Call(1.0, "c1", "chat"), Call(2.0, "c1", "ticket"), Call(2.1, "c2", "ticket")
    page = Run(run(Schedule("chatty", 1, actions=actions), Chatty), Chatty).timeline().html()
    script = """
        const shows = (outer, inner) => {
          const [a, b] = [document.querySelector(outer), inner].map((each) => each.getBoundingClientRect());
          return a.top <= b.top && b.bottom <= a.bottom;
        };
        const label = [...document.querySelectorAll(".diagram text")].find((each) => each.textContent === "kill db");
        const row = document.querySelector("[data-mark=fault]");
        const violation = shows(".scroll", document.querySelector("path.violation"));
        return { table: shows(".rows", row), diagram: shows(".scroll", label), violation };
    """
    assert asked(page, script, tmp_path) == {"table": True, "diagram": False, "violation": True}


@pytest.mark.parametrize("place", range(9))
def test_a_shortened_statement_shows_the_value_of_the_violation(place):
    columns = [f"column_{n} = '{'v16' if n == place else 'v160'}'" for n in range(9)]
    wire = Wire("postgres").connect("a")
    wire.ask("a", f"UPDATE shop_item SET {', '.join(columns)} WHERE id = 1", done("UPDATE 1", b"I"))
    wire.values = ("v16",)
    wire.fail("v16 is lost", "a", None, 0)
    (row,) = wire.report().rows
    assert row.text.startswith("UPDATE shop_item")
    assert "'v16'" in row.text
    assert row.text.endswith("WHERE id = 1")
    assert row.mark == "related"


@pytest.mark.parametrize(
    ("encoding", "body", "shown"),
    [
        (b"gzip", gzip.compress(b"name=v16", mtime=0), "name=v16"),
        (b"deflate", zlib.compress(b"name=v16"), "name=v16"),
        (b"gzip", b"damaged", "<gzip data "),
        (b"br", b"\x8b\x03\x80name", "<br data "),
        (b"identity", b"\x89PNG\0", "<binary data "),
    ],
    ids=["gzip", "deflate", "damaged", "brotli", "binary"],
)
def test_an_http_body_is_never_shown_as_raw_bytes(encoding, body, shown):
    wire, data = Wire("http"), b"POST /add HTTP/1.1\r\nContent-Encoding: %s\r\n\r\n%s" % (encoding, body)
    wire.emit("send", "a", to="web", segment=TracedSegment("data", 1, 80, 0, len(data), data))
    (request,) = read_http_requests(wire.events)
    assert request.text.startswith(f"POST /add {shown}")


def test_failed_connections_are_shown_and_counted():
    wire = Wire("postgres")
    for wire.now in (1.0, 2.0):
        wire.write("a", b"", kind="syn")
        wire.reply("a", b"", kind="rst")
    wire.write("b", b"", kind="syn", arrives=False)
    for arrives in (False, True):  # the retransmission succeeds
        wire.write("a", b"", kind="syn", arrives=arrives)
    wire.reply("a", b"", kind="syn-ack")
    wire.reply("a", b"", kind="rst")
    wire.write("c", b"", kind="syn")  # the run ends first
    assert wire.rows() == [("a", "(connects)", "refused, 2 times until 2.000 s"), ("b", "(connects)", "no answer")]
