"""Take apart and build the containers of `collections`, `frozendict`, and the subclasses of built-in containers.

Such a container has **content**, which is a plain dict, list, set, bytearray or string, and **attributes**, such as a deque's `maxlen`.
"""

from collections import ChainMap, OrderedDict, UserDict, UserList, UserString, defaultdict, deque
from collections.abc import Mapping
from typing import Any

from .records import read_attributes

__all__ = ["FACTORY", "build_container", "find_content_type", "read_container"]

FACTORY = "default_factory"
"""The attribute of a `defaultdict`.  It is a function, which all copies share."""

_CONTENT_TYPES: dict[type, type] = {
    **dict.fromkeys((dict, frozendict, ChainMap, UserDict), dict),
    **dict.fromkeys((list, deque, UserList), list),
    set: set,
    bytearray: bytearray,
    UserString: str,
}


def find_content_type(kind: type) -> type | None:
    """Return the type of a container's content, or None for a class that is not such a container."""
    return next((_CONTENT_TYPES[base] for base in kind.__mro__ if base in _CONTENT_TYPES), None)


def read_container(container: Any) -> tuple[Any, dict[str, Any]]:
    """Return the content and the attributes of a container."""
    convert: Any = find_content_type(type(container))
    attributes = read_attributes(container, ())
    if isinstance(container, UserDict | UserList | UserString):
        return convert(attributes.pop("data")), attributes
    if isinstance(container, deque) and container.maxlen is not None:
        attributes["maxlen"] = container.maxlen
    if isinstance(container, defaultdict) and container.default_factory is not None:
        attributes[FACTORY] = container.default_factory
    return convert(container.items() if convert is dict else container), attributes


def build_container(kind: Any, content: Any, attributes: Mapping[str, Any]) -> Any:
    """Return a new container with the parts from `read_container`.  The class's own methods are not called."""
    rest = dict(attributes)
    base: Any = next((each for each in (OrderedDict, dict, frozendict, list, deque, set, bytearray) if issubclass(kind, each)), object)
    container: Any = base.__new__(kind, content) if base is frozendict else base.__new__(kind)
    if base is deque:
        deque.__init__(container, content, rest.pop("maxlen", None))
    elif base is OrderedDict:
        for key, item in content.items():
            OrderedDict.__setitem__(container, key, item)
    elif issubclass(kind, ChainMap):
        rest.setdefault("maps", [content])
    elif base is object:
        rest["data"] = content
    elif base is not frozendict:
        base.__init__(container, content)
    for name, item in rest.items():
        object.__setattr__(container, name, item)
    return container
