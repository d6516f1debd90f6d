"""A real PostgreSQL as a host: logins, schemas, time, noise and faults."""
# ruff: noqa: RUF012  # scenarios are declared as users do

import runpy
import socket
import threading
import time

import pytest
from server_clients import open_cluster

from killpoint import Call, Inject, Noise, Scenario, Schedule, app, faults, operation, servers
from killpoint.properties import Status
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.servers import postgres
from killpoint.sim.session import run

pg = pytest.importorskip("pg8000.native")
pytestmark = [pytest.mark.usefixtures("needs_postgres"), pytest.mark.slow]

SCHEMA = "CREATE TABLE item (n int); CREATE SEQUENCE turn"
DB = servers.postgres(SCHEMA)

ALEMBIC_ENV = """
import sqlalchemy
from alembic import context

with sqlalchemy.create_engine(context.config.get_main_option("sqlalchemy.url")).begin() as connection:
    context.configure(connection=connection)
    context.run_migrations()
"""


def query(sql, user="shop", host="db", **options):
    with pg.Connection(user, host=host, password="secret", ssl_context=False, **options) as connection:
        return connection.run(sql)


@pytest.mark.smoke
def test_names_that_exist_are_kept_and_others_reach_the_schema():
    cluster, call = open_cluster({"db": servers.postgres(f"{SCHEMA}; CREATE ROLE reader LOGIN")})
    with cluster:
        who = "SELECT current_user::text, current_database()::text"
        assert call(lambda: query("SELECT count(*) FROM item", database="production")) == [[0]]
        assert call(lambda: query(who, "reader")) == [["reader", "postgres"]]
        call(lambda: query("create  database other"))
        assert call(lambda: query(who, database="other")) == [["postgres", "other"]]


def test_a_client_that_needs_tls_gets_advice():
    def request_tls():
        with socket.create_connection(("db", 5432)) as connection:
            connection.sendall(bytes.fromhex("0000000804d2162f"))
            return connection.recv(1)

    cluster, call = open_cluster({"db": DB})
    assert call(request_tls) == b"N"
    assert any("sslmode=require" in line.text for line in cluster.finish().record.logs)


def test_each_host_and_each_run_starts_from_the_schema():
    for _ in range(2):
        cluster, call = open_cluster({"db": DB, "db2": DB})
        with cluster:
            call(lambda: query("INSERT INTO item VALUES (1); CREATE TABLE extra ()"))
            assert call(lambda: query("SELECT n FROM item") + query("SELECT n FROM item", host="db2")) == [[1]]


def test_a_function_runs_once_and_builds_the_same_rows_in_every_process():
    urls = []

    def migrate(url):
        urls.append(url)
        query("CREATE TABLE seed AS SELECT now()::text, random(), gen_random_uuid()::text", database="production")

    def read_seed():
        cluster, call = open_cluster({"db": servers.postgres(migrate)})
        with cluster:
            return call(lambda: query("SELECT * FROM seed"))

    rows = read_seed()
    assert read_seed() == rows
    assert urls == ["postgresql://postgres:postgres@db:5432/postgres"]
    postgres._build_template.cache_clear()
    assert read_seed() == rows
    assert rows[0][0].startswith("2025-12-31")


def test_an_app_can_migrate_and_end_with_exit(tmp_path):
    script = tmp_path / "migrate.py"
    script.write_text(
        "import sys, pg8000.native\npg8000.native.Connection('a', host='db', ssl_context=False).run(sys.argv[1])\nsys.exit(0)"
    )
    cluster, call = open_cluster({"db": servers.postgres(app(script, args=["CREATE TABLE made AS SELECT 7"]))})
    with cluster:
        assert call(lambda: query("SELECT * FROM made")) == [[7]]


@pytest.mark.parametrize("as_command", [False, True])
def test_alembic_reads_the_files_of_the_project(as_command, tmp_path, monkeypatch):
    command, config = pytest.importorskip("alembic.command"), pytest.importorskip("alembic.config")
    (tmp_path / "migrations/versions").mkdir(parents=True)
    (tmp_path / "alembic.ini").write_text("[alembic]\nscript_location = migrations\nsqlalchemy.url = postgresql+pg8000://shop@db/shop")
    (tmp_path / "migrations/env.py").write_text(ALEMBIC_ENV)
    revision = "from alembic import op\nrevision, down_revision = 'a', None\ndef upgrade(): op.execute('CREATE TABLE made AS SELECT 7')"
    (tmp_path / "migrations/versions/a.py").write_text(revision)
    monkeypatch.chdir(tmp_path)

    def upgrade(url):
        settings = config.Config("alembic.ini")
        settings.set_main_option("sqlalchemy.url", url.replace("postgresql:", "postgresql+pg8000:"))
        command.upgrade(settings, "head")

    schema = upgrade
    if as_command:
        (tmp_path / "tests").mkdir()
        (tmp_path / "tests/scenario.py").write_text("from killpoint import app\nschema = app('alembic', args=['upgrade', 'head'])")
        schema = runpy.run_path(str(tmp_path / "tests/scenario.py"))["schema"]
        monkeypatch.chdir(tmp_path / "migrations")
    cluster, call = open_cluster({"db": servers.postgres(schema)})
    with cluster:
        assert call(lambda: query("SELECT * FROM made")) == [[7]]


def test_a_schema_reaches_the_database_on_localhost():
    db = servers.postgres(lambda _url: query("CREATE TABLE made AS SELECT 7", host="localhost"))
    cluster, call = open_cluster({"db": db})
    with cluster:
        assert call(lambda: query("SELECT * FROM made")) == [[7]]


def test_an_error_of_the_driver_names_the_line_of_the_schema():
    def create(_url):
        query("CREATE TABEL item ()")

    with pytest.raises(servers.ServerError, match=rf"(?s)called from {__file__}:.*It ran in .*host name db, port 5432"):
        open_cluster({"db": servers.postgres(create)})


def test_a_failed_schema_command_is_reported_with_its_status_and_output(tmp_path):
    script = tmp_path / "migrate.py"
    script.write_text("import sys\nprint('no such revision')\nsys.exit(3)")
    with pytest.raises(servers.ServerError, match=r"(?s)the schema of db failed: app\(.*\) exited with 3\nno such revision"):
        open_cluster({"db": servers.postgres(app(script))})


def test_an_edited_schema_file_is_read_again_and_its_error_has_a_line(tmp_path):
    path = tmp_path / "schema.sql"
    path.write_text("\\restrict abc\nCREATE TABLE item (n int);")
    hosts = {"db": servers.postgres(path)}
    open_cluster(hosts)[0].close()
    path.write_text("CREATE TABLE item (n int);\nCREATE TABEL other ();")
    with pytest.raises(servers.ServerError, match='the schema of db failed: line 2: syntax error at or near "TABEL"'):
        open_cluster(hosts)


@pytest.mark.parametrize(
    ("program", "message"),
    [
        (servers.postgres(lambda _url: 1 / 0), r"the schema of db failed: ZeroDivisionError.*test_postgres_host\.py"),
        (servers.postgres("BEGIN; CREATE TABLE item ()"), "end it with COMMIT"),
        (servers.postgres(work_mme="1MB"), r"(?s)did not start for db.*work_mme"),
    ],
)
def test_a_bad_schema_or_setting_is_an_error_and_not_a_verdict(program, message):
    with pytest.raises(servers.ServerError, match=message):
        open_cluster({"db": program})


@pytest.mark.parametrize(
    ("commit", "fault", "kept"),
    [("on", faults.Kill, [[1]]), ("off", faults.Kill, []), ("off", faults.GracefulStop, [[1]])],
)
def test_a_restart_runs_the_real_recovery(commit, fault, kept):
    cluster, call = open_cluster({"db": DB})
    with cluster:
        call(lambda: query(f"SET synchronous_commit = {commit}; INSERT INTO item VALUES (1)"))
        cluster.inject(fault(target="db", duration=0.1))
        cluster.advance(0.5)
        assert call(lambda: query("SELECT n FROM item")) == kept


def test_a_graceful_stop_at_the_instant_of_the_start_is_clean():
    assert run(Schedule("waiters", 0, (Inject(0.0, faults.GracefulStop(target="db")),), budget="unlimited"), Waiters).failure is None


def test_the_server_follows_clock_faults_pauses_and_partitions():
    def measure_skew():
        return float(query("SELECT extract(epoch FROM now())")[0][0]) - time.time()

    def measure_wait():
        began = time.monotonic()
        query("SELECT 1")
        return time.monotonic() - began

    cluster, call = open_cluster({"db": DB})
    with cluster:
        cluster.inject(faults.ClockJump(target="db", seconds=100.0))
        assert call(measure_skew) == pytest.approx(100, abs=0.1)
        cluster.inject(faults.Pause(target="db", duration=2.0))
        assert call(measure_wait) > 1.9
        cluster.inject(faults.Partition(target="db", system=False, clients=True, duration=2.0))
        assert call(measure_wait) > 1.9


def test_a_disk_fault_is_refused_with_the_reason():
    cluster, _call = open_cluster({"db": DB})
    with cluster:
        outcome = cluster.inject(faults.DiskFull(target="db", duration=1.0))
    assert "db has real processes" in outcome.detail


class Waiters(Scenario):
    """One unlock wakes three backends, which then race for a sequence."""

    hosts = {"db": DB}
    clients = 1
    calm = 0.1
    preemption = False

    @operation()
    def race(self, client):
        turns = [0, 0, 0]

        def wait(place):
            [[turns[place]]] = query("SELECT nextval('turn') FROM pg_advisory_xact_lock_shared(7)")

        with pg.Connection("shop", host="db", ssl_context=False) as holder:
            holder.run("SELECT pg_advisory_lock(7)")
            threads = [threading.Thread(target=wait, args=(place,)) for place in range(3)]
            for thread in threads:
                thread.start()
                time.sleep(0.1)
        for thread in threads:
            thread.join()
        return tuple(turns)

    @operation()
    def spin(self, client):
        query("DO $$ BEGIN WHILE clock_timestamp() < now() + '1 s' LOOP END LOOP; END $$")


def test_noise_orders_the_waiters_and_equals_its_overrides():
    schedules = [Schedule("waiters", seed, (Call(0.1, "c1", "race"),), Noise(tasks=1.0)) for seed in range(4)]
    records = [run(schedule, Waiters, keep_noise=True) for schedule in schedules]
    orders = {event.result for record in records for event in record.history if hasattr(event, "result")}
    assert len(orders) > 1
    assert all(sorted(order) == [1, 2, 3] for order in orders)
    quiet = schedules[0].replace(noise=Noise(), overrides=records[0].noise)
    assert run(quiet, Waiters).digest == records[0].digest


def test_a_statement_that_never_yields_is_unknown_and_the_next_run_works(monkeypatch):
    DB.prepare("db")
    with monkeypatch.context() as patch:
        patch.setattr(watchdog, "limit", 3.0)
        record = run(Schedule("waiters", 0, (Call(0.1, "c1", "spin"),)), Waiters)
    assert record.status is Status.UNKNOWN
    assert "on db did not yield" in record.verdicts[0].reason
    assert run(Schedule("waiters", 0, (Call(0.1, "c1", "race"),)), Waiters).status is Status.VALID
