"""Find the expression by which a function refers to an object, such as `self.pool.lock` or `replies[3]`.  No code of the program runs."""

from collections import deque
from collections.abc import Iterator, Sequence
from itertools import islice
from types import FrameType, MemberDescriptorType

__all__ = ["list_variables"]

_DEPTH = 3
"""The most parts of an expression."""
_ITEMS = 50
"""The most items of a container that are searched."""
_MOST = 2000
"""The most expressions for one frame."""
_MISSING = sentinel("_MISSING")


def list_variables(frame: FrameType) -> list[tuple[str, object]]:
    """Return expressions with their values, the shortest first: a frame's variables, their items, and the attributes that it names."""
    used = frame.f_code.co_names
    level = list(frame.f_locals.items())
    level += [(name, frame.f_globals[name]) for name in used if name in frame.f_globals]
    found = list(level)
    attributes = (*used, "_lock")  # `with condition` waits for the condition's lock
    for _ in range(_DEPTH - 1):
        parts = (part for name, value in level for part in _list_parts(name, value, attributes))
        level = list(islice(parts, _MOST))
        found += level
    return found


def _list_parts(name: str, value: object, attributes: Sequence[str]) -> Iterator[tuple[str, object]]:
    kind = type(value)
    if kind in (list, tuple, deque):
        for index, item in enumerate(islice(value, _ITEMS)):  # type: ignore[call-overload]  # it is one of these containers
            yield f"{name}[{index}]", item
    elif issubclass(kind, dict):
        for key, item in islice(dict.items(value), _ITEMS):  # type: ignore[arg-type, var-annotated]  # it is a dict
            if type(key) in (str, int):
                yield f"{name}[{key!r}]", item
    else:
        for attribute in attributes:
            item = _read_attribute(value, attribute)
            if item is not _MISSING:
                yield f"{name}.{attribute}", item


def _read_attribute(value: object, name: str) -> object:
    """Return an attribute of an instance or its class, without calling a property or `__getattr__`."""
    try:
        return object.__getattribute__(value, "__dict__")[name]
    except AttributeError, TypeError, KeyError:
        pass
    for kind in type(value).__mro__:
        member = vars(kind).get(name, _MISSING)
        if type(member) is MemberDescriptorType:
            try:
                return member.__get__(value)
            except AttributeError:  # an empty slot
                return _MISSING
        if member is not _MISSING:
            return member
    return _MISSING
