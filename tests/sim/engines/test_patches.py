"""An installer applies every form of patch, and leaves nothing behind."""

import collections
import sys
from importlib import import_module
from pkgutil import walk_packages
from types import ModuleType

import pytest

from killpoint.sim import interpose
from killpoint.sim.activation import patching
from killpoint.sim.engines.patches import Installer, Patch, Toggle, for_hosts, patch_each
from killpoint.sim.interpose.packages import libpq
from killpoint.sim.interpose.threaded import patches as thread_patches


@pytest.fixture
def module():
    made = ModuleType("made")
    made.answer = lambda: "real"
    return made


@pytest.mark.parametrize("added", [[], ["extra"]])
def test_undo_restores_what_was_there_and_deletes_what_was_added(module, added):
    class Kind:
        answer = "real"

    before = dict(vars(module)), dict(vars(Kind))
    installer = Installer(Patch(owner, name, "ours") for owner in (module, Kind) for name in ("answer", *added))
    installer.install()
    assert {getattr(owner, name) for owner in (module, Kind) for name in ("answer", *added)} == {"ours"}
    installer.undo()
    assert (vars(module), vars(Kind)) == before


def test_a_value_that_was_assigned_between_two_steps_survives_the_second(module):
    installer = Installer([Patch(module, "answer", "ours")])
    module.answer = "a mock"
    installer.install()
    installer.undo()
    assert module.answer == "a mock"


def test_an_inner_installation_leaves_the_outer_one_in_place(module):
    calls = []
    installer = Installer([Patch(module, "answer", "ours"), Toggle(lambda: calls.append("on"), lambda: calls.append("off"))])
    installer.install()
    installer.install()
    installer.undo()
    assert (module.answer, calls) == ("ours", ["on", "on"])
    installer.undo()
    assert (module.answer(), calls) == ("real", ["on", "on", "off"])


def test_a_method_of_a_c_type_is_replaced():
    installer = Installer([Patch(collections.deque, "count", lambda _deque, _item: "ours")])
    installer.install()
    try:
        during = collections.deque().count(1)
    finally:
        installer.undo()
    assert (during, collections.deque().count(1)) == ("ours", 0)


def test_two_patches_of_one_attribute_are_refused(module):
    with pytest.raises(ValueError, match=r"made\.answer has two patches"):
        Installer([Patch(module, "answer", 1), Patch(module, "answer", 2)])


def test_only_patch_each_skips_a_function_that_the_platform_lacks(module):
    assert [patch.name for patch in patch_each(module, for_hosts, {"answer": print, "absent": print})] == ["answer"]
    with pytest.raises(AttributeError, match="absent"):
        Installer([Patch(module, "absent", print, for_hosts)])


def test_no_table_of_patches_is_left_out():
    for found in walk_packages(interpose.__path__, f"{interpose.__name__}."):
        import_module(found.name)
    modules = [module for name, module in sys.modules.items() if name.startswith("killpoint.sim.")]
    declared = [patch for module in modules for patch in vars(module).get("PATCHES", ())]
    listed = [patch for module in (*patching._OS_MODULES, *patching._OTHER_MODULES, thread_patches) for patch in module.PATCHES]
    assert libpq.PATCHES[0] in declared
    assert [patch for patch in declared if patch not in listed] == []
