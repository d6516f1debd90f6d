"""Frames and values round-trip between processes, and malformed data raises `WireError`."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from killpoint.model.civictrust.command.requests import Dialect
from killpoint.model.raft import Append, Entry, Request
from killpoint.real.service.wire import MAX_DEPTH, Frames, WireError, decode, encode, frame

scalars = st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats(allow_nan=False) | st.text() | st.binary()
values = st.recursive(scalars, lambda inner: st.lists(inner, max_size=4).map(tuple), max_leaves=20)
seeded = settings(derandomize=True, max_examples=200, deadline=None)


@pytest.mark.slow
@seeded
@given(values)
def test_a_value_round_trips(value):
    found = decode(encode(value))
    assert (found, type(found)) == (value, type(value))


@pytest.mark.medium
@seeded
@given(st.binary())
def test_arbitrary_bytes_decode_or_raise_a_wire_error(data):
    for dialect in (None, Dialect()):
        try:
            decode(data, dialect)
        except WireError:
            continue


def test_members_send_structs_and_clients_cannot():
    message = Append(3, 7, 2, 7, 1, (Entry(3, Request("client", 0, ("issue", "r", b"x"))), Entry(3)))
    data = encode(message, Dialect())
    assert decode(data, Dialect()) == message
    with pytest.raises(WireError, match="not a value"):
        decode(data)


def test_a_value_that_is_nested_too_deeply_is_refused_in_either_form():
    deep: object = ()
    for _ in range(MAX_DEPTH + 1):
        deep = (deep,)
    with pytest.raises(WireError, match="nested more than"):
        decode(encode(deep))
    with pytest.raises(WireError, match="not a value"):
        decode(b"\x91" * 100_000 + b"\xc0")


@pytest.mark.medium
@seeded
@given(st.lists(st.binary(max_size=50)), st.integers(1, 20))
def test_frames_are_the_same_however_the_network_cuts_them(bodies, size):
    stream = b"".join(map(frame, bodies))
    frames, found = Frames(50), []
    for start in range(0, len(stream), size):
        frames.feed(stream[start : start + size])
        found += frames
    assert found == bodies


def test_a_frame_that_is_too_long_is_refused_by_its_first_four_bytes():
    frames = Frames(50)
    frames.feed(frame(bytes(51))[:4])
    with pytest.raises(WireError, match="51 bytes was announced, but only 50"):
        frames.pop_frame()
