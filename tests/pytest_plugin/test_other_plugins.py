"""Test Killpoint beside libraries that patch clocks, sockets, tracing and signals.

They are installed aside, or every pytest process of this suite would load them.  `.ci/environments.sh` shows how.
"""

import os
import sys
import textwrap

import pytest

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.slow

PLUGINS = ("killpoint", "time_machine", "pytest_django.plugin", "pytest_cov.plugin", "pytest_socket", "pytest_timeout")

PRELUDE = """
import asyncio, dataclasses, datetime, socket, sys, threading, time, unittest
import freezegun, pytest, pytest_socket, time_machine

@dataclasses.dataclass
class Row:
    created: object = dataclasses.field(default_factory=datetime.datetime.now)

def in_two_threads(function):
    threads = [threading.Thread(target=function) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

def assert_year(year):
    seen = []
    in_two_threads(lambda: (time.sleep(0.01), seen.append(datetime.datetime.now().year)))
    assert {*seen, datetime.date.today().year} == {year}

def lose_an_update():
    counts = {"calls": 0}
    def count():
        before = counts.get("calls")
        counts.update(calls=before + 1)
    in_two_threads(count)
    assert counts["calls"] == 2
"""


@pytest.fixture
def project(pytester, monkeypatch):
    if "KILLPOINT_OTHER_PLUGINS" not in os.environ:
        pytest.skip("set KILLPOINT_OTHER_PLUGINS to a folder `site-packages` with the packages that .ci/run installs there")
    monkeypatch.setenv("PYTHONPATH", os.environ["KILLPOINT_OTHER_PLUGINS"], prepend=os.pathsep)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makeini(f"[pytest]\npythonpath = .\naddopts = {' '.join(f'-p {name}' for name in PLUGINS)}\n")
    return pytester


def run_tests(project, source, *options):
    project.makepyfile(test_it=PRELUDE + textwrap.dedent(source))
    return project.runpytest_subprocess("--killpoint-seed=1", *options, timeout=300)


@pytest.mark.smoke
def test_a_session_without_marked_tests_never_imports_the_simulator(project):
    source = """
    @freezegun.freeze_time("2001-02-03")
    def test_freezegun():
        assert_year(2001)

    @time_machine.travel("2002-02-03")
    def test_time_machine():
        assert_year(2002)

    def test_sockets_are_blocked():
        with pytest.raises(pytest_socket.SocketBlockedError):
            socket.socket()

    @pytest.mark.timeout(0.05)
    @pytest.mark.xfail(raises=pytest.fail.Exception, strict=True)
    def test_timeout():
        time.sleep(30)

    def test_modules():
        assert "_killpoint_pytest" in sys.modules
        assert not {"killpoint", "trio", "msgspec"} & sys.modules.keys()
    """
    run_tests(project, source, "--disable-socket", "--cov=.").assert_outcomes(passed=4, xfailed=1)


def test_marked_tests_see_moved_clocks_find_races_and_leave_the_clock_right(project):
    source = """
    marked = pytest.mark.killpoint(examples=4)
    STARTED = time.time()

    @pytest.fixture(scope="class")
    def frozen():
        with freezegun.freeze_time("2001-02-03"):
            yield

    class TestImportWhileFrozen:
        def test_unmarked(self, frozen):
            assert "killpoint.sim" not in sys.modules

        @marked
        def test_marked(self, frozen):
            assert_year(2001)

    @marked
    @freezegun.freeze_time("2002-02-03")
    def test_freezegun():
        assert_year(2002)

    @marked
    @time_machine.travel("2003-01-01")
    def test_time_machine_ticks_with_virtual_time():
        began = time.time()
        time.sleep(3600)
        assert time.time() - began >= 3600
        assert_year(2003)
        assert Row().created.year == 2003

    @marked
    def test_fixture(time_machine):
        assert time.time() > 1.7e9
        time_machine.move_to("2004-02-03")
        assert_year(2004)

    @marked
    @time_machine.travel("2005-01-01")
    class TestTravelThatBeganOutside(unittest.TestCase):
        def test_it(self):
            assert_year(2005)

    @marked
    async def test_sockets_are_simulated():
        async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0) as server:
            reader, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
            assert await reader.read() == b""
            writer.close()

    @pytest.mark.killpoint(examples=60)
    @pytest.mark.timeout(0.1)
    @time_machine.travel("2006-02-03")
    def test_race():
        lose_an_update()

    @time_machine.travel("2007-02-03")
    def test_travel_afterwards():
        assert_year(2007)
        assert Row().created.year == 2007

    def test_the_clock_is_true_afterwards():
        assert STARTED < time.time() < STARTED + 1000
        assert abs(Row().created.timestamp() - time.time()) < 100
    """
    result = run_tests(project, source, "--disable-socket", "--cov=.", "--timeout=60")
    result.assert_outcomes(passed=9, failed=1)
    result.stdout.fnmatch_lines(["*confirmed in a fresh process*", "test_it.py * *%", "FAILED test_it.py::test_race - assert 1 == 2"])


PATCHES = {
    "freezegun": "import freezegun; patch = freezegun.freeze_time('2001-02-03'); patch.start(); stop = patch.stop",
    "time-machine": "import time_machine; patch = time_machine.travel('2001-02-03'); patch.start(); stop = patch.stop",
    "pytest-socket": "import pytest_socket; pytest_socket.disable_socket(); stop = pytest_socket.enable_socket",
    "mock": "from unittest.mock import patch\nstop = patch.stopall\n"
    "for name in ('time.time', 'time.sleep', 'datetime.datetime', 'socket.socket', 'os.urandom', 'random.random'): patch(name).start()",
}

HOST_SEES_THE_SIMULATION = """
import datetime, socket, time
from time import time as early_time
{patch}
patched = time.time, datetime.datetime, socket.socket
from killpoint import Cluster, Scenario
assert patched == (time.time, datetime.datetime, socket.socket)
stop()
seen = []

def main(host):
    time.sleep(0.5)
    with socket.create_server(("127.0.0.1", 80)) as server:
        seen.extend([round(early_time() % 86400, 1), str(datetime.datetime.now().date()), server.getsockname()[1]])
    time.sleep(100)

class One(Scenario):
    hosts = dict(one=main)
    waive = ["shared-state"]

with Cluster(One) as cluster:
    cluster.advance(1)
print(seen)
"""


@pytest.mark.parametrize("name", PATCHES)
def test_the_simulator_works_after_an_import_under_another_patch(project, name):
    script = project.makepyfile(script=HOST_SEES_THE_SIMULATION.format(patch=PATCHES[name]))
    assert project.run(sys.executable, script).outlines == ["[0.5, '2026-01-01', 80]"]


def test_a_timeout_ends_only_its_own_test_wherever_it_strikes(project):
    source = """
    import builtins, os
    import _killpoint_pytest, killpoint.pytest_plugin.marked_item
    _killpoint_pytest.ALLOWANCE = 0
    REAL = builtins.open, os.stat, socket.socket, threading.Thread.start

    @pytest.mark.parametrize("number", range(20))
    @pytest.mark.timeout(0.1, func_only=True)  # a busy machine can take longer for the set-up
    @pytest.mark.killpoint(examples=10**6)
    def test_endless(number):
        in_two_threads(int)

    def test_afterwards():
        assert REAL == (builtins.open, os.stat, socket.socket, threading.Thread.start)
    """
    result = run_tests(project, source, "--tb=no")
    result.assert_outcomes(passed=1, failed=20)
    assert sum(line.startswith("FAILED") and "Timeout" in line for line in result.outlines) == 20


def test_a_timeout_that_a_finalizer_swallows_repeats_until_the_test_ends(project):
    source = """
    import signal, weakref, _killpoint_pytest
    from killpoint.testing.marked import MarkedSearch

    def search(self):
        signal.setitimer(signal.ITIMER_REAL, 0)
        weakref.finalize(Row(), signal.raise_signal, signal.SIGALRM)
        time.sleep(5)

    MarkedSearch.run = search
    _killpoint_pytest._MAX_RETRIES = 500

    @pytest.fixture(scope="module")
    def no_alarm_in_teardown():
        yield
        print("alarm in", signal.getitimer(signal.ITIMER_REAL)[0], "seconds")

    @pytest.mark.xfail(raises=pytest.fail.Exception)  # pytest-timeout stops its timer only after an unexpected failure
    @pytest.mark.timeout(60)
    @pytest.mark.killpoint
    def test_endless(no_alarm_in_teardown):
        pass
    """
    result = run_tests(project, source, "-s")
    result.assert_outcomes(xfailed=1)
    assert "alarm in 0.0 seconds" in result.stdout.str()


def test_only_a_default_search_gets_more_time_and_coverage_gets_one_job(project):
    source = """
    import signal
    from hypothesis.stateful import run_state_machine_as_test
    from killpoint import Scenario, machine
    from killpoint.testing.machines.search import config
    config.DEFAULT_LIMIT = 0

    async def wait(host):
        await host.receive()

    class Idle(Scenario):
        hosts = dict(n1=wait)
        run_for = 1

    @pytest.mark.parametrize("examples", [None, 2])
    def test_search(examples):
        run_state_machine_as_test(machine(Idle, examples=examples))
        assert (signal.getitimer(signal.ITIMER_REAL)[0] > 200) == (examples is None)
    """
    result = run_tests(project, source, "--timeout=200", "--cov=.", "-o", "killpoint_jobs=2")
    result.assert_outcomes(passed=2)
    assert "used one job, because" in result.stdout.str()


def test_deferred_schedules_get_a_longer_limit_again(project):
    source = """
    import signal
    import trio
    from killpoint import Scenario, faults, machine
    from killpoint.sim.recovery import allowance
    from killpoint.sim.schedule import Inject
    from killpoint.testing.machines.search import config
    config.DEFAULT_LIMIT = allowance.ALLOWANCE = 0
    LEFT = []

    async def beat(host):
        while True:
            await trio.sleep(0.05)

    class Beats(Scenario):
        hosts = dict(n1=beat)
        run_for = 1

    def outlast(ctx):
        ctx.header = ctx.header.replace(catch_up=True)
        yield Inject(0.1, faults.Kill(target="n1", duration=0.1))

    class Watched(machine(Beats, nemesis=outlast)):
        def teardown(self):
            LEFT.append(signal.setitimer(signal.ITIMER_REAL, 100)[0])
            super().teardown()

    TestWatched = Watched.TestCase

    def test_both_periods_began_with_more_than_the_limit():
        assert sum(left > 200 for left in LEFT) == 2
    """
    run_tests(project, source, "--timeout=200").assert_outcomes(passed=2)


@pytest.mark.parametrize("option", ["--killpoint-jobs=0", "--killpoint-jobs=many", "--override-ini=killpoint_jobs=9999"])
def test_a_bad_number_of_jobs_is_a_usage_error(project, option):
    assert "give 1 to 256, or auto" in run_tests(project, "", option).stderr.str()


DJANGO_TESTS = """
from django.contrib.auth.models import Group
from django.db import connection
from django.test import TestCase, TransactionTestCase

@pytest.mark.django_db
def test_each_run_begins_with_an_empty_table(settings, client):
    Group.objects.create(name="only")
    assert Group.objects.count() == 1

def test_access_without_the_mark_is_still_blocked():
    with pytest.raises(RuntimeError, match="Database access not allowed"):
        Group.objects.count()

class TestClassData(TestCase):
    @classmethod
    def setUpTestData(cls):
        cls.group = Group.objects.create(name="shared")

    def test_it(self):
        assert self.client is not None
        assert Group.objects.get().delete()[0] == 1

class TestFixtureFile(TransactionTestCase):
    fixtures = [__file__.replace("test_it.py", "groups.json")]

    def test_it(self):
        assert Group.objects.get().name == "loaded"

@pytest.mark.django_db(transaction=True)
def test_check_then_insert():
    statements = threading.Lock()
    def create():
        with statements:
            is_empty = not Group.objects.exists()
        with statements:
            if is_empty:
                Group.objects.create(name=threading.current_thread().name)
        connection.close()
    assert not Group.objects.exists()
    in_two_threads(create)
    assert Group.objects.count() == 1
"""


def write_settings(project, database):
    apps = ["django.contrib.contenttypes", "django.contrib.auth"]
    project.makepyfile(settings=f"SECRET_KEY = 'test'\nINSTALLED_APPS = {apps}\nDATABASES = {{'default': {database}}}")


@pytest.mark.parametrize("test_name", [None, "test.sqlite3"], ids=["memory", "file"])
def test_django_tests_get_a_copy_of_their_database_and_races_in_it_are_found(project, test_name):
    write_settings(project, {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:", "TEST": {"NAME": test_name}})
    project.makefile(".json", groups='[{"model": "auth.group", "pk": 1, "fields": {"name": "loaded"}}]')
    result = run_tests(project, DJANGO_TESTS, "--ds=settings", "--killpoint-all", "-rsf")
    result.assert_outcomes(passed=4, failed=1)
    result.stdout.fnmatch_lines(["*, confirmed in a fresh process*", "FAILED*test_check_then_insert - assert 2 == 1"])


def test_confirming_a_failure_leaves_the_database_file_of_the_session_alone(project):
    write_settings(project, {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:", "TEST": {"NAME": "test.sqlite3"}})
    source = """
    from django.contrib.auth.models import Group
    from django.db import connection

    @pytest.mark.django_db
    @pytest.mark.killpoint
    def test_race():
        lose_an_update()

    @pytest.mark.django_db(transaction=True)
    def test_afterwards():
        connection.close()
        Group.objects.create(name="later")
        assert connection.settings_dict["NAME"] == "test.sqlite3"
    """
    result = run_tests(project, source, "--ds=settings", "-rf")
    result.assert_outcomes(passed=1, failed=1, warnings=0)
    result.stdout.fnmatch_lines(["*, confirmed in a fresh process*", "FAILED*test_race*"])


def test_a_django_database_on_a_server_is_named_as_the_cause(project):
    write_settings(project, {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "HOST": str(project.path)})
    project.makeconftest("import pytest\n@pytest.fixture(scope='session')\ndef django_db_setup(): pass")
    result = run_tests(project, "@pytest.mark.django_db\ndef test_it(): pass", "--ds=settings", "--killpoint-all", "-rs")
    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED
    result.stdout.fnmatch_lines(["SKIPPED*cannot be simulated: Django's test database 'default' is on a real PostgreSQL server*"])
