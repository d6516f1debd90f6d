"""A condition guards a single load only if its branch changes the entry that it tests."""

import sys

import pytest

from killpoint.sim.interpose.network.once_guards import _list_guards


def list_own_guards():
    frame = sys._getframe(1)
    return _list_guards(__file__, frame.f_code, frame.f_lineno)


def set_tested_entry(state):
    if not state.get("loaded"):
        state["loaded"] = list_own_guards()


def set_other_entry(state):
    if state["secure"]:
        state["loaded"] = list_own_guards()


@pytest.mark.parametrize(("function", "guards"), [(set_tested_entry, ("state",)), (set_other_entry, ())])
def test_only_the_tested_entry_of_a_dictionary_is_a_flag(function, guards):
    state = {"secure": True}
    function(state)
    assert state["loaded"] == guards
