"""Parse the maps, collections and numbers in the arguments and results of operations.

A map is a dict or a sequence of pairs.  Any other shape means a bad history or the wrong checker, and the error names the operation.
"""

from ..history import Operation, Value, render
from ..specification import SpecificationError
from ..values.parts import identify

__all__ = ["as_integer", "as_mapping", "field", "malformed_error", "result_elements"]


def malformed_error(name: str, operation: Operation, what: str) -> SpecificationError:
    """Return an error that names the checker, the malformed operation and its defect."""
    message = f"{name}: operation {operation.id} of process {operation.process}, {operation.called()}: {what}"
    return SpecificationError(message).about(operation)


def as_mapping(value: Value) -> dict[Value, Value] | None:
    """Return `value` as a dict, or None if it is not a map."""
    if isinstance(value, tuple):
        for pair in value:
            if not isinstance(pair, tuple) or len(pair) != 2:
                return None
        return dict(value)
    return dict(value) if isinstance(value, dict) else None


def field(value: Value, *names: str) -> Value:
    """Return the entry for the first of `names` in the map `value`.  Return None if there is none or `value` is not a map."""
    if isinstance(value, dict):
        for name in names:
            if name in value:
                return value[name]
        return None
    if not isinstance(value, tuple):
        return None
    found: dict[Value, Value] = {}
    # Scan the pairs, because building a full dict for each of a million maps is slow.
    for pair in value:
        if not isinstance(pair, tuple) or len(pair) != 2:
            return None
        if pair[0] in names:
            found[pair[0]] = pair[1]
    return next((found[name] for name in names if name in found), None)


def result_elements(name: str, operation: Operation) -> tuple[Value, ...]:
    """Return the operation's result as a tuple of elements.  None counts as empty.

    Raises:
        SpecificationError: The result is not a collection.
    """
    result = operation.result
    if isinstance(result, tuple):
        return result
    if result is None:
        return ()
    if isinstance(result, frozenset | set):
        return tuple(sorted(result, key=identify))
    if isinstance(result, list):
        return tuple(result)
    raise malformed_error(name, operation, f"{operation.function} returns a collection of elements, not {render(result)}")


def as_integer(value: Value) -> int | None:
    """Return `value` as an int, or None if it is not a whole number.  Fractions are excluded because their sums have rounding errors."""
    if type(value) is int:
        return value
    return int(value) if isinstance(value, float) and value.is_integer() else None
