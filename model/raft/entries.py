"""Encoding of log entries for the disk and for real networks.

Commands are encoded separately, so that a state machine whose commands are structs can supply its own encoder and decoder.
"""

from collections.abc import Callable

import msgspec

from ...properties.history import Value
from .membership import Members
from .messages import Entry
from .sessions import Request

__all__ = ["Decode", "Encode", "ReadEntry", "StoredEntry", "decode_value", "encode_value", "load_entry", "store_entry"]

type Encode = Callable[[Value], bytes]
type Decode = Callable[[bytes], Value]

encode_value: Encode = msgspec.msgpack.Encoder().encode
"""The default command encoder.  Commands that are structs also need a `decode` that knows their types."""


def decode_value(data: bytes) -> Value:
    """Decode a command of plain values.  Arrays become tuples.

    Raises:
        msgspec.DecodeError: `data` does not encode a plain value.
    """
    return _freeze_value(msgspec.msgpack.decode(data))


_PLAIN = frozenset({type(None), bool, int, float, str, bytes})


def _freeze_value(value: Value) -> Value:
    if type(value) is list:
        return tuple([item if type(item) in _PLAIN else _freeze_value(item) for item in value])
    if type(value) in _PLAIN:
        return value
    raise msgspec.DecodeError(f"{type(value).__name__} is not a plain value; give the storage a decode function for it")


class StoredEntry(msgspec.Struct, frozen=True, array_like=True):
    """An entry with an encoded command.  `command` is None for the no-op.  `client` is set if the command came in a `Request`."""

    term: int
    command: bytes | None = None
    client: str | None = None
    number: int = 0


class ReadEntry(StoredEntry, frozen=True, array_like=True):
    """A `StoredEntry` plus `members`, which only membership changes set.  All entries are decoded as this type."""

    members: tuple[str, ...] | None = None


def store_entry(entry: Entry, encode: Encode) -> StoredEntry:
    """Convert an entry to its stored form."""
    command = entry.command
    if command is None:
        return StoredEntry(entry.term)
    if isinstance(command, Request):
        return StoredEntry(entry.term, encode(command.command), command.client, command.number)
    if isinstance(command, Members):
        return ReadEntry(entry.term, members=command.names)
    return StoredEntry(entry.term, encode(command))


def load_entry(stored: ReadEntry, decode: Decode) -> Entry:
    """Convert a stored entry back to an `Entry`."""
    if stored.members is not None:
        return Entry(stored.term, Members(stored.members))
    if stored.command is None:
        return Entry(stored.term)
    command = decode(stored.command)
    return Entry(stored.term, command if stored.client is None else Request(stored.client, stored.number, command))
