"""A history that was read: kept in columns, and made into events and operations only when somebody asks for them.

Checkers look at operations, pictures at events, nobody at both; and a recorded history may be long.  An event is an object of 150
bytes and its numbers; in columns it is 17 bytes.  So ten million lines take about a quarter of what their events would, while they
are read, and nothing is built for whom does not look.  Whoever fills the columns has checked that they make a history.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from itertools import compress, count, repeat
from operator import attrgetter, eq, truediv
from typing import overload

from ..history import Complete, Event, History, Incident, Invoke, Observe, Operation, Outcome, Value

__all__ = ["FAIL", "INFO", "INVOKE", "OK", "OTHER", "Columns", "Recorded"]

INVOKE, OK, FAIL, INFO, OTHER = range(5)
"""What an event is: an invocation, how an operation ended, or neither."""

BEGINNINGS, ENDINGS = (bytes(kind in chosen for kind in range(256)) for chosen in ((INVOKE,), (OK, FAIL, INFO)))
"""Tables for `translate`: which kinds of events begin an operation, and which end one."""

OUTCOMES = (None, Outcome.OK, Outcome.FAIL, Outcome.INFO)


@dataclass
class Columns:
    """One row per event: its kind, its slot, its time in `unit`s per second, and its index where that is not its place.

    The slot is the place of its operation in the columns of operations, or its place among the `others`.
    """

    unit: float = 1.0
    kinds: bytearray = field(default_factory=bytearray)
    slots: array[int] = field(default_factory=lambda: array("q"))
    times: array[float] = field(default_factory=lambda: array("d"))
    indices: array[int] | None = None
    processes: list[str] = field(default_factory=list)
    functions: list[str] = field(default_factory=list)
    arguments: list[Value] = field(default_factory=list)
    results: list[Value] = field(default_factory=list)
    errors: dict[int, str] = field(default_factory=dict)
    numbers: list[int] | None = None
    others: list[Incident | Observe] = field(default_factory=list)
    keyed: bool = False
    invoked: bool = True


class Recorded(History):
    """The history in some columns, which must not change any more."""

    def __init__(self, columns: Columns) -> None:
        self._columns = columns
        self.keyed = columns.keyed
        self.invoked = columns.invoked

    @cached_property
    def _events(self) -> tuple[Event, ...]:  # type: ignore[override]  # made when it is asked for
        return tuple(self)

    @cached_property
    def _operations(self) -> tuple[Operation, ...]:  # type: ignore[override]  # likewise
        return tuple(self._operate())

    def places(self, ids: Iterable[int]) -> dict[int, int]:
        """As there: without numbers of their own, operations are numbered as the file has them."""
        if self._columns.numbers is None or not self.invoked:
            return {one: one for one in ids}
        return super().places(ids)

    def __len__(self) -> int:
        return len(self._columns.kinds)

    @overload
    def __getitem__(self, index: int) -> Event: ...
    @overload
    def __getitem__(self, index: slice) -> tuple[Event, ...]: ...
    def __getitem__(self, index: int | slice) -> Event | tuple[Event, ...]:
        return self._events[index]

    def __iter__(self) -> Iterator[Event]:
        columns = self._columns
        indices, numbers, unit = columns.indices, columns.numbers, columns.unit
        for place, (kind, slot, time) in enumerate(zip(columns.kinds, columns.slots, columns.times, strict=True)):
            if kind == OTHER:
                yield columns.others[slot]
                continue
            index = place if indices is None else indices[place]
            number = slot if numbers is None else numbers[slot]
            process = columns.processes[slot]
            outcome = OUTCOMES[kind]
            if outcome is None:
                yield Invoke(index, time / unit, process, number, columns.functions[slot], columns.arguments[slot])
            else:
                result, error = columns.results[slot], columns.errors.get(slot)
                yield Complete(index, time / unit, process, number, outcome, result, error)

    def _operate(self) -> Iterator[Operation]:
        """The operations, made of whole columns: one by one would take twice as long."""
        columns = self._columns
        indices, numbers, errors = columns.indices, columns.numbers, columns.errors
        seconds: list[float | None] = [*map(truediv, columns.times, repeat(columns.unit))]
        beginnings = columns.kinds.translate(BEGINNINGS)
        begun = [*compress(count(), beginnings)]
        in_order = all(map(eq, compress(columns.slots, beginnings), count()))
        if not in_order:
            # Within an instant invocations change places.
            for slot, row in zip(compress(columns.slots, beginnings), [*begun], strict=True):
                begun[slot] = row
        # What never ended does so in a row behind all others, as `info` and at no time.
        ended = [len(seconds)] * len(begun)
        kinds = [*columns.kinds, INFO]
        seconds.append(None)
        endings = columns.kinds.translate(ENDINGS)
        for slot, row in zip(compress(columns.slots, endings), compress(count(), endings), strict=True):
            ended[slot] = row
        ways = bytes(map(kinds.__getitem__, ended))
        completed: Iterable[int | None] = ended if indices is None else map([*indices, 0].__getitem__, ended)
        if INFO in ways:
            completed = (None if way == INFO else index for way, index in zip(ways, completed, strict=True))
        operations = map(
            Operation,
            range(len(begun)) if numbers is None else numbers,
            columns.processes,
            columns.functions,
            columns.arguments,
            map(OUTCOMES.__getitem__, ways),
            columns.results,
            map(errors.get, range(len(begun))) if errors else repeat(None),
            begun if indices is None else map(indices.__getitem__, begun),
            completed,
            map(seconds.__getitem__, begun),
            map(seconds.__getitem__, ended),
        )
        return operations if in_order else iter(sorted(operations, key=attrgetter("invoked")))
