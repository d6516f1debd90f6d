"""A read of the read-back prints its arguments like any other call."""

from types import SimpleNamespace

import pytest

from killpoint.report.text import read_back_text
from killpoint.sim.schedule import Call, Schedule


@pytest.mark.parametrize(
    ("argument", "actions", "text"),
    [
        ("k1", (), "k1"),
        (("k1", "n2"), (), "k1 n2"),
        ((("r", "k1", None),), (), "(('r', 'k1', None),)"),
        (("get", "k1"), (Call(0.0, "c1", "ask", {"command": ("put", "k1")}),), "('get', 'k1')"),
    ],
)
def test_only_separate_arguments_are_unpacked(argument, actions, text):
    read = SimpleNamespace(process="c1.2", function="ask", argument=argument)
    assert read_back_text(read, Schedule(scenario="Store", seed=0, actions=actions)) == f"c1 ask {text}"
