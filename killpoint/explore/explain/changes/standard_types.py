"""Read the standard library's values.  Methods that a program's subclass overrides are never called."""

from array import array
from decimal import Decimal
from io import BytesIO, StringIO
from typing import Any

from ....properties.rendering import render_standard

__all__ = ["BUFFERS", "QUEUES", "WRAPPERS", "format_standard", "read_content"]

BUFFERS = bytearray, array, BytesIO, StringIO
QUEUES = {
    (module, name): fields
    for module, fields in (("queue", ("queue", "maxsize", "mutex")), ("asyncio.queues", ("_queue", "_maxsize", "_finished")))
    for name in ("Queue", "LifoQueue", "PriorityQueue")
}
"""The attributes to copy, by module and class.  The last is opaque, which marks the queue as tied to its process."""
WRAPPERS = {
    ("collections", "UserDict"): "data",
    ("collections", "UserList"): "data",
    ("collections", "UserString"): "data",
    ("collections", "ChainMap"): "maps",
}
"""The attribute that holds the content."""

_TEXTUAL = frozenset(
    {("uuid", "UUID"), ("fractions", "Fraction")}
    | {(module, name) for module in ("pathlib", "pathlib._local") for name in ("PosixPath", "PurePosixPath", "PureWindowsPath")}
    | {("ipaddress", f"IPv{version}{kind}") for version in (4, 6) for kind in ("Address", "Network", "Interface")}
)
_FORMATTERS: tuple[tuple[type, Any], ...] = (
    (Decimal, Decimal.__str__),
    (complex, complex.__repr__),
    (range, range.__repr__),
)
_READERS: tuple[tuple[type, Any], ...] = (
    (str, str.__str__),
    (int, int.__int__),
    (float, float.__float__),
    (bytes, bytes.__bytes__),
    (bytearray, lambda value: bytes(bytearray.copy(value))),
    (array, array.tolist),
    (BytesIO, BytesIO.getvalue),
    (StringIO, StringIO.getvalue),
)


def format_standard(value: Any, origin: tuple[str, str]) -> str | None:
    """Return the text of an immutable value such as a UUID or a date, or else None.  `origin` is its module and class."""
    kind = type(value)
    if origin in _TEXTUAL:
        return str(value)
    for base, format_value in _FORMATTERS:
        if issubclass(kind, base):
            return str(format_value(value))
    return render_standard(value)


def read_content(value: object) -> object:
    """Return the built-in value in a buffer or in an instance of a scalar's subclass, or else None."""
    for base, read in _READERS:
        if issubclass(type(value), base):
            try:
                return read(value)
            except ValueError:  # the stream is closed
                return None
    return None
