"""The features and the bytecode that differ between versions of Python."""

import importlib
import os
import subprocess
import sys

import pytest
from sim_apps import play

from killpoint import ClusterMachine, Scenario, Session, app, machine
from killpoint.explore.explain.changes.places import Layouts
from killpoint.explore.explain.changes.snapshots import Copier
from killpoint.explore.inspection.reloading import find_reloaded
from killpoint.sim.cpython.switch_points import find_switch_points
from killpoint.testing.machines.standard.overrides import only_watches

FIRST_USES_OF_HYPOTHESIS = {
    "machine": """
class Waiting(ClusterMachine):
    scenario = Idle
    examples = 2

    @rule()
    def wait(self):
        self.advance(0.1)

Waiting.TestCase().runTest()
""",
    "shrinker": """
with gc_frozen():
    assert _find_simplest(strategies.booleans(), lambda value: "failure") == "failure"
""",
}
IDLE = """
from hypothesis import strategies
from hypothesis.stateful import rule
from killpoint import ClusterMachine, Scenario, operation
from killpoint.explore.shrink.passes.strategies import _find_simplest
from killpoint.properties._support.gc_control import gc_frozen

async def echo(host):
    while True:
        (await host.receive()).reply(None)

class Idle(Scenario):
    hosts = {"a": echo}

    @operation()
    async def ping(self, client):
        await client.request("a", None, timeout=1.0)
"""


@pytest.mark.medium
@pytest.mark.parametrize("use", FIRST_USES_OF_HYPOTHESIS)
def test_the_first_use_of_hypothesis_in_a_search_gives_no_warning(tmp_path, use):
    (tmp_path / "first.py").write_text(IDLE + FIRST_USES_OF_HYPOTHESIS[use])
    done = subprocess.run([sys.executable, "-W", "error", "first.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert "Warning" not in done.stderr


def test_annotations_are_not_the_users_methods():
    async def idle(host):
        await host.receive()

    system = type("System", (Scenario,), {"hosts": {"a": idle}})

    class Plain(machine(system)):
        examples: int = 2

    class Standard(ClusterMachine):
        scenario = system
        examples: int = 2

    assert not Plain.is_stateful()
    assert only_watches(Standard)


def find_shared_state(write, header, statement):
    write("system.py", f"{header}\nasync def main(host):\n  {statement}\n  await host.receive()")
    scenario = type("System", (Scenario,), {"hosts": {"a": importlib.import_module("system").main}, "__module__": "system"})
    statistics = Session(scenario).finish().statistics
    return (*statistics.changed_memory, *statistics.shared_state)


def test_the_calls_that_the_compiler_adds_get_no_number():
    def add(lock, items):
        with lock:
            return sum(item for item in items)

    points = [point for _, point in find_switch_points(add.__code__).calls]
    assert [(point.call, point.is_entry) for point in points] == [(1, False), (1, True)]


def test_an_early_reference_to_today_reads_the_clock_of_the_host(write):
    write("dated.py", "from datetime import date\ntoday = date.today")
    today = importlib.import_module("dated").today
    assert play({"a": lambda host: print(today())}) == {"a": ["2026-01-01"]}


@pytest.mark.parametrize("is_app", [False, True])
def test_a_host_clears_only_its_own_environment(write, monkeypatch, is_app):
    def main(host):
        os.environ.clear()
        print(len(os.environ))

    monkeypatch.setenv("KEPT", "yes")
    script = write("script.py", "import os\nos.environ.clear()\nprint(len(os.environ))")
    assert play({"a": app(script) if is_app else main}) == {"a": ["0"]}
    assert os.environ["KEPT"] == "yes"


@pytest.mark.parametrize(
    ("header", "items"),
    [
        ("lazy import shop.cart", "shop.cart.items"),
        ("lazy import shop.cart\nlazy import shop.other", "shop.cart.items"),
        ("lazy import shop.deep.cart", "shop.deep.cart.items"),
        ("import shop\nlazy import shop.deep.cart", "shop.deep.cart.items"),
        ("import shop\nlazy import shop.cart", "shop.cart.items"),
        ("lazy from shop import cart", "cart.items"),
        ("lazy from shop.cart import items", "items"),
    ],
)
def test_each_start_of_an_app_has_its_own_lazy_modules(write, header, items):
    write("shop/__init__.py", "")
    write("shop/other.py", "")
    write("shop/deep/__init__.py", "")
    write("shop/deep/cart.py", "items = []")
    write("shop/cart.py", "items = []")
    script = write("script.py", f"{header}\nimport time\ntime.sleep(0.1)\n{items}.append(1)\nprint({items})\ntime.sleep(99)")
    assert play({"a": app(script), "b": app(script)}, restart_at=1) == {"a": ["[1]", "[1]"], "b": ["[1]"]}


@pytest.mark.parametrize("other", ["import shop.deep", "import shop.deep.cart"])
def test_a_lazy_submodule_survives_the_imports_of_another_host(write, other):
    write("shop/__init__.py", "")
    write("shop/deep/__init__.py", "")
    write("shop/deep/cart.py", "items = []")
    waits = write("waits.py", "lazy import shop.deep.cart\nimport time\nfor _ in range(5): time.sleep(0.3)\nprint(shop.deep.cart.items)")
    repeats = write("repeats.py", f"import time\nfor _ in range(9):\n  time.sleep(0.2)\n  {other}")
    assert play({"a": app(waits), "b": app(repeats)}) == {"a": ["[]"], "b": []}


@pytest.mark.parametrize("source", ["lazy import core", "lazy from core import items", "__lazy_modules__ = ['core']\nimport core"])
def test_a_package_that_lazily_imports_a_stateful_one_is_reloaded_too(write, source):
    write("site-packages/core.py", "items = []")
    write("site-packages/plugin.py", source)
    script = write("script.py", "import core, plugin\ncore.items.append(1)")
    assert find_reloaded(type("Apps", (Scenario,), {"hosts": {"a": app(script)}, "clients": 1})) == ("core", "plugin")


@pytest.mark.parametrize(
    ("header", "statement", "names"),
    [
        ("lazy from store import LIMIT", "print(LIMIT)", ()),
        ("lazy from store import LIMIT", "global LIMIT; LIMIT += 1", ("system.LIMIT",)),
        ("lazy from store import items", "items.append(1)", ("store.items",)),
        ("lazy import store", "store.items.append(1)", ("store.items",)),
        ("lazy import missing", "pass", ()),
    ],
)
def test_state_behind_a_lazy_import_is_named_but_the_import_is_not(write, header, statement, names):
    write("store.py", "LIMIT = 3\nitems = []")
    assert find_shared_state(write, header, statement) == names


def test_the_mode_of_lazy_imports_does_not_outlive_the_run():
    assert play({"a": lambda host: sys.set_lazy_imports("all")}) == {"a": []}
    assert sys.get_lazy_imports() == "normal"


def test_state_inside_a_frozendict_is_named(write):
    assert find_shared_state(write, "TABLES = frozendict(users=[])", "TABLES['users'].append(1)") == ("system.TABLES",)


def test_a_report_shows_a_frozendict_like_a_dict():
    copier = Copier(Layouts())
    assert copier.copy(frozendict(a=[1])) == copier.copy({"a": [1]})


@pytest.mark.skipif(not hasattr(os, "statx"), reason="needs os.statx")
def test_statx_does_not_reach_the_real_disk():
    assert "use os.stat instead" in play({"a": lambda host: os.statx(".", os.STATX_SIZE)})["a"][-1]


LISTS_LIBRARY = """
import os, sys
from killpoint import Cluster, Scenario

def main(host):
    listed.extend(os.listdir(os.path.dirname(os.__file__)))

listed = []
with Cluster(type("System", (Scenario,), {"hosts": {"a": main}, "waive": ["shared-state", "host-exited"]})) as cluster:
    cluster.advance(1)
print(os.__file__.startswith(sys.argv[1]), "os.py" in listed)
"""


@pytest.mark.slow
@pytest.mark.smoke
def test_a_host_lists_the_standard_library_behind_a_symbolic_link(tmp_path):
    link = tmp_path / "python"
    link.symlink_to(sys.base_prefix)
    (tmp_path / "lists.py").write_text(LISTS_LIBRARY)
    command = [sys.executable, tmp_path / "lists.py", link]
    done = subprocess.run(command, env=os.environ | {"PYTHONHOME": str(link)}, capture_output=True, text=True, check=False)
    assert done.stdout == "True True\n", done.stderr
