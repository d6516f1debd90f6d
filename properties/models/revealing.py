"""Decide which operations reveal an object's state.  A history without one cannot contradict a model."""

from __future__ import annotations

from ..history import Value
from ..specification import Call, Specification, UnknownFunctionError

__all__ = ["BLIND_WRITES", "READS", "UPDATES", "contains_read", "functions_of", "list_revealing"]

BLIND_WRITES = frozenset({"append", "delete", "enqueue", "insert", "push", "put", "set", "write"})
"""Blind writes: functions that succeed in any state and whose results reveal nothing about it."""

UPDATES = frozenset({"add", "dec", "decr", "decrement", "inc", "incr", "increment", "remove"})
"""Updates that reveal nothing either, except on a set, where the result may say whether the set changed."""

READS = frozenset({"r", "read"})

_ALWAYS_REVEALING = ("VersionedRegister", "Set")
"""The built-in models whose writes can return a version or a flag."""


def functions_of(specification: Specification) -> tuple[str, ...]:
    """Return the functions that a specification lists in its `UnknownFunctionError`, or () if it raises none."""
    try:
        specification.step(specification.initial, Call("", None))
    except UnknownFunctionError as error:
        return error.functions
    return ()


def list_revealing(specification: Specification) -> tuple[str, ...]:
    """Return the functions of a built-in model whose results depend on its state.  Return () for a user's model, where that is unknown."""
    model = getattr(specification, "each", specification)
    if not type(model).__module__.startswith(f"{__package__}."):
        return ()
    functions = functions_of(model)
    if type(model).__name__ in _ALWAYS_REVEALING:
        return functions
    return tuple(function for function in functions if function not in BLIND_WRITES and function not in UPDATES)


def contains_read(transaction: Value) -> bool:
    """Return True if a transaction contains a read, at any depth."""
    if not isinstance(transaction, tuple):
        return False
    parts = (part for part in transaction if isinstance(part, tuple) and part)
    return any(part[0] in READS or contains_read(part) for part in parts)
