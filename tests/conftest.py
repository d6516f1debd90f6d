"""Keep the suite fast: share compiled modules between processes, limit garbage collection, and balance the tests among workers."""

import fcntl
import gc
import os
import signal
import sys
import tempfile
import threading
import weakref
from collections.abc import Generator, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import cpu_times
import extras
import late_rewriting
import pytest
import records
import tiers

if TYPE_CHECKING:
    from xdist.remote import Producer
    from xdist.scheduler import WorkStealingScheduling


def pytest_addoption(pluginmanager: pytest.PytestPluginManager) -> None:
    pluginmanager.register(records)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(cpu_times)
    config.pluginmanager.register(tiers)
    config.pluginmanager.register(extras)
    config.pluginmanager.register(late_rewriting)
    _share_bytecode(config)


def _share_bytecode(config: pytest.Config) -> None:
    """Give all processes of a session one bytecode cache if Python may not write bytecode beside the modules.

    Containers often forbid that.  Hundreds of processes would then each compile Killpoint, which takes as long as their work.
    """
    if sys.dont_write_bytecode and sys.pycache_prefix is None:
        folder = tempfile.TemporaryDirectory(prefix="killpoint-compiled-")
        config.add_cleanup(folder.cleanup)
        os.environ["PYTHONPYCACHEPREFIX"] = folder.name
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)


def _torn_down() -> Iterator[None]:
    """Tear down the worlds that the block creates, before the garbage collector finalizes them at an arbitrary time."""
    module = sys.modules.get("killpoint.sim.world")
    if module is None:
        yield
        return
    made: list[weakref.ref[Any]] = []
    begin = module.World.__init__

    def remembered(world: object, *arguments: object, **named: object) -> None:
        begin(world, *arguments, **named)
        made.append(weakref.ref(world))

    module.World.__init__ = remembered
    yield
    module.World.__init__ = begin
    for reference in made:
        world = reference()
        if world is not None:
            world.tear_down()


@pytest.fixture(scope="session", autouse=True)
def ctrl_c_is_not_ignored() -> None:
    """Undo the setting of a script's background job, which ignores SIGINT.  The processes that tests interrupt would inherit it."""
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN and threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", autouse=True)
def hypothesis_has_run() -> None:
    """Let Hypothesis register its generator before any test freezes objects.  It warns if the collector cannot see the owner."""
    from hypothesis import given, settings, strategies

    from killpoint.sim.base.hypothesis_constants import exclude_own_constants

    exclude_own_constants()  # also for the tests that use Hypothesis directly
    settings(max_examples=1, database=None, deadline=None)(given(strategies.none())(lambda _value: None))()


@pytest.fixture(scope="module", autouse=True)
def older_objects_are_frozen() -> None:
    """Freeze existing objects.  Searches and world teardowns collect garbage, and would otherwise scan those of all tests each time."""
    from killpoint.sim.activation.patching import rebind_imported_names

    rebind_imported_names()  # it cannot see frozen objects
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="module", autouse=True)
def worlds_of_a_module_are_torn_down() -> Iterator[None]:
    """Tear down the worlds that a module's fixtures created."""
    yield from _torn_down()


@pytest.fixture(autouse=True)
def worlds_of_a_test_are_torn_down() -> Iterator[None]:
    """Tear down a test's open worlds.  Otherwise their cleanup code could run while another test drives a world."""
    yield from _torn_down()


@pytest.fixture(scope="session", autouse=True)
def full_reports() -> Iterator[None]:
    """Print failures in full, so that a test of one detail does not depend on the room that the other sections leave."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KILLPOINT_VERBOSE", "1")
        yield


@pytest.fixture
def short_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    """Print failures as a user sees them by default.  Tests of the manual and of the short form use this."""
    monkeypatch.delenv("KILLPOINT_VERBOSE")


@pytest.fixture
def without_director(monkeypatch: pytest.MonkeyPatch) -> None:
    """Leave all schedules of the default mix to the nemeses that place faults by time.  Drawing a schedule then costs no run."""
    from killpoint.explore.nemeses.default import LIVE, SHARES

    for row in SHARES:
        if row.nemesis in LIVE:
            monkeypatch.setattr(row, "share", 0)


@pytest.fixture(autouse=True)
def only_slow_tests_run_long(request: pytest.FixtureRequest) -> Iterator[None]:
    """Keep long runs out of the default searches of tests without the marker `long_runs`, which `slow` implies.  One can take seconds."""
    from killpoint.explore.nemeses.default import LONG, find_share

    with pytest.MonkeyPatch.context() as patch:
        if not request.node.get_closest_marker("long_runs"):
            patch.setattr(find_share(LONG), "share", 0)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """Let one worker at a time import a test module.  The others then load its bytecode, instead of all compiling it at once."""
    if not isinstance(collector, pytest.Module) or not hasattr(collector.config, "workerinput"):
        return (yield)
    with collector.path.open("rb") as file:
        with suppress(OSError):  # some file systems have no such locks
            fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run the explorations first, so that no worker is left with a long test at the end."""
    items.sort(key=lambda item: "invariants" not in item.nodeid.lower())


@pytest.hookimpl(wrapper=True, tryfirst=True)  # around the plugin's hook, which adds the notes
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Keep the final summary for the explorations of the bundled systems.  Other tests provoke doubts and exceptions on purpose."""
    report = yield
    if report.passed and "invariants" not in item.path.name:
        report.user_properties = [pair for pair in report.user_properties if not pair[0].startswith("killpoint_")]
    return report


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> WorkStealingScheduling | None:
    """Use work stealing.  Each worker then runs neighbouring tests, which share fixtures and compiled code."""
    if config.getoption("dist") != "load":  # the user chose another mode
        return None
    from xdist.scheduler import WorkStealingScheduling

    return WorkStealingScheduling(config, log)


@pytest.fixture(scope="session")
def preloaded_library() -> None:
    """Build the library of process hosts.  Skip without a C compiler, or fail if KILLPOINT_REQUIRE_SERVERS is 1."""
    from killpoint.sim.base.user_errors import AuthorError
    from killpoint.sim.processes.fork_server import build_preload

    try:
        build_preload()
    except AuthorError as error:
        if os.environ.get("KILLPOINT_REQUIRE_SERVERS") == "1":
            pytest.fail(str(error), pytrace=False)
        pytest.skip(str(error))
