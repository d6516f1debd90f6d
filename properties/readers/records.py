"""Build a history from (process, type, function, value) records.  The log, EDN, JSON and CSV readers all use this.

`Recording` validates each record as it arrives, so that an error can name its line.  The rules are:

- **Order.**  Events are in file order.  If records have times but no indices, events with the same timestamp are concurrent.
- **Indices** must be consecutive, because a missing operation could change the verdict.  `gaps` allows deliberate omissions.
- **Times** that run backwards are raised to the previous time, unless they contradict the order (see `timestamps`).
- **Processes** that continue after `info` get a new name: `4`, `4/2`, `4/3`.
- **Invocations** may be absent if all operations are transactions (see `repair_invocations`).
- **Nemesis** records become incidents, one per record, because they are not paired.
- **Final reads**, which Maelstrom marks with `:final? true`, are followed by an incident that names them.
- **Arguments** that appear only in the completion are recovered (see `repair_arguments`).
- **Results** of `put` and `append` that only repeat the argument are dropped.
- **Extra fields** with the prefix `OWN` hold the data that Killpoint's writers cannot express in Jepsen's fields.
"""

from array import array
from collections.abc import Mapping
from itertools import compress, islice
from operator import gt, lt
from typing import cast

import msgspec

from ..history import FINAL_READ, History, Incident, Value, render
from .columns import FAIL, INFO, INVOKE, OK, OTHER, ColumnHistory, Columns
from .errors import ReadError, a, word
from .repair_arguments import fill_in, is_missing
from .repair_invocations import insert_invocations
from .repair_processes import OWNED, SyntheticProcesses
from .rows import MISSING, Rows
from .timestamps import FIRST_YEAR, close_intervals, compare_with_order, is_unit_ambiguous, unit_of
from .values import KEYED, argument_of, has_partial_result, result_of

__all__ = [
    "ARGUMENT", "DETAIL", "FINAL", "HOST", "NANOSECONDS", "NEMESIS", "NO_OPERATION", "OWN", "PROCESS", "RESULT", "TIME_UNIT", "Recording",
]  # fmt: skip

NEMESIS = "nemesis"
FINAL = "final?"
OWN = "killpoint/"
PROCESS, ARGUMENT, RESULT, HOST, DETAIL = (OWN + name for name in ("process", "argument", "result", "host", "detail"))
"""Killpoint's extra fields: a non-numeric process name, an argument or result that differs from `value`, and an incident's host and detail.
"""
TIME_UNIT = OWN + "time-unit"
"""The extra field that declares all times of a file to be nanoseconds.  Its only value is `ns`."""

NO_OPERATION = "there is no operation of a client in this file"

ENDINGS = {"ok": OK, "fail": FAIL, "info": INFO}
NANOSECONDS = 1e9
BEGINNINGS, SUCCESSES = (bytes(kind == chosen for kind in range(256)) for chosen in (INVOKE, OK))
"""Tables for `bytes.translate` that mark invocations and `ok` completions."""

DRAIN = "drain"
TRANSACTION = "txn"
TIMELESS = -1
LATEST = 1 << 62
ABSENT = sentinel("ABSENT")


class Recording:
    """A builder that takes records in file order and produces a `History`.

    Args:
        gaps: Whether indices may be missing.
        halt: The position of an operation at which to raise `ValueError`.  `line_of` uses this to find its line.
    """

    def __init__(self, *, gaps: bool = False, halt: int | None = None) -> None:
        self._gaps = gaps
        self._halt = -1 if halt is None else halt
        self._first_index = 0
        self._last_index: int | None = None
        self._numbered = False
        self.dated = False
        """Whether a `Clock` is converting times to nanoseconds.  Records with times must then be added one by one."""
        self.in_nanoseconds = False
        """Whether the file has declared its `TIME_UNIT`, so that none is inferred."""
        self.closed = True
        """Whether events with the same timestamp count as concurrent."""
        self._names: dict[str, str] = {}
        self._taken: dict[str, str] = {}
        self._incarnations: dict[str, int] = {}
        self._functions: dict[str, str] = {}
        self._open: dict[str, int] = {}
        self._draining: dict[str, int] = {}
        self._uninvoked = 0
        self.silent = ["invoke", "ok"]
        """The record types for which no value has been seen yet."""
        self._explicit_arguments: set[int] = set()
        """The slots of operations with an explicit `ARGUMENT` field, whose nil argument must not be filled in."""
        self._final_reads: set[int] = set()
        self._nameless = SyntheticProcesses()
        self._columns = Columns(NANOSECONDS, times=cast("array[float]", array("q")))

    @property
    def operation_count(self) -> int:
        """The number of operations so far."""
        return len(self._columns.functions)

    @property
    def latest_time(self) -> float:
        """The time of the last record, or 0 if there is none."""
        return self._columns.times[-1] if self._columns.times else 0

    def open_argument(self, process: str) -> Value:
        """Return the argument of the process's open operation, or None."""
        slot = self._open.get(process)
        return None if slot is None else self._columns.arguments[slot]

    def assign_synthetic_process(self, kind: str, function: str | None, value: Value, key: Value = None) -> str | None:
        """Return a synthetic process name for a record that has no process.

        Return None if the record needs a real one: other records have a process, the function belongs to a lock, or no invocation matches.

        Raises:
            ValueError: Several open operations match this completion.
        """
        if self._nameless.count < self.operation_count or function in OWNED:
            return None
        function, value = function or TRANSACTION, (key, value)
        if kind == "invoke":
            return self._nameless.record_invocation(function, value)
        if function == TRANSACTION and self._uninvoked == self.operation_count:
            return self._nameless.new_name()
        return self._nameless.match_completion(function, value)

    def add(
        self,
        process: str,
        kind: str,
        function: str | None,
        value: Value,
        key: Value = None,
        error: Value = None,
        time: int | None = None,
        index: int | None = None,
        own: Value = ABSENT,
    ) -> None:
        """Add the next record.  `time` is in nanoseconds, and `own` is an explicit argument or result that overrides `value`.

        Raises:
            ValueError: The record is invalid or inconsistent with earlier ones.
        """
        columns = self._columns
        if index is not None:
            self._check_index(index)
        if time is None:
            time = TIMELESS
        elif not TIMELESS <= time < LATEST:
            raise ValueError(f"the time of an operation must be nanoseconds since the start of the test, not {render(time)}")
        if function is None:
            function = self._infer_function(value)
        if key is not None:
            columns.keyed = True
        if kind in self.silent and (value is not None or own is not ABSENT):
            self.silent.remove(kind)
        if kind == "invoke":
            if process in self._open and function == "dequeue" and columns.functions[self._open[process]] == DRAIN:
                self._draining[process] = self._set_aside(process)
            if process in self._open:
                other = columns.functions[self._open[process]]
                raise ValueError(
                    f"process {word(process)} invokes {word(function)} while its {other} is still open: "
                    "a process has one operation at a time"
                )
            if self._uninvoked:
                raise ValueError("this is the first invocation, but completions precede it: the beginning of the history is missing")
            self._open[process] = slot = self._begin_operation(
                process, function, argument_of(function, key, value) if own is ABSENT else own
            )
            columns.kinds.append(INVOKE)
            if own is not ABSENT:
                self._explicit_arguments.add(slot)
        else:
            ending = ENDINGS.get(kind)
            if ending is None:
                raise ValueError(f"the type of an operation is invoke, ok, fail or info, not {render(kind)}")
            open_slot = self._open.pop(process, None)
            if open_slot is None and function == DRAIN:
                open_slot, value = self._draining.pop(process, None), None  # its dequeues already hold the drained values
            if open_slot is None and function == TRANSACTION and self._uninvoked == self.operation_count:
                self._uninvoked += 1
                open_slot = self._begin_operation(process, function, argument_of(function, key, value))
            if open_slot is None:
                raise ValueError(f"process {word(process)} ends {a(function)} ({kind}) that was never invoked, or has already ended")
            slot = open_slot
            invoked = columns.functions[slot]
            if invoked != function:
                raise ValueError(f"process {word(process)} ends {a(function)}, but it invoked {a(invoked)}")
            columns.kinds.append(ending)
            asked = columns.arguments[slot]
            if ending == OK or has_partial_result(value, asked) or (value is not None and ending == INFO and is_missing(function, asked)):
                columns.results[slot] = result_of(function, key, value, asked)
            if ending == INFO:
                del self._names[process]
            if own is not ABSENT:
                columns.results[slot] = own
            if error is not None:
                columns.errors[slot] = error if isinstance(error, str) else render(error)
        columns.slots.append(slot)
        columns.times.append(time)

    def _begin_operation(self, process: str, function: str, argument: Value) -> int:
        """Append a new operation and return its slot."""
        columns = self._columns
        slot = len(columns.functions)
        if slot == self._halt:
            raise ValueError("here begins the operation that was looked for")
        columns.processes.append(self._names.get(process) or self._name_process(process))
        columns.functions.append(self._functions.get(function) or self._intern_function(function))
        columns.arguments.append(argument)
        columns.results.append(None)
        return slot

    def extend(self, rows: Rows, start: int, stop: int) -> int:
        """Add `rows[start:stop]` in bulk, and return the index of the first row not added.

        This stops at any unusual or invalid row.  The caller passes that row to `add`, which handles or reports it.
        """
        if self._uninvoked or (self.dated and rows.times is not None):
            return start
        stop = self._find_first_invalid_row(rows, start, stop)
        processes, functions, kinds = rows.processes[start:stop], rows.functions[start:stop], rows.kinds[start:stop]
        if not all(name and name.isprintable() for name in (*dict.fromkeys(processes), *dict.fromkeys(functions))):
            return start
        interned = {function: self._functions.get(function) or self._intern_function(function) for function in dict.fromkeys(functions)}
        columns, busy, names = self._columns, self._open, self._names
        invoked, callers, halt = columns.functions, columns.processes, self._halt
        slots: list[int] = []
        place = len(invoked)
        for process, kind, function in zip(processes, kinds, map(interned.__getitem__, functions), strict=True):
            if kind == INVOKE:
                if process in busy or place == halt:
                    break
                callers.append(names[process] if process in names else self._name_process(process))
                invoked.append(function)
                busy[process] = place
                slots.append(place)
                place += 1
            else:
                if process not in busy or invoked[busy[process]] is not function:
                    break
                slots.append(busy.pop(process))
                if kind == INFO:
                    del names[process]
        stop = start + len(slots)
        if rows.indices is not None and slots:
            self._last_index, self._numbered = rows.indices[stop - 1], True
        columns.kinds += kinds[: len(slots)]
        columns.slots.extend(slots)
        columns.times.extend([TIMELESS] * len(slots) if rows.times is None else rows.times[start:stop])
        self._store_values(rows, start, slots)
        return stop

    def _find_first_invalid_row(self, rows: Rows, start: int, stop: int) -> int:
        """Return the index of the first row with an invalid time or index, or `stop`."""
        if rows.times is not None:
            times = rows.times[start:stop]
            if min(times) < TIMELESS or max(times) >= LATEST:
                stop = start + next(place for place, time in enumerate(times) if not TIMELESS <= time < LATEST)
        if rows.indices is not None and stop > start:
            indices = rows.indices[start:stop]
            if self._last_index is None:
                self._first_index = indices[0]
            begin = indices[0] if self._last_index is None else self._last_index + 1
            if self._gaps and indices[0] >= max(begin, 0) and all(map(lt, indices, islice(indices, 1, None), strict=False)):
                return stop
            if begin == MISSING or indices != [*range(begin, begin + len(indices))]:
                stop = start + next(place for place, index in enumerate(indices) if index == MISSING or index != begin + place)
        return stop

    def _store_values(self, rows: Rows, start: int, slots: list[int]) -> None:
        """Store the arguments, results and errors of the rows from `start` in their slots."""
        stop = start + len(slots)
        columns, kinds, values = self._columns, rows.kinds[start:stop], rows.values[start:stop]
        begun, arguments, results = kinds.translate(BEGINNINGS), columns.arguments, columns.results
        ended = kinds.translate(SUCCESSES)
        for name, chosen in (("invoke", begun), ("ok", ended)):
            if name in self.silent and any(value is not None for value in compress(values, chosen)):
                self.silent.remove(name)
        told = values
        if rows.keys is not None or not KEYED.isdisjoint(rows.functions[start:stop]):
            keys = [None] * len(slots) if rows.keys is None else rows.keys[start:stop]
            columns.keyed = columns.keyed or any(key is not None for key in keys)
            triples = [*zip(rows.functions[start:stop], keys, values, strict=True)]
            arguments.extend([argument_of(*triple) for triple in compress(triples, begun)])
            told = [result_of(*triple, arguments[slot]) for triple, slot in zip(triples, slots, strict=True)]
        else:
            arguments.extend(compress(values, begun))
        results.extend([None] * (len(arguments) - len(results)))
        for slot, result in zip(compress(slots, ended), compress(told, ended), strict=True):
            results[slot] = result
        if FAIL in kinds or INFO in kinds:
            for slot, kind, value, result in zip(slots, kinds, values, told, strict=True):
                if kind not in (FAIL, INFO) or value is None:
                    continue
                if has_partial_result(value, arguments[slot]) or (kind == INFO and is_missing(columns.functions[slot], arguments[slot])):
                    results[slot] = result
        if rows.errors is not None:
            for slot, kind, error in zip(slots, kinds, rows.errors[start:stop], strict=True):
                if error is not None and kind != INVOKE:
                    columns.errors[slot] = error if isinstance(error, str) else render(error)

    def add_incident(
        self,
        kind: str,
        function: Value,
        value: Value,
        error: Value = None,
        time: int | None = None,
        index: int | None = None,
        host: Value = None,
        detail: Value = None,
    ) -> None:
        """Add a record of the nemesis as an incident."""
        if index is not None:
            self._check_index(index)
        if time is not None and not TIMELESS <= time < LATEST:
            raise ValueError(f"the time of an operation must be nanoseconds since the start of the test, not {render(time)}")
        if not isinstance(function, str):
            raise ValueError("an operation of the nemesis needs an :f, the name of its action")  # noqa: TRY004  # callers catch ValueError
        if detail is None:
            said = {"value": value, "error": error, "type": None if kind == "info" else kind}
            details: Mapping[str, Value] = {name: one for name, one in said.items() if one is not None}
        else:
            details = _detail_to_mapping(detail)
        columns = self._columns
        columns.kinds.append(OTHER)
        columns.slots.append(len(columns.others))
        columns.times.append(TIMELESS if time is None else time)
        columns.others.append(Incident(0, 0.0, self._intern_function(function), None if host is None else str(host), details))

    def mark_final_read(self) -> None:
        """Add an incident that calls the operation of the last record final, unless it has one."""
        columns = self._columns
        slot = columns.slots[-1]
        if slot not in self._final_reads:
            self._final_reads.add(slot)
            self.add_incident("info", FINAL_READ, None, time=int(columns.times[-1]), detail={"operation": slot})

    def build_history(self, path: str, origin: int = 0) -> History:
        """Finish and return the history.  `path` is the file's name for error messages.

        `origin` is added to all times once their order is settled, because a float cannot hold the nanoseconds of a date.

        Raises:
            OrderError: The timestamps contradict the order of the records.
            ReadError: A missing argument cannot be recovered.
        """
        columns = self._columns
        try:
            fill_in(columns, self._functions, self._explicit_arguments)
        except ValueError as wrong:
            raise ReadError(str(wrong), path) from None
        self._convert_times_to_nanoseconds()
        if self._uninvoked:
            insert_invocations(columns)
        if self.closed and not self._numbered and len(set(columns.times)) > 1:  # constant timestamps carry no information
            close_intervals(columns)
        now = 0
        times = columns.times
        if times[:1] == array("q", [TIMELESS]) or any(map(gt, times, islice(times, 1, None), strict=False)):
            if max(times) > TIMELESS:
                compare_with_order(columns, path)
            for place, time in enumerate(times):
                if time > now:
                    now = int(time)
                elif time != now:
                    times[place] = now
        if origin:
            times = columns.times = array("d", (time + origin for time in times))
        for place in _find_other_kind_rows(columns.kinds):
            slot = columns.slots[place]
            columns.others[slot] = msgspec.structs.replace(columns.others[slot], index=place, time=times[place] / NANOSECONDS)
        return ColumnHistory(columns)

    def _convert_times_to_nanoseconds(self) -> None:
        """Infer the unit of integer timestamps and convert them to nanoseconds."""
        times = self._columns.times
        if self.dated or self.in_nanoseconds or not times or TIMELESS < times[0] < FIRST_YEAR:
            return
        known = [time for time in times if time > TIMELESS]
        if not known:
            return
        first, last = int(min(known)), int(max(known))
        self._columns.has_guessed_unit = is_unit_ambiguous(first, last)
        unit = unit_of(first, last, len(known))
        if unit > 1:
            for place, time in enumerate(times):
                if time > TIMELESS:
                    times[place] = time * unit

    def _check_index(self, index: int) -> None:
        last = self._last_index
        self._last_index = index
        self._numbered = True
        if last is None:
            self._first_index = index
            return
        if index == last + 1:
            return
        if index == last or (not self._gaps and self._first_index <= index < last):
            after = "" if index == last else f", after {last}"
            advice = "leave indices out if this is the order in which things happened"
            raise ValueError(f"index {index} appears a second time{after}: {advice}")
        if index < last:
            raise ValueError(f"index {index} comes after {last}: the history is out of order, so put it into the order of its indices")
        if not self._gaps:
            missing = f"index {last + 1} is" if index == last + 2 else f"indices {last + 1} to {index - 1} are"
            raise ValueError(
                f"{missing} missing: the history is incomplete; if operations were left out on purpose, say so with --gaps (gaps=True)"
            )

    def _set_aside(self, process: str) -> int:
        """Move an open drain to a process of its own, so that its dequeues can be recorded separately, as in Jepsen's Disque test."""
        slot = self._open.pop(process)
        self._columns.processes[slot] = self._name_process(f"{process}/{DRAIN}")
        return slot

    def _name_process(self, process: str) -> str:
        """Assign a unique name to a process that is new or continues after an `info`."""
        name, incarnation = _require_printable(process, "the name of a process"), self._incarnations.get(process, 1)
        while name in self._taken:
            incarnation += 1
            name = f"{process}/{incarnation}"
        self._taken[name] = process
        self._incarnations[process] = incarnation
        self._names[process] = name
        return name

    def _intern_function(self, function: str) -> str:
        """Validate and intern a function name."""
        return self._functions.setdefault(function, _require_printable(function, "the name of a function"))

    def _infer_function(self, value: Value) -> str:
        """Return `txn` for a record without a function whose value looks like a transaction, as in Elle's histories."""
        if isinstance(value, tuple) and all(isinstance(one, tuple) for one in value):
            return TRANSACTION
        raise ValueError("an operation needs an :f, the function that was called")


def _require_printable(name: str, what: str) -> str:
    """Return the name, or raise `ValueError` if it is empty or unprintable.  Reports print names without escaping."""
    if not name.isprintable() or not name:
        raise ValueError(f"{what} cannot be {render(name)}: it is empty, or holds characters that cannot be printed")
    return name


def _detail_to_mapping(detail: Value) -> Mapping[str, Value]:
    """Convert an incident's detail, which may be a tuple of pairs, to a mapping."""
    if isinstance(detail, dict):
        return detail
    if isinstance(detail, tuple) and all(isinstance(pair, tuple) and len(pair) == 2 and isinstance(pair[0], str) for pair in detail):
        return dict(detail)
    raise ValueError(f"{DETAIL} must be a map, not {render(detail)}")


def _find_other_kind_rows(kinds: bytearray) -> list[int]:
    places, place = [], kinds.find(OTHER)
    while place >= 0:
        places.append(place)
        place = kinds.find(OTHER, place + 1)
    return places
