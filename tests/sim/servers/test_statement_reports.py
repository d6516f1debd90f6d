"""A failure's report shows the statements that real drivers sent to real servers."""

import asyncio
import inspect
import io
import time
from typing import ClassVar

import pytest

from killpoint import Scenario, app, faults, operation, servers
from killpoint.explore.explain.failure import explain_failure
from killpoint.explore.findings.finding import shrink_and_save
from killpoint.explore.shrink.shrinker import Shrinker
from killpoint.properties import NoDuplicates
from killpoint.report.campaigns.stats import Tally
from killpoint.run import Run
from killpoint.sim.schedule import Boundary, Call, DiskNoise, Inject, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

TWO_CALLS = Schedule(scenario="tickets", seed=1, actions=(Call(0.1, "c1", "ticket"), Call(0.15, "c2", "ticket")))


class Tickets(Scenario):
    hosts: ClassVar = {"db": servers.postgres("CREATE TABLE counter (n int); INSERT INTO counter VALUES (0);")}
    properties: ClassVar = [NoDuplicates("ticket", across=True)]
    loop = "asyncio"
    preemption = False


class AsyncpgTickets(Tickets):
    @operation()
    async def ticket(self, _client):
        import asyncpg

        connection = await asyncpg.connect(host="db", user="app", password="hunter2")
        async with connection.transaction():
            number = await connection.fetchval("SELECT n FROM counter") + 1
            await connection.execute("UPDATE counter SET n = $1", number)
            await asyncio.sleep(0.25)
        await connection.close()
        return (number,)


class Pg8000Tickets(Tickets):
    @operation()
    def ticket(self, _client):
        import pg8000.native

        with pg8000.native.Connection(host="db", user="app", password="hunter2", ssl_context=False) as connection:
            connection.run("BEGIN")
            number = connection.run("SELECT n FROM counter")[0][0] + 1
            connection.run("UPDATE counter SET n = :n", n=number)
            time.sleep(0.25)
            connection.run("COMMIT")
        return (number,)


class RedisTickets(Tickets):
    hosts: ClassVar = {"db": servers.redis()}

    @operation()
    def ticket(self, _client):
        import redis

        with redis.Redis(host="db", protocol=3) as store:
            number = int(store.get("n") or 0) + 1
            store.blpop("nothing", 0.2)
            store.set("n", number)
        return (number,)


@pytest.mark.smoke("asyncpg-AsyncpgTickets")
@pytest.mark.usefixtures("needs_postgres")
@pytest.mark.parametrize(("driver", "scenario"), [("asyncpg", AsyncpgTickets), ("pg8000.native", Pg8000Tickets)])
def test_a_lost_update_reads_as_two_interleaved_transactions(driver, scenario):
    pytest.importorskip(driver)
    rows = Run(run(TWO_CALLS, scenario, trace=True), scenario).statement_report.rows
    assert [f"{row.client} {row.text}" for row in rows] == [
        *["c1 BEGIN", "c1 SELECT n FROM counter", "c1 UPDATE counter SET n = 1"],
        *["c2 BEGIN", "c2 SELECT n FROM counter", "c2 UPDATE counter SET n = 1"],
        *["c1 COMMIT", "c2 (UPDATE ends)", "c2 COMMIT"],
    ]
    assert rows[1].result == rows[4].result == "n=0"
    assert rows[5].result == "waits 0.202 s for a lock, until c1's COMMIT"


@pytest.mark.usefixtures("needs_redis")
def test_the_report_of_a_saved_failure_shows_redis_commands(tmp_path, monkeypatch):
    pytest.importorskip("redis")
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    shrinker = Shrinker(RedisTickets, run(TWO_CALLS, RedisTickets))
    text = "\n".join(shrink_and_save(RedisTickets, shrinker, folder=tmp_path, name="tickets").lines())
    table = text.partition("Statements on")[2]
    assert table.count("-> nil") == 4
    assert table.count("SET n 1") == table.count("blocks for") == 2
    assert "for a lock" not in text
    assert "HELLO" not in text


def work(_host):
    import redis

    store = redis.Redis(host="db")
    while True:
        if job := store.lindex("jobs", 0):
            store.rpush("done", job)
            time.sleep(0.5)  # killed here
            store.lpop("jobs")
        time.sleep(0.05)


class Jobs(Scenario):
    hosts: ClassVar = {"worker": work}
    tolerates = 1
    outsiders: ClassVar = {"db": servers.redis(), "spare": servers.redis()}
    properties: ClassVar = [NoDuplicates("done")]

    @operation()
    def submit(self, _client):
        import redis

        redis.Redis(host="db").rpush("jobs", 41)

    @operation(final=True)
    def done(self, _client):
        import redis

        return tuple(map(int, redis.Redis(host="db").lrange("done", 0, -1)))


@pytest.fixture(scope="module")
def duplicate(needs_redis):
    pytest.importorskip("redis")
    return run(Schedule("jobs", 1, actions=(Call(1.0, "c1", "submit"), Inject(1.3, faults.Kill("worker", duration=0.2)))), Jobs)


def test_the_table_shows_both_writes_and_the_line_of_the_kill_between_them(duplicate):
    lines, first = inspect.getsourcelines(work)
    line = first + next(place for place, text in enumerate(lines) if "killed here" in text)
    texts = [row.text for row in explain_failure(duplicate, Jobs).statement_report.rows]
    kill = f"is killed at test_statement_reports.py:{line} in work"
    assert [text for text in texts if text.startswith(("RPUSH done", "is killed"))] == ["RPUSH done 41", kill, "RPUSH done 41"]
    assert texts.count("LINDEX jobs 0") <= 4


def test_a_server_without_connections_gets_a_warning(duplicate):
    tally = Tally()
    tally.add(duplicate)
    assert [warning.partition(".")[0] for warning in tally.warnings] == ["No host ever connected to the server spare"]


class Seats(Tickets):
    hosts: ClassVar = {"db": servers.postgres("CREATE TABLE taken (seat int); CREATE TABLE log (line text);")}

    @operation()
    def ticket(self, _client):
        import pg8000.native

        with pg8000.native.Connection(host="db", user="app", ssl_context=False) as connection:
            connection.run("COPY log FROM STDIN", stream=io.BytesIO(b"a\nb\n"))
            return tuple(row[0] for row in connection.run("INSERT INTO taken SELECT 7 WHERE NOT EXISTS (TABLE taken) RETURNING seat"))


@pytest.mark.usefixtures("needs_postgres")
def test_a_race_inside_a_statement_reads_as_an_overlap():
    pytest.importorskip("pg8000")
    report = explain_failure(run(TWO_CALLS.replace(overrides=(DiskNoise("db", 1, 0.1),)), Seats), Seats)
    assert [(row.client, row.result, row.overlaps) for row in report.statement_report.rows] == [
        ("c1", "COPY 2", ()),
        ("c1", "is suspended for 0.1 s after its snapshot", ("c2",)),
        ("c2", "COPY 2", ("c1",)),
        ("c2", "INSERT 1: seat=7", ("c1",)),
        ("c1", "INSERT 1: seat=7", ("c2",)),
    ]
    timeline = Run(report.record, Seats).timeline()
    assert "suspend" in str(timeline)
    for view in "\n".join(report.lines("Schedule")), timeline.html():
        assert "db suspends a statement for 0.1 s" in view


def switch_primary(_host):
    import redis

    time.sleep(1)
    redis.Redis(host="r2").replicaof("NO", "ONE")
    redis.Redis(host="r3").replicaof("r2", "6379")
    time.sleep(100)


class Replicas(Scenario):
    hosts: ClassVar = {"r1": servers.redis(), "r2": servers.redis(replica_of="r1"), "r3": servers.redis(replica_of="r1")}
    outsiders: ClassVar = {"admin": switch_primary}


@pytest.mark.usefixtures("needs_redis")
def test_only_a_promoted_replica_changes_its_role():
    pytest.importorskip("redis")
    record = run(Schedule("replicas", 1, actions=(), calm_at=2.0), Replicas, trace=True)
    report = Run(record, Replicas).statement_report
    assert [f"{row.client} {row.text}" for row in report.rows] == [
        "admin REPLICAOF NO ONE",
        "r2 becomes the primary",
        "admin REPLICAOF r2 6379",
    ]
    assert not report.notes
    assert [event.detail["role"] for event in record.trace if event.kind == "observe" and event.host == "r3"] == ["replica"]


FORKING = """
import os, socket, time
with open("journal", "ab", buffering=0) as journal:
    journal.write(b"a" * 512)
    os.fsync(journal.fileno())
    journal.write(b"b" * 1000)
time.sleep(0.1)
store = socket.create_connection(("db", 6379))
time.sleep(0.1 if os.fork() else 0.2)
store.sendall(b"SET owner %d\\r\\n" % os.getpid())
time.sleep(0.5)
store.sendall(b"PING\\r\\n")
time.sleep(100)
"""


@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize("fault", [faults.Kill("web", duration=5.0), faults.PowerLoss("web", keep="prefix:1", duration=5.0)])
def test_the_report_names_real_processes_and_no_line_or_file_of_the_simulator(tmp_path, fault):
    (tmp_path / "main.py").write_text(FORKING, encoding="utf-8")

    class Forking(Scenario):
        hosts: ClassVar = {"web": app(tmp_path / "main.py", process=True)}
        outsiders: ClassVar = {"db": servers.redis()}
        tolerates = 1

        @operation()
        def fail(self, _client):
            raise AssertionError

    actions = Inject(0.5, fault, Boundary("web", "send", 1)), Call(1.0, "c1", "fail")
    report = explain_failure(run(Schedule("forking", 1, actions=actions), Forking), Forking)
    first, second, death = report.statement_report.rows
    assert [first.text, second.text] == [f"SET owner {first.process}", f"SET owner {second.process}"]
    assert report.statement_report.notes == (f"The processes {first.process} and {second.process} share the connection web > db.",)
    assert death.text in ("is killed", "loses power")
    assert (report.ext4, report.warnings) == (None, ())
    if isinstance(fault, faults.Kill):
        assert report.crash_report is None
    else:
        [lost] = report.crash_report.crashes[0].lost
        assert (lost.path, lost.source) == ("srv/host/journal", None)
    if isinstance(fault, faults.PowerLoss):
        assert "kept 1 of 3 unsynced changes" in "\n".join(report.lines("Schedule"))
