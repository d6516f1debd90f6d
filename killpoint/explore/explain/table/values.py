"""Copy and format the values of an answer, with the numbers of their objects."""

import math
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Container
from itertools import islice
from types import FrameType, FunctionType, MethodType
from typing import Any

from ....properties._secrets.masking import LONGEST_SECRET, mask, mask_bytes, note_text
from ....properties.rendering import abbreviate_literals
from ....report.answers.masking import mask_named
from ....report.answers.rows import CallRow
from ....report.formatting import short
from ....report.value_secrets import note_named_secrets
from ....sim.processes.guest.killpoint_hiding import describe_buffer, list_buffers
from ..changes.snapshots import RUNTIME, Copier, Node, format_part, format_snapshot
from ..changes.tracer import Call, Tracer
from ..recording import get_type_name
from .events import Named, SeenCall

__all__ = ["Formatted", "Values"]

_WIDTH, _UNLIMITED = 60, 1 << 40
_DEEPEST = 30


class Formatted(str):
    """A value of a process host, which has formatted it."""

    __slots__ = ()


class Values(Copier):
    """Copies as much of a value as a row shows.  With `full` or `compares`, it copies all items, and objects two levels deep."""

    def __init__(self, tracer: Tracer, *, full: bool, compares: bool = False) -> None:
        super().__init__(tracer.layouts)
        self._tracer = tracer
        self._is_whole = full or compares
        self._full = full
        self._opaque = RUNTIME
        self._most_items = math.inf
        self._levels = 2 if self._is_whole else 1
        self._open: set[int] = set()
        self._buffers: list[bytearray] = []

    def take(self, value: object, name: str = "") -> object:
        """Copy the value of a variable.  Of `self`, only the class and the number are kept, unless values are shown in full."""
        if type(value) is Formatted:
            return value
        self.work = 0
        note_named_secrets(value, name)
        return self.copy(value, 1 if name == "self" and not self._full else _DEEPEST)

    def note_secret(self, value: object, name: str) -> None:
        """Remember the strings in a value that has the name of a secret."""
        if type(value) is Formatted:
            note_text(f"{name}={value}")
        else:
            note_named_secrets(value, name)

    def take_arguments(self, frame: FrameType, call: Call, omitted: Container[str] = ()) -> Named:
        """Copy the arguments of a call that starts."""
        names = [name for name in call.function.parameters if name not in omitted]
        return tuple((name, self.take_argument(call.function.scope.find(frame, (name,)).value, name)) for name in names)

    def take_argument(self, value: object, name: str) -> object:
        """Copy an argument.  Of a buffer, only the length is kept, because `readinto`'s buffer starts with old memory of the process."""
        self._buffers = list_buffers(value)
        snapshot = self.take(value, name)
        self._buffers = []
        return snapshot

    def copy(self, value: Any, depth: int = _DEEPEST) -> object:
        """Return a scalar itself, and a `Node` for any other value."""
        if self._buffers and any(value is buffer for buffer in self._buffers):
            return Node("constant", describe_buffer(value))
        return super().copy(value, depth)

    def note_error(self, seen: SeenCall, frame: FrameType, error: object) -> None:
        """Keep an exception, in case it ends a call."""
        if seen.has_values:
            seen.result = seen.errors[frame.f_lasti] = self.take(error)

    def note_end(self, seen: SeenCall, frame: FrameType, result: object, *, raised: bool) -> None:
        """Keep the outcome of a call."""
        seen.raised, seen.ended = raised, self._tracer.world.now
        if raised:  # a `finally` may have caught another exception since
            seen.result = seen.errors.get(frame.f_lasti, seen.result)
        elif seen.has_values:
            seen.result = self.take(result)

    def format(self, snapshot: object, name: str = "", width: int = _WIDTH) -> str:
        """Mask a copy, also by the name of its variable, and then cut it."""
        limit = _UNLIMITED if self._full else width
        if isinstance(snapshot, Formatted):
            text = mask_named(name, snapshot)
            return short(text if self._full else abbreviate_literals(text), 2 * limit)
        if isinstance(snapshot, float):  # rounding would contradict the comparisons beside it
            return repr(snapshot)
        if isinstance(snapshot, str):
            snapshot = mask(snapshot[: limit + LONGEST_SECRET], name)
        elif isinstance(snapshot, bytes):
            snapshot = mask_bytes(snapshot[: limit + LONGEST_SECRET], name)
        elif isinstance(snapshot, Node) and snapshot.kind == "error":
            return short(f"{snapshot.name}({', '.join(self.format(each, width=2 * width) for each in snapshot.items)})", 2 * limit)
        return format_snapshot(snapshot, limit)

    def format_all(self, variables: Named) -> tuple[tuple[str, str], ...]:
        """Format several variables."""
        return tuple((name, self._format_beside_others(snapshot, name)) for name, snapshot in variables)

    def format_call(self, seen: SeenCall, depth: int = 0) -> CallRow:
        """Return the row of a call."""
        call, function = seen.call, seen.call.function
        source = function.locate(function.code.co_firstlineno)
        row = CallRow(call.number, call.time, call.host, depth, function.name, source, self.format_all(seen.arguments), count=seen.count)
        row.cause = None if seen.cause is None else seen.cause.index
        if seen.ended is not None:
            row.outcome = "raised" if seen.raised else "returned"
            row.result, row.ended = self.format(seen.result, function.code.co_name), seen.ended
        return row

    def _format_beside_others(self, snapshot: object, name: str) -> str:
        if isinstance(snapshot, bytes) and not self._full:
            return format_part(snapshot, _WIDTH, name)
        return self.format(snapshot, name)

    def _copy_container(self, value: Any, base: Any, depth: int) -> Node:
        address = id(value)
        # Each value takes at least two characters, so the rest would be cut.
        if address in self._open or (not self._is_whole and self.work > _WIDTH // 2):
            return super()._copy_container(value, base, -1)
        if not self._is_whole and base.__len__(value) > _WIDTH // 2:
            if base not in (list, tuple):
                return super()._copy_container(value, base, -1)
            value = base(islice(base.__iter__(value), _WIDTH // 2))
        self._open.add(address)
        snapshot = super()._copy_container(value, base, depth)
        self._open.remove(address)
        return snapshot

    def _copy_object(self, value: Any, depth: int) -> object:
        kind = type(value)
        if issubclass(kind, type):
            return Node("opaque", f"class {get_type_name(value)}")
        if kind is MethodType:
            return self.copy(value.__func__, depth)
        if kind is FunctionType:
            return Node("opaque", f"function {value.__qualname__.replace('.<locals>', '')}")
        if issubclass(kind, BaseException):
            return Node("error", get_type_name(kind), self._copy_container(vars(BaseException)["args"].__get__(value), tuple, depth).items)
        self._levels -= 1
        snapshot = super()._copy_object(value, depth if self._levels >= 0 else min(depth, 1))
        self._levels += 1
        label = self._tracer.identities.label(value)
        if not label or not isinstance(snapshot, Node) or snapshot.kind not in ("object", "opaque"):
            return snapshot
        if snapshot.kind == "opaque":
            return Node("constant", f"<{label}>")
        return snapshot._replace(name=f"<{label}>")
