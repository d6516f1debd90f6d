"""Build histories by hand, with one row per operation."""

from histories import operation

from killpoint.properties import Operation, Value

Row = tuple[str, Value, Value, int, int | None]


def rows(*given: Row) -> list[Operation]:
    """Build operations from (function, argument, result, call, return) rows."""
    return [operation(at, function, argument, result, (called, end)) for at, (function, argument, result, called, end) in enumerate(given)]


def put(value: Value, called: int, end: int | None, name: str = "enqueue") -> Row:
    return name, value, None, called, end


def take(value: Value, called: int, end: int | None, name: str = "dequeue") -> Row:
    return name, None, value, called, end


def push(value: Value, called: int, end: int | None) -> Row:
    return put(value, called, end, "push")


def pop(value: Value, called: int, end: int | None) -> Row:
    return take(value, called, end, "pop")


def write(value: Value, called: int, end: int | None) -> Row:
    return put(value, called, end, "write")


def read(value: Value, called: int, end: int | None) -> Row:
    return take(value, called, end, "read")


def cas(before: Value, after: Value, called: int, end: int | None) -> Row:
    return "cas", (before, after), None, called, end


def ask(value: Value, answer: bool, called: int, end: int | None) -> Row:
    return "contains", value, answer, called, end
