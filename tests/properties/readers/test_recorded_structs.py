"""A recorded struct keeps its class and its fields, also in a saved history."""

import enum
from datetime import date
from uuid import UUID

import msgspec
import pytest

from killpoint import Recorder, check
from killpoint.properties.specification import Refusal, Specification


def record(*calls, **options):
    log = Recorder(**options)
    for function, argument, result in calls:
        with log.call("c1", function, argument) as attempt:
            attempt.result = result
    return log


@pytest.mark.parametrize("keep_types", [False, True])
@pytest.mark.parametrize("frozen", [False, True])
@pytest.mark.parametrize("content", [3, [3, {"a": 1}]], ids=["value", "mutable"])
def test_structs_of_two_classes_differ(tmp_path, content, frozen, keep_types):
    opened, closed = (msgspec.defstruct(name, ["door"], frozen=frozen) for name in ("Opened", "Closed"))
    for kind, expected in ((opened, "valid"), (closed, "invalid")):
        log = record(("write", [opened(content)], None), ("read", None, [kind(content)]), keep_types=keep_types)
        log.save(tmp_path / "history.jsonl")
        assert check(log.history(), "register").status == check(tmp_path / "history.jsonl", "register").status == expected


def test_a_later_change_does_not_reach_the_history():
    basket = msgspec.defstruct("Basket", ["items"])([1])
    log = record(("write", basket, None))
    basket.items.append(2)
    assert log.history().operations[0].argument.items == (1,)


@pytest.mark.parametrize(("read", "expected"), [(2, "valid"), (1, "invalid")])
def test_a_struct_serves_where_a_model_needs_several_parts(read, expected):
    pair, step = msgspec.defstruct("Pair", ["first", "second"]), msgspec.defstruct("Step", ["function", "key", "value"])
    store = record(("put", pair("k", 1), None), ("put", pair("k", 2), None), ("get", "k", read))
    assert check(store.history(), "kv").status == expected
    register = record(("write", 1, None), ("cas", pair(1, 2), True), ("read", None, read))
    assert check(register.history(), "cas-register").status == expected
    append = [step("append", "k", 2)]
    lists = record(("txn", append, append), ("txn", [step("r", "k", None)], [step("r", "k", [read])]))
    assert check(lists.history(), "list-append").status == expected


class Positional(Specification):
    initial = None

    def step(self, state, call):
        if call.function == "put":
            _key, value = call.argument
            return value
        return state if call.result == state else Refusal("another value")


@pytest.mark.parametrize("frozen", [False, True])
def test_a_specification_may_unpack_a_struct_whose_class_still_counts(frozen):
    put = msgspec.defstruct("Put", ["key", "value"], frozen=frozen)
    opened, closed = (msgspec.defstruct(name, ["door"], frozen=frozen) for name in ("Opened", "Closed"))
    for read, expected in ((opened(3), "valid"), ((3,), "valid"), (opened(4), "invalid"), (closed(3), "invalid")):
        verdict = check(record(("put", put("k", opened(3)), None), ("get", None, read)), Positional())
        assert verdict.status == expected, str(verdict)


class Colour(enum.Enum):
    RED = "red"


@pytest.mark.parametrize("options", [{}, {"frozen": True}, {"eq": False}], ids=str)
@pytest.mark.parametrize(
    ("written", "read"),
    [(Colour.RED, "red"), (UUID(int=5), str(UUID(int=5))), ({"day": date(2020, 1, 2)}, {"day": "2020-01-02"}), (frozenset({1}), [1])],
)
def test_without_types_the_fields_of_a_struct_are_converted_and_compared_by_value(tmp_path, options, written, read):
    box = msgspec.defstruct("Box", ["content"], **options)
    for content, expected in ((read, "valid"), ("other", "invalid")):
        log = record(("write", box(box(written)), None), ("read", None, box(box(content))), keep_types=False)
        log.save(tmp_path / "history.jsonl")
        assert check(log.history(), "register").status == check(tmp_path / "history.jsonl", "register").status == expected


@pytest.mark.parametrize("frozen", [False, True])
def test_the_fields_of_a_struct_keep_their_types(frozen):
    box = msgspec.defstruct("Box", ["content"], frozen=frozen)
    assert record(("write", box(Colour.RED), None)).history().operations[0].argument.content is Colour.RED


class Validated(msgspec.Struct, frozen=True):
    day: date

    def __post_init__(self):
        assert self.day.year >= 2000


class Monthly(msgspec.Struct, frozen=True):
    day: date

    def __eq__(self, other):
        return isinstance(other, Monthly) and self.day.month == other.day.month

    def __hash__(self):
        return self.day.month


@pytest.mark.parametrize("kind", [Validated, Monthly])
@pytest.mark.parametrize(("month", "expected"), [(1, "valid"), (2, "invalid")])
def test_the_methods_of_a_frozen_struct_get_the_types_of_its_fields(tmp_path, kind, month, expected):
    log = record(("write", kind(date(2020, 1, 2)), None), ("read", None, kind(date(2020, month, 2))))
    log.save(tmp_path / "history.jsonl")
    assert check(log.history(), "register").status == check(tmp_path / "history.jsonl", "register").status == expected
