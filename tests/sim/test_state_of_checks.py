"""The state of properties and invariants, and the memos of the standard library, are not the hosts' shared state."""

import importlib

import pytest

from killpoint import Session, faults
from killpoint.explore.explain.shared_state import explain_shared_state
from killpoint.sim.schedule import UNLIMITED, Inject, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

SOURCE = """
import enum, functools, logging, pathlib, collections.abc, helper, vendor, wrapper
from hypothesis.stateful import invariant
from killpoint import ClusterMachine, Scenario, app, faults
from killpoint.properties import graph_property

SEEN, COUNT, OTHER = [], 0, []
def count():
    global COUNT
    COUNT += 1
class Box:
    def add(self):
        SEEN.append(1)
{header}
async def main(host):
    {host}
    await host.receive()
@graph_property
def check(graph):
    {check}
class System(Scenario):
    hosts = dict(a={program})
    faults = faults.kills()
    properties = [check]
class Machine(ClusterMachine):
    scenario = System
    @invariant()
    def holds(self):
        self.look()
    def look(self):
        {invariant}
"""
USES = {"SEEN.append(1)": "system.SEEN", "count()": "system.COUNT", "helper.add()": "helper.items", "wrapper.add()": "vendor.items"}


@pytest.fixture
def find_names(write):
    def find(program="main", **parts):
        for path in ("helper.py", "site-packages/vendor.py"):
            write(path, "items, hooks = [], []\ndef add():\n  items.append(len(items))")
        write("site-packages/wrapper.py", "import vendor\ndef add():\n  vendor.add()")
        write("system.py", SOURCE.format(program=program, **dict.fromkeys(("header", "host", "check", "invariant"), "pass") | parts))
        system = importlib.import_module("system")
        state = system.Machine()
        for _ in range(2):
            session = Session(system.System, reload=())
            state.holds()
            record = session.finish()
        assert record.failure is None
        return (*record.statistics.changed_memory, *record.statistics.shared_state)

    return find


@pytest.mark.parametrize("place", ["check", "invariant"])
def test_the_state_of_a_check_is_left_out_and_that_of_a_host_is_named(find_names, place):
    assert find_names(host="OTHER.append(1)", **{place: ", ".join(USES)}) == ("system.OTHER",)


def test_the_users_own_state_stays_named_when_a_later_run_changes_a_package(find_names):
    header = "import weakref\nWEAK = weakref.WeakValueDictionary()"  # runs do not undo its changes
    assert find_names(header=header, host="vendor.add() if WEAK else WEAK.update(a=count)") == ("system.WEAK.data", "vendor.items")
    record = Session(importlib.import_module("system").System, reload=()).finish()
    assert record.statistics.own_shared_state == ("system.WEAK.data",)


@pytest.mark.parametrize("use", USES)
def test_state_that_a_host_uses_too_is_named(find_names, use):
    assert find_names(host=use, check=use) == (USES[use],)


@pytest.mark.parametrize(
    ("header", "host"),
    [
        ("ALIAS = {'all': SEEN}", "ALIAS['all'].append(len(SEEN))"),
        ("", "Box().add()"),
        ("", "globals()['SEEN'].append(1)"),
        ("", "from system import Box as B; B().add()"),
        ("vendor.hooks.append(Box().add)", "vendor.hooks[0]()"),
    ],
)
def test_state_that_a_host_reaches_indirectly_is_named(find_names, header, host):
    assert find_names(header=header, host=host, check="SEEN.append(object())") == ("system.SEEN",)


def test_a_package_that_an_app_shares_with_a_check_is_named(find_names, write):
    script = write("script.py", "import vendor\nvendor.add()")
    assert find_names(program=f"app({str(script)!r})", check="vendor.add(), count()") == ("vendor.items",)


def test_the_functions_that_networkx_compiles_are_left_out(find_names):
    assert find_names(header="import networkx as nx", host="nx.wheel_graph(4)", check="nx.dag_longest_path(graph)") == ()


def test_the_check_for_shared_state_keeps_the_functions_that_networkx_has_compiled(find_names):
    find_names(
        header="import networkx as nx",
        host="count(); assert COUNT < 2 or not OTHER",
        check="nx.is_aperiodic(nx.cycle_graph(3, nx.DiGraph))",
    )
    system = importlib.import_module("system").System
    importlib.import_module("system").OTHER.append(1)
    restart = Schedule("System", 0, (Inject(0.5, faults.Kill("a", duration=0.1)),), budget=UNLIMITED)
    assert explain_shared_state(run(restart, system), system).names == ("system.COUNT",)


def test_a_signature_that_a_package_computes_on_first_use_is_left_out(find_names, write):
    write("site-packages/lazy.py", "class Wrapper:\n  def __init__(self):\n    self.signature = self.owner = None\nwrapper = Wrapper()")
    host = "lazy.wrapper.signature = lazy.wrapper.signature or inspect.signature(count); lazy.wrapper.owner = host.name"
    assert find_names(header="import inspect, lazy", host=host) == ("lazy.wrapper.owner",)


def test_the_memos_of_the_standard_library_are_left_out(find_names):
    header = """
class Mode(enum.Flag):
    A, B, C = 1, 2, 4
class Path(pathlib.PurePosixPath): pass
class Log(logging.Logger): pass
PATH, LOG, show = Path("a/b"), Log("log"), functools.singledispatch(lambda value: None)
show.register(collections.abc.Mapping, len)
"""
    host = "Mode.A | Mode.B, ~Mode.A, hash(PATH), LOG.debug(''), collections.abc.Mapping.register(Box), show(1); Mode.A.owner = 1"
    assert find_names(header=header, host=f"exec({host!r})") == ("system.Mode.A.owner",)  # runs cannot undo what `exec` changes
