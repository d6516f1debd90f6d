"""Find the variables outside an instance to which a model's code assigns: globals, free variables, and attributes of classes and modules."""

from __future__ import annotations

import dis
from collections.abc import Callable, Hashable, Iterable, Iterator
from functools import lru_cache, partial
from types import CellType, CodeType, FunctionType
from typing import Any, NamedTuple

__all__ = ["Place", "list_assigned"]


class Place(NamedTuple):
    """A variable or a container that all instances share.  `key` identifies it while it lives, and `name` is for messages."""

    key: Hashable
    name: str
    read: Callable[[], Any]
    write: Callable[[Any], None]


def list_assigned(functions: Iterable[FunctionType], owners: Iterable[Any]) -> Iterator[Place]:
    """Yield the variables that these functions assign, and the attributes of these classes and modules that they may assign."""
    attributes: dict[str, None] = {}
    for function in functions:
        namespace = function.__globals__
        cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
        for instruction, name in _list_stores(function.__code__):
            if instruction == "STORE_ATTR":
                attributes[name] = None
            elif instruction == "STORE_GLOBAL" and name in namespace:
                yield Place((id(namespace), name), name, partial(namespace.get, name), partial(namespace.__setitem__, name))
            elif instruction == "STORE_DEREF" and name in cells:
                cell = cells[name]
                yield Place(id(cell), name, partial(_read_cell, cell), partial(setattr, cell, "cell_contents"))
    for owner in owners:
        members = vars(owner)  # `getattr` would run a descriptor
        for name in attributes:
            if name in members:
                yield Place((id(owner), name), f"{owner.__name__}.{name}", partial(members.get, name), partial(setattr, owner, name))


def _read_cell(cell: CellType) -> object:
    """Return the value of a free variable, or None while it is not assigned."""
    try:
        return cell.cell_contents
    except ValueError:
        return None


@lru_cache(maxsize=1024)
def _list_stores(code: CodeType) -> list[tuple[str, str]]:
    """Return the instruction and the name of each assignment, also in inner functions."""
    stores = [(each.opname, each.argval) for each in dis.get_instructions(code) if each.opname.startswith("STORE_")]
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            stores += _list_stores(constant)
    return stores
