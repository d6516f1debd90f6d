"""Every Raft message round-trips, and other bytes raise ValueError."""

from random import Random

import msgspec
import pytest

from killpoint.model.raft import (
    Append,
    AppendReply,
    CandidateRequest,
    Entry,
    Forgotten,
    InstallSnapshot,
    Members,
    RaftMessage,
    Request,
    SnapshotReply,
    VoteReply,
    VoteRequest,
    decode_message,
    encode_message,
)

MESSAGES = (
    Append(7, 5, 6, 4, 9),
    Append(
        7, 5, 6, 4, 9, (Entry(7), Entry(7, ("put", 1.5, None, b"\x00")), Entry(7, Request("c1", 3, "x")), Entry(7, Members(("n1", "n2"))))
    ),
    AppendReply(7, False, 5, 9, 3, 2),
    Forgotten(7, 5, 6),
    VoteRequest(7, 5, 6, True),
    CandidateRequest(7, 5, 6, False, ("n1", "n2")),
    VoteReply(7, True, True),
    InstallSnapshot(7, 5, 6, 9, 100, 50, b"part"),
    SnapshotReply(7, 5, 9, 54),
)


@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: type(message).__name__)
def test_a_message_round_trips_with_its_type(message):
    back = decode_message(encode_message(message))
    assert back == message
    assert type(back) is type(message)


def test_every_message_type_can_be_encoded():
    def below(kind):
        return {kind}.union(*(below(child) for child in kind.__subclasses__()))

    assert below(RaftMessage) - {RaftMessage} == {type(message) for message in MESSAGES}


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xc0",
        b"GET / HTTP/1.1\r\n\r\n",
        msgspec.msgpack.encode(["vote", 1, 2]),
        msgspec.msgpack.encode(["vote-reply", 1]),
        msgspec.msgpack.encode(["vote-reply", -1, True, False]),
        msgspec.msgpack.encode(["vote-reply", 2**70 % 2**64, "yes", False]),
        encode_message(VoteReply(1, True)) + b"\x00",
        b"\x91" * 100_000,
        msgspec.msgpack.encode(["append", 1, 0, 0, 0, 1, [[1, b"\x91" * 100_000]]]),
    ],
)
def test_malformed_bytes_raise_value_error(data):
    with pytest.raises(ValueError, match=f"these {len(data)} bytes are not a Raft message"):
        decode_message(data)


@pytest.mark.medium
def test_damaged_messages_decode_or_raise_value_error():
    rng = Random(5)
    whole = [encode_message(message) for message in MESSAGES]
    decoded = refused = 0
    for _ in range(20_000):
        data = bytearray(rng.choice(whole))
        for _ in range(rng.randrange(1, 4)):
            data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            message = decode_message(bytes(data[: rng.randrange(len(data) + 1)] if rng.random() < 0.2 else data))
        except ValueError:
            refused += 1
        else:
            decoded += 1
            assert isinstance(message, RaftMessage)
            assert isinstance(hash(message), int)
    assert min(decoded, refused) > 1_000


class Put(msgspec.Struct, frozen=True, tag=True):
    key: str


def test_commands_that_are_structs_bring_their_own_decoder():
    message = Append(1, 0, 0, 0, 1, (Entry(1, Put("a")),))
    assert decode_message(encode_message(message), msgspec.msgpack.Decoder(Put).decode) == message
