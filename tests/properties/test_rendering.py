"""The formatter for values."""

import datetime as dt
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Flag
from hashlib import sha512
from typing import NamedTuple
from uuid import UUID

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from killpoint.properties.rendering import render
from killpoint.properties.values.snapshots import FrozenSet

SIGNATURE = sha512(b"ballot").digest()
START = SIGNATURE[:4].hex() + "..."


@dataclass(frozen=True)
class Box:
    item: object
    note: str = field(default="unseen", repr=False)


class Row(NamedTuple):
    item: object


class Packet(msgspec.Struct, frozen=True):
    item: object


class Own(Box):
    def __repr__(self):
        return f"<own {self.item!r}>"


class Broken:
    def __repr__(self):
        raise RuntimeError


Mode = Flag("Mode", "READ WRITE")
WRAPPERS = [Box, Row, Packet, lambda item: (item,), lambda item: frozenset({item, 1})]


def wrap(value, wrappers):
    for wrapper in wrappers:
        value = wrapper(value)
    return value


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (frozenset({"b", 10, "a", 9}), "frozenset({9, 10, 'a', 'b'})"),
        ((Mode.READ | Mode.WRITE, Mode(0)), "(Mode.READ | Mode.WRITE, Mode(0))"),
        (Row(UUID(int=1)), "Row(item=00000000-0000-0000-0000-000000000001)"),
        (Packet(dt.datetime(2030, 1, 2, tzinfo=dt.UTC)), "Packet(item=2030-01-02T00:00:00+00:00)"),
        ({"price": [Decimal("1.10")]}, "{'price': [Decimal('1.10')]}"),
        (Box(b'{"amount": 7}'), """Box(item=b'{"amount": 7}')"""),
        (SIGNATURE + b"\0withdraw 700", f"{START}b'withdraw 700'"),
        ((object(), Broken()), "(<object>, <Broken>)"),
    ],
    ids=lambda value: type(value).__name__,
)
def test_ordinary_values_are_readable(value, text):
    assert render(value) == text


@settings(derandomize=True, database=None, deadline=None, max_examples=40)
@given(st.lists(st.sampled_from([*WRAPPERS, Own]), max_size=5))
def test_bytes_are_short_and_hidden_fields_are_absent_at_any_depth(wrappers):
    text = render(wrap((SIGNATURE, "vote"), wrappers))
    assert f"({START}, 'vote')" in text
    assert "unseen" not in text


@settings(derandomize=True, database=None, deadline=None, max_examples=40)
@given(
    st.one_of(st.binary(min_size=9), st.uuids(), st.dates(), st.timedeltas(), st.floats(allow_nan=False), st.sampled_from(Mode)),
    st.lists(st.sampled_from(WRAPPERS), max_size=4),
)
def test_the_full_text_is_an_expression_for_the_value(leaf, wrappers):
    value = wrap((leaf, 10**5000, "x" * 99), wrappers)
    assert eval(render(value, full=True), {**globals(), "datetime": dt}) == value


@pytest.mark.parametrize("proof", [SIGNATURE, SIGNATURE.hex(), (SIGNATURE, SIGNATURE), UUID(int=7)], ids=lambda value: type(value).__name__)
def test_the_payload_comes_before_the_signature(proof):
    class Sealed(NamedTuple):
        proof: object
        payload: object

    assert render(Sealed(proof, Row(7))).startswith("Sealed(payload=Row(item=7), proof=")


def test_a_list_may_contain_itself():
    items = []
    items += [items, items]
    assert render(items) == "[(...), (...)]"


def test_a_key_is_masked_before_it_is_shortened():
    key = sha512(b"only this test's key").digest()
    assert key[:4].hex() not in render({"private_key": key})


def test_an_empty_set_does_not_look_like_a_dict():
    assert render((FrozenSet(), set(), frozenset())) == "(set(), set(), frozenset())"
