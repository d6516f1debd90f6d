"""Find out whether a loop works or only waits, by comparing the variables of its stack at two moments.  None of the program's code runs."""

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from operator import is_
from types import CellType, FrameType, FunctionType, GetSetDescriptorType, MemberDescriptorType, ModuleType
from typing import Any

from ..cpython.operands import read_variables
from ..engines.stacks import list_running_frames
from ..state.holders import attributes_of
from .code_files import classify

__all__ = ["Variables", "read_stack"]

_CONTAINERS: tuple[Any, ...] = list, dict, set, deque, bytearray


class Variables:
    """A shallow copy of the variables of some frames: their values, the attributes of those, and the sizes of the containers among both."""

    def __init__(self, frames: Iterable[FrameType]) -> None:
        values = [_read_cell(value) for frame in frames for value in read_variables(frame)]
        self._values = [*values, *(attribute for value in values for attribute in _list_attributes(value))]
        self._sizes = [base.__len__(value) for value in self._values for base in _CONTAINERS if issubclass(type(value), base)]

    def matches(self, other: Variables) -> bool:
        """Return True if both copies have the same objects and sizes."""
        if len(self._values) != len(other._values) or self._sizes != other._sizes:
            return False
        return all(map(is_, self._values, other._values, strict=False))


def read_stack() -> Variables:
    """Return the variables of the program's frames in the calling thread."""
    return Variables(frame for frame in list_running_frames() if classify(frame.f_code.co_filename).name)


def _read_cell(value: object) -> object:
    if type(value) is CellType:
        with suppress(ValueError):  # it is empty
            return value.cell_contents
    return value


def _list_attributes(value: object) -> Iterator[object]:
    if issubclass(type(value), type | ModuleType | FunctionType):
        return
    for base in type(value).__mro__:
        for name, field in attributes_of(base).items():
            if name == "__dict__" and type(field) in (GetSetDescriptorType, MemberDescriptorType):
                yield from field.__get__(value).values()
            elif type(field) is MemberDescriptorType and "__slots__" in attributes_of(base):
                with suppress(AttributeError):  # the slot is empty
                    yield field.__get__(value)
