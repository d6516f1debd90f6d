"""The messages of `statehouse.v1` as dataclasses, and their conversion from and to bytes by the library protobuf.

`statehouse.proto` describes the wire format, and `values` converts the JSON objects.  Equal messages give equal bytes in every process.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, fields
from typing import Any, NamedTuple

from .descriptors import DecodeError, find_class
from .values import ORDERED_POOL, Json, MalformedError, UnparsableError, check_text, read_object, round_trip_value, write_object

__all__ = [
    "COMMIT_TS",
    "ERROR",
    "SERVICE",
    "AbortRequest",
    "BeginRequest",
    "BeginResponse",
    "CommitRequest",
    "CommitResponse",
    "DeleteRequest",
    "Empty",
    "Entry",
    "HealthResponse",
    "Json",
    "KeysResponse",
    "MalformedError",
    "Operation",
    "ReadRequest",
    "ReplayEvent",
    "ReplayRequest",
    "ScanRequest",
    "ScanResponse",
    "StateResponse",
    "VersionResponse",
    "WriteRequest",
    "decode",
    "decode_event_part",
    "encode",
    "encode_event_parts",
    "round_trip_value",
]

SERVICE = "statehouse.v1.StatehouseService"
ERROR, COMMIT_TS = "statehouse-error", "statehouse-commit-ts"
"""Names of the trailers that give Killpoint's client details of an error."""


# -- the messages -------------------------------------------------------------------------------------


@dataclass(slots=True)
class Empty:
    """A request or response without fields."""


@dataclass(slots=True)
class HealthResponse:
    """The daemon's health status."""

    status: str = ""


@dataclass(slots=True)
class VersionResponse:
    """The daemon's version and Git commit."""

    version: str = ""
    git_sha: str = ""


@dataclass(slots=True)
class BeginRequest:
    """A request to begin a transaction that expires after `timeout_ms`."""

    timeout_ms: int | None = None


@dataclass(slots=True)
class BeginResponse:
    """The id of a new transaction."""

    txn_id: str = ""


@dataclass(slots=True)
class WriteRequest:
    """A request to stage a write."""

    txn_id: str = ""
    namespace: str = ""
    agent_id: str = ""
    key: str = ""
    value: dict[str, Any] | None = None


@dataclass(slots=True)
class DeleteRequest:
    """A request to stage a delete."""

    txn_id: str = ""
    namespace: str = ""
    agent_id: str = ""
    key: str = ""


@dataclass(slots=True)
class CommitRequest:
    """A request to commit a transaction."""

    txn_id: str = ""


@dataclass(slots=True)
class CommitResponse:
    """The transaction's position in the commit order."""

    commit_ts: int = 0


@dataclass(slots=True)
class AbortRequest:
    """A request to abort a transaction."""

    txn_id: str = ""


@dataclass(slots=True)
class ReadRequest:
    """A request to read a record.  Only GetStateAtVersion uses `version`."""

    namespace: str = ""
    agent_id: str = ""
    key: str = ""
    version: int = 0


@dataclass(slots=True)
class StateResponse:
    """The state of a record."""

    value: dict[str, Any] | None = None
    version: int = 0
    commit_ts: int = 0
    exists: bool = False


@dataclass(slots=True)
class KeysResponse:
    """The keys of an agent's records."""

    keys: list[str] = field(default_factory=list)


@dataclass(slots=True)
class ScanRequest:
    """A request for an agent's records whose keys start with `prefix`.  ListKeys omits the prefix."""

    namespace: str = ""
    agent_id: str = ""
    prefix: str = ""


@dataclass(slots=True)
class Entry:
    """A record that a scan found."""

    key: str = ""
    value: dict[str, Any] | None = None
    version: int = 0
    commit_ts: int = 0


@dataclass(slots=True)
class ScanResponse:
    """All records that a scan found."""

    entries: list[Entry] = field(default_factory=list)


@dataclass(slots=True)
class ReplayRequest:
    """A request for an agent's transactions from `start_ts` to `end_ts` inclusive."""

    namespace: str = ""
    agent_id: str = ""
    start_ts: int | None = None
    end_ts: int | None = None


@dataclass(slots=True)
class Operation:
    """One change in a replayed transaction.  `value` is None for a delete."""

    key: str = ""
    value: dict[str, Any] | None = None
    version: int = 0


@dataclass(slots=True)
class ReplayEvent:
    """A committed transaction."""

    txn_id: str = ""
    commit_ts: int = 0
    operations: list[Operation] = field(default_factory=list)


# -- conversion ---------------------------------------------------------------------------------------


class _Field(NamedTuple):
    """A field of a dataclass.  `kind` is `str`, `int`, `bool`, `dict` for a JSON object, or the dataclass of a nested message."""

    name: str
    kind: type[Any]
    repeated: bool
    optional: bool


class _MessageLayout(NamedTuple):
    """The protobuf class that a dataclass is converted to, and the fields to convert."""

    wire_type: Any
    fields: tuple[_Field, ...]


# A dataclass that serves several methods has the message with the most fields.
_WIRE_NAMES: dict[type[Any], str] = {
    Empty: "HealthRequest",
    HealthResponse: "HealthResponse",
    VersionResponse: "VersionResponse",
    BeginRequest: "BeginTransactionRequest",
    BeginResponse: "BeginTransactionResponse",
    WriteRequest: "WriteRequest",
    DeleteRequest: "DeleteRequest",
    CommitRequest: "CommitRequest",
    CommitResponse: "CommitResponse",
    AbortRequest: "AbortRequest",
    ReadRequest: "GetStateAtVersionRequest",
    StateResponse: "GetStateResponse",
    KeysResponse: "ListKeysResponse",
    ScanRequest: "ScanPrefixRequest",
    Entry: "StateEntry",
    ScanResponse: "ScanPrefixResponse",
    ReplayRequest: "ReplayRequest",
    Operation: "Operation",
    ReplayEvent: "ReplayEvent",
}


def _find_layout(kind: type[Any]) -> _MessageLayout:
    wire_type = find_class(ORDERED_POOL, f"statehouse.v1.{_WIRE_NAMES[kind]}")
    by_name = {name: other for other, name in _WIRE_NAMES.items()} | {"Struct": dict}
    found = []
    for own in fields(kind):
        wire = wire_type.DESCRIPTOR.fields_by_name[own.name]
        scalars = {wire.TYPE_STRING: str, wire.TYPE_UINT64: int, wire.TYPE_BOOL: bool}
        of = by_name[wire.message_type.name] if wire.message_type else scalars[wire.type]
        found.append(_Field(own.name, of, repeated=own.default_factory is list, optional=wire.has_presence))
    return _MessageLayout(wire_type, tuple(found))


_LAYOUTS = {kind: _find_layout(kind) for kind in _WIRE_NAMES}


def encode(message: object) -> bytes:
    """Return the bytes of a message.

    Raises:
        MalformedError: a value is not JSON, is nested too deeply, or does not fit its field.
    """
    data: bytes = _to_wire(message).SerializeToString()
    return data


def decode[M](kind: type[M], data: bytes) -> M:
    """Read a message of this dataclass.

    Raises:
        MalformedError: the bytes are not such a message, or a JSON object in it exceeds a limit.
    """
    return _from_wire(kind, _parse_protobuf(kind, data))


def encode_commit_ts(commit_ts: int) -> bytes:
    """Return the bytes of a `CommitResponse`.  Every commit needs one, so this skips the dataclass."""
    data: bytes = _LAYOUTS[CommitResponse].wire_type(commit_ts=commit_ts).SerializeToString()
    return data


def decode_commit_ts(data: bytes) -> int:
    """Return the number in a `CommitResponse`.  Raises the same errors as `decode`."""
    commit_ts: int = _parse_protobuf(CommitResponse, data).commit_ts
    return commit_ts


def encode_event_parts(event: ReplayEvent, limit: int) -> Iterator[bytes]:
    """Yield an event as one message, or as several if it has more than `limit` bytes.  Only one of them is in memory at a time.

    All parts but the last are marked as `continued`.  An operation is never split, so a part with a single one may exceed the limit.

    Raises:
        MalformedError: as `encode`.
    """
    # Protobuf merges concatenated messages, so each field can be encoded alone.
    head = encode(ReplayEvent(event.txn_id, event.commit_ts))
    continued = _LAYOUTS[ReplayEvent].wire_type(continued=True).SerializeToString()
    part = bytearray(head)
    for number, operation in enumerate(event.operations, 1):
        encoded = encode(ReplayEvent(operations=[operation]))
        ending = len(continued) if number < len(event.operations) else 0
        if len(part) > len(head) and len(part) + len(encoded) + ending > limit:
            yield bytes(part + continued)
            part = bytearray(head)
        part += encoded
    yield bytes(part)


def decode_event_part(data: bytes) -> tuple[ReplayEvent, bool]:
    """Read one message of a replay.  Also return whether the next message continues the same commit.

    Raises:
        MalformedError: as `decode`.
    """
    wire = _parse_protobuf(ReplayEvent, data)
    return _from_wire(ReplayEvent, wire), wire.continued


def _to_wire(message: object) -> Any:
    wire = _LAYOUTS[type(message)].wire_type()
    _fill_protobuf(wire, message)
    return wire


def _fill_protobuf(wire: Any, message: object) -> None:
    for name, kind, repeated, _ in _LAYOUTS[type(message)].fields:
        value = getattr(message, name)
        if value is None:
            continue
        if repeated:
            _extend_repeated_field(getattr(wire, name), kind, value)
        elif kind is dict:
            write_object(getattr(wire, name), value)
        elif kind is str:
            setattr(wire, name, check_text(value))
        else:
            try:
                setattr(wire, name, kind(value) if isinstance(value, int) else value)
            except TypeError, ValueError:
                raise MalformedError(f"{value!r:.60} is not an unsigned 64-bit integer") from None


def _extend_repeated_field(container: Any, kind: type[Any], items: Iterable[Any]) -> None:
    if kind is str:
        container.extend([check_text(item) for item in items])
    else:
        for item in items:
            _fill_protobuf(container.add(), item)


def _parse_protobuf(kind: type[Any], data: bytes) -> Any:
    try:
        return _LAYOUTS[kind].wire_type.FromString(data)
    except DecodeError, UnicodeDecodeError:  # the library's own wording differs between its versions
        raise UnparsableError(f"the bytes are not a valid {_WIRE_NAMES[kind]} message, or it is nested too deeply") from None


def _from_wire[M](kind: type[M], wire: Any) -> M:
    values: list[Any] = []
    for name, of, repeated, optional in _LAYOUTS[kind].fields:
        value = getattr(wire, name)
        if optional and not wire.HasField(name):
            value = None
        elif repeated:
            value = list(value) if of is str else [_from_wire(of, item) for item in value]
        elif of is dict:
            # Only requests are limited: a response may hold a larger value that an earlier version accepted.
            value = read_object(value, limited=kind is WriteRequest)
        values.append(value)
    return kind(*values)
