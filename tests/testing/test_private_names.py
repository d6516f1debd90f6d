"""The private members of a class that users extend begin with `_kp_`, so a subclass can use every other private name.

Double underscores would not do, because a subclass that is also called `Cluster` or `Bank` mangles to the same names.
"""

import ast
import inspect
import re
from enum import Enum
from functools import cache
from pathlib import Path
from pkgutil import resolve_name
from typing import Protocol

import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import RuleBasedStateMachine, rule
from small_systems import Correct

from killpoint import ClusterMachine, Scenario, machine
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Linearizable, Register
from killpoint.properties.workloads import ByKey, Compose

pytestmark = pytest.mark.medium

API = Path(__file__).parents[2] / "docs" / "api.toml"
NOT_BASES = {"Cast", "History", "Refusal", "Session", "Table"}
"""The classes with a public constructor that are not made to be extended."""
ALLOWED = {"_check_operations", "_", "_abc_impl", "_is_protocol", "_is_runtime_protocol", "_classSetupFailed", "_class_cleanups"}
"""The abstract method that every subclass of `Workload` defines, and the names of `dataclasses`, `abc`, `typing` and `unittest`."""
HYPOTHESIS = ("_hypothesis_", "_observability_")
"""The prefixes of the attributes that Hypothesis gives to a running machine."""


def select_colliding(names):
    private = {name for name in names if name.startswith("_") and not name.endswith("__")}
    return {name for name in private - ALLOWED if not name.startswith("_kp_")}


def list_extended():
    """Return the classes of the API that users extend, with their bases."""
    kinds = [ClusterMachine, machine(Correct), machine(Correct).TestCase, ByKey, Compose]
    for name, hides_constructor in re.findall(r"^::: ([\w.]+)(\(\))?", API.read_text(), re.MULTILINE):
        try:
            kind = resolve_name(name)
        except ImportError:  # it needs an extra
            continue
        if not isinstance(kind, type) or issubclass(kind, Enum) or hasattr(kind, "_fields"):
            continue
        is_bundled = name.startswith("killpoint.model.")
        is_base = Scenario in kind.__mro__ or Protocol in kind.__bases__ or inspect.isabstract(kind)
        if is_base or not (hides_constructor or is_bundled or kind.__name__ in NOT_BASES):
            kinds.append(kind)
    return {base for kind in kinds for base in kind.__mro__ if base.__module__.startswith("killpoint.")}


@cache
def parse_classes(path):
    return {node.name: node for node in ast.parse(Path(path).read_bytes()).body if isinstance(node, ast.ClassDef)}


def find_colliding(kind):
    """Return the colliding names among a class's members and the attributes that its methods use."""
    names = [*vars(kind), *inspect.get_annotations(kind)]
    for node in ast.walk(parse_classes(inspect.getfile(kind))[kind.__name__]):
        match node:
            case ast.Attribute(ast.Name("self" | "cls"), name):
                names.append(name)
            case ast.Call(function, [_, ast.Constant(str(name)), _]) if "setattr" in ast.unparse(function):
                names.append(name)
    return select_colliding(names) - set(inspect.get_annotations(RuleBasedStateMachine))  # Hypothesis stores these in subclasses


@pytest.mark.smoke
def test_no_base_class_has_a_private_name_without_the_prefix():
    found = {kind.__name__: find_colliding(kind) for kind in list_extended()}
    assert {"Scenario", "Cluster", "BaseMachine", "Fault", "Property", "Monitor", "Specification", "StateSpace", "Bank"} <= set(found)
    assert {name: colliding for name, colliding in found.items() if colliding} == {}


class Planted:
    _declared: int

    def _method(self):
        self._stored = self.__mangled = self._kp_reserved = 1
        object.__setattr__(self, "_frozen", 1)


def test_each_form_of_a_private_name_is_found():
    assert find_colliding(Planted) == {"_declared", "_method", "_stored", "__mangled", "_frozen"}


class WithoutKillpoint(RuleBasedStateMachine):
    @rule()
    def step(self):
        pass


@pytest.mark.parametrize("base", [ClusterMachine, machine(Correct)], ids=["rules", "nemeses"])
def test_a_search_stores_no_other_private_name_in_the_objects_of_a_user(base):
    model = type("Model", (Register,), {})()
    checker = type("Checker", (Linearizable,), {})(model)
    owners = [model, checker]

    class Watched(base):
        scenario = type("System", (Correct,), {"properties": (checker,)})

        def teardown(self):
            owners.extend([self, self.cluster, self.cluster._kp_session.scenario])

    Watched.TestCase.settings = settings(database=None, phases=[Phase.generate], stateful_step_count=3)
    with use(ExploreOptions(seed=1, examples=2)):
        Watched.TestCase("runTest").runTest()
    stored = {name for owner in owners for name in dir(owner) if not name.startswith(HYPOTHESIS)}
    assert select_colliding(stored - set(dir(WithoutKillpoint()))) == set()
