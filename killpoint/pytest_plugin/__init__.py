"""The pytest plugin: options, the seed, and failure reports without tracebacks.  PYTEST_DONT_REWRITE

`pytest_entry.py` loads this package into every project of the environment, so it imports nothing heavy.  Tests get their options
through `explore/support/options.py`.  Under xdist the controller chooses the seed and hands it to the workers.
"""

from __future__ import annotations

import inspect
import os
import sys
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Protocol

import pytest

from ..errors import is_bad_input
from ..explore.support.import_path import restore_import_path
from ..explore.support.options import PROFILES, ExploreOptions, as_seed, current, use
from .marker import MARKED, is_marked
from .stale_schedules import Explored
from .summary import INTERRUPTED, PREFIX, write_summary
from .uncollected import pytest_pycollect_makeitem  # noqa: F401  # a hook
from .whole_suite import WholeSuite

if TYPE_CHECKING:
    from _pytest._code.code import TerminalRepr
    from _pytest.terminal import TerminalReporter

pytest_plugins = [f"{__name__}.{name}" for name in ("marker", "masked_reports", "post_mortem", "timeouts")]

__tracebackhide__ = True  # the wrappers below surround the tests and fixtures of every project

_OPTIONS = pytest.StashKey[ExploreOptions]()
_SEED = pytest.StashKey[int]()
_TESTS = pytest.StashKey[dict[Explored, None]]()
_CORPUS = "tests/schedules"


class _WorkerController(Protocol):
    """The argument that xdist passes to `pytest_configure_node`."""

    config: pytest.Config
    workerinput: dict[str, object]


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Give a replay the import path of the session that saved it, which may have begun as `python -m pytest`."""
    replay = early_config.known_args_namespace.killpoint_replay
    if replay is not None:
        restore_import_path(replay)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add Killpoint's options, in two groups so that `pytest --help` shows the essential ones first."""
    add = parser.getgroup("killpoint", "exploring scenarios with Killpoint").addoption
    add("--killpoint-seed", type=int, metavar="N", help="explore from this seed (default: --hypothesis-seed, or a new one)")
    add("--killpoint-examples", type=int, metavar="N", help="run N schedules per test, whatever else is set")
    add("--killpoint-profile", choices=tuple(PROFILES), help="schedules per test: 25, 150 to 1,000 within a minute, or 5,000")
    add("--killpoint-replay", type=Path, metavar="FILE", help="run only this schedule in the selected test")
    add("--killpoint-strict", action="store_true", help="fail a test on any doubt that is not waived")
    parser.addini("killpoint_strict", "always apply --killpoint-strict", type="bool", default=False)

    add = parser.getgroup("killpoint-advanced", "advanced options of Killpoint", after="killpoint").addoption
    add("--killpoint-require-sometimes", action="store_true", help="fail a test if one of its host.sometimes conditions never holds")
    add("--killpoint-fail-on-unknown", action="store_true", help="fail a test if a property could not be decided in some run")
    add("--killpoint-determinism", type=int, default=0, metavar="N", help="also check that N schedules run alike in two processes")
    add("--killpoint-nemesis", metavar="NAMES", help="draw schedules with these nemeses only, separated by commas")
    add("--killpoint-corpus", type=Path, metavar="DIR", help=f"folder of schedules to replay first (default: {_CORPUS})")
    add("--killpoint-escapes", choices=("error", "warn"), help="what to do if a simulated host reaches the real world (default: error)")
    add("--killpoint-all", action="store_true", help="treat every test as marked with `killpoint`")
    add("--killpoint-show-secrets", action="store_true", help="do not mask passwords, keys and tokens")


@pytest.hookimpl(trylast=True)  # after Hypothesis has loaded its profile
def pytest_configure(config: pytest.Config) -> None:
    """Check the options and choose the seed."""
    config.addinivalue_line("markers", "invariants: explores a scenario with Killpoint")
    if config.getoption("killpoint_all"):
        config.pluginmanager.register(WholeSuite())
    worker = getattr(config, "workerinput", {})
    config.stash[_SEED] = worker["killpoint_seed"] if "killpoint_seed" in worker else _choose_seed(config)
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
        return as_seed(given)
    # Hypothesis derandomizes in CI.  Each test would notice that by itself, but the header would then show a seed that is not used.
    if "hypothesis" in sys.modules or "CI" in os.environ:
        from hypothesis import settings  # noqa: PLC0415  # heavy

        if settings().derandomize:
            return 0
    return int.from_bytes(os.urandom(4))


def _resolve_from_root(config: pytest.Config) -> None:
    """Let a Replay line that was printed in the project's root folder work from the folders below it."""
    replay, here = config.getoption("killpoint_replay"), config.invocation_params.dir
    if replay is None or replay.is_file():
        return
    root = next((folder for folder in here.parents if (folder / replay).is_file()), None)
    if root is not None:
        config.option.killpoint_replay = root / replay
        config.args = [each if (here / each.partition("::")[0]).exists() else f"{root}{os.sep}{each}" for each in config.args]


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: _WorkerController) -> None:
    """Hand the seed to an xdist worker."""
    node.workerinput["killpoint_seed"] = node.config.stash[_SEED]


def pytest_report_header(config: pytest.Config) -> str:
    """Show the seed as an option, and the number of schedules."""
    profile, examples = config.getoption("killpoint_profile") or "default", config.getoption("killpoint_examples")
    much = f"--killpoint-examples={examples}" if examples is not None else f"profile {profile}"
    return f"killpoint: --killpoint-seed={config.stash[_SEED]}, {much}"


# -- collecting -------------------------------------------------------------------------------------


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark the tests of machines, so that `-m invariants` and `-k invariants` select them whatever their names."""
    kind = getattr(getattr(item, "cls", None), "killpoint_machine", None)
    if is_marked(item):
        item.config.stash.setdefault(_TESTS, {})[Explored(_test_name(item), item.nodeid, "", None)] = None
    if kind is not None:
        item.add_marker("invariants")
        if hasattr(kind, "reference"):
            explored = Explored(_test_name(item), kind.reference, kind.scenario.label(), kind.mutant)
            item.config.stash.setdefault(_TESTS, {})[explored] = None


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Send an xdist worker's list of tests to the controller, which collects nothing itself."""
    output = getattr(session.config, "workeroutput", None)
    if output is not None:
        output["killpoint_tests"] = [tuple(test) for test in session.config.stash.get(_TESTS, {})]


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node: _WorkerController) -> None:
    """Receive an xdist worker's list of tests."""
    for test in getattr(node, "workeroutput", {}).get("killpoint_tests", ()):
        node.config.stash.setdefault(_TESTS, {})[Explored(*test)] = None


# -- running ----------------------------------------------------------------------------------------


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Set the options for a test.  Any test may create a `Cluster`."""
    options = item.stash[_OPTIONS] = _options(item)
    try:
        with use(options):
            return (yield)
    except KeyboardInterrupt:
        item.config.stash[INTERRUPTED] = item.nodeid, options.notes
        raise


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object], request: pytest.FixtureRequest) -> Generator[None, object, object]:
    """Finish a fixture's clusters after its teardown if it has one, or if it serves several tests."""
    clusters = current().clusters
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


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    """Finish the clusters that a test function has left open, so that their final checks are not skipped."""
    clusters = item.stash[_OPTIONS].clusters if _OPTIONS in item.stash else None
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


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Attach the test's notes to its report.  Show a machine's failure by its message alone."""
    report = yield
    options = item.stash.get(_OPTIONS, None)
    if options is None or call.when != "call":
        return report
    notes = dict(options.notes)
    failed = call.excinfo.value if call.excinfo is not None else None
    ours = failed if type(failed).__module__.startswith("killpoint.") else None
    path, replay = getattr(ours, "path", None), getattr(ours, "replay", None)
    if isinstance(path, Path) and isinstance(replay, str):
        notes.update(schedule=str(path), replay=replay)
    of_machine = hasattr(getattr(item, "cls", None), "killpoint_machine")
    without_traceback = MARKED in item.stash and item.stash[MARKED].failure is None
    explains_itself = replay or getattr(ours, "in_its_own_words", False)
    if (of_machine or without_traceback) and isinstance(failed, Exception) and (explains_itself or is_bad_input(failed)):
        report.longrepr = _message_only(call)
    if "statistics" in notes:
        item.hypothesis_statistics = notes.pop("statistics")  # type: ignore[attr-defined]  # Hypothesis's plugin prints it
    properties: list[tuple[str, object]] = [(PREFIX + key, text) for key, text in notes.items()]
    report.user_properties += properties
    item.user_properties += properties  # JUnit XML takes them from the teardown's report
    return report


def pytest_terminal_summary(terminalreporter: TerminalReporter, config: pytest.Config) -> None:
    """Write Killpoint's section."""
    write_summary(terminalreporter, config, config.stash.get(_TESTS, {}), _corpus(config))


def _message_only(call: pytest.CallInfo[None]) -> TerminalRepr:
    """Return an exception's message as its report.  The short summary gets the first line, since pytest does not cut it in CI."""
    assert call.excinfo is not None
    shown = call.excinfo.getrepr(style="value", chain=False)
    if shown.reprcrash is not None:
        shown.reprcrash.message = str(call.excinfo.value).partition("\n")[0]
    return shown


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


def _options(item: pytest.Item) -> ExploreOptions:
    config = item.config
    # Node ids are relative to the root folder, and arguments to the working folder.  Where those differ, only an absolute path is safe.
    absolute = config.invocation_params.dir != config.rootpath
    file, colons, names = item.nodeid.removesuffix("::runTest").partition("::")
    return ExploreOptions(
        profile=config.getoption("killpoint_profile") or "default",
        profile_given=config.getoption("killpoint_profile") is not None,
        examples=config.getoption("killpoint_examples"),
        seed=config.stash[_SEED],
        seed_source=_seed_source(config),
        nemesis=config.getoption("killpoint_nemesis"),
        require_sometimes=config.getoption("killpoint_require_sometimes"),
        fail_on_unknown=config.getoption("killpoint_fail_on_unknown"),
        strict=config.getoption("killpoint_strict") or config.getini("killpoint_strict"),
        verbose=config.option.verbose > 0,
        statistics=config.getoption("hypothesis_show_statistics", False),
        replay=config.getoption("killpoint_replay"),
        corpus=_corpus(config),
        determinism=config.getoption("killpoint_determinism"),
        test=_test_name(item),
        node=f"{item.path if absolute else file}{colons}{names}",
        absolute=absolute,
        clusters=[],
        tell=lambda line: _print_line(config, line),
    )
