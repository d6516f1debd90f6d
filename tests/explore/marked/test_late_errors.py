"""A marked test keeps the errors of its late threads, and is never blamed for translating a forced timeout."""

import json
import os

import pytest

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.medium

LATE = """
import threading, time
import pytest

@pytest.mark.killpoint(examples=3, {settings})
def test_it():
    def work():
        time.sleep(0.1)
        raise {error}("planted")
    threading.Thread(target=work, daemon={daemon}).start()
"""

TRANSLATED = """
import asyncio
import pytest

def translate(error):
    if isinstance(error, TimeoutError):
        raise RuntimeError("slow") from error
    raise error

@pytest.mark.killpoint(examples=50)
async def test_it():
    try:
        await asyncio.wait_for(asyncio.gather(asyncio.sleep(0.05), asyncio.sleep(0.05)), 0.5)
    except Exception as error:
        {handler}
"""

CHANGING = """
import functools
import pytest

SEEN = []

@functools.lru_cache
def double(number):
    return 2 * number

@pytest.mark.killpoint(examples=3)
def test_cache():
    assert double(2) == 4

@pytest.mark.killpoint(examples=3)
def test_state():
    SEEN.append(double(3))
    assert SEEN == [6]

@pytest.mark.killpoint(examples=3)
def test_hidden_state():
    globals()["SEEN"].append(1)
"""


@pytest.mark.parametrize("error", ["AssertionError", "KeyError", "BrokenPipeError"])
@pytest.mark.parametrize("daemon", [False, True])
@pytest.mark.smoke
def test_the_exception_of_a_thread_that_was_not_joined_fails(pytester, error, daemon):
    pytester.makepyfile(LATE.format(error=error, daemon=daemon, settings=""))
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(failed=1)
    assert "planted" in result.stdout.str()
    assert f'`tolerated_errors=["{error}"]`' in result.stdout.str()


@pytest.mark.parametrize("names", [["KeyError"], ["KeyError", "OSError"]])
def test_the_line_for_a_late_group_of_exceptions_accepts_it(pytester, names):
    group = f"(lambda text: ExceptionGroup(text, [kind() for kind in [{', '.join(names)}]]))"
    setting = f"tolerated_errors={json.dumps(names)}"
    pytester.makepyfile(LATE.format(error=group, daemon=True, settings=""))
    assert f"`{setting}`" in pytester.runpytest_subprocess().stdout.str()
    pytester.makepyfile(LATE.format(error=group, daemon=True, settings=setting))
    pytester.runpytest_subprocess().assert_outcomes(passed=1)


def test_a_late_thread_may_end_with_a_tolerated_exception(pytester):
    pytester.makepyfile(LATE.format(error="KeyError", daemon=True, settings='tolerated_errors=["KeyError"]'))
    pytester.runpytest_subprocess().assert_outcomes(passed=1)


@pytest.mark.parametrize("handler", ["translate(error)", "if isinstance(error, TimeoutError): raise RuntimeError('slow')"])
def test_a_translated_timeout_is_not_judged(pytester, handler):
    pytester.makepyfile(TRANSLATED.format(handler=handler))
    result = pytester.runpytest_subprocess("--killpoint-seed=1")
    result.assert_outcomes(passed=1)
    assert "warning [not-judged]" in result.stdout.str()


def test_only_state_that_runs_cannot_undo_fails(pytester):
    pytester.makepyfile(test_shop=CHANGING)
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(passed=2, failed=1)
    assert "unknown [shared-state]: It changes `test_shop.SEEN`" in result.stdout.str()
    assert "warning [shared-state]" not in result.stdout.str()


DECORATOR = """
import functools

def counting(function):
    calls = []
    @functools.wraps(function)
    def wrapper():
        calls.append(1)
        function()
    return wrapper

PARTS = [type(f"Part{number}", (), {}) for number in range(20)]  # runs do not undo the changes of such a complex object

class Counting:
    def __init__(self, function):
        functools.update_wrapper(self, function, updated=())
        self.function = function
        self.calls, self.parts = [], [part() for part in PARTS]

    def __call__(self):
        self.calls.append(1)
        self.function()

class Application:
    def __init__(self):
        self.calls, self.parts = [], [part() for part in PARTS]

    def __call__(self):
        self.calls.append(1)
"""

WRAPPED = """
import weakref
import pytest
from counted import Application, Counting, counting

class Tickets:
    def __init__(self):
        self.sold = weakref.WeakValueDictionary()

    def __call__(self):
        self.sold[len(self.sold)] = self

callee = {callee}

@pytest.mark.killpoint(examples=3)
def test_it():
    callee()
"""


@pytest.mark.parametrize(
    ("callee", "severity"),
    [("Counting(int)", "warning"), ("Counting(Tickets())", "unknown"), ("counting(Tickets())", "unknown"), ("Application()", "unknown")],
)
@pytest.mark.smoke
def test_an_installed_wrapper_excuses_only_its_own_state(pytester, monkeypatch, callee, severity):
    (pytester.mkdir("site-packages") / "counted.py").write_text(DECORATOR)
    monkeypatch.setenv("PYTHONPATH", str(pytester.path / "site-packages"), prepend=os.pathsep)
    pytester.makepyfile(test_shop=WRAPPED.format(callee=callee))
    result = pytester.runpytest_subprocess()
    assert f"{severity} [shared-state]" in result.stdout.str()
    assert result.ret == (severity == "unknown")
