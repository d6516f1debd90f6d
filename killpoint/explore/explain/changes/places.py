"""Find the variable that a path names in a frame.  No property, `__getattr__` or other code of the program runs."""

import sys
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from contextlib import suppress
from types import CellType, CodeType, FrameType, GetSetDescriptorType, MemberDescriptorType
from typing import Any, NamedTuple

from ....properties._secrets.masking import note_hidden
from ....sim.cpython.operands import EMPTY, is_borrowed, read_slot
from ....sim.processes.guest.killpoint_hiding import Hiding, find_hiding
from ..recording import get_bases, get_module, get_namespace, get_type_name
from .standard_types import read_content
from .statements import Path

__all__ = ["Layouts", "Place", "Scope"]


class _Layout(NamedTuple):
    kind: type
    name: str
    module: object
    dictionary: Any
    slots: dict[str, Any]
    fields: tuple[str, ...]
    ancestry: tuple[tuple[str, str], ...]
    """The module and the name of the class and of each base."""
    hiding: Hiding | None
    is_frozen: bool


def _name_class(kind: type) -> tuple[str, str]:
    try:
        module = get_module(kind)
    except AttributeError:
        module = None
    return module if type(module) is str else "builtins", get_type_name(kind)


class Layouts:
    """A cache of where the instances of each class keep their attributes."""

    def __init__(self) -> None:
        self._known: dict[int, _Layout] = {}

    def find(self, kind: type) -> _Layout:
        """Return the layout of a class."""
        if id(kind) not in self._known:
            members = {name: member for base in reversed(get_bases(kind)) for name, member in get_namespace(base).items()}
            dictionary = members.pop("__dict__", None)
            if not issubclass(type(dictionary), GetSetDescriptorType | MemberDescriptorType):
                dictionary = None
            slots = {name: member for name, member in members.items() if type(member) is MemberDescriptorType}
            fields = members["_fields"] if type(members.get("_fields")) is tuple else ()
            ancestry = tuple(map(_name_class, get_bases(kind)))
            is_frozen = all(members[name] is not None and members[name] is not vars(object)[name] for name in ("__hash__", "__setattr__"))
            self._known[id(kind)] = _Layout(
                kind, get_type_name(kind), members.get("__module__"), dictionary, slots, fields, ancestry, find_hiding(kind), is_frozen
            )
        return self._known[id(kind)]

    def read(self, owner: object, name: str) -> object:
        """Return an attribute that is stored in the object itself, or `EMPTY`."""
        layout = self.find(type(owner))
        try:
            if name in layout.slots:
                return layout.slots[name].__get__(owner)
        except AttributeError:
            return EMPTY
        return EMPTY if layout.dictionary is None else layout.dictionary.__get__(owner).get(name, EMPTY)

    def read_all(self, owner: object) -> dict[str, object]:
        """Return all such attributes."""
        layout = self.find(type(owner))
        found = {name: self.read(owner, name) for name in layout.slots}
        if found.pop("__pydantic_fields_set__", None) is not None:  # pydantic's bookkeeping would fill a row before the fields
            found = {name: value for name, value in found.items() if value is not None}
        if layout.dictionary is not None:
            found.update(layout.dictionary.__get__(owner))
        return found

    def note_hidden(self, owner: object) -> list[str]:
        """Remember the strings that an object's `repr` hides as secrets.  Return the names of all attributes that it hides."""
        hiding = self.find(type(owner)).hiding
        if hiding is None:
            return []
        if issubclass(type(owner), str | bytes):
            note_hidden(read_content(owner), hiding.is_wrapper)
        fields = self.read_all(owner)
        hidden = hiding.select(fields)
        for name in hidden:
            note_hidden(read_content(fields[name]), hiding.is_wrapper)
        return hidden


class Place(NamedTuple):
    """A variable.  `owner` is an object, a cell, a frame or the globals.  Keeping a place would delay finalizers."""

    kind: str
    owner: Any
    name: str
    value: object

    def describe(self, code: CodeType) -> str:
        """Return the variable's name in every incarnation, such as `Server.log`.  `code` is the function that uses it."""
        if self.kind == "attribute":
            return f"{get_type_name(type(self.owner))}.{self.name}"
        return f"{self.name} in {code.co_name}" if self.kind == "local" else self.name

    def assign(self, value: object) -> None:
        """Change the variable.  A local can only be changed from a trace function."""
        if self.kind == "attribute":
            object.__setattr__(self.owner, self.name, value)
        elif self.kind == "cell":
            self.owner.cell_contents = value
        elif self.kind == "global":
            self.owner[self.name] = value
        else:
            self.owner.f_locals[self.name] = value


class Scope:
    """The variables of one function."""

    def __init__(self, code: CodeType, layouts: Layouts) -> None:
        names = *dict.fromkeys((*code.co_varnames, *code.co_cellvars)), *code.co_freevars
        self._slots = {name: slot for slot, name in enumerate(names)}
        self._mangled = {name[name.index("__", 1) :]: name for name in code.co_names if name.startswith("_") and "__" in name[2:-2]}
        self._locals = {(name,) for name in code.co_varnames if name not in code.co_cellvars}
        self._layouts = layouts

    def is_local(self, path: Path) -> bool:
        """Return True for a local variable that no closure shares."""
        return path in self._locals

    def is_shared(self, frame: FrameType, name: str) -> bool:
        """Return True if something other than the local variable refers to its value."""
        slot = self._slots[name]
        return sys.getrefcount(read_slot(frame, slot)) > 2 or is_borrowed(frame, slot)

    def find(self, frame: FrameType, path: Path) -> Place:
        """Return the variable of a path.  Its value is `EMPTY` if it is unset or computed."""
        name = path[0]
        owner: object
        if name in self._slots:
            kind, owner, value = "local", frame, read_slot(frame, self._slots[name])
        else:
            kind, owner, value = "global", frame.f_globals, frame.f_globals.get(name, EMPTY)
        if type(value) is CellType:
            cell = value
            kind, owner, value = "cell", cell, EMPTY
            with suppress(ValueError):
                value = cell.cell_contents
        for attribute in path[1:]:
            self._layouts.note_hidden(value)
            name = self._mangled.get(attribute, attribute)
            kind, owner, value = "attribute", value, self._layouts.read(value, name)
        return Place(kind, owner, name, value)
