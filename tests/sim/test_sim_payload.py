"""Only immutable values with a canonical encoding can be sent."""

import dataclasses
import enum
import inspect
import subprocess
import sys
import weakref
from typing import ClassVar, NamedTuple

import msgspec
import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st
from sim_worlds import STEADY, idle, open_world

from killpoint.sim.recording.immutability import is_ordinary
from killpoint.sim.recording.payload import encode, encode_recorded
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
    value: "sys.NoSuchThing"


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
BAD = [
    [],
    {},
    {1},
    bytearray(b"x"),
    (1, [2]),
    (Frozen(1, [1]),),
    Frozen(1, {"a": 1}),
    Mutable(1),
    Frozen(1, Mutable(1)),
    Point(1, []),
    MutableStruct(1),
    FrozenStruct((MutableStruct(1),)),
    OddlyAnnotated([1]),
    object(),
    lambda: None,
    iter(()),
]
FORMLESS = [2**64, -(2**63) - 1, "\ud800", 1j, Frozen(2**70), frozenset({2**64})]


@pytest.mark.parametrize("body", GOOD, ids=repr)
def test_immutable_values_can_be_sent(body):
    assert encode(body, "n1", "n2") == encode(body, "n1", "n2")


@pytest.mark.parametrize("body", BAD, ids=lambda body: type(body).__name__)
def test_mutable_values_are_rejected_with_a_message(body):
    with pytest.raises(TypeError, match=r"^the message from n1 to n2 holds something that could change after it was sent: .*; send "):
        encode(body, "n1", "n2")


@pytest.mark.parametrize("body", FORMLESS, ids=repr)
def test_values_that_msgpack_lacks_have_distinct_encodings(body):
    assert [encode(other, "n1", "n2") for other in FORMLESS].count(encode(body, "n1", "n2")) == 1


WRAPPERS = [lambda item: item, lambda item: (1, ("put", item)), lambda item: Frozen(1, (item,)), lambda item: Point(1, item)]


@pytest.mark.parametrize("wrap", WRAPPERS, ids=["flat", "nested", "dataclass", "named"])
@pytest.mark.parametrize("size", [30, 600])
def test_one_mutable_item_is_found_anywhere_in_a_large_message_that_was_sent_before(wrap, size):
    log = tuple(map(wrap, range(size)))
    encode(log, "n1", "n2")
    encode((*log, *map(wrap, GOOD)), "n1", "n2")
    for bad in (*BAD, memoryview(b"x")):
        for place in (0, size // 2, size - 1, size):
            assert not is_ordinary((*log[:place], wrap(bad), *log[place + 1 :]))


def test_a_mutable_item_does_not_pass_for_an_equal_one_that_was_sent_before():
    log = (b"x",) * 200
    encode(log, "n1", "n2")
    with pytest.raises(TypeError, match="could change"):
        encode((*log[:-1], bytearray(b"x")), "n1", "n2")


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


def test_sending_an_invalid_body_raises_in_the_sender():
    async def program(host):
        host.send("n2", ["mutable"])

    with open_world(program, idle) as world:
        world.advance(1)
        crash = next(event for event in world.event_log.history if getattr(event, "kind", "") == "crash")
        assert crash.detail["error"] == "TypeError"
        assert "from n1 to n2 holds something that could change" in crash.detail["message"]
        assert "test_sim_payload.py" in crash.detail["where"]
        assert world.network.sent == 0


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


def crash_after(answer):
    """Run an operation that returns this value.  Return the verdict and the events after the crash."""
    schedule = Schedule("Answers", seed=1, actions=(Call(0.1, "c1", "look"), Call(0.2, "c2", "look")), settings={"answer": answer})
    record = run(schedule, Answers, trace=True)
    kinds = [event.kind for event in record.trace]
    return record.failure, kinds[kinds.index("crash") :]


@pytest.mark.parametrize(
    ("answer", "words"),
    [
        (bytearray(), "operation look returned a bytearray, bytearray(b''), which could change after it was recorded: return its data"),
        ((bytearray(),), "operation look returned a tuple that holds something mutable, (bytearray(b''),), which could change"),
    ],
)
def test_an_unrecordable_result_is_reported_with_its_line(answer, words):
    failure, after = crash_after(answer)
    assert failure.name == "NoCrash"
    said, where = failure.evidence.lines
    assert f"TypeError: {words}" in said
    _, line = inspect.getsourcelines(Answers.look)
    assert where.endswith(f"test_sim_payload.py:{line} in Answers.look")
    assert after == ["crash"], "the run ends there"


def test_an_argument_that_cannot_be_recorded_is_the_scenarios_mistake():
    schedule = Schedule("Answers", seed=1, actions=(Call(0.1, "c1", "take", {"value": [1]}),))
    with pytest.raises(ScenarioError, match=r"Answers: operation take is called with a list, \[1\], which .*: draw a tuple \("):
        run(schedule, Answers)


def test_results_are_encoded_as_messages_are():
    for value in GOOD:
        assert encode_recorded(value, "it is", "") == encode(value, "n1", "n2")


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
    assert (encode(one, "a", "b") == encode(other, "a", "b")) == (bits(one) == bits(other))


@pytest.mark.medium
def test_the_form_of_a_set_does_not_depend_on_the_hash_seed():
    code = (
        "from killpoint.sim.recording.payload import encode; from killpoint.sim.recording.digest import encode_detail;"
        "words = frozenset(map(str, range(50)));"
        "print((encode((words, 1), 'a', 'b') + encode_detail({'words': words, 'set': {*words}})).hex())"
    )
    forms = {
        subprocess.run([sys.executable, "-c", code], env={"PYTHONHASHSEED": seed}, capture_output=True, text=True, check=True).stdout
        for seed in ("1", "2", "3")
    }
    assert len(forms) == 1
