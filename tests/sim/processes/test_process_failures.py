"""An exception gets the same verdict in both kinds of app, and a child's exception is judged too."""

import pytest
from process_runs import play

from killpoint import app
from killpoint.report.campaigns.stats import Tally

pytestmark = pytest.mark.slow

PRELUDE = """
import _thread, asyncio, errno, logging, multiprocessing, os, subprocess, sys, threading, time, traceback
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import suppress

def fail(*_):
    raise {error}

def catch(handle):
    try:
        fail()
    except Exception as error:
        handle(error)

async def fail_soon():
    fail()

async def keep_task(seconds, awaits=False):
    task = asyncio.create_task(fail_soon())
    await asyncio.sleep(seconds)
    if awaits:
        with suppress(Exception):
            await task
    return task

async def start(begin):
    begin(asyncio.get_running_loop())
    await asyncio.sleep(99)

COMMAND = [sys.executable, __file__, "child"]
if sys.argv[1:] == ["child"]:
    sys.excepthook = lambda *_: None
    fail()
if __name__ == "__main__":
    {statement}
    time.sleep(99)
"""
ASSERTION, OTHER, NETWORK = "AssertionError('unbalanced')", "KeyError('k')", "OSError(errno.EHOSTUNREACH, 'no route')"


@pytest.fixture
def judge(tmp_path):
    """Return a function that runs a statement, and returns the crashes and the counted exceptions."""

    def run(statement, error, *, process=True, **attributes):
        path = tmp_path / "main.py"
        path.write_text(PRELUDE.format(statement=statement, error=error))
        program = app(path, process=process)
        record = play({"a": program}, seconds=3.0, **attributes)
        crashes = [event.detail for event in record.history if getattr(event, "kind", "") == "crash"]
        assert record.status == ("invalid" if crashes else "valid")
        if crashes:
            return [("crash", crashes[0]["error"], crashes[0]["message"], crashes[0]["where"])]
        return [(each.handling, each.error, each.times, each.where) for each in record.errors]

    return run


@pytest.mark.smoke("threading.Thread(target=fail).start()-AssertionError('unbalanced')-expected0")
@pytest.mark.parametrize(
    ("statement", "error", "expected"),
    [
        ("threading.Thread(target=fail).start()", ASSERTION, ["crash"]),
        ("threading.excepthook = print; threading.Thread(target=fail).start()", OTHER, ["crash"]),
        ("threading.Thread(target=fail).start()", "SystemExit(1)", []),
        ("_thread.start_new_thread(fail, ())", OTHER, ["crash"]),
        ("threading.Thread(target=time.sleep, args=[99]).start(); fail()", OTHER, ["crash"]),
        ("catch(lambda _: None)", ASSERTION, []),
        ("catch(logging.exception)", ASSERTION, ["crash"]),
        ("catch(logging.exception)", OTHER, ["logged"]),
        ("logging.root.setLevel(99); catch(lambda _: logging.warning('failed'))", ASSERTION, ["crash"]),
        ("catch(traceback.format_exception)", f"ExceptionGroup('both', [{OTHER}, {ASSERTION}])", ["crash"]),
        ("ThreadPoolExecutor().submit(fail)", ASSERTION, ["crash"]),
        ("ThreadPoolExecutor().submit(fail)", OTHER, ["crash"]),
        ("with suppress(Exception): list(ThreadPoolExecutor().map(fail, [1]))", OTHER, []),
        ("ThreadPoolExecutor().submit(fail).exception()", ASSERTION, []),
        ("with suppress(Exception): asyncio.run(asyncio.to_thread(fail))", OTHER, []),
        ("asyncio.run(start(lambda loop: loop.call_soon(fail)))", OTHER, ["crash"]),
        ("asyncio.run(start(lambda loop: loop.create_task(fail_soon())))", NETWORK, ["tolerated"]),
        ("asyncio.run(keep_task(99))", OTHER, ["crash"]),
        ("asyncio.run(keep_task(1, awaits=True))", ASSERTION, []),
        ("asyncio.run(keep_task(1)).exception()", ASSERTION, []),
    ],
)
def test_both_kinds_of_app_judge_an_exception_alike(judge, statement, error, expected):
    found = judge(statement, error)
    assert [each[0] for each in found] == expected
    assert found == judge(statement, error, process=False)


@pytest.mark.parametrize(
    ("statement", "error", "expected"),
    [
        ("multiprocessing.Process(target=fail).start()", ASSERTION, ["crash"]),
        ("multiprocessing.get_context('spawn').Process(target=fail).start()", ASSERTION, ["crash"]),
        ("multiprocessing.Process(target=fail).start()", OTHER, ["logged"]),
        ("os.wait() if os.fork() else fail()", ASSERTION, ["crash"]),
        ("subprocess.run(COMMAND); sys.exit()", ASSERTION, ["crash"]),
        ("subprocess.run(COMMAND, env={'PYTHONPATH': 'src'})", ASSERTION, ["crash"]),
        ("subprocess.run(COMMAND)", "SystemExit(3)", []),
        ("assert subprocess.run(' '.join(COMMAND), shell=True).returncode == 1", ASSERTION, ["logged"]),
        ("with suppress(subprocess.CalledProcessError): subprocess.check_output(COMMAND)", ASSERTION, ["logged"]),
        ("with ProcessPoolExecutor(1) as pool: pool.submit(fail)", ASSERTION, ["crash"]),
        ("with ProcessPoolExecutor(1) as pool: pool.submit(fail).exception()", ASSERTION, []),
        ("with multiprocessing.Pool(1) as pool: pool.apply_async(fail).wait()", ASSERTION, ["crash"]),
        ("with multiprocessing.Pool(1) as pool, suppress(AssertionError): pool.map(fail, [1, 2])", ASSERTION, []),
    ],
)
def test_a_child_fails_the_run_only_with_an_assertion_that_is_not_expected(judge, tmp_path, statement, error, expected):
    found = judge(statement, error)
    assert [(each[0], each[-1]) for each in found] == [(result, f"{tmp_path}/main.py:7 in fail") for result in expected]


@pytest.mark.parametrize(("options", "is_named"), [(["-W", "ignore", "-uI"], True), (["-Wignore::ImportWarning"], False)])
def test_the_summary_names_a_python_whose_exceptions_are_not_seen(script, options, is_named):
    tally = Tally()
    tally.add(play({"a": script(f"import subprocess, sys\nsubprocess.run([sys.executable, *{options}, '-c', 'pass', '-S'])")}))
    assert any("were not judged" in line for line in tally.warnings) == is_named


@pytest.mark.parametrize("kind", [AssertionError, "AssertionError"])
def test_a_scenario_can_tolerate_assertions(judge, kind):
    statement = "catch(logging.exception); multiprocessing.Process(target=fail).start()"
    assert [each[:3] for each in judge(statement, ASSERTION, tolerated_errors=(kind,))] == [("logged", "AssertionError", 2)]


@pytest.mark.parametrize("handler", ["logging.exception('failed')", "raise"])
def test_pytest_fail_is_an_assertion_that_neither_a_log_nor_a_restart_hides(script, handler):
    source = f"import logging, pytest\ntry: pytest.fail('negative')\nexcept BaseException: {handler}"
    reason = play({"a": script(source, restart="always", preload=False)}).failure.reason
    assert reason.endswith("crashed with Failed")


def test_a_process_host_can_import_the_file_of_its_scenario(script):
    source = "from killpoint import Scenario, app, faults, machine, operation, servers\nclass Own(Scenario): ..."
    assert play({"a": script(source, preload=False)}).status == "valid"
