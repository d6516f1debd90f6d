"""Check that message bodies are immutable, and encode them canonically.

Hosts share one interpreter.  A list that changed after it was sent would also change at the receiver, so bodies must be deeply immutable.

The bytes serve only the digest and the size of a message.  They are msgpack wherever it has one form for a value, because stored digests
depend on that.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ...properties.history import Value
from ...properties.values import SCALARS, SUPPORTED, StoreError, is_value
from ...properties.values.encoding import to_canonical_text
from .immutability import is_ordinary

__all__ = ["PLAIN", "REPLY", "REQUEST", "copy_values", "encode", "encode_observed", "encode_recorded"]

_UNPACKABLE = (TypeError, ValueError, ArithmeticError, msgspec.MsgspecError)
_encode = msgspec.msgpack.Encoder(order="deterministic").encode

PLAIN, REQUEST, REPLY, SEGMENT = 0, 1, 2, 3
"""The forms of a message."""


def encode(body: Value, sender: str, to: str) -> bytes:
    """Encode a message body as canonical bytes.

    Raises:
        TypeError: The body contains a mutable value or a value that cannot be encoded.
    """
    if type(body) in SCALARS or is_ordinary(body):
        try:
            return _encode(body)
        except _UNPACKABLE:
            pass
    elif not is_value(body):
        raise TypeError(
            f"the message from {sender} to {to} holds something that could change after it was sent: {body!r}; send {SUPPORTED}"
        )
    try:
        return _encode_as_text(body)
    except StoreError as error:
        raise TypeError(f"the message from {sender} to {to} has no canonical form: {error}: {body!r}") from error


def encode_observed(values: Mapping[str, Value], host: str) -> bytes:
    """Encode the values of a `host.observe` call as canonical bytes.

    Raises:
        TypeError: A value is mutable or cannot be encoded.
    """
    for value in values.values():
        if type(value) not in SCALARS and not is_ordinary(value):
            break
    else:
        try:
            return _encode(values)
        except _UNPACKABLE:
            pass
    for name, value in values.items():
        if not is_value(value):
            raise TypeError(f"{host} observes {name}, which could change afterwards: {value!r}; use {SUPPORTED}")
    try:
        return _encode_as_text(tuple(sorted(values.items())))
    except StoreError as error:
        raise TypeError(f"{host} observes a value that has no canonical form: {error}: {values!r}") from error


def encode_recorded(value: Value, of: str, instead: str, name: str = "") -> bytes:
    """Encode an operation's argument or result as canonical bytes.

    The other parameters build the error message.  `of` starts it, as in "operation %s returned".  `name` replaces the `%s`, and `instead`
    is the advice.

    Raises:
        TypeError: The value is mutable or cannot be encoded.
    """
    if type(value) in SCALARS or is_ordinary(value):
        try:
            return _encode(value)
        except _UNPACKABLE:
            pass
    elif not is_value(value):
        said, type_name = of % name if name else of, type(value).__name__
        article = "an" if type_name[0] in "aeiouAEIOU" else "a"
        kind = "a tuple that holds something mutable" if isinstance(value, tuple) else f"{article} {type_name}"
        raise TypeError(f"{said} {kind}, {value!r}, which could change after it was recorded: {instead}; a history holds {SUPPORTED}")
    try:
        return _encode_as_text(value)
    except StoreError as error:
        raise TypeError(f"{of % name if name else of} {value!r}, which cannot be recorded: {error}") from error


def _encode_as_text(value: Value) -> bytes:
    return _encode(msgspec.msgpack.Ext(0, to_canonical_text(value).encode()))


def copy_values(values: Mapping[str, Value]) -> dict[str, Value]:
    """Copy `values` so that strings, bytes and plain tuples are new objects, as they are in a schedule read from a file.

    A drawn value is the same object in every call.  A program can observe that identity, for example through `pickle`, and would then
    behave differently in a replay.
    """
    return {name: _copy(value) for name, value in values.items()}


def _copy(value: Value) -> Value:
    if type(value) is str:
        return value.encode("utf-8", "surrogatepass").decode("utf-8", "surrogatepass")
    if type(value) is bytes:
        return bytes(memoryview(value))
    if type(value) is tuple:
        return tuple(map(_copy, value))
    return value
