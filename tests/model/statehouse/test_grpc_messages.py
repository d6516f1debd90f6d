"""Compare the messages with the protobuf library, using the public project's descriptors."""

import json
from typing import Any

import pytest

pytest.importorskip("statehouse.exceptions")  # without the client, `statehouse` may name this folder

from google.protobuf.json_format import MessageToDict
from google.protobuf.message import DecodeError
from google.protobuf.struct_pb2 import Struct
from hypothesis import given, settings
from hypothesis import strategies as st
from statehouse._generated.statehouse.v1 import statehouse_pb2 as public

from killpoint.model.statehouse import messages as m

quick = settings(max_examples=150, deadline=None, derandomize=True, database=None)

texts = st.text(max_size=8)
numbers = st.integers(0, 2**64 - 1)
jsons = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53), 2**53) | st.floats(allow_nan=False, allow_infinity=False) | texts,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(texts, inner, max_size=3),
    max_leaves=8,
)
objects = st.dictionaries(texts, jsons, max_size=3)


def struct(value: dict[str, Any]) -> Struct:
    made = Struct()
    made.update(value)
    return made


@pytest.mark.smoke
@pytest.mark.slow
@quick
@given(texts, texts, texts, texts, objects)
def test_a_write_request_matches_the_library(txn: str, namespace: str, agent: str, key: str, value: dict[str, Any]) -> None:
    theirs = public.WriteRequest(txn_id=txn, namespace=namespace, agent_id=agent, key=key, value=struct(value))
    ours = m.WriteRequest(txn, namespace, agent, key, value)
    assert m.decode(m.WriteRequest, theirs.SerializeToString()) == ours
    assert public.WriteRequest.FromString(m.encode(ours)) == theirs


@pytest.mark.medium
@quick
@given(texts, numbers, st.lists(st.tuples(texts, st.none() | objects, numbers), max_size=3))
def test_a_replay_event_matches_the_library(txn: str, commit_ts: int, rows: list[tuple[str, dict[str, Any] | None, int]]) -> None:
    operations = [
        public.Operation(key=key, version=version, **({} if value is None else {"value": struct(value)})) for key, value, version in rows
    ]
    theirs = public.ReplayEvent(txn_id=txn, commit_ts=commit_ts, operations=operations)
    ours = m.ReplayEvent(txn, commit_ts, [m.Operation(*row) for row in rows])
    assert m.decode(m.ReplayEvent, theirs.SerializeToString()) == ours
    assert public.ReplayEvent.FromString(m.encode(ours)) == theirs


PAIRS = [
    (m.HealthResponse, public.HealthResponse),
    (m.VersionResponse, public.VersionResponse),
    (m.BeginRequest, public.BeginTransactionRequest),
    (m.BeginResponse, public.BeginTransactionResponse),
    (m.WriteRequest, public.WriteRequest),
    (m.DeleteRequest, public.DeleteRequest),
    (m.CommitRequest, public.CommitRequest),
    (m.CommitResponse, public.CommitResponse),
    (m.AbortRequest, public.AbortRequest),
    (m.ReadRequest, public.GetStateAtVersionRequest),
    (m.StateResponse, public.GetStateResponse),
    (m.StateResponse, public.GetStateAtVersionResponse),
    (m.KeysResponse, public.ListKeysResponse),
    (m.ScanRequest, public.ScanPrefixRequest),
    (m.Entry, public.StateEntry),
    (m.ScanResponse, public.ScanPrefixResponse),
    (m.ReplayRequest, public.ReplayRequest),
    (m.Operation, public.Operation),
    (m.ReplayEvent, public.ReplayEvent),
]


@pytest.mark.parametrize(("ours", "theirs"), PAIRS, ids=lambda kind: kind.__name__)
def test_fields_have_the_names_and_numbers_of_the_public_project(ours: Any, theirs: Any) -> None:
    assert list(ours.__dataclass_fields__) == [field.name for field in sorted(theirs.DESCRIPTOR.fields, key=lambda field: field.number)]
    assert [field.number for field in theirs.DESCRIPTOR.fields] == list(range(1, len(theirs.DESCRIPTOR.fields) + 1))


@quick
@given(st.binary(max_size=40), st.sampled_from([pair for pair in PAIRS if pair[0] is not m.Entry]))
def test_bytes_that_the_library_refuses_are_refused_and_no_others(data: bytes, pair: tuple[Any, Any]) -> None:
    compare(data, *pair)


def compare(data: bytes, ours: Any, theirs: Any) -> None:
    try:
        told = theirs.FromString(data)
    except DecodeError:
        with pytest.raises(m.MalformedError):
            m.decode(ours, data)
        return
    try:
        found = m.decode(ours, data)
    except m.MalformedError as error:
        assert "not a finite number" in str(error)  # noqa: PT017  # the library accepts these until they are used
        return
    expected = MessageToDict(told, preserving_proto_field_name=True)
    for name, value in expected.items():
        if isinstance(value, (str, bool)) and not isinstance(getattr(found, name), int):
            assert getattr(found, name) == value


SMALL = m.encode(m.WriteRequest("t", "n", "a", "k", {"x": [1.5, None, True, {"y": "é"}]}))


def test_each_bit_of_a_small_message_flipped_and_each_length_of_it_is_read_as_the_library_does() -> None:
    for length in range(len(SMALL)):
        compare(SMALL[:length], m.WriteRequest, public.WriteRequest)
    for bit in range(len(SMALL) * 8):
        flipped = bytearray(SMALL)
        flipped[bit // 8] ^= 1 << bit % 8
        compare(bytes(flipped), m.WriteRequest, public.WriteRequest)


def test_unknown_fields_are_skipped_in_every_wire_type() -> None:
    unknown = b"\xf8\x01\x05" + b"\xf9\x01" + b"8bytes.." + b"\xfa\x01\x02ab" + b"\xfb\x01\x08\x01\xfc\x01" + b"\xfd\x014byt"
    assert m.decode(m.CommitRequest, unknown + b"\x0a\x01t" + unknown) == m.CommitRequest("t")
    assert public.CommitRequest.FromString(unknown + b"\x0a\x01t").txn_id == "t"


BAD_VALUES = {
    "a set": ({"x": {1}}, "not JSON"),
    "not a number": ({"x": float("nan")}, "not a finite number"),
    "a number beyond all doubles": ({"x": 10**400}, "not a finite number"),
    "a number that would change": ({"x": 2**53 + 1}, "give it as text"),
    "a key that is no text": ({1: 2}, "not a string"),
    "half a character": ({"x": "\ud800"}, "not a string"),
    "a list instead of an object": ([1], "pass a dictionary"),
    "lists in lists": ({"x": json.loads("[" * 60 + "]" * 60)}, "nested too deeply"),
}


@pytest.mark.parametrize("what", BAD_VALUES)
def test_a_value_that_no_message_can_hold_is_refused_with_a_sentence(what: str) -> None:
    value, said = BAD_VALUES[what]
    with pytest.raises(m.MalformedError, match=said):
        m.encode(m.WriteRequest("t", "n", "a", "k", value))  # type: ignore[arg-type]


def test_a_message_field_that_occurs_twice_is_merged() -> None:
    data = m.encode(m.WriteRequest(key="k", value={"a": 1, "b": 1})) + m.encode(m.WriteRequest(value={"b": 2}))
    assert m.decode(m.WriteRequest, data) == m.WriteRequest(key="k", value={"a": 1, "b": 2})


@quick
@given(st.lists(st.integers(0, 200), max_size=8), st.integers(250, 600))
def test_the_parts_of_an_event_fit_the_limit_and_add_up(sizes: list[int], limit: int) -> None:
    event = m.ReplayEvent("t", 7, [m.Operation(str(number), {"v": "x" * size}, 1) for number, size in enumerate(sizes)])
    encoded = list(m.encode_event_parts(event, limit))
    parts, continued = zip(*map(m.decode_event_part, encoded), strict=True)
    assert max(map(len, encoded)) <= limit
    assert (len(encoded) == 1) == (len(m.encode(event)) <= limit)
    assert continued == (*[True] * (len(parts) - 1), False)
    assert {(part.txn_id, part.commit_ts) for part in parts} == {("t", 7)}
    assert [operation for part in parts for operation in part.operations] == event.operations
