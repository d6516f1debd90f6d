"""Encoding of Raft messages for real networks.

Each message is encoded separately, with its kind but no version.  All members must therefore run releases that agree on the messages.
Stored data (logs and snapshots) is versioned.
"""

from typing import Annotated

import msgspec

from .entries import Decode, Encode, ReadEntry, StoredEntry, decode_value, encode_value, load_entry, store_entry
from .messages import (
    Append,
    AppendReply,
    CandidateRequest,
    Forgotten,
    InstallSnapshot,
    RaftMessage,
    SnapshotReply,
    VoteReply,
    VoteRequest,
)

__all__ = ["decode_message", "encode_message"]

type _Count = Annotated[int, msgspec.Meta(ge=0)]


class _Wire(msgspec.Struct, frozen=True, array_like=True, tag_field="kind"):
    """Base of the wire structs: a kind tag, then the message's fields in order.  Only log entries are converted."""

    term: _Count


class _Append(_Wire, frozen=True, array_like=True, tag="append"):
    previous: _Count
    previous_term: _Count
    commit: _Count
    round: _Count
    entries: tuple[ReadEntry, ...]


class _Encoded(_Wire, frozen=True, array_like=True, tag="append"):
    previous: int
    previous_term: int
    commit: int
    round: int
    entries: tuple[StoredEntry, ...]


class _AppendReply(_Wire, frozen=True, array_like=True, tag="append-reply"):
    accepted: bool
    index: _Count
    round: _Count
    hint: _Count
    hint_term: _Count


class _Forgotten(_Wire, frozen=True, array_like=True, tag="forgotten"):
    index: _Count
    entry_term: _Count


class _VoteRequest(_Wire, frozen=True, array_like=True, tag="vote-request"):
    last: _Count
    last_term: _Count
    pre: bool


class _CandidateRequest(_Wire, frozen=True, array_like=True, tag="candidate-request"):
    last: _Count
    last_term: _Count
    pre: bool
    members: tuple[str, ...]


class _VoteReply(_Wire, frozen=True, array_like=True, tag="vote-reply"):
    granted: bool
    pre: bool


class _InstallSnapshot(_Wire, frozen=True, array_like=True, tag="install-snapshot"):
    index: _Count
    last_term: _Count
    round: _Count
    size: _Count
    offset: _Count
    data: bytes


class _SnapshotReply(_Wire, frozen=True, array_like=True, tag="snapshot-reply"):
    index: _Count
    round: _Count
    received: _Count


type _AnyWire = _Append | _AppendReply | _Forgotten | _VoteRequest | _CandidateRequest | _VoteReply | _InstallSnapshot | _SnapshotReply
_WIRES: dict[type[RaftMessage], type[_Wire]] = {
    AppendReply: _AppendReply,
    Forgotten: _Forgotten,
    VoteRequest: _VoteRequest,
    CandidateRequest: _CandidateRequest,
    VoteReply: _VoteReply,
    InstallSnapshot: _InstallSnapshot,
    SnapshotReply: _SnapshotReply,
}
_MESSAGES = {wire: message for message, wire in _WIRES.items()}

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_AnyWire).decode


def encode_message(message: RaftMessage, encode: Encode = encode_value) -> bytes:
    """Encode a message.  If commands are structs, pass the same `encode` as to `RaftStorage`.

    Raises:
        TypeError: A command cannot be encoded.
    """
    if isinstance(message, Append):
        entries = tuple(store_entry(entry, encode) for entry in message.entries)
        head = message.term, message.previous, message.previous_term, message.commit, message.round
        return _encode(_Encoded(*head, entries))
    return _encode(_WIRES[type(message)](*msgspec.structs.astuple(message)))


def decode_message(data: bytes, decode: Decode = decode_value) -> RaftMessage:
    """Decode a message that `encode_message` produced.

    Raises:
        ValueError: `data` is not a Raft message.
    """
    try:
        wire = _decode(data)
        if isinstance(wire, _Append):
            head = wire.term, wire.previous, wire.previous_term, wire.commit, wire.round
            return Append(*head, tuple(load_entry(entry, decode) for entry in wire.entries))
    except (ValueError, RecursionError) as error:
        raise ValueError(f"these {len(data)} bytes are not a Raft message: {error}") from error
    return _MESSAGES[type(wire)](*msgspec.structs.astuple(wire))
