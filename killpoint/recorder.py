"""Record the operations of a real system's clients as a history that Killpoint can check.

Hand-written logs often get ordering and timeouts wrong.  `Recorder` numbers and timestamps events under one lock, and records an exception
as an unknown outcome.  The client then continues under a new process name, because its last operation may still take effect.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from contextlib import contextmanager
from dataclasses import fields, is_dataclass
from datetime import date
from datetime import time as clock
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from functools import partial
from pathlib import Path, PurePath
from uuid import UUID

from msgspec import Struct

from .properties.history import Complete, History, HistoryError, Invoke, Outcome, Value, render
from .properties.readers import write_history
from .properties.values import is_value
from .properties.values.classes import name_class
from .properties.values.encoding import compares_by_identity
from .properties.values.kinds import is_frozen_record, replace_fields
from .properties.values.stand_ins import make_record_class

__all__ = ["Attempt", "Recorder"]


class Attempt:
    """An operation in progress, as yielded by `Recorder.call`.

    Attributes:
        result: Set this to the operation's return value.
        failure: The reason passed to `fail`, or None.
    """

    def __init__(self) -> None:
        self.result: object = None
        self.failure: str | None = None

    def fail(self, why: str | BaseException | type[BaseException] = "failed") -> None:
        """Record that the operation did not take effect and never will, even if the block then raises.

        Do not call this after a timeout, whose outcome is unknown.

        Args:
            why: The error to store in the history.  An exception is stored as its class's name and its message.
        """
        if isinstance(why, BaseException):
            self.failure = _describe_error(why)
        else:
            self.failure = why.__name__ if isinstance(why, type) else why


class Recorder:
    """A thread-safe recorder of the operations that clients in this process perform.

    Arguments and results are converted to history values.  Lists, sets, mappings, arrays and dataclasses become tuples.  Enum members
    become their values, decimals become fractions, and dates, paths and UUIDs become strings.  A msgspec struct keeps its class, and its
    fields are converted.  If it is mutable or has `eq=False`, it is copied into a frozen class of the same name that compares by value.
    A frozen struct with its own `__eq__` or `__post_init__` keeps the types of its fields, because those methods need them.

    Args:
        keep_types: Record immutable values unchanged, so that `Paid(7)` differs from `Cancelled(7)`.  A set becomes a frozen set, and the
            tuple of any other dataclass starts with the name of its class.

    Example:
        >>> log = Recorder()
        >>> with log.call("c1", "read") as attempt:
        ...     attempt.result = 3
        >>> log.history().operations[0].result
        3
    """

    def __init__(self, *, keep_types: bool = False) -> None:
        self._kp_keeps_types = keep_types
        self._kp_events: list[Invoke | Complete] = []
        self._kp_lock = threading.Lock()
        self._kp_began = time.monotonic()
        self._kp_operations = 0
        self._kp_incarnations: dict[str, int] = {}

    @contextmanager
    def call(self, process: str | int, function: str, argument: object = None) -> Iterator[Attempt]:
        """Record one operation that lasts for the `with` block.

        An exception propagates, and is recorded as an unknown outcome unless the block has called `attempt.fail`.

        Args:
            process: The client's name.  A client may have only one operation open at a time.
            function: The operation's name, such as `"read"`.
            argument: The operation's argument.

        Yields:
            The attempt.  Set its `result` to the return value, or call its `fail(why)` if the operation certainly had no effect.

        Raises:
            HistoryError: The argument or result cannot be converted to a history value.
        """
        name, given, attempt = str(process), _to_value(argument, self._kp_keeps_types), Attempt()
        with self._kp_lock:
            incarnation, number = self._kp_incarnations.setdefault(name, 1), self._kp_operations
            called = name if incarnation == 1 else f"{name}/{incarnation}"
            self._kp_operations += 1
            self._kp_events.append(Invoke(*self._kp_now(), called, number, function, given))
        outcome, error, result = Outcome.INFO, "interrupted", None
        try:
            yield attempt
            result = _to_value(attempt.result, self._kp_keeps_types) if attempt.failure is None else None
            outcome = Outcome.OK
        except Exception as unknown:
            error = _describe_error(unknown)
            raise
        finally:
            outcome = outcome if attempt.failure is None else Outcome.FAIL
            with self._kp_lock:
                if outcome is Outcome.INFO:
                    self._kp_incarnations[name] = incarnation + 1
                why = {Outcome.OK: None, Outcome.FAIL: attempt.failure, Outcome.INFO: error}[outcome]
                self._kp_events.append(Complete(*self._kp_now(), called, number, outcome, result, why))

    def history(self) -> History:
        """Return the history recorded so far, for example to pass to `killpoint.check`.

        Raises:
            HistoryError: A process began an operation while its previous one was still open.
        """
        with self._kp_lock:
            return History(self._kp_events)

    def save(self, path: str | Path) -> None:
        """Write the history atomically to `path`, in the JSON Lines format that `killpoint check` reads."""
        write_history(self.history(), path)

    def _kp_now(self) -> tuple[int, float]:
        return len(self._kp_events), time.monotonic() - self._kp_began


def _describe_error(error: BaseException) -> str:
    return f"{type(error).__name__}: {error}".removesuffix(": ").encode(errors="backslashreplace").decode()


def _to_value(thing: object, keep_types: bool) -> Value:
    if keep_types and is_value(thing):
        return thing
    convert = partial(_to_value, keep_types=keep_types)
    if isinstance(thing, Mapping):
        return tuple(sorted(((convert(key), convert(inner)) for key, inner in thing.items()), key=repr))
    if isinstance(thing, AbstractSet):
        if keep_types:  # a set equals its frozen copy
            return frozenset(map(convert, thing))
        return tuple(sorted(map(convert, thing), key=repr))
    if isinstance(thing, list | tuple):
        return tuple(map(convert, thing))
    if isinstance(thing, Enum):
        return convert(thing.value)
    if isinstance(thing, Decimal) and thing.is_finite():
        exact = Fraction(thing)
        return int(exact) if exact.denominator == 1 else exact
    if isinstance(thing, Decimal | date | clock | PurePath | UUID):
        return str(thing)
    if is_dataclass(thing) and not isinstance(thing, type):
        parts = tuple(convert(getattr(thing, one.name)) for one in fields(thing))
        return (type(thing).__qualname__, *parts) if keep_types else parts
    if isinstance(thing, Struct):
        return _freeze_struct(thing, keep_types)
    if type(thing).__module__ == "numpy" and hasattr(thing, "tolist"):  # avoids importing numpy, which is optional
        return convert(thing.tolist())
    if isinstance(thing, bytearray):
        return bytes(thing)
    if is_value(thing) or isinstance(thing, int | float | Fraction | str | bytes):
        return thing
    raise HistoryError(f"{render(thing)} ({type(thing).__name__}) is not a supported history value: record a string or number instead")


def _freeze_struct(struct: Struct, keep_types: bool) -> Value:
    """Return an immutable copy with converted fields.  It equals only the copies of structs of the same class."""
    kind, names = type(struct), struct.__struct_fields__
    keeps_class = is_frozen_record(kind) and not compares_by_identity(kind)
    if keeps_class and (kind.__eq__ is not Struct.__eq__ or hasattr(kind, "__post_init__")):  # checking and saving call them
        keep_types = True
    parts = {name: _to_value(getattr(struct, name), keep_types) for name in names}
    if keeps_class:
        return replace_fields(struct, parts)
    return make_record_class(name_class(kind), names, (), (), is_tuple=False)(**parts)
