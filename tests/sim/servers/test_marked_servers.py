"""A marked test can have servers and apps."""

import asyncio
import os
import re
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import trio

from killpoint import app, servers
from killpoint.explore.generate import generate
from killpoint.explore.marked import waiting
from killpoint.explore.marked.body import Body
from killpoint.explore.marked.gaps import GapFinder
from killpoint.explore.marked.scenario import make_scenario
from killpoint.sim.schedule import MessageNoise
from killpoint.sim.session import run

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.slow

EXAMPLE = Path(__file__).parents[3] / "examples/guides/lost_update.py"
CACHE = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
"""pytester moves the home folder, and a new cache would cost a compilation and an `initdb`."""
IMPORTS = "from concurrent.futures import ThreadPoolExecutor\nimport pytest\nfrom killpoint import servers\n"
DATABASE = servers.postgres("CREATE TABLE counter AS SELECT 0 AS n; CREATE TABLE seat (n int)")


@pytest.fixture
def run_tests(pytester, monkeypatch):
    """Return a function that writes a test module and runs pytest on it in a new process."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("XDG_CACHE_HOME", str(CACHE))
    pytester.makeini("[pytest]\naddopts = -p killpoint --strict-markers\nfilterwarnings = error\n")

    def run_tests(source, *options):
        pytester.makepyfile(test_it=IMPORTS + source)
        return pytester.runpytest_subprocess("--killpoint-seed=1", *options)

    return run_tests


def mark(test, loop="asyncio", **programs):
    return make_scenario(Body(test, {}), "test.py::test", Path(__file__), {"loop": loop, "outsiders": programs})


def search(scenario, runs):
    """Return the first failing run or None, and the warnings of a pass."""
    gaps = GapFinder(scenario, 0)
    for number in range(runs):
        record = gaps.run(generate(scenario, 0, number))
        if record.failure is not None:
            assert number, record.failure
            return record, []
    return None, [doubt.text for doubt in gaps.list_doubts()]


def run_in_threads(function, *arguments):
    with ThreadPoolExecutor() as pool:
        return sorted(pool.map(function, arguments))


@pytest.mark.usefixtures("needs_postgres")
def test_the_lost_update_of_the_manual_is_reported_with_its_statements_and_replayed(run_tests):
    pytest.importorskip("psycopg")
    source = EXAMPLE.read_text(encoding="utf-8")
    table = ["Statements on db:", "*test#1 *SELECT n FROM counter *-> n=0", "*test#2 *SELECT n FROM counter *-> n=0"]
    result = run_tests(source)
    result.stdout.fnmatch_lines(["E * assert [[]1, 1] == [[]1, 2]", *table])
    replay = re.search(r"--killpoint-replay=\S+", result.stdout.str())[0]
    run_tests(source, replay).stdout.fnmatch_lines(table)

    corrected = run_tests(source.replace('FROM counter"', 'FROM counter FOR UPDATE"'), "--killpoint-examples=8")
    corrected.assert_outcomes(passed=1)
    assert "warning [" not in corrected.stdout.str()


@pytest.mark.usefixtures("needs_redis")
def test_a_race_that_needs_a_late_request_is_shrunk_to_that_request(run_tests):
    pytest.importorskip("redis")
    source = """
import asyncio, redis.asyncio

@pytest.mark.killpoint(servers={"cache": servers.redis()})
async def test_it():
    async def increment(pause):
        await asyncio.sleep(pause)
        async with redis.asyncio.Redis(host="cache") as store:
            number = int(await store.get("n") or 0) + 1
            await store.set("n", number)
            return number
    assert sorted(await asyncio.gather(increment(0), increment(0.03))) == [1, 2]
"""
    lines = ["Shrunk to 1 decision*confirmed in a fresh process*", "Statements on cache:", "*GET n*", "*GET n*", "*SET n 1*"]
    run_tests(source).stdout.fnmatch_lines(lines)


@pytest.mark.usefixtures("needs_redis")
def test_a_race_that_needs_a_late_reply_is_found(run_tests):
    pytest.importorskip("redis")
    source = """
import asyncio, redis.asyncio

@pytest.mark.killpoint(servers={"cache": servers.redis()})
async def test_it():
    async with redis.asyncio.Redis(host="cache") as writer, redis.asyncio.Redis(host="cache") as reader:
        await asyncio.gather(writer.ping(), reader.ping())
        published = []
        async def publish():
            await writer.set("ready", 1)
            published.append(True)
        async def look():
            await asyncio.sleep(0.04)
            assert not await reader.get("ready") or published
        await asyncio.gather(publish(), look())
"""
    run_tests(source).stdout.fnmatch_lines(["Shrunk to 1 decision*", "*delay*0.05 s*"])


@pytest.mark.usefixtures("needs_postgres")
@pytest.mark.parametrize(
    ("statement", "is_racy"),
    [
        ("INSERT INTO seat SELECT 1 WHERE NOT EXISTS (SELECT FROM seat) RETURNING n", True),
        ("UPDATE counter SET n = 1 WHERE n = 0 RETURNING n", False),
    ],
)
def test_a_race_inside_one_statement_is_found(statement, is_racy):
    native = pytest.importorskip("pg8000.native")

    def claim(user):
        with native.Connection(user, host="db") as db:
            return len(db.run(statement))

    def test():
        assert run_in_threads(claim, "ann", "bob") == [0, 1]

    record, _ = search(mark(test, db=DATABASE), 15)
    assert (record is not None) == is_racy


@pytest.mark.usefixtures("needs_postgres")
def test_one_thread_races_with_a_replica():
    native = pytest.importorskip("pg8000.native")

    def test():
        with native.Connection("ann", host="db") as primary, native.Connection("ann", host="standby") as standby:
            primary.run("INSERT INTO seat VALUES (1)")
            time.sleep(0.02)
            assert standby.run("SELECT n FROM seat")

    record, _ = search(mark(test, db=DATABASE, standby=servers.postgres(replica_of="db")), 30)
    assert record.failure.signature[1] == "crash:AssertionError"


@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize("process", [False, True])
def test_the_requests_of_an_app_are_delayed_too(tmp_path, process):
    pytest.importorskip("redis")
    (tmp_path / "web.py").write_text("""
import http.server, os, redis
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with redis.Redis(host=os.environ["STORE"]) as store:
            number = int(store.get("n") or 0) + 1
            store.set("n", number)
        self.send_response(200 + number)
        self.end_headers()
http.server.ThreadingHTTPServer(("", 80), Handler).serve_forever()
""")

    def visit(pause):
        time.sleep(pause)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open("http://web/") as response:
            return response.status

    def test():
        assert run_in_threads(visit, 0, 0.03) == [201, 202]

    web = app(tmp_path / "web.py", env={"STORE": "cache"}, process=process)
    record, _ = search(mark(test, cache=servers.redis(), web=web), 50)
    assert record.failure.signature[1] == "crash:AssertionError"


@pytest.mark.usefixtures("needs_redis")
def test_a_trio_test_reaches_its_server_and_each_plan_delays_a_message():
    async def test():
        async with await trio.open_tcp_stream("cache", 6379) as stream:
            await stream.send_all(b"INCR n\r\n")
            assert await stream.receive_some() == b":1\r\n"

    scenario = mark(test, "trio", cache=servers.redis())
    quiet, late = (run(generate(scenario, 0, number), scenario) for number in (0, 1))
    assert quiet.failure is late.failure is None
    assert [type(each) for each in late.schedule.overrides] == [MessageNoise]
    assert late.ended == pytest.approx(quiet.ended + 0.05)


@pytest.mark.usefixtures("needs_redis")
def test_a_forced_timeout_does_not_fail_a_test_if_the_driver_raises_its_own_error():
    redis = pytest.importorskip("redis.asyncio")

    async def test():
        async with redis.Redis(host="cache", socket_timeout=0.5, retry=None) as store:
            await asyncio.gather(store.ping(), store.ping())

    scenario = mark(test, cache=servers.redis())
    gaps = GapFinder(scenario, 0)
    assert not any(gaps.run(generate(scenario, 0, number)).failure for number in range(0, 80, 4))
    assert gaps.timed_out


@pytest.mark.usefixtures("needs_redis")
def test_a_server_that_is_never_used_leaves_a_warning(run_tests):
    result = run_tests('@pytest.mark.killpoint(examples=2, servers={"cache": servers.redis()})\ndef test_it(): pass')
    result.stdout.fnmatch_lines(["*No host ever connected to the server cache*"])


def wait_for_nothing():
    threading.Event().wait()


def lock_twice():
    lock = threading.Lock()
    with lock, lock:
        pass


def wait_for_own_row_lock():
    import psycopg

    with psycopg.connect(host="db") as first, psycopg.connect(host="db") as second:
        first.execute("UPDATE counter SET n = 1")
        second.execute("UPDATE counter SET n = 2")


async def await_own_row_lock():
    from psycopg import AsyncConnection

    async with await AsyncConnection.connect(host="db") as first, await AsyncConnection.connect(host="db") as second:
        await first.execute("UPDATE counter SET n = 1")
        await second.execute("UPDATE counter SET n = 2")


def hold_a_row_lock_for_long():
    import psycopg

    with psycopg.connect(host="db") as first, psycopg.connect(host="db") as second, ThreadPoolExecutor() as pool:
        first.execute("UPDATE counter SET n = 1")
        pool.submit(second.execute, "UPDATE counter SET n = 2")
        time.sleep(60)
        first.commit()


@pytest.mark.usefixtures("needs_postgres")
@pytest.mark.parametrize(
    ("test", "kind"),
    [
        (wait_for_nothing, "crash:Hang"),
        (lock_twice, "crash:Deadlock"),
        (wait_for_own_row_lock, "crash:Hang"),
        (await_own_row_lock, "crash:Hang"),
        (hold_a_row_lock_for_long, None),
    ],
)
def test_a_stuck_test_is_reported_although_the_timers_of_its_server_run(test, kind, monkeypatch):
    pytest.importorskip("psycopg")
    monkeypatch.setattr(waiting, "SILENCE", 10.0)
    scenario = mark(test, db=DATABASE)
    failure = run(generate(scenario, 0, 0), scenario).failure
    assert (failure and failure.signature[1]) == kind


def test_bad_values_and_a_missing_server_are_explained(run_tests, monkeypatch):
    monkeypatch.setenv("KILLPOINT_REDIS", "")
    monkeypatch.setenv("PATH", "")
    values = ["servers.redis()", '{"db": servers.redis}', '{"localhost": servers.redis()}', '{"db:1": servers.redis()}']
    values.append('{"db": servers.redis()}')
    result = run_tests("".join(f"@pytest.mark.killpoint(servers={value})\ndef test_{n}(): pass\n" for n, value in enumerate(values)))
    result.assert_outcomes(failed=5)
    messages = ["*maps host names to programs*", "*is not a server: call*", "*test's own host*", "*not a host name*", "*apt install redis*"]
    result.stdout.fnmatch_lines(messages)
    assert "marked_item.py" not in result.stdout.str()
