"""One walk and one definition of the user's code serve every module that finds what a function can reach."""

import json
import sys
from types import ModuleType

import pytest

from killpoint.sim.state import reach
from killpoint.sim.state.references import find_closure, find_globals, is_user_code, list_imports, list_named, walk

TABLE, UNUSED = {}, {}


@pytest.mark.parametrize(
    ("module", "is_users"),
    [(__name__, True), ("__main__", True), ("never_imported", True), ("json", False), ("pytest", False), ("killpoint.sim", False)],
)
def test_code_is_the_users_unless_a_library_defines_it(module, is_users):
    assert is_user_code(module) is is_users


def test_a_walk_yields_each_object_once_and_the_nearest_first():
    far, near = ["text", 1], []
    middle = [far, near]
    root = [middle, near]
    far.append(root)
    assert [id(each) for each in walk([root], iter)] == [id(each) for each in (root, middle, near, far)]
    assert [id(each) for each in walk([root], iter, depth=1)] == [id(each) for each in (root, middle, near)]


def test_a_function_leads_to_the_globals_of_its_inner_code_but_not_to_those_of_pytest():
    def outer():
        assert [lambda: TABLE]

    assert list(find_globals(outer, list_named(outer))) == ["TABLE"]


def test_a_variable_that_is_not_assigned_yet_is_left_out_of_a_closure():
    early = []

    def inner():
        return early, late

    assert find_closure(inner) == {"early": early}
    late = []


def test_a_function_leads_to_the_modules_that_it_imports_when_it_runs(monkeypatch):
    sibling = ModuleType("shop.stock")
    monkeypatch.setitem(sys.modules, "shop.stock", sibling)
    namespace = {"__package__": "shop.orders"}
    exec("def order():\n    import json\n    from .. import stock", namespace)
    assert list_imports(namespace["order"], list_named(namespace["order"])) == [json, sibling]


def test_a_reach_ends_at_its_barriers_and_is_incomplete_beyond_its_limit(monkeypatch):
    hidden = []
    barrier = [hidden]
    assert id(hidden) not in reach.Reach([[barrier]], barriers=[barrier]).objects
    monkeypatch.setattr(reach, "_MOST_OBJECTS", 2)
    assert reach.Reach([barrier]).is_complete
    assert not reach.Reach([[barrier]]).is_complete
