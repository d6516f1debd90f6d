"""Test the causes that `--killpoint-all` gives for skipped tests, and its exit code."""

import textwrap

import pytest

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.slow


@pytest.fixture
def run_all(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makeini("[pytest]\naddopts = -p killpoint -rs --killpoint-all --killpoint-seed=1 --killpoint-examples=20\n")

    def run_all(source, *options):
        pytester.makepyfile(test_it="import os, random, subprocess, sys, threading, pytest\n" + textwrap.dedent(source))
        return pytester.runpytest_subprocess(*options)

    return run_all


def test_each_skip_names_its_own_cause(run_all, tmp_path_factory, monkeypatch):
    outside = tmp_path_factory.mktemp("outside") / "data.txt"
    outside.write_text("data")
    monkeypatch.setenv("KILLPOINT_WATCHDOG", "0.5")
    result = run_all(f"""
        NAME = os.uname().nodename

        def test_fine(): pass

        def test_real_host_name():
            assert os.uname().nodename == NAME

        def test_file_outside_the_project():
            open({str(outside)!r}).close()

        def test_broken():
            raise KeyError("broken")

        def test_hang():
            threading.Event().wait()

        def test_thread_dies():
            thread = threading.Thread(target=lambda: 1 / 0)
            thread.start()
            thread.join()

        def test_unlucky():
            threading.Thread(target=int).start()
            assert random.random() < 0.3

        def test_spin():
            while True: pass
    """)
    result.assert_outcomes(passed=1, skipped=7)
    assert result.ret == pytest.ExitCode.OK
    lines = [
        "*cannot be simulated: it passes outside, but in a host it raises AssertionError* in test_real_host_name",
        f"*cannot be simulated: it passes outside*FileNotFoundError*real files that the host did not get: {outside}",
        "*fails without any reordering: KeyError: 'broken' at *",
        "*hangs in the simulation: *",
        "*has a background error in the simulation: ZeroDivisionError*",
        "*fails without any reordering: with some random numbers*",
        "*cannot be simulated: it exceeds a limit of the simulator*KILLPOINT_WATCHDOG*",
    ]
    result.stdout.fnmatch_lines(lines)
    result.stdout.fnmatch_lines(["skipped, cannot be simulated: 3 *", "skipped, fails without any reordering: 2 *"])


def test_a_plugin_that_needs_the_value_of_a_fixture_skips_the_test_but_a_broken_fixture_is_an_error(run_all, pytester):
    pytester.makeconftest("""
        import pytest

        @pytest.hookimpl(wrapper=True)
        def pytest_runtest_setup(item):
            yield
            if "numbers" in item.funcargs:
                item.funcargs["numbers"].append(1)
    """)
    result = run_all("""
        @pytest.fixture
        def numbers(): return []

        @pytest.fixture(scope="module")
        def broken(): raise KeyError("broken")

        def test_plugin(numbers): assert numbers == [1]
        def test_broken(broken): pass
    """)
    result.assert_outcomes(skipped=1, errors=1)
    result.stdout.fnmatch_lines(["SKIPPED*cannot be simulated: it passes outside, but in a host a fixture fails: AttributeError*"])


@pytest.mark.parametrize("workers", ["0", "2"])
def test_a_session_that_simulates_nothing_does_not_exit_with_0(run_all, workers):
    source = """
        def test_process(): subprocess.run([sys.executable, "-V"])
        def test_fine(): pass
    """
    options = "-p", "xdist.plugin", "-n", workers
    result = run_all(source, *options, "-k", "process")
    assert result.ret == pytest.ExitCode.NO_TESTS_COLLECTED
    result.stdout.fnmatch_lines(["*no test was simulated*"])
    assert run_all(source, *options).ret == pytest.ExitCode.OK


def test_the_factory_of_temporary_folders_is_new_in_each_run_and_real_afterwards(run_all):
    result = run_all("""
        def test_first(tmp_path_factory):
            folder = tmp_path_factory.mktemp("data", numbered=False)
            (folder / "file").write_text("text")

        @pytest.fixture(scope="module")
        def real_folder(tmp_path_factory):
            subprocess.run(["test", "-d", tmp_path_factory.mktemp("data", numbered=False)], check=True)

        def test_second(real_folder): pass
    """)
    result.assert_outcomes(passed=2)


@pytest.mark.parametrize(("fixture", "expected"), [("capsysbinary", b"hello\n"), ("capteesys", "hello\n")])
def test_each_variant_of_capsys_gets_the_output_of_one_run(run_all, fixture, expected):
    result = run_all(f"""
        def test_output({fixture}):
            print("hello")
            assert {fixture}.readouterr().out == {expected!r}
            print("unread")
    """)
    result.assert_outcomes(passed=1)


def test_a_skip_names_the_loop_factory_that_was_replaced(run_all):
    source = """
        import asyncio

        class CountingLoop(asyncio.SelectorEventLoop): pass

        @pytest.mark.anyio
        @pytest.mark.parametrize("anyio_backend", [("asyncio", {"loop_factory": CountingLoop})])
        async def test_loop(anyio_backend):
            assert type(asyncio.get_running_loop()) is CountingLoop
    """
    result = run_all(source, "-p", "anyio.pytest_plugin")
    result.stdout.fnmatch_lines(["SKIPPED*it passes outside*; the simulated event loop replaces that of CountingLoop"])


def test_a_skip_has_no_empty_message_or_place(run_all):
    result = run_all("""
        def test_no_message(): raise KeyError

        async def test_no_traceback():
            import asyncio
            asyncio.get_running_loop().call_exception_handler({"message": "lost", "exception": KeyError()})
    """)
    result.stdout.fnmatch_lines(["SKIPPED*: KeyError at *test_no_message", "SKIPPED*background error in the simulation: KeyError"])
