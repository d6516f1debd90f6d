"""A message has canonical bytes, and only an immutable one is shared."""

import dataclasses
import enum
import inspect
import subprocess
import sys
import weakref
from contextlib import suppress
from types import MappingProxyType
from typing import ClassVar, NamedTuple

import msgspec
import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st
from sim_worlds import STEADY, idle, open_world

from killpoint.sim.recording.immutability import is_ordinary
from killpoint.sim.recording.payload import UnfitValueError, capture, capture_result, encode_immutable
from killpoint.sim.scenario import Scenario, ScenarioError, operation
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run


class Colour(enum.Enum):
    RED = "red"


class Level(enum.IntEnum):
    LOW = 1


@dataclasses.dataclass(frozen=True)
class Frozen:
    number: int
    anything: object = None


@dataclasses.dataclass
class Mutable:
    number: int


class Point(NamedTuple):
    x: int
    y: object


class FrozenStruct(msgspec.Struct, frozen=True):
    items: tuple[object, ...]


class MutableStruct(msgspec.Struct):
    number: int


@dataclasses.dataclass(frozen=True)
class OddlyAnnotated:
    value: sys.NoSuchThing


GOOD = [
    None,
    True,
    0,
    -(2**63),
    2**64 - 1,
    1.5,
    "text",
    b"bytes",
    (),
    (1, ("nested", (b"x",))),
    frozenset({1, 2}),
    Colour.RED,
    Level.LOW,
    Frozen(1),
    Frozen(1, (1, Frozen(2))),
    Point(1, 2),
    FrozenStruct((1, 2)),
    OddlyAnnotated(1),
]


@dataclasses.dataclass(frozen=True)
class Indexed:
    number: int

    def __post_init__(self):
        object.__setattr__(self, "index", [self.number])


MUTABLE = [Indexed(1), [], {}, {1}, bytearray(b"x"), (1, [2]), (Frozen(1, [1]),), Frozen([1]), Mutable(1), Point(1, []), MutableStruct(1)]
UNFIT = [object(), lambda: None, iter(()), {"a": [memoryview(b"")]}, Frozen(1, Mutable(print))]
FORMLESS = [2**64, -(2**63) - 1, "\ud800", 1j, Frozen(2**70), frozenset({2**64})]


def encode(body):
    return encode_immutable(body) or capture(body)[1]


@pytest.mark.parametrize("body", GOOD, ids=repr)
def test_an_immutable_value_is_its_own_snapshot(body):
    snapshot, code = capture(body)
    assert snapshot is body
    assert code == encode_immutable(body)


@pytest.mark.parametrize("body", MUTABLE, ids=repr)
def test_a_mutable_value_is_never_shared(body):
    assert encode_immutable(body) is None


@pytest.mark.parametrize("body", FORMLESS, ids=repr)
def test_values_that_msgpack_lacks_have_distinct_encodings(body):
    assert [encode(other) for other in FORMLESS].count(encode(body)) == 1


WRAPPERS = [lambda item: item, lambda item: (1, ("put", item)), lambda item: Frozen(1, (item,)), lambda item: Point(1, item)]


@pytest.mark.parametrize("wrap", WRAPPERS, ids=["flat", "nested", "dataclass", "named"])
@pytest.mark.parametrize("size", [30, 600])
def test_one_mutable_item_is_found_anywhere_in_a_large_message_that_was_sent_before(wrap, size):
    log = tuple(map(wrap, range(size)))
    encode(log)
    encode((*log, *map(wrap, GOOD)))
    for bad in (*MUTABLE, *UNFIT):
        for place in (0, size // 2, size - 1, size):
            assert not is_ordinary((*log[:place], wrap(bad), *log[place + 1 :]))


def test_a_mutable_item_does_not_pass_for_an_equal_one_that_was_sent_before():
    log = (b"x",) * 200
    encode(log)
    assert encode_immutable((*log[:-1], bytearray(b"x"))) is None


def test_a_frozen_object_in_a_resent_message_is_checked_again():
    log = tuple(map(Frozen, range(200)))
    assert is_ordinary(log)
    object.__setattr__(log[100], "anything", [])
    assert not is_ordinary(log)


@pytest.mark.parametrize("create", [Frozen, lambda number: frozenset({number})], ids=["dataclass", "frozenset"])
def test_the_check_keeps_no_object_alive_that_a_program_can_watch(create):
    log = tuple(map(create, range(200)))
    reference = weakref.ref(log[0])
    assert is_ordinary(log)
    del log
    assert reference() is None


def test_a_large_message_that_contains_itself_does_not_exhaust_memory():
    parent = Frozen(0)
    object.__setattr__(parent, "anything", (parent,) * 100)
    with pytest.raises(RecursionError):
        is_ordinary(parent)


@pytest.mark.parametrize("body", UNFIT, ids=range(len(UNFIT)))
@pytest.mark.parametrize("act", [lambda host, body: host.send("n2", body), lambda host, body: host.observe(state=body)])
def test_an_object_that_is_not_a_value_is_an_error_of_the_test_even_if_the_host_catches_everything(act, body):
    async def program(host):
        with suppress(Exception):
            act(host, body)

    words = (
        r"n1 (sends n2 the message|observes) .* \(.*test_sim_payload.py:\d+ in <lambda>\), but an object of type \w+ is not a value: use"
    )
    with pytest.raises(UnfitValueError, match=words), open_world(program, idle) as world:
        world.advance(1)


class Answers(Scenario):
    """Has one operation, which returns a value that the test chooses."""

    hosts: ClassVar = {"n1": idle}
    settings: ClassVar = {"answer": (None,)}

    @operation()
    async def look(self, client):
        return client.settings["answer"]

    @operation(value=())
    async def take(self, client, value):
        """Takes anything."""


def test_a_result_that_is_not_a_value_is_reported_with_its_line():
    schedule = Schedule("Answers", seed=1, actions=(Call(0.1, "c1", "look"),), settings={"answer": [object()]})
    _, line = inspect.getsourcelines(Answers.look)
    with pytest.raises(
        UnfitValueError, match=rf"operation look returns \[<object>\] \(.*test_sim_payload.py:{line} in Answers.look\), but"
    ):
        run(schedule, Answers)


def test_an_argument_that_is_not_a_value_is_the_scenarios_mistake():
    schedule = Schedule("Answers", seed=1, actions=(Call(0.1, "c1", "take", {"value": [object()]}),))
    with pytest.raises(ScenarioError, match=r"Answers: operation take is called with \[<object>\] .* is not a value: use"):
        run(schedule, Answers)


def test_only_a_result_may_hold_another_mapping():
    schedule = Schedule("Answers", seed=1, actions=(Call(0.1, "c1", "take", {"value": MappingProxyType({"a": 1})}),))
    with pytest.raises(ScenarioError, match="an object of type mappingproxy is not a value"):
        run(schedule, Answers)


def test_results_are_encoded_as_messages_are():
    for value in GOOD:
        assert capture_result(value)[1] == encode(value)


def test_the_received_body_equals_the_sent_body():
    body = (Frozen(1, (Colour.RED, b"x")), frozenset({1, 2}))

    async def program(host):
        host.send("n2", body)
        await trio.sleep_forever()

    got = []

    async def receives(host):
        got.append((await host.receive()).body)

    with open_world(program, receives) as world:
        world.advance(1)
    assert got == [body]


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats(allow_nan=False) | st.text() | st.binary(),
    lambda inner: st.lists(inner, max_size=3).map(tuple),
    max_leaves=10,
)


def bits(value):
    """Return a form of the value in which 1, 1.0 and True differ, as do 0.0 and -0.0."""
    if isinstance(value, tuple):
        return tuple(map(bits, value))
    return (type(value).__name__, repr(value) if isinstance(value, float) else value)


@pytest.mark.medium
@settings(STEADY)
@given(VALUES, VALUES)
def test_different_values_have_different_forms(one, other):
    assert (encode(one) == encode(other)) == (bits(one) == bits(other))


@pytest.mark.medium
def test_the_form_of_a_set_does_not_depend_on_the_hash_seed():
    code = (
        "from killpoint.sim.recording.payload import capture; from killpoint.sim.recording.digest import encode_detail;"
        "words = frozenset(map(str, range(50)));"
        "mixed = {'sets': {frozenset(word) for word in words}, 'keys': dict.fromkeys(words)};"
        "print((capture((words, 1))[1] + capture(mixed)[1] + encode_detail({'words': words, 'set': {*words}})).hex())"
    )
    forms = {
        subprocess.run([sys.executable, "-c", code], env={"PYTHONHASHSEED": seed}, capture_output=True, text=True, check=True).stdout
        for seed in ("1", "2", "3")
    }
    assert len(forms) == 1
