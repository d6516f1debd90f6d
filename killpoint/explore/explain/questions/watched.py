"""Keep the latest copy of each variable that `writes` asks about, and read it again from any statement."""

import inspect
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from types import FrameType
from typing import Any
from weakref import ref

from ....sim.cpython.operands import EMPTY
from ..changes.places import Layouts, Place
from ..changes.snapshots import is_opaque
from ..changes.statements import Path
from ..changes.tracer import Call
from ..table.values import Values

__all__ = ["PartValues", "Variable", "create_reader"]

_Reader = Callable[[], Place | None]


@dataclass(eq=False)
class Variable:
    """A copy that the running statements share, so that none is blamed for the changes of its callees or of other tasks."""

    name: str
    spelling: str
    host: str
    read: _Reader | None = None
    snapshot: object = None
    parts: set[int] = field(default_factory=set)
    """The addresses of the copied objects.  They only choose when to compare, so a reused address does no harm."""
    is_argument: bool = False

    def locate(self) -> Place | None:
        """Return the variable as it is now, or None if it is gone or not followed."""
        return None if self.read is None else self.read()


class PartValues(Values):
    """Also collects the addresses of the objects that it copies."""

    _parts: set[int]

    def update(self, variable: Variable, value: object) -> None:
        """Copy the current value of a variable."""
        variable.parts = self._parts = set()
        variable.snapshot = self.take_argument(value, "") if variable.is_argument else self.take(value)

    def copy(self, value: Any, depth: int = 0) -> object:
        """Copy a value, and keep its address if it may change."""
        snapshot = super().copy(value, depth)
        if snapshot is not value and value is not EMPTY and not issubclass(type(value), Enum) and not is_opaque(snapshot):
            self._parts.add(id(value))
        return snapshot


def create_reader(place: Place, path: Path, frame: FrameType, call: Call, layouts: Layouts) -> _Reader | None:
    """Return a function that finds a variable from any statement, or None if that would keep the program's objects alive.

    The reader of a local or a cell refers to `frame`, so it must be dropped when the call ends.
    """
    name = place.name
    if place.kind == "global":
        namespace = place.owner
        return lambda: Place("global", namespace, name, namespace.get(name, EMPTY))
    if place.kind != "attribute":
        if call.function.code.co_flags & inspect.CO_GENERATOR:  # it may be closed without an event
            return None
        return partial(call.function.scope.find, frame, path)
    try:
        return partial(_read_attribute, ref(place.owner), name, layouts)
    except TypeError:
        return None


def _read_attribute(reference: Callable[[], object], name: str, layouts: Layouts) -> Place | None:
    owner = reference()
    return None if owner is None else Place("attribute", owner, name, layouts.read(owner, name))
