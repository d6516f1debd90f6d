"""The `Apply` request accepts exactly the values that the public messages can hold."""

import json
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from killpoint.model.statehouse import messages as m
from killpoint.model.statehouse.apply import Change, decode_apply, encode_apply, encode_text
from killpoint.model.statehouse.records import decode_value
from killpoint.model.statehouse.values import MOST

jsons = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=8), inner, max_size=3),
    max_leaves=8,
)


def in_a_message(value: Any) -> dict[str, Any] | None:
    """Return a value after a round trip through a public message, or None if no message can hold it."""
    try:
        return m.decode(m.WriteRequest, m.encode(m.WriteRequest(value=value))).value
    except m.MalformedError:
        return None


@pytest.mark.smoke
@pytest.mark.slow
@settings(max_examples=200, deadline=None, derandomize=True, database=None)
@given(st.dictionaries(st.text(max_size=8), jsons, max_size=3))
def test_accepted_values_match_those_of_public_messages(value: dict[str, Any]) -> None:
    try:
        text = encode_text(value)
    except m.MalformedError:
        assert in_a_message(value) is None
    else:
        assert decode_value(text) == in_a_message(value)
        assert decode_apply(encode_apply("t", [("n", "a", "k", text)])) == ("t", [("n", "a", "k", text)])


REFUSED = {
    "a set": ({"x": {1}}, "not JSON"),
    "bytes": ({"x": b"1"}, "not JSON"),
    "not a number": ({"x": float("nan")}, "not a finite number"),
    "a number that would change": ({"x": [2**53 + 1]}, "give it as text"),
    "a key that is no text": ({1: 2}, "not a string"),
    "half a character": ({"x": "\ud800"}, "not a string"),
    "a list instead of an object": ([1], "pass a dictionary"),
    "lists in lists": ({"x": json.loads("[" * 60 + "]" * 60)}, "nested too deeply"),
    "too many values": ({"x": [0] * (MOST + 1)}, f"more than {MOST} values"),
}


@pytest.mark.parametrize("what", REFUSED)
def test_an_unrepresentable_value_is_rejected_with_a_reason(what: str) -> None:
    value, said = REFUSED[what]
    with pytest.raises(m.MalformedError, match=said):
        encode_text(value)  # type: ignore[arg-type]


TEXTS = {
    "no object": (b"[1]", "Expected `object`"),
    "no JSON": (b'{"x":', "truncated"),
    "a number that would change": (b'{"x":9007199254740993}', "give it as text"),
    "a number beyond all doubles": (b'{"x":1e999}', "out of range"),
    "lists in lists": (b'{"x":' + b"[" * 60 + b"]" * 60 + b"}", "nested too deeply"),
    "lists in lists without end": (b'{"x":' + b"[" * 100_000, "recursion|Stack overflow"),
    "too many values": (b'{"x":[' + b"0," * MOST + b"0]}", f"more than {MOST} values"),
}


@pytest.mark.parametrize("what", TEXTS)
def test_the_daemon_validates_values_too(what: str) -> None:
    text, said = TEXTS[what]
    with pytest.raises(m.MalformedError, match=said):
        decode_apply(encode_apply("t", [("n", "a", "k", text)]))


def test_each_bit_of_a_request_flipped_and_each_length_of_it_is_read_or_refused() -> None:
    changes: list[Change] = [("n", "a", "k", b'{"x":[1.5,"\xc3\xa9"]}'), ("", "a", "l", None)]
    data = encode_apply("txn", changes)
    assert decode_apply(data) == ("txn", changes)
    for length in range(len(data)):
        with pytest.raises(m.MalformedError):
            decode_apply(data[:length])
    for bit in range(len(data) * 8):
        flipped = bytearray(data)
        flipped[bit // 8] ^= 1 << bit % 8
        with suppress(m.MalformedError):
            assert decode_apply(bytes(flipped)) != ("txn", changes)
    with pytest.raises(m.MalformedError, match="no id"):
        decode_apply(encode_apply("", changes))
