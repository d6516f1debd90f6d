"""Load the scenario of a marked test from a reference such as `tests/test_pool.py::test_reuse`.

Only pytest can import a test with its `conftest.py` files and set up the fixtures that outlive a run.  So a pytest session runs up to the
test, and stays suspended there in a greenlet.  It ends, with the teardown of those fixtures, when the process exits.
"""

from __future__ import annotations

import atexit
import io
import os
from collections.abc import Generator
from contextlib import redirect_stdout
from typing import Any

import pytest
from greenlet import getcurrent, greenlet

from ...sim.scenario import Scenario

__all__ = ["PLUGIN_NAME", "load_test"]

PLUGIN_NAME = "killpoint-loader"
"""The name under which the marker finds the `_Loader` of its session."""

_loaded: dict[tuple[str, str], type[Scenario]] = {}


class _Loader:
    """A pytest plugin that receives the scenario of the session's only test."""

    __name__ = PLUGIN_NAME

    def __init__(self) -> None:
        self.scenario: type[Scenario] | None = None
        self.problem = "pytest found no such test"

    def receive(self, scenario: type[Scenario]) -> None:
        """Keep the scenario, and suspend the session."""
        self.scenario = scenario
        caller = getcurrent().parent
        assert caller is not None
        caller.switch()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_cmdline_main(self, config: pytest.Config) -> Generator[None, object, object]:
        """Undo the project's options that would deselect the test, move it to another process, or limit its real time."""
        vars(config.option).update(numprocesses=0, dist="no", markexpr="", keyword="", timeout=0, usepdb=False)
        return (yield)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """End the session unless it has exactly one test."""
        if len(session.items) > 1:
            self.problem = f"it names {len(session.items)} tests: name one, such as {session.items[0].nodeid}"
            session.items.clear()

    def pytest_exception_interact(self, call: pytest.CallInfo[Any]) -> None:
        """Keep the error of the test's module or of a fixture."""
        if call.excinfo is not None:
            self.problem = call.excinfo.exconly().strip().splitlines()[-1].removeprefix("E").strip()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Keep the reason for a skipped test."""
        if report.skipped and isinstance(report.longrepr, tuple):
            self.problem = report.longrepr[2]


def load_test(reference: str) -> type[Scenario]:
    """Return the scenario of a test.  The result is cached.

    Raises:
        LookupError: pytest did not reach the test.
    """
    file, _, name = reference.partition("::")
    key = os.path.abspath(file), name  # noqa: PTH100
    if key not in _loaded:
        loader = _Loader()
        session = greenlet(pytest.main)
        with redirect_stdout(io.StringIO()):
            session.switch([reference, "--killpoint-all", "--capture=no", "--maxfail=1"], [loader])
        if loader.scenario is None:
            raise LookupError(loader.problem)
        atexit.register(session.switch)
        _loaded[key] = loader.scenario
    return _loaded[key]
