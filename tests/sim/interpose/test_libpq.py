"""psycopg2 and psycopg 3 use the simulated network, clock and environment.  A small fake server stands in for PostgreSQL."""

import asyncio
import io
import os
import pdb
import signal
import socket
import struct
import subprocess
import sys
import threading
import time
from contextlib import closing, suppress
from pathlib import Path

import pytest
import trio

import killpoint
from killpoint.properties.history import Incident
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.interpose import current
from killpoint.sim.interpose.c_code import c_calls
from killpoint.sim.interpose.escapes import VARIABLE
from killpoint.sim.interpose.packages import libpq
from killpoint.sim.world import World

pytestmark = pytest.mark.skipif(not c_calls.HOOKS.enabled, reason="the hooks need Linux")

SSL_REQUEST, CANCEL_REQUEST = 80877103, 80877102
SETTINGS = {"client_encoding": "UTF8", "DateStyle": "ISO", "server_version": "15.0", "standard_conforming_strings": "on"}


class Database:
    """Answers each query with its own text.  It first waits for the query `sleep N`, unless a cancel request arrives."""

    def __init__(self):
        self.logins, self.queries, self.secrets, self.authentication = [], [], [], None

    def __call__(self, host):
        self.cancelled = threading.Event()
        listener = socket.create_server(("::", 5432), family=socket.AF_INET6, dualstack_ipv6=True)
        while True:
            threading.Thread(target=self.serve, args=(listener.accept()[0],)).start()

    def serve(self, sock):
        def send(kind, body):
            sock.sendall(kind + struct.pack("!i", len(body) + 4) + body)

        def read():
            return stream.read(struct.unpack("!i", stream.read(4))[0] - 4)

        with sock, sock.makefile("rb") as stream, suppress(OSError, struct.error):
            while (startup := read())[:4] == struct.pack("!i", SSL_REQUEST):
                sock.sendall(b"N")
            if startup[:4] == struct.pack("!i", CANCEL_REQUEST):
                self.cancelled.set()
                return
            words = startup[4:].decode().split("\0")
            self.logins.append(dict(zip(words[::2], words[1::2], strict=False)))
            if self.authentication:
                send(b"R", self.authentication)
                stream.read(1)
                self.secrets.append(read())
                if self.authentication.endswith(b"\0\0"):  # SCRAM
                    return
            send(b"R", bytes(4))
            for name, value in SETTINGS.items():
                send(b"S", f"{name}\0{value}\0".encode())
            send(b"K", struct.pack("!ii", 7, 8))
            send(b"Z", b"I")
            while stream.read(1) == b"Q":
                query = read()[:-1]
                self.queries.append(query.decode())
                if query.startswith(b"sleep") and self.cancelled.wait(float(query.split()[1])):
                    send(b"E", b"SERROR\0C57014\0Mcanceling statement\0\0")
                else:
                    send(b"T", b"\0\1text\0" + struct.pack("!ihihih", 0, 0, 25, -1, -1, 0))
                    send(b"D", struct.pack("!hi", 1, len(query)) + query)
                    send(b"C", b"SELECT 1\0")
                send(b"Z", b"I")


@pytest.fixture(params=["psycopg2", "psycopg"])
def driver(request, monkeypatch):
    monkeypatch.delenv(VARIABLE, raising=False)
    module = pytest.importorskip(request.param)
    if error := libpq.find_build_error():
        pytest.skip(error)
    return module


@pytest.fixture
def database():
    return Database()


@pytest.fixture(params=["greenlet", "real"])
def _each_carrier(request, monkeypatch):
    monkeypatch.setenv("KILLPOINT_THREADS", "" if request.param == "greenlet" else "real")


each_carrier = pytest.mark.usefixtures("_each_carrier")


def connect(driver, address="host=db"):
    connection = driver.connect(address)
    connection.autocommit = True
    return connection


def ask(connection, query):
    cursor = connection.cursor()
    cursor.execute(query)
    return cursor.fetchone()[0]


def play(database, program, *, meanwhile=None, seconds=20, **options):
    """Run `program` as the host `web`, and call `meanwhile(world)` after one second.  Return the details of the crashes."""
    world = World({"db": database, "web": program}, **options)
    try:
        world.boot()
        world.advance(1)
        if meanwhile is not None:
            meanwhile(world)
        world.advance(seconds)
        return [event.detail for event in world.event_log.history if isinstance(event, Incident) and event.kind == "crash"]
    finally:
        world.tear_down()
        assert sys.getprofile() is None


def call(database, act, **options):
    """Call `act` in a host.  Return its result or its exception, and the virtual seconds that it took."""
    outcomes = []

    def program(host):
        time.sleep(0.1)
        began = time.monotonic()
        try:
            result = act()
        except Exception as error:
            result = error.with_traceback(None)
        outcomes.append((result, time.monotonic() - began))
        time.sleep(1000)

    assert play(database, program, **options) == []
    (outcome,) = outcomes
    return outcome


@each_carrier
def test_a_production_connection_string_reaches_the_simulated_server(driver, database):
    options = "connect_timeout=5&keepalives_idle=30&keepalives_interval=5&keepalives_count=3&tcp_user_timeout=9000"
    database.authentication = struct.pack("!i", 3)
    result, seconds = call(database, lambda: ask(connect(driver, f"postgresql://shop:secret@db:5432/orders?{options}"), "sleep 2"))
    assert (result, round(seconds)) == ("sleep 2", 2)
    assert (database.logins[0]["user"], database.logins[0]["database"], database.secrets) == ("shop", "orders", [b"secret\0"])


def test_a_query_larger_than_the_socket_buffers_arrives(driver, database):
    query = "x" * 1_000_000
    assert call(database, lambda: ask(connect(driver), query))[0] == query


def test_failures_to_connect_are_the_drivers_own_errors(driver, database):
    for address, message in {"host=db port=1": "Connection refused", "host=nowhere": "nowhere", "host=db sslmode=require": "SSL"}.items():
        error, _ = call(database, lambda address=address: connect(driver, address))
        assert isinstance(error, driver.OperationalError)
        assert message in str(error)


def test_the_next_host_of_a_list_is_tried(driver, database):
    assert call(database, lambda: ask(connect(driver, "host=localhost,db"), "one"))[0] == "one"


def test_a_random_choice_of_hosts_repeats(driver, database):
    if getattr(driver, "__libpq_version__", 160000) < 160000 or (driver.__name__ == "psycopg" and driver.pq.version() < 160000):
        pytest.skip("load_balance_hosts needs libpq 16")
    address = f"host={','.join(['db'] * 9)} port=1,2,3,4,5,6,7,8,9 load_balance_hosts=random"
    first, second = (str(call(database, lambda: connect(driver, address))[0]) for _ in range(2))
    assert "Connection refused" in first
    assert first == second


def test_connect_timeout_follows_virtual_time(driver, database):
    def act():
        with socket.create_server(("127.0.0.1", 5432)):
            connect(driver, "host=127.0.0.1 connect_timeout=7")

    error, seconds = call(database, act)
    assert "timeout expired" in str(error)
    assert 6 <= seconds <= 8


@pytest.mark.parametrize("address", ["dbname=orders", "host={}"])
def test_a_unix_socket_is_refused_with_advice(driver, database, monkeypatch, tmp_path, address):
    monkeypatch.setenv("PGHOST", "db")
    error, _ = call(database, lambda: connect(driver, address.format(tmp_path)))
    assert "name the database's host in the connection string" in str(error)


def test_the_real_environment_and_password_file_are_not_read(driver, database, monkeypatch, tmp_path):
    passwords = tmp_path / ".pgpass"
    passwords.write_text("*:*:*:*:real\n")
    passwords.chmod(0o600)
    for name, value in {"HOME": tmp_path, "PGPASSWORD": "real", "PGUSER": "real", "PGSSLMODE": "require"}.items():
        monkeypatch.setenv(name, str(value))
    database.authentication = struct.pack("!i", 3)
    for address in ("host=db", f"host=db passfile={passwords}"):
        assert "no password supplied" in str(call(database, lambda address=address: connect(driver, address))[0])
    assert {login["user"] for login in database.logins} == {"root"}


def test_an_app_has_its_own_environment_and_password_file(driver, database, tmp_path):
    script = tmp_path / "main.py"
    script.write_text(f"import os, time, {driver.__name__} as d\nos.chmod('/etc/pass', 0o600)\ntime.sleep(1)\nd.connect('').close()\n")
    database.authentication = struct.pack("!i", 3)
    env = {"PGHOST": "db", "PGUSER": "shop", "PGPASSFILE": "/etc/pass"}
    assert play(database, killpoint.app(str(script), env=env, files={"/etc/pass": "db:*:*:shop:simulated\n"}), seconds=1.5) == []
    assert (database.logins[0]["user"], database.secrets[0]) == ("shop", b"simulated\0")


def test_the_nonce_of_scram_repeats(driver, database):
    database.authentication = struct.pack("!i", 10) + b"SCRAM-SHA-256\0\0"
    call(database, lambda: connect(driver, "host=db password=secret"))
    first, database.secrets = database.secrets, []
    call(database, lambda: connect(driver, "host=db password=secret"))
    assert b",r=" in first[0]
    assert database.secrets == first


@each_carrier
def test_threads_share_a_connection(driver, database):
    def act():
        connection, answers = connect(driver), []
        threads = [threading.Thread(target=lambda n=n: answers.append(ask(connection, f"sleep 1 {n}"))) for n in range(3)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        return sorted(answers)

    result, seconds = call(database, act)
    assert (result, round(seconds)) == (["sleep 1 0", "sleep 1 1", "sleep 1 2"], 3)


@pytest.mark.parametrize("method", ["cancel", "cancel_safe"])
def test_another_thread_cancels_a_query(driver, database, method):
    def act():
        connection = connect(driver)
        threading.Timer(2, getattr(connection, method, connection.cancel)).start()
        ask(connection, "sleep 10")

    error, seconds = call(database, act)
    assert (type(error).__name__, round(seconds)) == ("QueryCanceled", 2)


@each_carrier
def test_a_host_that_is_killed_inside_libpq_does_nothing_more(driver, database):
    handled = []

    def program(host):
        time.sleep(0.1)
        connection = connect(driver)
        threading.Timer(0.1, ask, (connection, "behind the lock")).start()
        while True:
            try:
                ask(connection, "sleep 5")
            except driver.Error as error:
                handled.append(error)

    def restart(world):
        world.kill(world.machines["web"])
        world.restart(world.machines["web"])

    assert play(database, program, meanwhile=restart, seconds=3) == []
    assert (database.queries, handled) == (["sleep 5", "sleep 5"], [])


@pytest.mark.smoke("psycopg2")
@pytest.mark.slow
def test_the_watchdog_stops_a_host_that_spins_through_libpq(driver, database, monkeypatch):
    monkeypatch.setattr(watchdog, "limit", 0.2)

    def program(host):
        time.sleep(0.1)
        connection = connect(driver)
        read_input = connection.poll if driver.__name__ == "psycopg2" else connection.pgconn.consume_input
        while True:
            with suppress(Exception):
                read_input()

    crash, *_ = play(database, program, seconds=1.05)
    assert "without yielding" in crash["message"]


def test_the_death_of_the_server_is_an_operational_error(driver, database):
    error, _ = call(database, lambda: ask(connect(driver), "sleep 5"), meanwhile=lambda world: world.kill(world.machines["db"]))
    assert isinstance(error, driver.OperationalError)


@each_carrier
def test_signal_handlers_run_when_they_would_in_a_real_process(driver, database):
    def act():
        began, times = time.monotonic(), []
        signal.signal(signal.SIGALRM, lambda *_: times.append(time.monotonic() - began))
        signal.alarm(1)
        ask(connect(driver), "sleep 3")
        return [round(seconds) for seconds in times]

    assert call(database, act)[0] == {"psycopg2": [3], "psycopg": [1]}[driver.__name__]


def test_the_exception_of_a_signal_handler_reaches_the_program(driver, database):
    def act():
        signal.signal(signal.SIGALRM, lambda *_: 1 / 0)
        signal.alarm(1)
        ask(connect(driver), "sleep 3")

    assert isinstance(call(database, act)[0], ZeroDivisionError)


def test_a_trio_host_uses_a_worker_thread_and_not_its_event_loop(driver, database):
    results = []

    async def program(host):
        await trio.sleep(0.1)
        connection = await trio.to_thread.run_sync(connect, driver)

        async def query(text):
            results.append(await trio.to_thread.run_sync(ask, connection, text))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(query, "sleep 1")
            nursery.start_soon(query, "sleep 1")
        with pytest.raises(RuntimeError, match=r"trio\.to_thread\.run_sync"):
            connect(driver)
        await query("after")
        await query("sleep 100")

    assert play(database, program) == []
    assert results == ["sleep 1", "sleep 1", "after"]


@pytest.mark.parametrize("driver", ["psycopg"], indirect=True)
def test_async_connections_wait_together(driver, database):
    async def query():
        async with await driver.AsyncConnection.connect("host=db", autocommit=True) as connection:
            return await (await connection.execute("sleep 2")).fetchone()

    async def main():
        return await asyncio.gather(query(), query())

    result, seconds = call(database, lambda: asyncio.run(main()))
    assert (result, round(seconds)) == ([("sleep 2",)] * 2, 2)


def skip_pure_python(driver):
    if driver.__name__ == "psycopg" and driver.pq.__impl__ == "python":
        pytest.skip("calls through ctypes have no hooks")


def test_closing_the_connection_of_an_earlier_run_leaves_the_new_one_alone(driver, database):
    skip_pure_python(driver)
    old, _ = call(database, lambda: connect(driver))

    def act():
        with closing(connect(driver)) as new:
            assert new.fileno() == old.fileno()
            old.close()
            return ask(new, "still open")

    assert call(database, act)[0] == "still open"


def test_using_the_connection_of_an_earlier_run_is_an_escape(driver, database):
    skip_pure_python(driver)
    old, _ = call(database, lambda: connect(driver))

    def program(host):
        time.sleep(0.1)
        with closing(connect(driver)):
            ask(old, "stolen")

    crash, *_ = play(database, program, seconds=1.1)
    old.close()
    assert (crash["error"], database.queries) == ("EscapeError", [])
    assert "by an earlier start" in crash["message"]


@pytest.mark.parametrize("driver", ["psycopg2"], indirect=True)
def test_streaming_replication_is_refused(driver, database):
    error, _ = call(database, lambda: ask(connect(driver), "START_REPLICATION 0/0"))
    assert "pg_logical_slot_get_changes" in str(error)


def test_code_outside_hosts_gets_the_real_functions_during_a_run(driver, database, tmp_path):
    def connect_outside(world):
        with world.drive, pytest.raises(driver.OperationalError, match="No such file or directory"):
            connect(driver, f"host={tmp_path}")

    assert call(database, lambda: ask(connect(driver), "sleep 2"), meanwhile=connect_outside)[0] == "sleep 2"


def test_a_debugger_steps_over_a_query(driver, database):
    output = io.StringIO()

    def act():
        connection = connect(driver)
        with current.outside():
            debugger = pdb.Pdb(stdin=io.StringIO("next\nnext\np 'got ' + answer\ncontinue\n"), stdout=output, nosigint=True, readrc=False)
        debugger.set_trace()
        answer = ask(connection, "sleep 2")
        answer += ""
        return ask(connection, answer)

    tracer = sys.gettrace()
    try:
        result, seconds = call(database, act)
    finally:
        sys.settrace(tracer)
    assert (result, round(seconds)) == ("sleep 2", 4)
    assert "got sleep 2" in output.getvalue()


FIRST_IMPORT = """
import runpy, sys, killpoint
tests = runpy.run_path(sys.argv[1])
database = tests["Database"]()
assert not [name for name in sys.modules if name.startswith("psycopg")]
print(tests["play"](database, killpoint.app(sys.argv[2]), seconds=1.5), database.queries)
"""


def run_new_process(driver, tmp_path, **variables):
    script = tmp_path / "main.py"
    lines = [f"import time, {driver.__name__} as d", "time.sleep(1)", "c = d.connect('host=db')", "c.autocommit = True"]
    script.write_text("\n".join([*lines, "c.cursor().execute('hello')", "time.sleep(9)"]))
    command = [sys.executable, "-c", FIRST_IMPORT, __file__, script]
    result = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.mark.slow
def test_an_app_can_be_the_first_to_import_the_driver(driver, tmp_path):
    assert run_new_process(driver, tmp_path) == "[] ['hello']\n"


@pytest.mark.slow
@pytest.mark.parametrize("driver", ["psycopg2"], indirect=True)
def test_without_a_compiler_a_connection_is_an_escape_that_says_what_to_install(driver, tmp_path):
    output = run_new_process(driver, tmp_path, PATH=str(tmp_path), CC="", XDG_CACHE_HOME=str(tmp_path))
    assert "EscapeError" in output
    assert "psycopg inside a host needs a C compiler" in output


@pytest.mark.slow
def test_psycopg_in_pure_python_passes_these_tests():
    pytest.importorskip("psycopg")
    if not list(Path("/usr/lib").glob("*/libpq.so.5")):
        pytest.skip("the system has no libpq")
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", __file__, "-k", "not psycopg2 and not pure_python"]
    result = subprocess.run(command, env=os.environ | {"PSYCOPG_IMPL": "python"}, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout
