"""Number the objects of each class in the order of their creation, without keeping them alive."""

import weakref
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections import Counter
from functools import partial
from types import CellType, CodeType, FrameType
from typing import Any

from ....sim.cpython.operands import read_slot
from ....sim.trio_engine import SYNC_MODULE
from ..recording import get_bases, get_namespace, get_type_name

__all__ = ["CREATING_MODULES", "Identities"]

CREATING_MODULES = (
    *("asyncio.base_events", "asyncio.locks", "asyncio.queues", "asyncio.streams"),
    *("concurrent.futures._base", "queue", "threading", SYNC_MODULE),
)
"""The modules that are not traced, but create objects on which programs wait."""


class Identities:
    """The numbers of one run.  An object is never numbered because it is shown, or its number would depend on the question."""

    def __init__(self) -> None:
        self._counts: Counter[str] = Counter()
        self._known: dict[int, tuple[type, int, object]] = {}

    def label(self, value: object) -> str:
        """Return a name such as `Waiter 3`, or "" for an object without a number."""
        kind, number, _ = self._known.get(id(value), (None, 0, None))
        return f"{get_type_name(kind)} {number}" if kind is type(value) else ""

    def watch(self, frame: FrameType, code: CodeType) -> Any:
        """Number the object that an untraced function creates.  Return the frame's trace function, if it needs one."""
        if code.co_name == "__init__" and code.co_argcount:
            self.meet(frame, code)
        return self._see_result if code.co_name in ("create_future", "create_task") else None

    def meet(self, frame: FrameType, code: CodeType) -> bool:
        """Number the `self` of a method.  Return False if later calls need not, because its class has a constructor."""
        value = _read_self(frame)
        if code.co_name != "__init__":
            if any("__init__" in get_namespace(base) for base in get_bases(type(value))[:-1]):
                return False
            self._add(value, is_new=False)
            return True
        caller = frame.f_back
        if caller is None or caller.f_code.co_name != "__init__" or not caller.f_code.co_argcount or _read_self(caller) is not value:
            self._add(value, is_new=True)
        else:
            self._add(value, is_new=False)
        return True

    def _see_result(self, _frame: FrameType, event: str, result: object) -> Any:
        if event == "return":
            self._add(result, is_new=False)
        return self._see_result

    def _add(self, value: object, *, is_new: bool) -> None:
        if not is_new and self.label(value):
            return
        reference = None
        try:
            reference = weakref.ref(value, partial(self._known.pop, id(value)))  # a callback in Python could switch threads
        except TypeError:
            if not is_new:  # the reuse of its address would go unnoticed
                return
        name = get_type_name(type(value))
        self._counts[name] += 1
        self._known[id(value)] = type(value), self._counts[name], reference


def _read_self(frame: FrameType) -> object:
    value = read_slot(frame, 0)
    return value.cell_contents if type(value) is CellType else value
