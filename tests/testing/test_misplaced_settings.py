"""A setting in the wrong place is refused, and the user's own attribute of the same name is not."""

import importlib.util
import sys

import pytest

from killpoint.sim.scenario import ScenarioError
from killpoint.sim.scenario.settings import list_misplaced

PRELUDE = """
import random
import pytest
from killpoint import ClusterMachine, Scenario, machine

async def node(host):
    random.seed(1)

class Base(Scenario):
    hosts = {"n1": node}
"""


@pytest.fixture
def load(tmp_path, monkeypatch):
    def load(source):
        path = tmp_path / "declared.py"
        path.write_text(PRELUDE + source)
        spec = importlib.util.spec_from_file_location("declared", path)
        module = importlib.util.module_from_spec(spec)
        monkeypatch.setitem(sys.modules, "declared", module)
        spec.loader.exec_module(module)
        return module

    return load


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("class Shop(Base): shared_memory = True\nmachine(Shop)", "Scenario, shared_memory=True"),
        ("class Shop(Base): examples = 5\nmachine(Shop)", "examples=N"),
        ("class Mixin: seed = 5\nclass Shop(Mixin, Base): pass\nmachine(Shop)", "pass --seed"),
        ("class Shop(Base, tolerates=1): pass", "write `tolerates = ...` in the class body"),
        ("class Shop(Base, share_memory=True): pass", "the only one is `shared_memory`"),
        ("class Steps(machine(Base)): tolerates = 1", "`tolerates` has no effect on Steps: move it to Base"),
        ("class Steps(ClusterMachine): scenario = Base; check_hangs = False", "move it to Base"),
        ("Steps = machine(Base)\nSteps.calm = 9\nSteps.TestCase().runTest()", "`calm` has no effect on BaseMachine"),
        ("Case = machine(Base).TestCase\nCase.examples = 5\nCase().runTest()", "`examples` has no effect on the TestCase"),
        ("pytest.mark.killpoint(examples=5)(machine(Base).TestCase)().runTest()", "only test functions take"),
    ],
)
def test_a_misplaced_setting_is_refused_with_its_place(load, source, message):
    with pytest.raises(ScenarioError, match=message):
        load(source)


@pytest.mark.parametrize(
    "source",
    [
        "class Shop(Base):\n seed = 5\n def pick(self): return self.seed",
        "class Shop(Base): shared_memory = True\ndef pick(): return Shop.shared_memory",
        "class Shop(Base): jobs = 5; clients = jobs",
        "class Shop(Base): examples = ['a']; shared_memory = {}; budget = 100",
        "class Shop(Base, shared_memory=True): shared_memory = True",
        "Shop = Base\nclass Steps(machine(Shop)):\n keys = ['a']\n def hosts(self): return self.keys",
    ],
)
def test_an_attribute_of_the_user_is_left_alone(load, source):
    shop = load(f"{source}\nmachine(Shop)").Shop
    assert list(list_misplaced(shop, shop)) == []


def test_an_attribute_that_may_be_read_gets_a_warning(load):
    module = load("class Shop(Base): seed = 5\ndef pick(anything): return anything.seed\nmachine(Shop)")
    (warning,) = (each.describe("a scenario") for each in list_misplaced(module.Shop, module.Shop))
    assert "`seed` has no effect on a scenario" in warning
