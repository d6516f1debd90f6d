"""A declared effect decides how an operation is classified, and its name is the fallback."""

from random import Random

import pytest

from killpoint import Scenario, any_key, operation, unique
from killpoint.explore.nemeses.keys import KeyDrawer
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.scenario.keys import is_known_write, is_read, list_readers, may_remove


def declare(name, **keywords):
    method = operation(key=any_key, **keywords)(lambda *_, **__: None)
    return type("Store", (Scenario,), {name: method}).operations()[name]


@pytest.mark.parametrize("name", ["get", "put", "delete", "shelve"])
@pytest.mark.parametrize("effect", ["read", "write", "remove"])
def test_the_declaration_beats_the_name(name, effect):
    spec = declare(name, effect=effect)
    assert (is_read(spec), is_known_write(spec), may_remove(spec)) == (effect == "read", effect == "write", effect == "remove")
    readers = list_readers({name: spec, "save": declare("save", value=unique)})
    assert readers == ([spec] if effect == "read" else [])
    assert list(spec.arguments) == ["key"]


def test_only_a_clear_name_makes_a_known_write():
    names = ["put", "createUser", "archive", "shelve", "update", "set_expiry", "get_set", "delete"]
    assert [name for name in names if is_known_write(declare(name, value=unique))] == ["put", "createUser"]
    assert not is_known_write(declare("put", ttl=[1]))


def test_a_declared_removal_gets_no_fresh_keys():
    operations = {"enrol": declare("enrol", effect="write"), "shelve": declare("shelve", effect="remove", reason=unique)}
    drawer = KeyDrawer(operations, Random(1))
    drawn = [drawer.draw(operations[name], "key", Random(0), None) for name in ("enrol", "shelve", "shelve", "enrol")]
    assert drawn == ["k1", "k1", "k1", "k2"]


def test_an_argument_named_effect_keeps_its_source_and_its_place():
    class Photos(Scenario):
        @operation(photo=[1], effect=["read", "blur"], level=[2])
        def apply(self, client, photo, effect, level): ...

    spec = Photos.operations()["apply"]
    assert (spec.effect, list(spec.arguments)) == (None, ["photo", "effect", "level"])


@pytest.mark.parametrize("effect", ["delete", ["read"], True])
def test_an_unknown_effect_is_refused(effect):
    with pytest.raises(ScenarioError, match='is "read", "write" or "remove", and not'):
        declare("shelve", effect=effect)
