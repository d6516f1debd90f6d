"""A result is its recorded tuple, also answers as the list or the dict that the operation returned, and is a value like any other."""

import pickle

import pytest

from killpoint import Call, Cluster, Load, Scenario, operation
from killpoint.properties.values import from_json, is_value, to_json
from killpoint.sim.recording.result_views import make_view


class Depot(Scenario):
    hosts = {"depot": lambda _host: None}  # noqa: RUF012

    @operation()
    async def shelves(self, _client):
        return {0: [5, 6, 7], 1: {"bolts": 2}}

    @operation(value=[0])
    async def describe(self, _client, value):
        return repr([type(value).__name__, *(type(item).__name__ for item in value)])


@pytest.fixture
def cluster():
    with Cluster(Depot) as opened:
        yield opened


def test_a_part_of_a_list_equals_both_a_list_and_a_tuple(cluster):
    row = cluster.call("shelves").get(0)
    for found, expected in [(row[1:], [6, 7]), (row[::-1], [7, 6, 5]), (row + [8], [5, 6, 7, 8]), (row[:1] * 2, [5, 5])]:  # noqa: RUF005
        assert found == expected
        assert found == tuple(expected)
        assert found != [*expected, 0]
        assert hash(found) == hash(tuple(expected))


@pytest.mark.parametrize("kind", [Call, Load])
def test_an_action_gets_plain_tuples_and_can_be_saved(cluster, kind, tmp_path):
    shelves = cluster.call("shelves")
    cluster.apply(kind(cluster.now, "c2", "describe", {"value": (shelves, shelves.get(0), *dict(shelves))}))
    cluster.advance(1.0)
    assert cluster.history.operations[-1].result == repr(["tuple", "tuple", "tuple", "int", "int"])
    assert "bolts" in cluster.save(tmp_path / "run.json").read_text()


def test_a_result_is_stored_as_its_tuple(cluster):
    shelves = cluster.call("shelves")
    assert is_value(shelves)
    assert from_json(to_json(shelves)) == ((0, (5, 6, 7)), (1, (("bolts", 2),)))
    assert pickle.loads(pickle.dumps(shelves)) == {0: [5, 6, 7], 1: {"bolts": 2}}


def test_a_lookup_does_not_compare_the_other_keys():
    compared = []

    class Key(str):
        __slots__ = ()
        __hash__ = str.__hash__

        def __eq__(self, other):
            compared.append(self)
            return super().__eq__(other)

    original = {Key(number): number for number in range(200)}
    view = make_view(original, tuple(original.items()))
    assert dict(view) == original
    assert "199" in view
    assert "200" not in view
    assert len(compared) < 200
