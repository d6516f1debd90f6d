"""Declare Killpoint's options and hooks to pytest.  PYTEST_DONT_REWRITE

pytest loads this module into every project of the environment.  It is outside the package, and imports that only if a session uses it.
All hooks exist from the start, because a test may import Killpoint halfway through, and because hooks that are registered later would
change their order with those of `conftest.py`.  Under xdist the controller chooses the seed and hands it to the workers.
"""

import inspect
import os
import signal
import sys
import threading
from binascii import crc32
from collections.abc import Callable, Generator
from contextlib import nullcontext, suppress
from importlib import import_module
from pathlib import Path
from traceback import walk_stack
from types import FrameType, ModuleType
from typing import TYPE_CHECKING, Any, Literal, Protocol

import pytest

if TYPE_CHECKING:
    from _pytest.terminal import TerminalReporter

    from killpoint.pytest_plugin.marked_item import MarkedItem

__tracebackhide__ = True  # the wrappers below surround the tests and fixtures of every project

_OLDEST = 9
_MAJOR = pytest.__version__.partition(".")[0]
_IS_SUPPORTED = not _MAJOR.isdigit() or int(_MAJOR) >= _OLDEST

if TYPE_CHECKING or _IS_SUPPORTED:
    _hook = pytest.hookimpl
    MARKED: pytest.StashKey[MarkedItem] = pytest.StashKey()
    PLAIN = pytest.StashKey[bool]()
    """Set for a test that now runs without the simulation, to compare."""
    INTERRUPTED = pytest.StashKey[tuple[str, dict[str, str]]]()
    """The id and the notes of the test that Ctrl-C has stopped.  pytest makes no report for it."""
    _OPTIONS = pytest.StashKey[dict[str, Any]]()
    _SEED = pytest.StashKey[int]()
    _TESTS = pytest.StashKey[dict[tuple[str, str, str, str | None], None]]()
    _UNCHECKED = pytest.StashKey[list[str]]()
    _EXTENDED = pytest.StashKey[object]()
    _TIMER = pytest.StashKey[Any]()
    _JOBS = pytest.StashKey[int | None]()
    _NEARBY = pytest.StashKey[tuple[object, dict[object, int]]]()
    _ALARM_REPEATS = pytest.StashKey[bool]()
else:

    def _hook(**_options):
        """Drop a hook, so that other projects keep working with an older pytest."""
        return lambda _function: None


PREFIX = "killpoint_"
"""The start of the names of Killpoint's properties in test reports and in JUnit XML."""

ALLOWANCE = 600.0
"""The seconds that a marked test or a default search gets on top of its limit.

They cover a minute of searching and a minute of shrinking on a busy computer, where each may take five times as long.
"""

_RETRY, _MAX_RETRIES = 0.002, 1000
"""The seconds after which a postponed alarm comes again, and how often it is postponed."""

_SEARCH_MODULES = ("killpoint.sim.", "killpoint.explore.", "killpoint.testing.", "killpoint.pytest_plugin.marked_item")
_MOST_JOBS = 256
_CORPUS = "tests/schedules"
_PROFILES = ("quick", "default", "nightly")
_OPTIONS_MODULE = "killpoint.explore.support.options"
_HELP = (
    "killpoint(examples=200, loop='asyncio', servers={}): run the test many times in a simulated host, with other thread and task orders"
)

_WATCHED = ("datetime", "os", "random", "socket", "sqlite3", "time")
ORIGINALS = {name: tuple(filter(callable, vars(sys.modules[name]).values())) for name in _WATCHED if sys.modules.get(name)}
"""The functions and classes that `killpoint/_unpatched.py` needs.  A `conftest.py` may replace one without keeping it."""

running: list[dict[str, Any]] = []
"""The options of the running tests, innermost last.  Killpoint reads them here if it is imported during a test."""


class _WorkerController(Protocol):
    """The argument that xdist passes to `pytest_configure_node`."""

    config: pytest.Config
    workerinput: dict[str, object]


# -- configuring -----------------------------------------------------------------------------------


@_hook()
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Give a replay the import path of the session that saved it, which may have begun as `python -m pytest`."""
    replay = early_config.known_args_namespace.killpoint_replay
    if replay is not None:
        from killpoint.explore.support.import_path import restore_import_path

        restore_import_path(replay)


@_hook()
def pytest_addoption(parser: pytest.Parser) -> None:
    """Add Killpoint's options, in two groups so that `pytest --help` shows the essential ones first."""
    add = parser.getgroup("killpoint", "exploring scenarios with Killpoint").addoption
    add("--killpoint-seed", type=int, metavar="N", help="explore from this seed (default: --hypothesis-seed, or a new one)")
    add("--killpoint-examples", type=int, metavar="N", help="run N schedules per test, whatever else is set")
    add("--killpoint-profile", choices=_PROFILES, help="schedules per test: 25, 150 to 1,000 within a minute, or 5,000")
    add("--killpoint-replay", type=Path, metavar="FILE", help="run only this schedule in the selected test")
    add("--killpoint-strict", action="store_true", help="fail a test on any doubt that is not waived")
    add(
        "--killpoint-jobs",
        metavar="N",
        help="run each machine's schedules in N processes, or `auto` (default: auto under a time limit, else 1)",
    )
    parser.addini("killpoint_jobs", "the default of --killpoint-jobs", default="")
    parser.addini("killpoint_strict", "always apply --killpoint-strict", type="bool", default=False)

    add = parser.getgroup("killpoint-advanced", "advanced options of Killpoint", after="killpoint").addoption
    add("--killpoint-require-sometimes", action="store_true", help="fail a test if one of its host.sometimes conditions never holds")
    add("--killpoint-fail-on-unknown", action="store_true", help="fail a test with an unknown verdict, even if its scenario waives that")
    add("--killpoint-determinism", type=int, default=0, metavar="N", help="also check that N schedules run alike in two processes")
    add("--killpoint-nemesis", metavar="NAMES", help="draw schedules with these nemeses only, separated by commas")
    add("--killpoint-corpus", type=Path, metavar="DIR", help=f"folder of schedules to replay first (default: {_CORPUS})")
    add("--killpoint-escapes", choices=("error", "warn"), help="what to do if a simulated host reaches the real world (default: error)")
    add("--killpoint-all", action="store_true", help="treat every test as marked with `killpoint`")
    add("--killpoint-plain", action="store_true", help="run marked tests as ordinary tests on the real machine, even with --killpoint-all")
    add("--killpoint-show-secrets", action="store_true", help="do not mask passwords, keys and tokens")


@_hook(trylast=True)  # after Hypothesis has loaded its profile
def pytest_configure(config: pytest.Config) -> None:
    """Check the options and choose the seed."""
    config.addinivalue_line("markers", "invariants: explores a scenario with Killpoint")
    config.addinivalue_line("markers", _HELP)
    if config.getoption("killpoint_plain"):
        if config.getoption("killpoint_replay") is not None:
            raise pytest.UsageError("--killpoint-plain simulates nothing, so it cannot replay a schedule: leave out one of the options")
        config.option.killpoint_all = False  # it may be among the project's `addopts`
    _load_requested_parts(config)
    worker = getattr(config, "workerinput", {})
    config.stash[_SEED] = worker["killpoint_seed"] if "killpoint_seed" in worker else _choose_seed(config)
    config.stash[_JOBS] = _count_jobs(config)
    _resolve_from_root(config)
    replay, corpus = config.getoption("killpoint_replay"), config.getoption("killpoint_corpus")
    if replay is not None and not replay.is_file():
        raise pytest.UsageError(f"--killpoint-replay: there is no file {replay}")
    if corpus is not None and not corpus.is_dir():
        raise pytest.UsageError(f"--killpoint-corpus: there is no folder {corpus}")
    try:
        config.getini("killpoint_strict")
    except (TypeError, ValueError) as error:
        raise pytest.UsageError(f"killpoint_strict must be true or false: {error}") from None
    examples = config.getoption("killpoint_examples")
    if config.getoption("killpoint_determinism") < 0:
        raise pytest.UsageError(f"--killpoint-determinism: {config.getoption('killpoint_determinism')} is not a number of schedules")
    if config.getoption("killpoint_escapes"):
        os.environ["KILLPOINT_ESCAPES"] = config.getoption("killpoint_escapes")
    if examples is not None and examples < 1:
        raise pytest.UsageError(f"--killpoint-examples: {examples} is not a positive number")


def _count_jobs(config: pytest.Config) -> int | None:
    """Return the number of jobs that the user has asked for, or None."""
    name, given = "--killpoint-jobs", config.getoption("killpoint_jobs")
    if given is None:
        name = "killpoint_jobs"
        try:
            given = config.getini(name)
        except TypeError:  # pytest's own TOML tables allow only one type for a setting
            raise pytest.UsageError(f'{name} must be a string, such as "4" or "auto"') from None
        if given == "":
            return None
    if given == "auto":
        return _count_cores()
    with suppress(TypeError, ValueError):
        if 1 <= int(given) <= _MOST_JOBS:
            return int(given)
    raise pytest.UsageError(f"{name}: {given!r} is not a number of processes; give 1 to {_MOST_JOBS}, or auto")


def _count_cores() -> int:
    from killpoint.cli.cores import count_usable_cores

    return min(count_usable_cores(), _MOST_JOBS)


def _load_requested_parts(config: pytest.Config) -> None:
    if config.getoption("killpoint_all"):
        from killpoint.pytest_plugin.whole_suite import WholeSuite

        config.pluginmanager.register(WholeSuite(is_marked, MARKED, PLAIN))
    if config.getoption("killpoint_show_secrets"):
        from killpoint import show_secrets

        show_secrets()
    if config.getoption("usepdb", False):
        from killpoint.pytest_plugin.post_mortem import wrap_debugger

        wrap_debugger(config, MARKED)


def _seed_source(config: pytest.Config) -> Literal["killpoint", "hypothesis", "default"]:
    if config.getoption("killpoint_seed") is not None:
        return "killpoint"
    return "default" if config.getoption("hypothesis_seed", None) is None else "hypothesis"


def _choose_seed(config: pytest.Config) -> int:
    source = _seed_source(config)
    if source != "default":
        given = config.getoption(f"{source}_seed")
        with suppress(ValueError):
            given = int(given)
        return _as_seed(given)
    # Hypothesis derandomizes in CI.  Each test would notice that by itself, but the header would then show a seed that is not used.
    if "hypothesis" in sys.modules or "CI" in os.environ:
        from hypothesis import settings

        if settings().derandomize:
            return 0
    return int.from_bytes(os.urandom(4))


def _as_seed(value: object) -> int:
    """Convert a seed like Killpoint's `as_seed`, which `--hypothesis-seed` alone must not import."""
    if isinstance(value, int):
        return value if -(2**63) <= value < 2**63 else value % 2**63
    return crc32(repr(value).encode())


def _resolve_from_root(config: pytest.Config) -> None:
    """Let a Replay line that was printed in the project's root folder work from the folders below it."""
    replay, here = config.getoption("killpoint_replay"), config.invocation_params.dir
    if replay is None or replay.is_file():
        return
    root = next((folder for folder in here.parents if (folder / replay).is_file()), None)
    if root is not None:
        config.option.killpoint_replay = root / replay
        config.args = [each if (here / each.partition("::")[0]).exists() else f"{root}{os.sep}{each}" for each in config.args]


@_hook(optionalhook=True)
def pytest_configure_node(node: _WorkerController) -> None:
    """Hand the seed to an xdist worker."""
    node.workerinput["killpoint_seed"] = node.config.stash[_SEED]


@_hook()
def pytest_report_header(config: pytest.Config) -> str:
    """Show the seed as an option, and the number of schedules."""
    profile, examples = config.getoption("killpoint_profile") or "default", config.getoption("killpoint_examples")
    much = f"--killpoint-examples={examples}" if examples is not None else f"profile {profile}"
    return f"killpoint: --killpoint-seed={config.stash[_SEED]}, {much}"


# -- collecting ------------------------------------------------------------------------------------


@_hook()
def pytest_pycollect_makeitem(collector: pytest.Module | pytest.Class, name: str, obj: object) -> None:
    """Name a state machine that pytest will never run."""
    if "killpoint.testing.machines.base_machine" in sys.modules:
        from killpoint.pytest_plugin.uncollected import check_machine

        check_machine(collector, name, obj)


@_hook()
def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark the tests of machines, so that `-m invariants` and `-k invariants` select them whatever their names."""
    kind = getattr(getattr(item, "cls", None), "killpoint_machine", None)
    if is_marked(item):
        item.config.stash.setdefault(_TESTS, {})[_test_name(item), item.nodeid, "", None] = None
    if kind is not None:
        item.add_marker("invariants")
        for option in ("trace", "usepdb"):  # `-p no:debugging` removes them, but pytest reads them for every `TestCase`
            vars(item.config.option).setdefault(option, False)
        if hasattr(kind, "reference"):
            explored = (_test_name(item), kind.reference, kind.scenario.label(), kind.mutant)
            item.config.stash.setdefault(_TESTS, {})[explored] = None


_DEFERRED = {
    "killpoint.testing.cluster": "killpoint.explore.findings.finding",
    "killpoint.testing.machines.cases.base_case": "killpoint.testing.machines.cases.case",
    "killpoint.run": "killpoint.run.views",
}
"""The modules that defer an import until a test runs or fails, each with the module that it imports then."""


def pytest_collection_finish() -> None:
    """Load the reporting before a test can hide the package.  Stop a session whose tests would lose their options and checks."""
    is_needed = "killpoint.testing" in sys.modules
    if is_needed and not _IS_SUPPORTED:
        raise pytest.UsageError(f"Killpoint needs pytest {_OLDEST} or later, and this is pytest {pytest.__version__}: upgrade pytest")
    if not _IS_SUPPORTED or not _is_imported():
        return
    try:
        for name in ("reports", "masked_reports", "summary", "unchecked_files"):
            _import_part(name)
        for user, deferred in _DEFERRED.items():
            if user in sys.modules:
                import_module(deferred)
    except Exception as error:
        if not is_needed:
            return
        problem = f"{type(error).__name__}: {error}"
        raise pytest.UsageError(f"Killpoint's pytest plugin cannot be loaded ({problem}): reinstall Killpoint") from error


@_hook()
def pytest_sessionfinish(session: pytest.Session) -> None:
    """Send an xdist worker's list of tests to the controller, which collects nothing itself and accounts for the saved files."""
    output = getattr(session.config, "workeroutput", None)
    if output is not None:
        output["killpoint_tests"] = list(session.config.stash.get(_TESTS, {}))
    elif _has_schedules(session.config):
        _check_files(session)


def _has_schedules(config: pytest.Config) -> bool:
    return _corpus(config) is not None or os.access(".killpoint", os.F_OK)


def _check_files(session: pytest.Session) -> None:
    """Keep the lines about the files that no test has checked, and let a regression file among them fail a strict session."""
    config = session.config
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    if terminal is None or INTERRUPTED in config.stash:
        return
    try:
        from killpoint.pytest_plugin.stale_schedules import Explored
        from killpoint.pytest_plugin.unchecked_files import list_unchecked
    except ImportError:  # the summary reports a damaged installation
        return
    notes = [each for outcome in ("passed", "failed", "skipped") for _, each in _collect_notes(terminal, outcome)]
    unchecked = list_unchecked(terminal, [Explored(*test) for test in config.stash.get(_TESTS, {})], _corpus(config), notes)
    lines = config.stash[_UNCHECKED] = [each.line for each in unchecked]
    if _is_strict(config) and session.exitstatus == pytest.ExitCode.OK and any(each.is_owed for each in unchecked):
        lines.append("The session fails, because it is strict and a regression file was not checked.")
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def _is_strict(config: pytest.Config) -> bool:
    return bool(config.getoption("killpoint_strict") or config.getini("killpoint_strict"))


@_hook(optionalhook=True)
def pytest_testnodedown(node: _WorkerController) -> None:
    """Receive an xdist worker's list of tests."""
    for test in getattr(node, "workeroutput", {}).get("killpoint_tests", ()):
        node.config.stash.setdefault(_TESTS, {})[test] = None


# -- running ---------------------------------------------------------------------------------------


@_hook(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Set the options for a test.  Any test may create a `Cluster`."""
    options = item.stash[_OPTIONS] = _collect_options(item)
    module = sys.modules.get(_OPTIONS_MODULE)
    running.append(options)
    try:
        with module.use(module.ExploreOptions(**options)) if module else nullcontext():
            return (yield)
    except KeyboardInterrupt:
        item.config.stash[INTERRUPTED] = item.nodeid, options["notes"]
        raise
    finally:
        running.pop()


def _collect_options(item: pytest.Item) -> dict[str, Any]:
    """Return the fields of the `ExploreOptions` of a test."""
    config = item.config
    # Node ids are relative to the root folder, and arguments to the working folder.  Where those differ, only an absolute path is safe.
    absolute = config.invocation_params.dir != config.rootpath
    file, colons, names = item.nodeid.removesuffix("::runTest").partition("::")
    return {
        "profile": config.getoption("killpoint_profile") or "default",
        "profile_given": config.getoption("killpoint_profile") is not None,
        "examples": config.getoption("killpoint_examples"),
        "seed": config.stash[_SEED],
        "seed_source": _seed_source(config),
        "nemesis": config.getoption("killpoint_nemesis"),
        "require_sometimes": config.getoption("killpoint_require_sometimes"),
        "fail_on_unknown": config.getoption("killpoint_fail_on_unknown"),
        "strict": _is_strict(config),
        "verbose": config.getoption("verbose", 0) > 0,  # `-p no:terminal` removes the option
        "statistics": config.getoption("hypothesis_show_statistics", False),
        "replay": config.getoption("killpoint_replay"),
        "corpus": _corpus(config),
        "determinism": config.getoption("killpoint_determinism"),
        "test": _test_name(item),
        "node": f"{item.path if absolute else file}{colons}{names}",
        "absolute": absolute,
        "clusters": [],
        "tell": lambda line: _print_line(config, line),
        "notes": {},
        "jobs": config.stash[_JOBS] or 1,
        "count_timed_jobs": _count_cores if config.stash[_JOBS] is None and sys.platform == "linux" else None,
        "fixtures": tuple(getattr(item, "fixturenames", ())),
        "has_terminal": bool(getattr(config.pluginmanager.get_plugin("terminalreporter"), "isatty", False)),
        "extend_timeout": lambda: _restart_timer(item),
        "passed_nearby": _share_nearby(item),
    }


def _share_nearby(item: pytest.Item) -> dict[object, int] | None:
    """Return the results that consecutive machines with the same set-up share.  Any other test may patch the code that they run."""
    case, stash = getattr(item, "cls", None), item.config.stash
    if case is None or "killpoint_machine" not in vars(case) or _has_own_set_up(item, case):
        stash[_NEARBY] = None, {}
        return None
    set_up = item.path, [mark for mark in item.iter_markers() if mark.name != "invariants"]
    if stash.get(_NEARBY, (None, None))[0] != set_up:
        stash[_NEARBY] = set_up, {}
    return stash[_NEARBY][1]


def _has_own_set_up(item: Any, case: type) -> bool:
    """Return True if a machine's set-up can differ from its neighbour's.  A fixture can distinguish them through `request`."""
    if vars(case).keys() & {"setUp", "setUpClass", "setup_method", "setup_class"}:
        return True
    for definitions in item._fixtureinfo.name2fixturedefs.values():
        for fixture in definitions:
            is_built_in = str(fixture.func.__module__).startswith("_pytest.")
            if fixture.scope in ("function", "class") and "request" in fixture.argnames and not is_built_in:
                return True
    return False


def _test_name(item: pytest.Item) -> str:
    return item.nodeid.removesuffix("::runTest").rpartition("::")[2]


def _corpus(config: pytest.Config) -> Path | None:
    """Return the folder of schedules to replay first, if there is one."""
    corpus: Path | None = config.getoption("killpoint_corpus")
    default = config.rootpath / _CORPUS
    return corpus if corpus is not None else default if default.is_dir() else None


def _print_line(config: pytest.Config, line: str) -> None:
    """Print a line while a test runs, bypassing the capture.  An xdist worker has no terminal."""
    terminal, capture = config.pluginmanager.get_plugin("terminalreporter"), config.pluginmanager.get_plugin("capturemanager")
    if terminal is not None and capture is not None:
        streams = sys.stdout, sys.stderr  # during a run, these are redirected to the hosts
        with capture.global_and_fixture_disabled():
            terminal.ensure_newline()
            terminal.write_line(line)
        sys.stdout, sys.stderr = streams


@_hook(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest) -> Generator[None, object, object]:
    """Finish a fixture's clusters after its teardown if it has one, or if it serves several tests."""
    clusters = running[-1]["clusters"] if running else None
    if _OPTIONS_MODULE in sys.modules:  # a marked test has options of its own
        clusters = sys.modules[_OPTIONS_MODULE].current().clusters
    if clusters is None or (fixturedef.scope == "function" and not inspect.isgeneratorfunction(fixturedef.func)):
        return (yield)
    before = len(clusters)
    own: list[Any] = []
    request.addfinalizer(lambda: _finish_clusters(own))  # registered first, so it runs after the fixture's own teardown
    try:
        return (yield)
    finally:
        own += clusters[before:]
        del clusters[before:]


def _finish_clusters(clusters: list[Any]) -> None:
    try:
        for cluster in clusters:
            cluster.__exit__(None, None, None)
    finally:
        while clusters:
            clusters.pop().close()


@_hook(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Finish the clusters that a test function has left open, so that their final checks are not skipped."""
    clusters = item.stash[_OPTIONS]["clusters"] if _OPTIONS in item.stash else None
    if clusters is None:
        return (yield)
    try:
        yield
    except BaseException as error:
        for cluster in clusters[-1:]:
            cluster.__exit__(type(error), error, None)
        while clusters:
            clusters.pop().close()
        raise
    return _finish_clusters(clusters)


# -- marked tests ----------------------------------------------------------------------------------


def is_marked(item: pytest.Item) -> bool:
    """Return True for a test function that runs in a host.  The tests of machines are simulations already."""
    if not isinstance(item, pytest.Function) or hasattr(item.cls, "killpoint_machine") or PLAIN in item.stash:
        return False
    if item.config.getoption("killpoint_plain"):
        return False
    return item.config.getoption("killpoint_all") or item.get_closest_marker("killpoint") is not None


@_hook(wrapper=True, tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    """Give a marked test another `runtest`, so it does not matter how the plugin of an event loop would have called it."""
    if isinstance(item, pytest.Function) and is_marked(item):
        from killpoint.errors import is_bad_input

        try:
            from killpoint.pytest_plugin.marked_item import MarkedItem
        except ImportError as error:
            if not is_bad_input(error):
                raise
            # Failing before the other plugins have begun their set-up would break their teardown.
            with suppress(Exception):
                yield
            raise pytest.fail.Exception(f"killpoint: {error}", pytrace=False) from None
        marked = item.stash[MARKED] = MarkedItem(item)
        item.runtest = marked.run  # type: ignore[method-assign]
    return (yield)


@_hook(wrapper=True, tryfirst=True, specname="pytest_fixture_setup")
def pytest_remember_fixture(fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest) -> Generator[None, object, object]:
    """Note a fixture's function and arguments, before the plugin of an event loop replaces them."""
    marked = request.node.stash.get(MARKED, None)
    if marked is not None:
        marked.originals[fixturedef] = fixturedef.func, fixturedef.argnames
    return (yield)


@_hook(tryfirst=True, specname="pytest_fixture_setup")
def pytest_defer_fixture(fixturedef: pytest.FixtureDef[Any], request: Any) -> object:
    """Return a placeholder for a fixture that each run sets up itself, and None for any other."""
    if fixturedef.argname == "django_db_setup" and request.config.pluginmanager.has_plugin("killpoint-loader"):
        from killpoint.pytest_plugin.django_databases import use_private_files

        use_private_files(request.config)
    marked = request.node.stash.get(MARKED, None)
    if marked is None:
        return None
    placeholder = marked.defer_fixture(fixturedef, request)
    if placeholder is not None:
        fixturedef.cached_result = placeholder, fixturedef.cache_key(request), None
    return placeholder


# -- pytest-timeout --------------------------------------------------------------------------------


@_hook(optionalhook=True, tryfirst=True, specname="pytest_timeout_set_timer")
def pytest_extend_timeout(item: pytest.Item, settings: Any) -> object:
    """Start the timer of a marked test with a longer limit."""
    if settings is item.stash.get(_EXTENDED, None):
        return None
    if is_marked(item):
        return _start_longer_timer(item, settings)
    item.stash[_TIMER] = settings
    return None


@_hook(optionalhook=True, tryfirst=True)
def pytest_timeout_cancel_timer(item: pytest.Item) -> None:
    """Note that a test has no timer to restart."""
    item.stash[_TIMER] = None


def _restart_timer(item: pytest.Item) -> None:
    """Give a running test a longer limit.  Only then is it known whether it has a default search."""
    settings = item.stash.get(_TIMER, None)
    if settings is not None and threading.current_thread() is threading.main_thread():
        item.config.hook.pytest_timeout_cancel_timer(item=item)
        _start_longer_timer(item, settings)
        item.stash[_TIMER] = settings  # the test may run another machine


def _start_longer_timer(item: pytest.Item, settings: Any) -> object:
    item.stash[_EXTENDED] = settings._replace(timeout=settings.timeout + ALLOWANCE)
    return item.config.hook.pytest_timeout_set_timer(item=item, settings=item.stash[_EXTENDED])


@_hook(optionalhook=True, wrapper=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> Generator[None, object, object]:
    """Let the alarm wait until the simulator is between two steps."""
    before = signal.getsignal(signal.SIGALRM) if settings.method == "signal" else None
    result = yield
    if before is not None:
        handler = signal.getsignal(signal.SIGALRM)
        if callable(handler) and handler is not before:
            signal.signal(signal.SIGALRM, _postpone_in_simulator(item, handler))
    return result


def _postpone_in_simulator(
    item: pytest.Item, handler: Callable[[int, FrameType | None], object]
) -> Callable[[int, FrameType | None], None]:
    """Wrap a handler that raises.  In the simulator its exception could be lost with a host, or leave the standard library half patched."""
    retries = iter(range(_MAX_RETRIES))

    def handle(number: int, frame: FrameType | None) -> None:
        modules = [str(each.f_globals.get("__name__")) for each, _ in walk_stack(frame)]
        in_simulator = any(name.startswith("killpoint.sim.") for name in modules)
        if in_simulator and (next(retries, None) is not None or _is_switching(frame)):
            signal.setitimer(signal.ITIMER_REAL, _RETRY)
            return
        if any(name.startswith(_SEARCH_MODULES) for name in modules):
            # Python drops an exception in a finalizer or a callback of the collector, and a host may catch it.
            signal.setitimer(signal.ITIMER_REAL, _RETRY * _MAX_RETRIES)
            item.stash[_ALARM_REPEATS] = True
        handler(number, frame)

    return handle


def _stop_repeating_alarm(item: pytest.Item) -> None:
    """Keep a repeated alarm out of pytest's reporting, where its exception would end the session."""
    if _ALARM_REPEATS in item.stash:
        signal.setitimer(signal.ITIMER_REAL, 0)
        del item.stash[_ALARM_REPEATS]


def _is_switching(frame: FrameType | None) -> bool:
    """Return True while the simulator installs or removes its patches."""
    return any(each.f_code.co_qualname in ("Drive.__enter__", "Drive.__exit__") for each, _ in walk_stack(frame))


# -- reporting -------------------------------------------------------------------------------------


def _import_part(name: str) -> ModuleType:
    """Import a module of the plugin.  An import statement would call `__import__`, which a test may have replaced."""
    return import_module(f"killpoint.pytest_plugin.{name}")


def _is_imported() -> bool:
    """Return True if the real package is loaded.  A project for which it is optional may put None or a mock under its name."""
    return "killpoint._unpatched" in sys.modules


def _may_use_killpoint(item: pytest.Item, call: pytest.CallInfo[None]) -> bool:
    """Return True if Killpoint is imported, or was during a test that has since restored `sys.modules`."""
    if _is_imported() or item.stash.get(_OPTIONS, {}).get("notes"):
        return True
    return call.excinfo is not None and str(call.excinfo.type.__module__).startswith("killpoint.")


@_hook(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach the test's notes to its report."""
    report = yield
    if call.when == "call" and _OPTIONS in item.stash and _may_use_killpoint(item, call):
        _import_part("reports").attach_notes(item, call, report, dict(item.stash[_OPTIONS]["notes"]), item.stash.get(MARKED, None))
    return report


@_hook(wrapper=True, tryfirst=True, specname="pytest_runtest_makereport")  # outermost, so that other plugins have completed the report
def pytest_finish_report(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the failure of a marked test to its report, and mask secrets."""
    if call.excinfo is not None or call.when != "setup":
        _stop_repeating_alarm(item)
    report = yield
    if _may_use_killpoint(item, call):
        _import_part("reports").attach_failure(item.stash.get(MARKED, None), call, report)
        _import_part("masked_reports").mask_report(item, call, report, is_marked=MARKED in item.stash)
    return report


@_hook()
def pytest_terminal_summary(terminalreporter: TerminalReporter, config: pytest.Config) -> None:
    """Write Killpoint's section.  An xdist controller imports no tests, and saved schedules may have outlived all of them."""
    by_outcome = {outcome: _collect_notes(terminalreporter, outcome) for outcome in ("passed", "failed", "skipped")}
    finished = [notes for _, notes in by_outcome["passed"] + by_outcome["failed"]]
    if _is_imported() or _has_schedules(config) or any(finished):
        try:
            from killpoint.pytest_plugin.summary import write_summary
        except ImportError as error:  # a damaged installation must not stop another project's tests
            terminalreporter.write_line(f"Killpoint's summary cannot be loaded ({error}): reinstall Killpoint")
            return
        by_outcome["interrupted"] = [config.stash[INTERRUPTED]] if INTERRUPTED in config.stash else []
        write_summary(terminalreporter, config, config.stash.get(_UNCHECKED, []), by_outcome)


def _collect_notes(terminal: TerminalReporter, outcome: str) -> list[tuple[str, dict[str, str]]]:
    """Return Killpoint's properties for each test with this outcome.  Other plugins may have added properties of any shape."""
    found = []
    for report in terminal.getreports(outcome):
        if getattr(report, "when", "") == "call":
            pairs = [each for each in getattr(report, "user_properties", ()) if isinstance(each, tuple | list) and len(each) == 2]
            ours = [(name, value) for name, value in pairs if isinstance(name, str) and name.startswith(PREFIX)]
            found.append((report.nodeid, {name.removeprefix(PREFIX): str(value) for name, value in ours}))
    return found
