"""The table of statements shows processes, suspensions and changes of role, and leaves out the routine traffic between servers."""

import struct

import pytest
from schedule_texts import schedule_lines
from wire_traces import NONE, ONE, SYNC, Wire, command, done, error, hold_lock, pack

from killpoint.report.failures.statements import statement_report_html, statement_report_lines
from killpoint.report.formatting import event_text, kept_text
from killpoint.report.messages import arrows
from killpoint.report.text import override_text
from killpoint.report.wire import label_server_traffic
from killpoint.sim.schedule import DiskNoise, Schedule

INSERT, INSERTED = "INSERT INTO t VALUES (1)", done("INSERT 0 1", b"I")
SUSPENDED = "is suspended for 0.002 s after its snapshot"


def list_notable(wire):
    return [arrow.type for arrow in arrows(label_server_traffic(wire.events)) if not arrow.routine]


def test_each_statement_on_a_shared_connection_names_its_process():
    wire = Wire("redis")
    for wire.process in 101, 102:
        wire.ask("web", command("INCR", "n"), b":1\r\n")
    wire.process = None  # TCP has held this write back, so either process may have made it
    wire.now = 1.0
    wire.ask("web", command("INCR", "n"), b":3\r\n")
    assert [row.process for row in wire.report().rows] == [101, 102, None]
    lines = statement_report_lines(wire.report())
    assert "web (pid 102)  INCR n" in lines[2]
    assert lines[-1] == "The processes 101 and 102 share the connection web > db."


def test_statements_overlap_only_during_a_suspension():
    wire = Wire("postgres").connect("a", "b", "c")
    wire.ask("c", "DELETE FROM t")
    wire.ask("a", INSERT)
    wire.reply("c", done("DELETE 0", b"I"))
    wire.suspend("a", 0.002)
    wire.ask("b", INSERT, INSERTED)
    wire.now = 0.002
    wire.reply("a", INSERTED)
    wire.ask("c", INSERT, INSERTED)
    assert [(row.client, row.result, row.overlaps) for row in wire.report().rows] == [
        ("c", "DELETE 0", ()),
        ("a", SUSPENDED, ("b",)),
        ("b", "INSERT 1", ("a",)),
        ("a", "INSERT 1", ("b",)),
        ("c", "INSERT 1", ()),
    ]
    assert statement_report_lines(wire.report())[3].endswith("-> INSERT 1  [overlaps a]")
    assert "<mark>overlaps a</mark>" in statement_report_html(wire.report())


def test_a_brief_suspension_without_an_overlap_takes_no_row():
    wire = Wire("postgres").connect("a")
    wire.ask("a", INSERT)
    wire.suspend("a", 0.002)
    wire.now = 0.002
    wire.reply("a", INSERTED)
    assert wire.results() == [(INSERT, "INSERT 1")]


@pytest.mark.parametrize(
    ("suspended", "committed", "answered", "expected"),
    [
        (0.0, 0.002, 0.002, SUSPENDED),
        (0.0, 0.5, 0.5, f"waits 0.498 s for a lock, until a's COMMIT; {SUSPENDED}"),
        (0.5, 0.5, 0.502, "waits 0.5 s for a lock, until a's COMMIT"),
    ],
)
def test_a_suspension_is_not_a_lock_wait(suspended, committed, answered, expected):
    wire = hold_lock()
    wire.ask("b", INSERT)
    if not suspended:
        wire.suspend("b", 0.002)
    wire.now = committed
    wire.ask("a", "COMMIT", done("COMMIT", b"I"))
    if suspended:
        wire.suspend("b", 0.002)
    wire.now = answered
    wire.reply("b", INSERTED)
    assert wire.rows()[1] == ("b", INSERT, expected)


def test_a_suspension_in_a_pipeline_is_shown_at_its_query():
    def send(sql):
        return pack("P", "", sql, NONE) + pack("B", "", "", NONE, NONE, NONE) + pack("E", "", bytes(4))

    wire = Wire("postgres").connect("a", "b")
    wire.ask("a", send("BEGIN") + send(INSERT) + SYNC)
    wire.suspend("a", 0.002)
    wire.ask("b", INSERT, INSERTED)
    wire.now = 0.002
    wire.reply("a", pack("1") + pack("2") + pack("C", "BEGIN") + pack("1") + pack("2") + done("INSERT 0 1"))
    assert wire.results()[:2] == [("BEGIN", ""), (INSERT, SUSPENDED)]


def test_a_statement_that_is_suspended_at_the_end_does_not_blame_a_transaction():
    wire = hold_lock()
    wire.ask("b", INSERT)
    wire.suspend("b", 0.002)
    assert wire.results()[1] == (INSERT, f"{SUSPENDED}, and gets no reply")
    assert event_text(wire.events[-1]) == "the statement from @b port 1, for 0.002 s"


def test_disk_noise_on_a_server_is_a_suspended_statement():
    overrides = DiskNoise("db", 1, 0.002), DiskNoise("n1", 1, 0.002)
    expected = "db suspends a statement for 0.002 s after it has taken its snapshot"
    assert override_text(overrides[0], ["db"]) == expected
    lines = schedule_lines(Schedule("it", 1, (), overrides=overrides), servers=["db"])
    assert [line.strip() for line in lines] == [expected, "n1's disk takes up to 0.002 s for 1 operation"]


def test_a_power_loss_of_real_files_counts_sectors():
    assert kept_text({"loss": (1, 1200), "unit": "sector"}) == "kept 1 of 1,200 unsynced 512-byte sectors"


MARK = b"m" * 40


@pytest.mark.parametrize("piece", [1, 16, 1 << 20])
@pytest.mark.parametrize("snapshot", [b"$7\r\nRDB\r\n\xff*", b"$EOF:" + MARK + b"\r\nRDB\r\n\xff*" + MARK])
def test_redis_replication_is_decoded_and_routine(snapshot, piece):
    wire = Wire("redis", piece, r2="redis")
    wire.ask("r2", command("PING"), b"-LOADING not yet\r\n")
    wire.ask("r2", command("PSYNC", "?", "-1"), b"\n+FULLRESYNC id 0\r\n\n" + snapshot[:-1])
    wire.reply("r2", snapshot[-1:] + command("SET", "k", "1"))
    wire.ask("r2", b"\n" + command("REPLCONF", "ACK", "9"), command("PING"))
    assert wire.report() is None
    assert any("replicate SET k 1" in label for label in wire.labels())
    assert set(list_notable(wire)) == {"PSYNC", "PSYNC reply"}


def test_a_failover_shows_the_command_of_sentinel_and_the_new_role_even_in_a_long_table():
    wire = Wire("redis", s1="sentinel", r2="redis")
    wire.emit("observe", "db", role="primary")
    wire.ask("r2", command("PING"), b"+PONG\r\n")
    for number in range(100):
        wire.now += 0.1
        wire.ask("s1", command("INFO") + command("PUBLISH", "__sentinel__:hello", str(number)), b"+up\r\n:1\r\n")
        wire.ask("a", command("INCR", "n"), b":%d\r\n" % number)
        if number == 20:
            wire.emit("cut", None, links=[("db", "r2"), ("r2", "db"), ("s1", "db"), ("db", "s1"), ("a", "db")])
            wire.ask("s1", b"MULTI\nSLAVEOF @r2 6379\nCONFIG REWRITE\nEXEC\n", b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n")
            wire.emit("observe", "db", role="replica")
    assert [row for row in wire.rows(12) if row[0] != "a" and "not shown" not in row[1]] == [
        ("", "cut db <-> r2 s1, a -> db", ""),
        ("s1", "SLAVEOF @r2 6379 (r2)", "OK"),
        ("db", "becomes a replica", ""),
    ]
    assert {name for name in list_notable(wire) if "INCR" not in name} == {"SLAVEOF", "SLAVEOF reply"}


def test_the_bus_of_a_cluster_is_routine_except_for_failovers():
    def message(number):
        return struct.pack("!4sIHHH", b"RCmb", 100, 1, 6379, number).ljust(100, b"\0")

    wire = Wire("redis-bus", r2="redis")
    wire.ask("r2", message(0), message(1))
    wire.ask("r2", message(5), message(6))
    assert wire.report() is None
    assert list_notable(wire) == ["cluster FAILOVER_AUTH_REQUEST", "cluster FAILOVER_AUTH_ACK"]


def test_a_synchronous_commit_waits_for_the_standby_and_not_for_a_lock():
    wire = hold_lock()
    wire.kinds["db2"] = "postgres"
    startup = b"user\0app\0replication\0true\0\0"
    wire.ask("db2", struct.pack("!II", 8 + len(startup), 196608) + startup, pack("R", bytes(4)) + pack("Z", b"I"))
    wire.ask("db2", "START_REPLICATION 0/0", pack("W", b"\0", NONE))
    wire.ask("b", INSERT)
    wire.reply("db2", pack("d", b"w", struct.pack("!QQQ", 255, 255, 0), b"record"))
    wire.now = 0.5
    wire.ask("a", "COMMIT")
    wire.ask("db2", pack("d", b"r", bytes(33)))
    wire.reply("b", INSERTED)
    assert wire.rows()[1] == ("b", INSERT, "waits 0.5 s, until a standby answers")
    assert {client for client, _, _ in wire.rows()} == {"a", "b"}
    assert "WAL at 0/FF" in wire.labels()
    assert not {"WAL", "START", "standby status"} & set(list_notable(wire))


def test_the_login_query_of_a_pool_is_left_out_unless_it_fails():
    login = pack("P", "", "SELECT $1::text, 'any'", NONE) + pack("B", "", "", NONE, ONE, struct.pack("!i", 3), b"app", NONE)
    login += pack("E", "", bytes(4)) + SYNC
    wire = Wire("postgres", pool="pgbouncer").connect("pool")
    wire.ask("pool", login, pack("1") + pack("2") + done("SELECT 1", b"I"))
    wire.ask("pool", INSERT, INSERTED)
    wire.ask("pool", login, error("53300", "too many", b"I"))
    assert [result for _, result in wire.results()] == ["INSERT 1", "ERROR 53300 too many"]


def test_a_pool_has_no_locks_of_its_own():
    wire = Wire("postgres", db="pgbouncer").connect("a", "b")
    wire.ask("a", "SELECT pg_advisory_lock(1)", done("SELECT 0", b"I"))
    wire.ask("b", INSERT)
    wire.now = 0.002
    wire.ask("a", "SELECT pg_advisory_unlock(2)", done("SELECT 0", b"I"))
    wire.reply("b", INSERTED)
    wire.write("a", b"", kind="fin")
    assert [result for _, result in wire.results()] == ["no rows", "INSERT 1", "no rows"]
