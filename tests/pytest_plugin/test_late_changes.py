"""A run undoes the late changes of its own test.  A failure that needs an earlier test's changes is the doubt `shared-state`."""

import pytest

pytest_plugins = ["pytester"]

PRELUDE = """
import threading, time
import pytest, trio

pytestmark = pytest.mark.killpoint(examples=4)
ALARMS, alarms = [], 0

def start(action):
    def wait():
        for _ in range(3):
            time.sleep(1)
        action()
    threading.Thread(target=wait, daemon=True).start()

def count():
    global alarms
    alarms += 1
"""


def run(pytester, body):
    pytester.makepyfile(test_it=PRELUDE + body)
    return pytester.runpytest("--killpoint-seed=1", "-p", "no:asyncio", "-p", "no:trio")


@pytest.mark.medium
@pytest.mark.parametrize(
    "body",
    [
        pytest.param("def test():\n assert not ALARMS\n start(lambda: ALARMS.append(1))", id="next run"),
        pytest.param("FIRED = threading.Event()\ndef test():\n assert not FIRED.is_set()\n start(FIRED.set)", id="event"),
        pytest.param("@pytest.mark.killpoint(loop='trio')\nasync def test():\n assert not alarms\n start(count)", id="trio"),
        pytest.param(
            "@pytest.fixture(scope='module')\ndef seen():\n return []\ndef test(seen):\n assert not seen\n start(lambda: seen.append(1))",
            id="fixture",
        ),
    ],
)
def test_the_next_run_undoes_a_late_change(pytester, body):
    result = run(pytester, body)
    assert result.ret == 0
    result.stdout.no_fnmatch_line("*shared-state*")


@pytest.mark.medium
def test_a_failure_by_the_late_change_of_another_test_is_a_doubt(pytester):
    result = run(pytester, "def test_a():\n start(count)\ndef test_b():\n assert not alarms")
    assert result.ret == 0
    result.stdout.fnmatch_lines(["*shared-state*failed only because threads that outlived earlier runs had changed `test_it.alarms`*"])


@pytest.mark.medium
def test_only_the_late_changes_that_a_failure_needs_are_undone(pytester):
    body = """
MEMBERS = ["a"]
def test_leaves():
    start(MEMBERS.clear)
def test_watchdog():
    start(count)
def test_is_quiet():
    assert not alarms
def test_has_left():
    assert not MEMBERS
"""
    result = run(pytester, body)
    result.assert_outcomes(passed=4)
    result.stdout.fnmatch_lines(["*outlived earlier runs had changed `test_it.alarms`.*"])


@pytest.mark.smoke
def test_a_race_is_still_found_beside_a_late_change(pytester):
    result = run(
        pytester,
        """
@pytest.mark.killpoint(examples=60)
def test():
    assert not alarms
    start(count)
    box = {"sum": 0}
    def add():
        before = box["sum"]
        box["sum"] = before + 1
    threads = [threading.Thread(target=add) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert box["sum"] == 2
""",
    )
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*assert 1 == 2*"])


@pytest.mark.medium
def test_a_late_change_excuses_no_other_failure_and_stays(pytester):
    result = run(
        pytester,
        """
NUMBERS, TICKETS = iter(range(99)), iter([1])  # runs cannot rewind an iterator

def test_starts():
    start(count)

def test_fails_only_at_first():
    assert next(NUMBERS)

def test_fails_by_its_own_change():
    assert next(TICKETS, None)

def test_needs_the_change():
    assert alarms
""",
    )
    result.assert_outcomes(passed=2, failed=2)
    failed = [line.split()[1] for line in result.outlines if line.startswith("FAILED ")]
    assert failed == ["test_it.py::test_fails_only_at_first", "test_it.py::test_fails_by_its_own_change"]
