"""Record the operations of a real system's clients as a history that Killpoint can check.

Hand-written logs often get ordering and timeouts wrong.  `Recorder` numbers and timestamps events under one lock, and records an exception
as an unknown outcome.  The client then continues under a new process name, because its last operation may still take effect.
"""

import threading
import time
from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet
from contextlib import contextmanager
from datetime import date
from datetime import time as clock
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from pathlib import Path, PurePath
from typing import Any
from uuid import UUID

from msgspec import Struct

from .properties.history import Complete, History, HistoryError, Invoke, Outcome, Value, render
from .properties.readers import write_history
from .properties.values import CopyError, take_snapshot
from .properties.values.kinds import get_class
from .properties.values.parts import list_parts, replace_parts
from .properties.values.records import has_own_equality
from .properties.values.snapshots import refuse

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

    An argument is copied when its call begins, and a result when the call ends.  Both keep their types, so `Paid(7)` differs from
    `Cancelled(7)`.  A NumPy array becomes a list.

    Args:
        keep_types: If False, lists, sets, dicts and dataclasses become tuples, enum members their values, decimals fractions, and dates,
            paths and UUIDs strings.  A msgspec struct keeps its class.

    Example:
        >>> log = Recorder()
        >>> with log.call("c1", "read") as attempt:
        ...     attempt.result = 3
        >>> log.history().operations[0].result
        3
    """

    def __init__(self, *, keep_types: bool = True) -> None:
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
            HistoryError: The argument or result is not a value.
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
    try:
        snapshot = take_snapshot(thing, _convert_other)
    except CopyError as error:
        raise HistoryError(f"{render(thing):.200} cannot be recorded: {error}") from None
    return snapshot if keep_types else _drop_types(snapshot)


def _convert_other(thing: Any) -> Value:
    """Return the value that stands for an object of a client library."""
    if type(thing).__module__ == "numpy" and hasattr(thing, "tolist"):  # avoids importing numpy, which is optional
        return take_snapshot(thing.tolist(), _convert_other)
    if isinstance(thing, int | float | Fraction | str | bytes):
        return thing
    if isinstance(thing, date | clock | PurePath | UUID | Decimal):
        return str(thing)
    for abstract, kind in ((Mapping, dict), (AbstractSet, set), (tuple, tuple)):
        if isinstance(thing, abstract):
            return take_snapshot(kind(thing), _convert_other)
    return refuse(thing)


def _drop_types(snapshot: Any) -> Value:
    """Return the tuples, numbers and strings that stand for a snapshot."""
    if isinstance(snapshot, Enum):
        return _to_value(snapshot.value, keep_types=False)
    if isinstance(snapshot, Decimal) and snapshot.is_finite():
        exact = Fraction(snapshot)
        return int(exact) if exact.denominator == 1 else exact
    if isinstance(snapshot, Decimal | date | clock | PurePath | UUID):
        return str(snapshot)
    parts = list_parts(snapshot)
    if parts is None:
        return bytes(snapshot) if isinstance(snapshot, bytes) else snapshot
    converted = list(map(_drop_types, parts))
    if isinstance(snapshot, Struct):
        kind = get_class(snapshot)
        needs_types = has_own_equality(kind) or hasattr(kind, "__post_init__")  # checking and saving call them
        return snapshot if needs_types else replace_parts(snapshot, converted)
    return tuple(sorted(converted, key=repr) if isinstance(snapshot, dict | frozenset) else converted)
