"""Store a history in columns, and build its events and operations only on demand.

Checkers need operations and diagrams need events, so most callers use only one of the two.  An event takes 17 bytes in columns and at least
150 as an object, which cuts the memory for reading a long file to about a quarter.  The code that fills the columns is responsible for
validating the history.
"""

from array import array
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from itertools import compress, count, repeat
from operator import attrgetter, eq, truediv
from typing import overload

from ..history import Complete, Event, History, Incident, Invoke, Observe, Operation, Outcome, Value

__all__ = ["FAIL", "INFO", "INVOKE", "OK", "OTHER", "ColumnHistory", "Columns"]

INVOKE, OK, FAIL, INFO, OTHER = range(5)
"""The kinds of event: an invocation, the three outcomes, and any other event."""

BEGINNINGS, ENDINGS = (bytes(kind in chosen for kind in range(256)) for chosen in ((INVOKE,), (OK, FAIL, INFO)))
"""Tables for `bytes.translate` that mark invocations and completions."""

OUTCOMES = (None, Outcome.OK, Outcome.FAIL, Outcome.INFO)


@dataclass
class Columns:
    """The columns of a history.

    `kinds`, `slots`, `times` and `indices` have one row per event.  A slot is an index into the per-operation columns (`processes` to
    `numbers`), or into `others` for an event of kind `OTHER`.  `unit` is the number of time units per second.  `indices` and `numbers` are
    None if events and operations are numbered by position.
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
    has_guessed_unit: bool = False


class ColumnHistory(History):
    """A `History` backed by `Columns`, which must not be modified afterwards."""

    def __init__(self, columns: Columns) -> None:
        self._columns = columns
        self.keyed = columns.keyed
        self.invoked = columns.invoked
        self.has_guessed_unit = columns.has_guessed_unit

    @cached_property
    def _events(self) -> tuple[Event, ...]:  # type: ignore[override]  # built on first use
        return tuple(self)

    @cached_property
    def _operations(self) -> tuple[Operation, ...]:  # type: ignore[override]  # built on first use
        return tuple(self._build_operations())

    def places(self, ids: Iterable[int]) -> dict[int, int]:
        """Map operation ids to their positions in the file.  The two are equal unless the file has its own operation ids."""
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

    def _build_operations(self) -> Iterator[Operation]:
        """Build the operations column by column, which is twice as fast as row by row."""
        columns = self._columns
        indices, numbers, errors = columns.indices, columns.numbers, columns.errors
        seconds: list[float | None] = [*map(truediv, columns.times, repeat(columns.unit))]
        beginnings = columns.kinds.translate(BEGINNINGS)
        begun = [*compress(count(), beginnings)]
        in_order = all(map(eq, compress(columns.slots, beginnings), count()))
        if not in_order:
            # `close_intervals` may have reordered events that have the same timestamp.
            for slot, row in zip(compress(columns.slots, beginnings), [*begun], strict=True):
                begun[slot] = row
        # Open operations point to an extra last row, which has the outcome `info` and no time.
        ended = [len(seconds)] * len(begun)
        kinds = [*columns.kinds, INFO]
        seconds.append(None)
        endings = columns.kinds.translate(ENDINGS)
        for slot, row in zip(compress(columns.slots, endings), compress(count(), endings), strict=True):
            ended[slot] = row
        outcomes = bytes(map(kinds.__getitem__, ended))
        completed: Iterable[int | None] = ended if indices is None else map([*indices, 0].__getitem__, ended)
        if INFO in outcomes:
            completed = (None if way == INFO else index for way, index in zip(outcomes, completed, strict=True))
        operations = map(
            Operation,
            range(len(begun)) if numbers is None else numbers,
            columns.processes,
            columns.functions,
            columns.arguments,
            map(OUTCOMES.__getitem__, outcomes),
            columns.results,
            map(errors.get, range(len(begun))) if errors else repeat(None),
            begun if indices is None else map(indices.__getitem__, begun),
            completed,
            map(seconds.__getitem__, begun),
            map(seconds.__getitem__, ended),
            strict=False,
        )
        return operations if in_order else iter(sorted(operations, key=attrgetter("invoked")))
