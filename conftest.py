"""Choose the paths that pytest collects, and keep their import cheap.

`pytest -k invariants` collects only the explorations of the bundled systems, because importing all tests takes half a minute.  A test
that this shortcut would miss fails in every other session.

`pytest --doctest-modules sim/noise.py` collects from a folder at the top.
These are packages only as `killpoint.sim` and so on, and refuse their bare names; so what is asked for under `sim/` is taken from
`killpoint/sim/`, which is the same folder.
"""

import atexit
import gc
from collections.abc import Generator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent
TESTS = ROOT / "tests"
KEYWORD = "invariants"
EXPLORATIONS = "test_*_invariants.py"


def pytest_configure(config: pytest.Config) -> None:
    """Select the explorations, or lead the paths on the command line through the links."""
    if config.option.keyword == KEYWORD and config.args_source is pytest.Config.ArgsSource.TESTPATHS:
        config.args = sorted(map(str, TESTS.rglob(EXPLORATIONS)))
        use_all_cores(config)
        return
    here = config.invocation_params.dir
    config.args = [through_link(argument, here) for argument in config.args]


def use_all_cores(config: pytest.Config) -> None:
    """Give each exploration all cores, unless the command chooses its own number of processes."""
    if config.getoption("numprocesses", None) or hasattr(config, "workerinput"):
        return
    is_overridden = any(setting.startswith("killpoint_jobs=") for setting in config.option.override_ini or ())
    if config.option.killpoint_jobs is None and not is_overridden:
        config.option.killpoint_jobs = "auto"


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Collect no garbage while the test modules are compiled and imported."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.enable()


def pytest_unconfigure() -> None:
    """Spare the interpreter a scan of all imported modules when it exits."""
    atexit.register(gc.freeze)


def pytest_runtest_call(item: pytest.Item) -> None:
    """Fail a test that matches the keyword, but is not in a module that the shortcut collects."""
    if not item.path.is_relative_to(TESTS) or item.path.match(EXPLORATIONS):
        return
    # These are the words that `-k` searches.  `item.keywords` would also have the name of the checkout's folder.
    attributes = getattr(getattr(item, "function", None), "__dict__", ())
    words = [item.nodeid, *attributes, *item.listextrakeywords(), *(mark.name for mark in item.iter_markers())]
    if any(KEYWORD in word.lower() for word in words):
        problem = f"this test matches `pytest -k {KEYWORD}`, which collects only {EXPLORATIONS}"
        pytest.fail(f"{problem}: move it to such a module, or remove the word from its name, id and markers", pytrace=False)


def through_link(argument: str, here: Path) -> str:
    """`sim/noise.py::name` as `killpoint/sim/noise.py::name`; anything else as it is."""
    path, colons, name = argument.partition("::")
    found = (here / path).resolve()
    inside = found.relative_to(ROOT) if found.is_relative_to(ROOT) else Path()
    linked = inside.parts and (ROOT / "killpoint" / inside.parts[0]).is_symlink()
    return f"{ROOT / 'killpoint' / inside}{colons}{name}" if linked else argument
