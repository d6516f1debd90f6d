"""Watch the variables outside an instance that a model may assign: globals, free variables, slots, and attributes of classes and modules."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator
from functools import partial
from types import CellType, FunctionType, MemberDescriptorType, ModuleType
from typing import Any, NamedTuple

from .bytecode import list_stores

__all__ = ["Change", "SharedSlots", "SharedVariables"]

_ABSENT = object()


class Change(NamedTuple):
    """A shared variable or container, and its `first` content.  `key` identifies it while it lives, and `name` is for messages.

    `is_tried` says that the model has run since the change was undone.
    """

    key: Hashable
    name: str
    first: Any
    read: Callable[[], Any]
    write: Callable[[Any], None]
    is_tried: bool = False


class SharedVariables:
    """The attributes of these classes, and the variables that these functions assign, also in these modules.

    Other variables are not watched, because the system under test may share a module with its model.
    """

    def __init__(self, functions: Iterable[FunctionType], classes: Iterable[type], modules: Iterable[ModuleType]) -> None:
        self._classes = [(kind, dict(vars(kind))) for kind in classes]
        self._variables: list[Change] = []
        attributes: dict[str, None] = {}
        for function in functions:
            cells = dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
            for instruction, name in list_stores(function.__code__):
                if instruction == "STORE_ATTR":
                    attributes[name] = None
                elif instruction == "STORE_GLOBAL":
                    self._variables.append(_watch_global(function.__globals__, name))
                elif instruction == "STORE_DEREF" and name in cells:
                    self._variables.append(_watch_cell(cells[name], name))
        for module in modules:
            self._variables += [_watch_global(vars(module), name) for name in attributes if name in vars(module)]

    def list_changes(self) -> Iterator[Change]:
        """Yield the variables that now hold another object.  Cost: linear in the variables and the members of the classes."""
        yield from (variable for variable in self._variables if variable.read() is not variable.first)
        for kind, members in self._classes:
            present = vars(kind)  # `getattr` would run a descriptor
            for name, value in present.items():
                first = members.get(name, _ABSENT)
                if value is not first and not name.endswith("__"):  # Python itself adds `__slotnames__`
                    read, write = partial(present.get, name, _ABSENT), partial(_write_attribute, kind, name)
                    yield Change((id(kind), name), f"{kind.__name__}.{name}", first, read, write)


class SharedSlots:
    """The slots of objects that all instances share."""

    def __init__(self) -> None:
        self._slots: list[tuple[MemberDescriptorType, object, object]] = []

    def add(self, owner: object) -> list[object]:
        """Watch the slots of an object, and return their values."""
        slots = [(slot, owner, _read_slot(slot, owner)) for slot in _list_slots(type(owner))]
        self._slots += slots
        return [first for _, _, first in slots]

    def list_changes(self, name: str) -> Iterator[Change]:
        """Yield the slots that now hold another object.  `name` is the variable that leads to them."""
        for slot, owner, first in self._slots:
            if _read_slot(slot, owner) is not first:
                yield Change((id(owner), slot), name, first, partial(_read_slot, slot, owner), partial(_write_slot, slot, owner))


def _list_slots(kind: type) -> list[MemberDescriptorType]:
    bases = [vars(base) for base in kind.__mro__ if "__slots__" in vars(base)]  # a member of a built-in type may be read-only
    return [member for members in bases for member in members.values() if type(member) is MemberDescriptorType]


def _read_slot(slot: MemberDescriptorType, owner: object) -> object:
    try:
        return slot.__get__(owner)
    except AttributeError:
        return _ABSENT


def _write_slot(slot: MemberDescriptorType, owner: object, value: object) -> None:
    if value is not _ABSENT:
        slot.__set__(owner, value)
    elif _read_slot(slot, owner) is not _ABSENT:
        slot.__delete__(owner)


def _watch_global(namespace: dict[str, Any], name: str) -> Change:
    def write(value: object) -> None:
        if value is _ABSENT:
            namespace.pop(name, None)
        else:
            namespace[name] = value

    read = partial(namespace.get, name, _ABSENT)
    return Change((id(namespace), name), name, read(), read, write)


def _watch_cell(cell: CellType, name: str) -> Change:
    def read() -> object:
        try:
            return cell.cell_contents
        except ValueError:
            return _ABSENT

    def write(value: object) -> None:
        if value is _ABSENT:
            del cell.cell_contents
        else:
            cell.cell_contents = value

    return Change(id(cell), name, read(), read, write)


def _write_attribute(kind: type, name: str, value: object) -> None:
    if value is not _ABSENT:
        setattr(kind, name, value)
    elif name in vars(kind):
        delattr(kind, name)
