"""Turn a marked pytest item into a scenario, and its result into the item's outcome.  PYTEST_DONT_REWRITE"""

import inspect
import logging
import os
import re
import tempfile
import unittest
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from ..errors import UsageError
from ..explore.marked.body import Body, PerRunFixture, is_async
from ..explore.marked.loading import PLUGIN_NAME
from ..explore.marked.scenario import HOST, MarkedTest, make_scenario
from ..explore.storage.schedule_files import sanitize_name
from ..explore.support.options import ExploreOptions, current, use
from ..sim.apps.entry import App
from ..sim.base.frames import is_installed
from ..sim.base.origins import enter_project
from ..sim.processes import ProcessProgram
from ..sim.scenario.settings import MARKER_SETTINGS, describe_place
from ..testing.errors import PropertyFailedError
from ..testing.late_changes import LateChanges
from ..testing.marked import MarkedSearch, NotExploredError
from .django_databases import copy_databases

__all__ = ["MarkedItem"]

__tracebackhide__ = True

_LATE_CHANGES = pytest.StashKey[LateChanges]()

_ALWAYS_PER_RUN = ("monkeypatch", "mocker", "capsys", "capsysbinary", "capteesys", "recwarn", "time_machine", "freezer")
_NEVER_PER_RUN = ("anyio_backend", "event_loop", "event_loop_policy", "_django_db_marker", "_live_server_helper")
"""The plugins of event loops read the first three themselves.  The last two, from pytest-django, request session fixtures."""

_UNSUPPORTED = ("capfd", "capfdbinary", "subtests", "pytester", "testdir", "benchmark", "live_server")
"""Fixtures that would see nothing of a simulated host, so that assertions about them could pass by mistake."""

_LOOP_PLUGINS = ("pytest_asyncio", "pytest_trio", "anyio")


class MarkedItem:
    """One marked test.

    Attributes:
        originals: The function and the argument names of each fixture.
        failure: The report of a failure whose own exception pytest shows.
        suspicion: The failure for which the test was skipped, if only a plain run can tell whether the simulation has caused it.
    """

    def __init__(self, item: pytest.Function) -> None:
        enter_project(str(item.path))  # it decides which fixtures are the project's own
        self._item = item
        self._fixtures: list[PerRunFixture] = []
        self._until_done = ExitStack()
        self.originals: dict[pytest.FixtureDef[Any], tuple[Callable[..., Any], tuple[str, ...]]] = {}
        self.failure: PropertyFailedError | None = None
        self.suspicion: str | None = None

    def defer_fixture(self, definition: pytest.FixtureDef[Any], request: pytest.FixtureRequest) -> PerRunFixture | None:
        """Return the placeholder of a fixture that each run sets up, or None if pytest sets it up once."""
        name = definition.argname
        if definition.scope != "function" or name in _NEVER_PER_RUN:
            return None
        function, names = self.originals[definition]
        function = _unwrap_plugins(function)
        arguments = {each: request.getfixturevalue(each) for each in names}
        package = _package_of(function)
        if (package, name) == ("_pytest", "tmp_path"):
            function, arguments = partial(_create_folder, self._item.name), {}
        elif (package, name) == ("_pytest", "caplog"):
            function, arguments = _capture_logs, {"request": request, "create": function}
        elif (package, name) == ("pytest_trio", "nursery"):
            function, arguments = _open_nursery, {}
        elif not _is_per_run(name, function, arguments):
            return None
        if inspect.ismethod(function) and isinstance(request.instance, type(function.__self__)):
            function = function.__func__.__get__(request.instance)  # the fixture and the test must share `self`
        self._fixtures.append(PerRunFixture(name, function, arguments))
        return self._fixtures[-1]

    def run(self) -> None:
        """Explore the test, and raise its failure.  Under `--killpoint-all`, skip an unmarked test that cannot be explored."""
        with self._until_done:
            self._explore()

    def _explore(self) -> None:
        item = self._item
        explicit = item.get_closest_marker("killpoint") is not None
        try:
            arguments = self._read_marker()
            examples = arguments.pop("examples", None)
            scenario = self._make_scenario(arguments)
            loader = item.config.pluginmanager.get_plugin(PLUGIN_NAME)
            if loader is not None:
                with use(ExploreOptions(seed_source="default")):
                    loader.receive(scenario)
                return
            late = item.config.stash.setdefault(_LATE_CHANGES, LateChanges())
            search = MarkedSearch(scenario, current(), self._list_shared(), examples=examples, explicit=explicit, late=late)
            failed = search.run()
        except NotExploredError as error:
            if explicit:
                raise
            current().notes["unexplored"] = error.category
            if error.suspicion is not None:
                self.suspicion = error.suspicion + self._describe_replaced_loop()
            raise pytest.skip.Exception(f"killpoint: {error}", _use_item_location=True) from None
        if failed is None:
            return
        current().notes.update(schedule=str(failed.path), replay=failed.replay)
        if search.error is None:
            raise failed
        self.failure = failed
        raise search.error

    def _read_marker(self) -> dict[str, Any]:
        """Return the arguments of the test's markers.  The function's marker takes precedence over its class's and its module's."""
        arguments: dict[str, Any] = {}
        known = ("examples", "servers", *MARKER_SETTINGS)
        for marker in reversed(list(self._item.iter_markers("killpoint"))):
            if marker.args:
                raise UsageError(f"@pytest.mark.killpoint takes only keyword arguments: write examples={marker.args[0]!r}")
            arguments |= marker.kwargs
        for name in arguments:
            if name not in known:
                place = describe_place(name)
                advice = "" if place is None else f".  To use `{name}`, {place}"
                raise UsageError(f"@pytest.mark.killpoint has no argument {name!r}; it has {', '.join(known)}{advice}")
        examples = arguments.get("examples", 1)
        if type(examples) is not int or examples < 1:
            raise UsageError(f"@pytest.mark.killpoint: examples is a number of runs, at least 1, and not {examples!r}")
        if arguments.setdefault("loop", self._choose_loop()) not in ("asyncio", "trio"):
            raise UsageError(f'@pytest.mark.killpoint: loop is "asyncio" or "trio", and not {arguments["loop"]!r}')
        arguments["outsiders"] = _check_servers(arguments.pop("servers", {}))
        return arguments

    def _choose_loop(self) -> str:
        """Return the loop that anyio or pytest-trio would use, or else asyncio."""
        backend = self._item.funcargs.get("anyio_backend")
        if isinstance(backend, tuple):
            backend = backend[0]
        if backend == "trio" or self._item.get_closest_marker("trio"):
            return "trio"
        return "asyncio"

    def _describe_replaced_loop(self) -> str:
        """Return a clause that names the loop factory that the test has from pytest-asyncio or anyio, or an empty string."""
        callspec = getattr(self._item, "callspec", None)
        factory = None if callspec is None else callspec.params.get("_asyncio_loop_factory")
        match self._item.funcargs.get("anyio_backend"):
            case (_, {"loop_factory": chosen}):
                factory = chosen
        if factory is None:
            return ""
        return f"; the simulated event loop replaces that of {getattr(factory, '__qualname__', 'its loop factory')}"

    def _make_scenario(self, settings: dict[str, Any]) -> type[MarkedTest]:
        item = self._item
        reference = f"{os.path.relpath(item.path)}::{item.nodeid.partition('::')[2]}"
        return make_scenario(self._make_body(), reference, item.path, {**settings, "_uses_anyio": "anyio_backend" in item.funcargs})

    def _make_body(self) -> Body:
        item, instance = self._item, self._item.instance
        assert item.parent is not None
        owner = item.parent.obj if instance is None else instance  # type: ignore[attr-defined]  # a module or a class
        function = _unwrap_plugins(getattr(owner, item.originalname))
        self._refuse_unsupported(function)
        arguments = {name: item.funcargs[name] for name in item._fixtureinfo.argnames}
        if isinstance(instance, unittest.TestCase):
            function, arguments = partial(_run_case, instance), {}
        factory = PerRunFixture("tmp_path_factory", _move_temporary_folders, {"config": item.config})
        databases = self._until_done.enter_context(copy_databases(item, self._fixtures))
        fixtures = (factory, *databases, *self._fixtures)
        parameters = item.callspec.params if hasattr(item, "callspec") else {}
        if instance is None:
            return Body(function, arguments, fixtures, parameters=parameters)
        return Body(function, arguments, fixtures, partial(_restore_attributes, instance, dict(vars(instance))), parameters)

    def _refuse_unsupported(self, function: object) -> None:
        if hasattr(function, "hypothesis"):
            raise NotExploredError.for_unsupported("Hypothesis calls it; mark a test with fixed arguments")
        for name in self._item.fixturenames:
            if name in _UNSUPPORTED:
                raise NotExploredError.for_unsupported(f"the fixture {name!r} does not work inside a simulated host")
        for fixture in self._fixtures:
            if is_async(fixture.function) and not is_async(function):
                raise NotExploredError.for_unsupported(f"the fixture {fixture.name!r} is async, so the test must be an `async def` too")

    def _list_shared(self) -> dict[str, object]:
        """Return the values that outlive a run, by name: the globals of the test's module, parameters, and the other fixtures."""
        return {name: value for name, value in self._item.funcargs.items() if not isinstance(value, PerRunFixture)}


def _check_servers(servers: object) -> dict[str, object]:
    """Return a copy of the marker's `servers`, or raise `UsageError`."""
    subject = "@pytest.mark.killpoint: servers"
    if not isinstance(servers, Mapping):
        raise UsageError(f'{subject} maps host names to programs, as in {{"db": servers.postgres(SCHEMA)}}, and is not {servers!r}')
    for name, program in servers.items():
        if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z][\w.-]*", name):
            raise UsageError(f'{subject} has the key {name!r}, which is not a host name such as "db"')
        if name.lower() in (HOST, "localhost"):
            raise UsageError(f"{subject} has the key {name!r}, which is the test's own host: choose another name, and connect to that")
        if not isinstance(program, ProcessProgram | App):
            advice = "call a function of killpoint.servers, as in servers.redis(), or killpoint.app"
            raise UsageError(f"{subject}[{name!r}] is {program!r}, which is not a server: {advice}")
    return dict(servers)


def _package_of(function: object) -> str:
    """Return the top-level package whose code a function runs.  `functools.wraps` does not change it."""
    return str(getattr(function, "__globals__", {}).get("__name__", "")).partition(".")[0]


def _unwrap_plugins(function: Any) -> Any:
    """Return the user's function inside the wrapper with which a plugin runs it on a real event loop."""
    while _package_of(function) in _LOOP_PLUGINS and hasattr(function, "__wrapped__"):
        function = function.__wrapped__
    return function


def _is_per_run(name: str, function: Callable[..., Any], arguments: dict[str, object]) -> bool:
    """Return True for the project's own fixtures, for `setup_method` and its like, and for fixtures that need a run."""
    if name in _ALWAYS_PER_RUN or is_async(function):
        return True
    if _package_of(function) == "_pytest":
        return getattr(function, "__closure__", None) is not None  # pytest makes a closure around each such method
    if _package_of(function) == "pytest_django" or any(isinstance(value, PerRunFixture) for value in arguments.values()):
        return True
    code = getattr(inspect.unwrap(function), "__code__", None)
    return code is not None and not is_installed(code.co_filename)


def _create_folder(test: str) -> Path:
    """Replace `tmp_path` with a folder on the host's disk.  Its name is the same in every process."""
    folder = Path(tempfile.gettempdir(), "pytest", sanitize_name(test)[:30])
    folder.mkdir(parents=True)
    return folder


def _move_temporary_folders(config: Any) -> Iterator[None]:
    """Let `tmp_path_factory` create its folders on the host's disk during a run."""
    factory = getattr(config, "_tmp_path_factory", SimpleNamespace())
    factory.getbasetemp = cache(partial(_create_folder, "factory-of-the-session"))
    try:
        yield
    finally:
        vars(factory).pop("getbasetemp", None)


def _capture_logs(request: pytest.FixtureRequest, create: Callable[..., Iterator[Any]]) -> Iterator[Any]:
    """Replace `caplog`.  A host has loggers of its own, so pytest's handler must be added to them."""
    for caplog in create(request):
        caplog.clear()
        logging.getLogger().addHandler(caplog.handler)
        yield caplog


async def _open_nursery() -> AsyncIterator[trio.Nursery]:
    """Replace pytest-trio's `nursery`."""
    async with trio.open_nursery() as nursery:
        yield nursery  # the test's own task resumes the generator
        nursery.cancel_scope.cancel()


def _restore_attributes(instance: object, attributes: dict[str, object]) -> None:
    vars(instance).clear()
    vars(instance).update(attributes)


class _FirstError(unittest.TestResult):
    """A unittest result that keeps the first exception."""

    error: BaseException | None = None

    def addError(self, test: object, err: Any) -> None:  # noqa: ARG002, N802  # unittest's signatures
        if self.error is None or isinstance(self.error, unittest.SkipTest):  # a test goes on after a skipped subtest
            self.error = err[1]

    addFailure = addError  # noqa: N815

    def addSubTest(self, test: object, subtest: object, err: Any) -> None:  # noqa: ARG002, N802
        if err is not None:
            self.addError(test, err)

    def addSkip(self, test: object, reason: str) -> None:  # noqa: ARG002, N802
        self.error = self.error or unittest.SkipTest(reason)

    def addExpectedFailure(self, test: object, err: object) -> None:  # noqa: ARG002, N802
        self.addSkip(test, "it is expected to fail")

    def addUnexpectedSuccess(self, test: object) -> None:  # noqa: ARG002, N802
        self.error = self.error or AssertionError("the test was expected to fail")


def _run_case(case: unittest.TestCase) -> None:
    """Run a unittest test with its `setUp`, `tearDown` and cleanups, and raise its first exception."""
    result = _FirstError()
    case(result)  # Django adds its own setup in `__call__`
    if result.error is not None:
        raise result.error
