"""Load the scenario of a marked test or a `machine()` from a reference such as `tests/test_pool.py::test_reuse`.

Only pytest can import a test with its `conftest.py` files and set up the fixtures that outlive a run.  So a pytest session runs up to the
test, and stays suspended there in a greenlet.  It ends, with the teardown of those fixtures, when the process exits.
"""

import atexit
import io
import os
from collections.abc import Generator
from contextlib import redirect_stdout
from dataclasses import replace
from typing import Any

import pytest
from greenlet import getcurrent, greenlet

from ...sim.scenario import Scenario
from ..support.options import current, use

__all__ = ["PLUGIN_NAME", "load_test", "load_test_machine", "read_machine_options"]

PLUGIN_NAME = "killpoint-loader"
"""The name under which the marker finds the `_Loader` of its session."""

_loaded: dict[tuple[str, str], _Loader] = {}


class _Loader:
    """A pytest plugin that receives the scenario of the session's only test."""

    __name__ = PLUGIN_NAME

    def __init__(self) -> None:
        self.scenario: type[Scenario] | None = None
        self.options: dict[str, object] = {}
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
        vars(config.option).update(numprocesses=0, dist="no", markexpr="", keyword="", timeout=0, usepdb=False, killpoint_plain=False)
        return (yield)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """End the session unless it has exactly one test."""
        if len(session.items) > 1:
            self.problem = f"it names {len(session.items)} tests: name one, such as {session.items[0].nodeid}"
            session.items.clear()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Take the scenario and the options of a machine, whose own search must not run."""
        machine = getattr(getattr(item, "cls", None), "killpoint_machine", None)
        if machine is None:
            return
        if machine.is_stateful():
            pytest.skip(f"only pytest runs the rules and invariants of this machine; to do without them, name {machine.reference}")
        for name in ("mutant", "budget", "nemesis", "examples"):
            if getattr(machine, name) is not None:
                self.options[name] = getattr(machine, name)
        self.receive(machine.scenario)
        pytest.skip("only its scenario was needed")

    def pytest_exception_interact(self, call: pytest.CallInfo[Any]) -> None:
        """Keep the error of the test's module or of a fixture."""
        if call.excinfo is not None:
            self.problem = call.excinfo.exconly().strip().splitlines()[-1].removeprefix("E").strip()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Keep the reason for a skipped test."""
        if report.skipped and isinstance(report.longrepr, tuple):
            self.problem = report.longrepr[2]


class _MachineLoader(_Loader):
    """A pytest plugin that receives a state machine from the test that creates it, with the test's fixtures."""

    def __init__(self, name: str, position: int) -> None:
        super().__init__()
        self._name = name
        self._to_skip = position
        self.source: Any = None

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None]:  # type: ignore[override]
        """Run the test up to its machine."""
        self.problem = f"{item.name} runs no machine {self._name}"
        with use(replace(current(), take_machine=self._take)):
            return (yield)

    def _take(self, source: Any) -> None:
        if self._to_skip > 0:
            self._to_skip -= 1
        elif source.kind.__name__ == self._name:
            self.source = source
            with use(replace(current(), take_machine=None)):
                self.receive(source.kind.scenario)
            pytest.skip("only its machine was needed")


def load_test_machine(reference: str, name: str, position: int) -> Any:
    """Return the source of the machine `name` that a test runs after `position` others.

    Raises:
        LookupError: pytest did not reach the machine.
    """
    if ".py::" not in reference:
        raise LookupError("it was created in a function outside pytest; define it at the top level of a module")
    loader = _MachineLoader(name, position)
    _start(loader, os.path.abspath(reference.partition("::")[0]) + reference[reference.index("::") :])  # noqa: PTH100
    return loader.source


def _start(loader: _Loader, *arguments: str) -> None:
    session = greenlet(pytest.main)
    with redirect_stdout(io.StringIO()):
        session.switch([*arguments, "--capture=no", "--maxfail=1"], [loader])
    if loader.scenario is None:
        raise LookupError(loader.problem)
    atexit.register(session.switch)


def load_test(reference: str) -> type[Scenario]:
    """Return the scenario of a test.  The result is cached.

    Raises:
        LookupError: pytest did not reach the test.
    """
    scenario = _load(reference).scenario
    assert scenario is not None
    return scenario


def read_machine_options(reference: str) -> dict[str, object]:
    """Return the arguments of a loaded test's `machine()` that change its search.  Other tests have none."""
    return _load(reference).options


def _load(reference: str) -> _Loader:
    file, _, name = reference.partition("::")
    key = os.path.abspath(file), name  # noqa: PTH100
    if key not in _loaded:
        loader = _Loader()
        _start(loader, reference, "--killpoint-all")
        _loaded[key] = loader
    return _loaded[key]
