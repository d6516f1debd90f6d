"""Capture the values that leave a program: take their snapshots, and encode them canonically.

Hosts share one interpreter.  A list that changed after it was sent would also change at the receiver, so only its snapshot travels.

The bytes serve only the digest and the size of a message.  They are msgpack wherever it has one form for a value, because stored digests
depend on that.
"""

import sys
from collections.abc import Mapping
from typing import Any

import msgspec

from ...properties.history import Value, render
from ...properties.values import SCALARS, CopyError, StoreError, restore, take_snapshot
from ...properties.values.encoding import to_canonical_text
from ...properties.values.kinds import list_fields
from ...properties.values.parts import flatten, list_parts
from ...properties.values.snapshots import FrozenDict, FrozenRecord, convert_collection
from ..base.frames import locate_program
from ..base.user_errors import AuthorError, format_location
from .immutability import is_ordinary, is_sortable

__all__ = [
    "PLAIN",
    "REPLY",
    "REQUEST",
    "UnfitValueError",
    "capture",
    "capture_observed",
    "capture_result",
    "copy_values",
    "describe_unfit",
    "encode_argument",
    "encode_immutable",
]

PLAIN, REQUEST, REPLY, SEGMENT = 0, 1, 2, 3
"""The forms of a message."""

_UNPACKABLE = (TypeError, ValueError, ArithmeticError, msgspec.MsgspecError)
_is_flat = SCALARS.issuperset


class UnfitValueError(AuthorError):
    """A program of the test has passed on an object that is not a value.  That says nothing about the system, so it is no verdict."""


def _simplify(snapshot: Any) -> object:
    """Return the form of a snapshot whose class msgpack lacks."""
    if isinstance(snapshot, FrozenRecord):
        return {name: getattr(snapshot, name) for name in list_fields(type(snapshot)) or ()}
    raise TypeError(type(snapshot).__name__)


_encode = msgspec.msgpack.Encoder(order="deterministic", enc_hook=_simplify).encode


def encode_immutable(value: Value) -> bytes | None:
    """Return the canonical bytes of an ordinary immutable value, which needs no snapshot.  Return None if `capture` must be used."""
    if type(value) in SCALARS or is_ordinary(value):
        try:
            return _encode(value)
        except _UNPACKABLE:
            pass
    return None


def capture(value: Any) -> tuple[Value, bytes]:
    """Return the snapshot of a value and its canonical bytes.

    Raises:
        CopyError: The object is not a value, or has no canonical form.
    """
    if type(value) is dict and _is_flat(map(type, value.values())):
        try:
            code = _encode(value)  # it accepts only strings as keys
        except _UNPACKABLE:
            pass
        else:
            return FrozenDict(value), code
    snapshot = take_snapshot(value)
    return snapshot, _encode_snapshot(snapshot)


def capture_result(result: object) -> tuple[Value, bytes]:
    """Capture the result of an operation like `capture`.  It may also hold other mappings and tuples, such as HTTP headers."""
    if (code := encode_immutable(result)) is not None:
        return result, code
    snapshot = take_snapshot(result, convert_collection)
    return snapshot, _encode_snapshot(flatten(snapshot))


def encode_argument(argument: Value) -> bytes:
    """Return the canonical bytes of an operation's argument.  They are those of an equal result, which `earlier` may have passed on."""
    return encode_immutable(argument) or _encode_snapshot(flatten(take_snapshot(argument)))


def capture_observed(values: dict[str, Value]) -> tuple[dict[str, Value], bytes]:
    """Capture the values of a `host.observe` call like `capture`."""
    for value in values.values():
        if type(value) not in SCALARS and not is_ordinary(value):
            values = {name: take_snapshot(item) for name, item in values.items()}
            is_packable = all(map(_has_sortable_sets, values.values()))
            break
    else:
        is_packable = True
    if is_packable:
        try:
            return values, _encode(values)
        except _UNPACKABLE:
            pass
    return values, _encode_as_text(tuple(sorted(values.items())))


def describe_unfit(action: str, value: object, error: CopyError, where: str = "") -> UnfitValueError:
    """Return the error for an `action` such as "n1 sends".  By default, its place is the line of the program that is running."""
    where = where or locate_program(sys._getframe())
    return UnfitValueError(f"{action} {render(value):.200}{format_location(where)}, but {error}")


def _encode_snapshot(snapshot: Value) -> bytes:
    try:
        if _has_sortable_sets(snapshot):
            return _encode(snapshot)
    except (*_UNPACKABLE, RecursionError):
        pass
    return _encode_as_text(snapshot)


def _has_sortable_sets(snapshot: Any) -> bool:
    """Return True if sorting gives each set in a snapshot one order."""
    kind = type(snapshot)
    parts: Any
    if issubclass(kind, dict):
        parts = snapshot.values()  # msgpack sorts strings, and refuses other keys
    elif issubclass(kind, tuple):
        parts = snapshot
    elif issubclass(kind, frozenset):
        if not is_sortable(snapshot):
            return False
        parts = snapshot
    else:
        parts = list_parts(snapshot) or ()
    if _is_flat(map(type, parts)):
        return True
    for part in parts:  # noqa: SIM110  # most items are scalars, which need no call
        if type(part) not in SCALARS and not _has_sortable_sets(part):
            return False
    return True


def _encode_as_text(value: Value) -> bytes:
    try:
        return _encode(msgspec.msgpack.Ext(0, to_canonical_text(value).encode()))
    except StoreError as error:
        raise CopyError(str(error)) from None


def copy_values(values: Mapping[str, Value]) -> dict[str, Value]:
    """Restore `values`.  Even strings, bytes and plain tuples are new objects, as they are in a schedule read from a file.

    A drawn value is the same object in every call.  A program can observe that identity, for example through `pickle`, and would then
    behave differently in a replay.
    """
    return {name: _renew(value if type(value) in SCALARS else restore(value)) for name, value in values.items()}


def _renew(value: Any) -> Value:
    kind = type(value)
    if kind is str:
        return value.encode("utf-8", "surrogatepass").decode("utf-8", "surrogatepass")
    if kind is bytes:
        return bytes(memoryview(value))
    if kind is tuple or kind is list:
        return kind(map(_renew, value))
    if kind is dict:
        return {_renew(key): _renew(item) for key, item in value.items()}
    return value
