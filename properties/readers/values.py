"""Extract an operation's argument, result and error from the fields of its records."""

from ..history import Value, render

__all__ = ["KEYED", "argument_of", "has_partial_result", "merge_error", "read_whole_number", "result_of"]


KEYED = frozenset({"get", "put", "append", "delete"})
"""The functions of a key-value store, which always have a key."""

MICRO = (("r",), ("w",), ("append",))
"""The prefixes of a transaction's micro-operations."""


def read_whole_number[Field](value: Field) -> Field | int:
    """Return a float without a fraction as an integer, and any other value unchanged.  A data frame writes process 0 as 0.0."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


def argument_of(function: str, key: Value, value: Value) -> Value:
    """Return the argument of an invocation record.

    The key may be in `:key` or paired with the value, as in Jepsen's independent keys (`:value ["x" "y"]`).  For `get` and `delete`, the
    value itself may be the key.
    """
    if function not in KEYED:
        return value if key is None else (key, value)
    alone = function in ("get", "delete")
    if key is None and isinstance(value, tuple) and len(value) == 2 and (not alone or value[1] is None):
        key, value = value
    elif key is None:
        return value
    return key if alone else (key, value)


def result_of(function: str, key: Value, value: Value, argument: Value) -> Value:
    """Return the result of an `ok` record, given the operation's `argument`."""
    if function not in KEYED:
        if key is None:
            return value
        return key, value
    if function != "get":
        # An echo of the argument is not a result.
        if value in (argument, key):
            return None
        if isinstance(argument, tuple) and len(argument) == 2 and value == argument[1]:
            return None
        return value
    if key is not None or not isinstance(value, tuple):
        return value
    if len(value) == 2 and value[0] == argument:
        return value[1]
    return value


def has_partial_result(value: Value, argument: Value) -> bool:
    """Return True if the value of a failed or unknown completion must be kept.

    That is the case for log sends and polls, which may have partial results, and for transactions that did more than their invocation
    listed.
    """
    if not isinstance(value, tuple) or not value or not isinstance(value[0], tuple) or value == argument:
        return False
    return value[0][:1] in (("send",), ("poll",)) or (isinstance(argument, tuple) and value[0][:1] in MICRO and len(value) > len(argument))


def merge_error(error: Value, exception: Value) -> Value:
    """Combine Jepsen's `:error` and `:exception` fields into one error: the exception's class and the message."""
    via = _get_map_field(exception, "via")
    kind = _get_map_field(via[0], "type") if isinstance(via, tuple) and via else None
    if not isinstance(kind, str):
        return exception if error is None else error
    said = _get_map_field(via[0], "message") if error is None and isinstance(via, tuple) else error
    return kind if said is None else f"{kind}: {said if isinstance(said, str) else render(said)}"


def _get_map_field(value: Value, name: str) -> Value:
    """Look up `name` if the value is a map."""
    return value.get(name) if isinstance(value, dict) else None
