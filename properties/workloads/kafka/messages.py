"""Parse the messages that an operation sent and polled.

Jepsen's `kafka` workload uses micro-operations such as `[[:send k v] [:poll]]`, with the results `[:send k [offset v]]` and `[:poll {k
[[offset v] ...]}]`.  A single call may omit the wrapping: `send((k, v)) -> offset` or `-> (offset, v)`, and `poll() -> {k: ((offset, v),
...)}`.  An unknown offset is None.
"""

from collections.abc import Mapping, Sequence
from typing import TypeGuard

from ...history import INFO, OK, Operation, Value, render
from ...specification import SpecificationError
from ..shapes import malformed_error

__all__ = ["Message", "Polled", "Sending", "has_poll", "parse_assignment", "parse_polls", "parse_sends", "validate_messages"]

type Message = tuple[int | None, Value]
"""A pair (offset, value)."""

type Sending = tuple[Value, int | None, Value]
"""A triple (key, offset, value)."""

type Polled = tuple[Value, Sequence[Message]]
"""A key and the messages polled from it."""

POLL = (("poll",),)


def parse_sends(name: str, operation: Operation) -> Sequence[Sending]:
    """Return (key, offset, value) for each message that an operation tried to send.  Unknown offsets are None.

    Raises:
        SpecificationError: The operation is malformed.
    """
    if operation.function == "poll" and operation.argument in (None, POLL):
        return ()
    if operation.outcome is INFO and operation.result is not None:
        try:
            return _parse_sends(name, operation, operation.result)
        except SpecificationError:
            pass  # an `info` operation may have any result
    return _parse_sends(name, operation, operation.result if operation.outcome is OK else None)


def _parse_sends(name: str, operation: Operation, returned: Value) -> Sequence[Sending]:
    asked = operation.argument
    if not _is_transaction(asked):
        if operation.function == "txn" and asked != ():
            raise malformed_error(name, operation, "a transaction is a tuple of micro-operations (send, key, value) and (poll,)")
        if operation.function != "send":
            return ()
        if not isinstance(asked, tuple) or len(asked) != 2:
            raise malformed_error(name, operation, "the argument of send is a key and a value")
        key, value = asked
        if returned == asked:
            returned = None  # An echo of the argument has no offset, though it may look like one.
        elif isinstance(returned, tuple) and len(returned) == 2 and returned[0] == key and returned[1] != value:
            returned = returned[1]
        return ((key, returned if type(returned) is int else _parse_offset(name, operation, returned, value), value),)
    results: Sequence[Value] = returned if isinstance(returned, tuple) and len(returned) == len(asked) else asked
    messages: list[Sending] = []
    for part, result in zip(asked, results, strict=True):
        if part[0] == "send":
            if len(part) != 3 or not isinstance(result, tuple) or len(result) != 3:
                raise malformed_error(name, operation, "a send in a transaction must be (send, key, value)")
            offset = None if result[2] == part[2] else _parse_offset(name, operation, result[2], part[2])
            messages.append((part[1], offset, part[2]))
    return messages


def parse_polls(name: str, operation: Operation) -> Sequence[Polled]:
    """Return (key, messages) for each poll result of an operation, in order.

    The caller must validate the messages of an `ok` operation with `validate_messages`, which is slow.  Other operations are validated
    here, and a
    malformed result counts as empty.

    Raises:
        SpecificationError: An `ok` operation is malformed.
    """
    if operation.function == "send" or operation.result is None:
        return ()
    if operation.outcome is OK:
        return _parse_polls(name, operation)
    try:
        return [(key, validate_messages(name, operation, messages)) for key, messages in _parse_polls(name, operation)]
    except SpecificationError:
        return ()


def _parse_polls(name: str, operation: Operation) -> Sequence[Polled]:
    returned = operation.result
    if not _is_transaction(returned) and not _is_transaction(operation.argument):
        return _parse_poll_by_key(name, operation, returned)
    parts = returned if isinstance(returned, tuple) else ()
    found = [
        _parse_poll_by_key(name, operation, part[1]) for part in parts if isinstance(part, tuple) and part[0] == "poll" and len(part) > 1
    ]
    return found[0] if len(found) == 1 else [one for several in found for one in several]


def has_poll(operation: Operation) -> bool:
    """Return True if the operation includes a poll."""
    asked = operation.argument
    return any(part[0] == "poll" for part in asked) if _is_transaction(asked) else operation.function == "poll"


def parse_assignment(name: str, operation: Operation) -> tuple[Value, ...]:
    """Return the keys of an `assign` or `subscribe` operation."""
    keys = operation.argument
    if not isinstance(keys, tuple):
        raise malformed_error(name, operation, f"the argument of {operation.function} is a collection of keys")
    return keys


def _is_transaction(value: Value) -> TypeGuard[tuple[tuple[Value, ...], ...]]:
    # Fast path: the first part rules out most values, and most transactions have only one part.
    if not isinstance(value, tuple) or not value or not _is_micro(value[0]):
        return False
    return len(value) == 1 or all(map(_is_micro, value))


def _is_micro(part: Value) -> bool:
    return isinstance(part, tuple) and bool(part) and part[0] in ("send", "poll")


def _parse_offset(name: str, operation: Operation, returned: Value, value: Value) -> int | None:
    if isinstance(returned, tuple) and len(returned) == 2 and returned[1] == value:
        returned = returned[0]
    if returned is None or type(returned) is int:
        return returned
    raise malformed_error(name, operation, f"a send returns an offset, or an offset and the value, not {render(returned)}")


def _parse_poll_by_key(name: str, operation: Operation, returned: Value) -> Sequence[Polled]:
    """Return the (key, messages) pairs of a poll result, given as a mapping or a tuple of pairs."""
    rows = tuple(returned.items()) if isinstance(returned, Mapping) else () if returned is None else returned
    if isinstance(rows, tuple):
        for row in rows:
            if not isinstance(row, tuple) or len(row) != 2:
                break
            if not isinstance(row[1], tuple):
                raise malformed_error(name, operation, f"the messages of a key are pairs of offset and value, not {render(row[1])}")
        else:
            return rows
    raise malformed_error(name, operation, f"a poll returns messages by key, not {render(returned)}")


def validate_messages(name: str, operation: Operation, messages: Sequence[Message]) -> Sequence[Message]:
    """Validate `messages` and return them.

    Raises:
        SpecificationError: A message is not a pair (offset, value).
    """
    for message in messages:
        if not isinstance(message, tuple) or len(message) != 2 or not (message[0] is None or type(message[0]) is int):
            raise malformed_error(name, operation, f"a message is an offset and a value, not {render(message)}")
    return messages
