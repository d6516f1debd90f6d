"""Test `@pytest.mark.killpoint` and `--killpoint-all` in temporary projects."""

import json
import os
import re
import subprocess
import sys
import textwrap

import pytest

pytest_plugins = ["pytester"]

PRELUDE = """
import asyncio, logging, os, subprocess, threading, time, unittest
from contextlib import nullcontext
import pytest, trio

def in_two_threads(function):
    threads = [threading.Thread(target=function) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
"""

RACE = """
@pytest.fixture
def account():
    return {"balance": 0}

@pytest.mark.killpoint(examples=60)
@pytest.mark.parametrize("locked", [False, True])
def test_deposit(account, locked):
    guard = threading.Lock() if locked else nullcontext()
    def deposit():
        with guard:
            balance = account["balance"]
            account["balance"] = balance + 1
    in_two_threads(deposit)
    assert account["balance"] == 2
"""


@pytest.fixture
def run_tests(pytester, monkeypatch):
    """Return a function that writes a test module and runs pytest on it in a new process."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # the other plugins take most of a second to load
    pytester.makeini("[pytest]\naddopts = -p killpoint --strict-markers\nfilterwarnings = error\n")

    def run_tests(source, *options):
        pytester.makepyfile(test_it=PRELUDE + textwrap.dedent(source))
        return pytester.runpytest_subprocess("--killpoint-seed=1", *options)

    return run_tests


def command(*arguments):
    return subprocess.run([sys.executable, "-m", "killpoint", *arguments], capture_output=True, text=True, check=False)


@pytest.mark.smoke
@pytest.mark.slow
def test_a_race_is_shown_as_an_assertion_and_is_shrunk_saved_replayed_drawn_and_debugged(run_tests, pytester):
    result = run_tests(RACE)
    result.assert_outcomes(failed=1, passed=1)
    result.stdout.fnmatch_lines(
        ["E * assert 1 == 2", "*confirmed in a fresh process*", "*preempt*", "*test_deposit?True?: 60 runs, * single disturbances"]
    )
    assert "never replayed" not in result.stdout.str()
    path = re.search(r"--killpoint-replay=(\S+)", result.stdout.str())[1]

    replayed = pytester.runpytest_subprocess("test_it.py::test_deposit[False]", f"--killpoint-replay={path}")
    replayed.stdout.fnmatch_lines(["E * assert 1 == 2", "Replayed: *"])
    assert "usual order" not in replayed.stdout.str()
    wrong = pytester.runpytest_subprocess("test_it.py::test_deposit[True]", f"--killpoint-replay={path}")
    wrong.stdout.fnmatch_lines(["*is a schedule of test_it.py::test_deposit?False?, and not of*"])
    pytester.runpytest_subprocess("--killpoint-examples=1").stdout.fnmatch_lines(["Has failed before: *"])

    shown = command("replay", path, "--json", "--html", "run.html")
    assert json.loads(shown.stdout)["identical"] is True
    assert (pytester.path / "run.html").stat().st_size
    debugged = pytester.run(sys.executable, "-m", "pytest", "--pdb", "-x", stdin=b"p account\nc\n")
    debugged.stdout.fnmatch_lines(["Stopped in test at *", "*{'balance': 1}"])


@pytest.mark.medium
def test_fixtures_are_fresh_in_each_run_and_time_is_virtual(run_tests):
    result = run_tests("""
        pytestmark = pytest.mark.killpoint(examples=3)
        EVENTS = logging.getLogger("events")

        @pytest.fixture
        def items(request):
            yield []

        @pytest.fixture
        async def loop(items):
            await asyncio.sleep(3600)
            yield asyncio.get_running_loop()

        @pytest.fixture
        def worker(request):
            stop = threading.Event()
            thread = threading.Thread(target=stop.wait)
            thread.start()
            request.addfinalizer(thread.join)
            request.addfinalizer(stop.set)
            return thread

        def test_plain(items, worker, tmp_path, monkeypatch, request):
            assert items == [] and worker.is_alive() and not list(tmp_path.iterdir()) and "COLOUR" not in os.environ
            assert request.getfixturevalue("items") is items
            items.append(1)
            (tmp_path / "file").write_text("text")
            os.environ["COLOUR"] = "red"
            time.sleep(3600)
            monkeypatch.setattr(time, "sleep", None)

        async def test_on_asyncio(items, loop):
            assert items == [] and loop is asyncio.get_running_loop()
            items.append(1)

        @pytest.mark.killpoint(loop="trio")
        async def test_on_trio(items):
            assert items == []
            items.append(1)
            await trio.sleep(3600)

        def test_output(capsys, caplog):
            print("hello")
            EVENTS.warning("careful")
            assert capsys.readouterr().out == "hello\\n" and caplog.messages == ["careful"]

        class TestMethods:
            def setup_method(self):
                assert not hasattr(self, "items")
                self.items = []

            def test_it(self):
                assert self.items == []
                self.items.append(1)

        class Case(unittest.IsolatedAsyncioTestCase):
            async def asyncSetUp(self):
                self.items = []

            async def test_it(self):
                self.items.append(await asyncio.sleep(3600, 1))
                self.assertEqual(self.items, [1])
    """)
    result.assert_outcomes(passed=6)
    result.stdout.fnmatch_lines(["*test_plain: 3 runs*", "warning ?no-overlap?: *test_output: It starts no thread and no event loop*"])


@pytest.mark.smoke
def test_each_kind_of_failure_fails_a_marked_test(run_tests):
    result = run_tests(
        """
        pytestmark = pytest.mark.killpoint(examples=3)

        @pytest.fixture
        def bad_teardown():
            yield
            raise ValueError("in teardown")

        async def die():
            raise KeyError("in a task")

        def test_thread():
            in_two_threads(lambda: 1 / 0)

        async def test_task():
            kept = asyncio.create_task(die())
            await asyncio.sleep(1)

        @pytest.mark.killpoint(loop="trio")
        async def test_trio():
            assert await trio.sleep(1) == 5

        def test_teardown(bad_teardown):
            pass

        def test_stuck_thread():
            threading.Event().wait()

        async def test_stuck_task():
            await asyncio.Event().wait()

        @pytest.mark.killpoint(loop="trio")
        async def test_stuck_trio():
            await trio.Event().wait()

        def test_unawaited():
            return die()

        def test_process():
            subprocess.run([os.sys.executable, "-V"])

        class Case(unittest.TestCase):
            def test_subtest(self):
                with self.subTest():
                    self.skipTest("this must not hide the next one")
                with self.subTest():
                    self.assertEqual(1, 2)

        def test_skipped():
            pytest.skip("not today")
        """,
        "--tb=short",
    )
    result.assert_outcomes(failed=10, skipped=1)
    output = result.stdout.str()
    for text in ("E   ZeroDivisionError", "E   KeyError: 'in a task'", "E   assert None == 5", "E   ValueError: in teardown", "1 != 2"):
        assert text in output
    assert output.count("It fails without any reordering") == 9
    assert "cannot be simulated: test stopped at a call" in output


@pytest.mark.medium
def test_a_test_that_fails_or_hangs_still_tears_its_fixtures_down(run_tests):
    result = run_tests("""
        ENDED = []

        @pytest.fixture
        def slow(request):
            yield
            time.sleep(5)
            ENDED.append(request.node.name)

        @pytest.mark.killpoint
        class TestFailing:
            def test_raises(self, slow):
                raise ValueError

            def test_thread(self, slow):
                threading.Event().wait()

            async def test_task(self, slow):
                await asyncio.Event().wait()

            @pytest.mark.killpoint(loop="trio")
            async def test_trio(self, slow):
                await trio.sleep_forever()

        def test_afterwards():
            assert set(ENDED) == {"test_raises", "test_thread", "test_task", "test_trio"}
    """)
    result.assert_outcomes(failed=4, passed=1)


@pytest.mark.medium
def test_each_run_undoes_the_changes_to_globals_and_wider_fixtures(run_tests):
    result = run_tests("""
        pytestmark = pytest.mark.killpoint(examples=3)
        CACHE = {"names": {}}

        @pytest.fixture(scope="module")
        def seen():
            return []

        def test_global():
            assert not CACHE["names"]
            CACHE["names"]["a"] = 1

        def test_fixture(seen):
            seen.append(1)
            assert seen == [1]
    """)
    result.assert_outcomes(passed=2)
    result.stdout.no_fnmatch_line("*shared-state*")


@pytest.mark.medium
def test_state_that_runs_cannot_undo_is_named(run_tests):
    result = run_tests("""
        SEEN = []

        @pytest.mark.killpoint(examples=3)
        def test_harmful():
            globals()["SEEN"].append(1)
            assert globals()["SEEN"] == [1]
    """)
    result.stdout.fnmatch_lines(["*depends on earlier runs: *", "*It changes `test_it.SEEN`*"])


@pytest.mark.medium
def test_state_in_the_modules_of_the_application_is_undone(run_tests, pytester):
    pytester.makepyfile(early="client = None", late="instances = {}")
    result = run_tests("""
        import early

        @pytest.mark.killpoint(examples=3)
        def test_singletons():
            import late
            assert early.client is None and not late.instances
            early.client = object()
            late.instances.setdefault(int, 0)
    """)
    result.assert_outcomes(passed=1)
    result.stdout.no_fnmatch_line("*shared-state*")


@pytest.mark.medium
def test_a_marked_test_keeps_its_log_level_and_reads_its_project(run_tests, pytester):
    pytester.makefile(".json", data="1")
    result = run_tests("""
        @pytest.mark.killpoint(examples=3)
        def test_ordinary(caplog):
            logging.getLogger("shop").info("hidden at the default level")
            assert caplog.records == []
            with open("data.json", "r+") as file:
                assert file.read() == "1"
                file.write("0")
    """)
    result.assert_outcomes(passed=1)


@pytest.mark.medium
def test_a_failure_after_a_caught_refusal_names_the_call(run_tests):
    result = run_tests("""
        @pytest.mark.killpoint
        def test_job():
            with pytest.raises(RuntimeError):
                os.fork()
            assert False
    """)
    result.stdout.fnmatch_lines(["cannot be simulated: os.fork is not simulated*"])


@pytest.mark.medium
def test_mistakes_in_the_marker_get_one_line_each(run_tests):
    result = run_tests("""
        @pytest.mark.killpoint(100)
        def test_positional(): pass

        @pytest.mark.killpoint(runs=100)
        def test_unknown(): pass

        @pytest.mark.killpoint(examples=0)
        def test_zero(): pass

        @pytest.mark.killpoint(loop="curio")
        def test_loop(): pass

        @pytest.mark.killpoint
        def test_descriptors(capfd): pass
    """)
    result.assert_outcomes(failed=5)
    lines = ["*write examples=100", "*no argument 'runs'*", "*at least 1, and not 0", "*and not 'curio'", "*'capfd' does not work*"]
    result.stdout.fnmatch_lines(lines)
    assert ".py:" not in result.stdout.str().partition("short test summary")[0]


@pytest.mark.slow
def test_a_whole_suite_has_findings_only_where_reordering_matters(run_tests):
    suite = RACE.replace("@pytest.mark.killpoint(examples=60)\n", "") + textwrap.dedent("""
        def test_sequential():
            assert 1 + 1 == 2

        def test_broken():
            assert 1 + 1 == 3

        def test_process():
            subprocess.run([os.sys.executable, "-V"])
    """)
    result = run_tests(suite, "--killpoint-all", "-rs")
    result.assert_outcomes(failed=1, passed=2, skipped=2)
    counts = ["findings: 1", "explored without a failure: 1", "nothing to reorder*: 1", "*cannot be simulated: 1*", "*reordering: 1*"]
    result.stdout.fnmatch_lines(["Replay: *--killpoint-all", *counts, "SKIPPED*fails without any reordering: AssertionError*"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plugin", "source", "tests"),
    [
        (
            "pytest_asyncio.plugin",
            """
            import pytest_asyncio

            @pytest_asyncio.fixture
            async def loop():
                yield asyncio.get_running_loop()

            @pytest.mark.asyncio
            @pytest.mark.parametrize("seconds", [0, pytest.param(3600, marks=pytest.mark.killpoint(examples=3))])
            async def test_it(loop, seconds):
                await asyncio.sleep(seconds)
                assert loop is asyncio.get_running_loop()
            """,
            2,
        ),
        (
            "pytest_trio.plugin",
            """
            @pytest.mark.trio
            @pytest.mark.parametrize("seconds", [0, pytest.param(3600, marks=pytest.mark.killpoint(examples=3))])
            async def test_it(nursery, seconds):
                nursery.start_soon(trio.sleep_forever)
                await trio.sleep(seconds)
            """,
            2,
        ),
        (
            "anyio.pytest_plugin",
            """
            import anyio, sniffio

            @pytest.fixture
            async def group():
                async with anyio.create_task_group() as group:
                    yield group
                    group.cancel_scope.cancel()

            @pytest.mark.anyio
            @pytest.mark.parametrize("seconds", [0, pytest.param(3600, marks=pytest.mark.killpoint(examples=3))])
            async def test_it(group, seconds, anyio_backend):
                group.start_soon(anyio.sleep_forever)
                await anyio.sleep(seconds)
                assert sniffio.current_async_library() == anyio_backend
            """,
            4,
        ),
    ],
    ids=["pytest-asyncio", "pytest-trio", "anyio"],
)
def test_marked_and_unmarked_tests_run_side_by_side_under_the_plugin_of_a_loop(run_tests, monkeypatch, plugin, source, tests):
    if not plugin.startswith("anyio"):
        # These plugins are installed aside, or every pytest process of this suite would load them.
        if "KILLPOINT_LOOP_PLUGINS" not in os.environ:
            pytest.skip("set KILLPOINT_LOOP_PLUGINS to a folder with pytest-asyncio and pytest-trio")
        monkeypatch.setenv("PYTHONPATH", os.environ["KILLPOINT_LOOP_PLUGINS"], prepend=os.pathsep)
    result = run_tests(source, "-p", plugin, "-W", "ignore::pytest.PytestDeprecationWarning")
    result.assert_outcomes(passed=tests)
    result.stdout.fnmatch_lines(["*3600*: 3 runs"])


@pytest.mark.slow
def test_a_command_names_the_reason_why_it_cannot_load_a_test(run_tests, pytester):
    run_tests(RACE, "--collect-only")
    pytester.makepyfile(test_broken="import no_such_module")
    assert "it names 2 tests" in command("explore", "test_it.py::test_deposit").stderr
    assert "No module named 'no_such_module'" in command("explore", "test_broken.py::test_it").stderr


@pytest.mark.medium
def test_sleeps_of_whole_milliseconds_add_up_exactly_in_the_usual_order(run_tests):
    source = """
    @pytest.mark.killpoint(examples=1)
    async def test_sleeps():
        began = time.monotonic()
        for _ in range(20):
            await asyncio.sleep(0.005)
        assert time.monotonic() - began == pytest.approx(0.1, abs=0.0005)
    """
    run_tests(source).assert_outcomes(passed=1)


@pytest.mark.smoke
def test_a_quiet_session_says_what_a_pass_has_not_checked(run_tests):
    source = """
    from concurrent.futures import ThreadPoolExecutor

    @pytest.mark.killpoint(examples=5, tolerated_errors=[KeyError])
    def test_job():
        with ThreadPoolExecutor(1) as pool:
            pool.submit({}.pop, "key")

    @pytest.mark.killpoint(examples=5)
    def test_thread():
        threading.Thread(target=time.sleep, args=(5,)).start()
    """
    result = run_tests(source, "-q")
    result.assert_outcomes(passed=2)
    result.stdout.fnmatch_lines(
        ["note: *test_job had exceptions that failed nothing*", "warning ?unfinished-work?: *test_thread: *Still unfinished*"]
    )
    run_tests(source, "-v").stdout.fnmatch_lines(["errors: *test_job: Never retrieved: KeyError*"])


@pytest.mark.medium
def test_a_failure_in_the_usual_order_names_the_command_of_a_plain_run(run_tests, pytester):
    result = run_tests("""
        @pytest.mark.killpoint
        def test_name():
            open("ran", "w").close()
            assert os.uname().nodename != "test"
    """)
    result.stdout.fnmatch_lines(["*the simulation may be the cause*", "*: pytest test_it.py::test_name --killpoint-plain"])
    assert not (pytester.path / "ran").exists()
    pytester.runpytest_subprocess("test_it.py::test_name", "--killpoint-plain").assert_outcomes(passed=1)
    assert (pytester.path / "ran").exists()


@pytest.mark.medium
def test_each_run_gets_the_original_content_of_its_parameters(run_tests):
    result = run_tests("""
        @pytest.mark.killpoint(examples=3)
        @pytest.mark.parametrize("expected", [{"replies": [1, 2]}])
        def test_replies(expected):
            assert expected["replies"].pop() == 2
    """)
    result.assert_outcomes(passed=1, warnings=0)


@pytest.mark.smoke
@pytest.mark.slow
def test_warning_filters_apply_as_in_a_plain_run(run_tests):
    source = """
        import warnings
        pytestmark = pytest.mark.killpoint(examples=2, waive=["no-overlap"])

        def warn():
            time.sleep(0.01)
            warnings.warn("old", DeprecationWarning)

        def test_error():
            warn()

        @pytest.mark.filterwarnings("ignore::DeprecationWarning:test_it")
        def test_ignored_module():
            warn()

        def test_expected():
            with pytest.warns(DeprecationWarning):
                warn()

        @pytest.mark.parametrize("action", ["always", "ignore"])
        def test_own_filter(action):
            with warnings.catch_warnings():
                warnings.simplefilter(action)
                warn()

        def test_lasting_filter():
            warnings.simplefilter("default")
            warn()

        def test_other_filter():
            with warnings.catch_warnings(action="ignore", category=UserWarning):
                warn()
    """
    for options in ((), ("--killpoint-plain",)):
        result = run_tests(source, *options)
        result.assert_outcomes(failed=2, passed=5)
        result.stdout.fnmatch_lines(["FAILED *test_error - DeprecationWarning*", "FAILED *test_other_filter - DeprecationWarning*"])
