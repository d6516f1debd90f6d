"""From recorded operations to a history: what Jepsen's logs, EDN and JSON have in common.

`Recording` takes records (process, type, function, value) in the order of the file and checks each as it comes, so that an error
names its line.

- **Order.**  The order of the file is the order of events.  Where records give times but no indices, a completion and an
  invocation at the very same time are concurrent (intervals are closed), so within such an instant invocations come first.
  Indices must rise one by one: where one is missing, so is an operation, and without it a verdict would be a guess; unless somebody
  says that operations were left out on purpose (`gaps`), as in the part of a history that is about one key.
- **Times** are for people: recorders take them in several threads, so one that runs backwards is raised to the one before, unless the order
  of the file cannot be right (see `clocks`).
- **Processes** go by their names or numbers.  After `info` a process is spent; where a file lets it go on regardless, the name
  gets a suffix: `4`, `4/2`, `4/3`.
- **Invocations** may be missing where all operations are transactions; see `completions`.
- **The nemesis** is no client: what it does becomes incidents, one for each record, since its operations come in no pairs.
- **Arguments** that stand only where operations end are theirs all the same; see `late`.
- **Results** that only echo an argument say nothing; where `put` or `append` do, they are dropped.
- **Our own names.**  What Jepsen has no word for, our writers put into fields of their own namespace (`OWN`), which others ignore.
"""

from __future__ import annotations

from array import array
from collections.abc import Mapping
from itertools import compress, islice
from operator import gt, lt
from typing import cast

import msgspec

from ..history import History, Incident, Value, render
from .columns import FAIL, INFO, INVOKE, OK, OTHER, Columns, Recorded
from .errors import ReadError, a, word
from .repair_arguments import fill_in, is_missing
from .repair_invocations import begin_early
from .repair_processes import OWNED, Nameless
from .rows import MISSING, Rows
from .timestamps import FIRST_YEAR, close_intervals, compare_with_order, unit_of
from .values import KEYED, argument_of, result_of, tells_more

__all__ = [
    "ARGUMENT", "DETAIL", "HOST", "NANOSECONDS", "NEMESIS", "NO_OPERATION", "OWN", "PROCESS", "RESULT", "Recording",
]  # fmt: skip

NEMESIS = "nemesis"
OWN = "killpoint/"
PROCESS, ARGUMENT, RESULT, HOST, DETAIL = (OWN + name for name in ("process", "argument", "result", "host", "detail"))
"""Fields of our own: the name of a process that is no number, an argument or result that is not the value, an incident's host and
detail."""

NO_OPERATION = "there is no operation of a client in this file"

ENDINGS = {"ok": OK, "fail": FAIL, "info": INFO}
NANOSECONDS = 1e9
BEGINNINGS, SUCCESSES = (bytes(kind == chosen for kind in range(256)) for chosen in (INVOKE, OK))
"""Tables for `translate`: which kinds of records are invocations, and which ended ok."""

DRAIN = "drain"
TRANSACTION = "txn"
TIMELESS = -1
LATEST = 1 << 62
ABSENT = object()


class Recording:
    """Records in the order of the file; `history` makes them one.  `halt` is the number of an operation at which to stop: to find its line.

    Raises:
        ValueError: from `add`: the record cannot follow those before it; says why.
    """

    def __init__(self, *, gaps: bool = False, halt: int | None = None) -> None:
        self._gaps = gaps
        self._halt = -1 if halt is None else halt
        self._first_index = 0
        self._last_index: int | None = None
        self._numbered = False
        self.dated = False
        """Whether somebody knows that times are nanoseconds; then they come one by one."""
        self.closed = True
        """Whether what ended and what began at the very same time were concurrent."""
        self._names: dict[str, str] = {}
        self._taken: dict[str, str] = {}
        self._lives: dict[str, int] = {}
        self._spoken: dict[str, str] = {}
        self._open: dict[str, int] = {}
        self._draining: dict[str, int] = {}
        self._uninvoked = 0
        self.silent = ["invoke", "ok"]
        """Types of records of which none had a value so far."""
        self._told: set[int] = set()
        """The places of operations whose argument stands in a field of its own, so that it is not missing if it is nil."""
        self._nameless = Nameless()
        self._columns = Columns(NANOSECONDS, times=cast("array[float]", array("q")))

    @property
    def operations(self) -> int:
        """How many there are so far."""
        return len(self._columns.functions)

    @property
    def latest(self) -> float:
        """The time of the last record; 0 if there is none."""
        return self._columns.times[-1] if self._columns.times else 0

    def asked(self, process: str) -> Value:
        """What the open operation of a process was given; None if there is none."""
        slot = self._open.get(process)
        return None if slot is None else self._columns.arguments[slot]

    def name_one(self, kind: str, function: str | None, value: Value, key: Value = None) -> str | None:
        """A name for the process of a record without one; None if it needs one: others have one, it matters who calls this, or nothing
        was invoked that ends here.

        Raises:
            ValueError: several may end here.
        """
        if self._nameless.count < self.operations or function in OWNED:
            return None
        function, value = function or TRANSACTION, (key, value)
        if kind == "invoke":
            return self._nameless.invoke(function, value)
        if function == TRANSACTION and self._uninvoked == self.operations:
            return self._nameless.new()
        return self._nameless.end(function, value)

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
        """Take the next record; `time` is in nanoseconds, `own` an argument or result that stands beside the value."""
        columns = self._columns
        if index is not None:
            self._check_index(index)
        if time is None:
            time = TIMELESS
        elif not TIMELESS <= time < LATEST:
            raise ValueError(f"the time of an operation is a number of nanoseconds since the beginning, and not {render(time)}")
        if function is None:
            function = self._implied(value)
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
                raise ValueError("this is the first invocation, and what ended before it had none: the beginning of the history is missing")
            self._open[process] = slot = self._begin(process, function, argument_of(function, key, value) if own is ABSENT else own)
            columns.kinds.append(INVOKE)
            if own is not ABSENT:
                self._told.add(slot)
        else:
            ending = ENDINGS.get(kind)
            if ending is None:
                raise ValueError(f"the type of an operation is invoke, ok, fail or info, not {render(kind)}")
            open_slot = self._open.pop(process, None)
            if open_slot is None and function == DRAIN:
                open_slot, value = self._draining.pop(process, None), None  # its dequeues have what came out
            if open_slot is None and function == TRANSACTION and self._uninvoked == self.operations:
                self._uninvoked += 1
                open_slot = self._begin(process, function, argument_of(function, key, value))
            if open_slot is None:
                raise ValueError(f"process {word(process)} ends {a(function)} ({kind}) that was never invoked, or ended before")
            slot = open_slot
            invoked = columns.functions[slot]
            if invoked != function:
                raise ValueError(f"process {word(process)} ends {a(function)}, but what it invoked is {a(invoked)}")
            columns.kinds.append(ending)
            asked = columns.arguments[slot]
            if ending == OK or tells_more(value, asked) or (value is not None and ending == INFO and is_missing(function, asked)):
                columns.results[slot] = result_of(function, key, value, asked)
            if ending == INFO:
                del self._names[process]
            if own is not ABSENT:
                columns.results[slot] = own
            if error is not None:
                columns.errors[slot] = error if isinstance(error, str) else render(error)
        columns.slots.append(slot)
        columns.times.append(time)

    def _begin(self, process: str, function: str, argument: Value) -> int:
        """Enter an operation, and say at which place it is."""
        columns = self._columns
        slot = len(columns.functions)
        if slot == self._halt:
            raise ValueError("here begins the operation that was looked for")
        columns.processes.append(self._names.get(process) or self._enter(process))
        columns.functions.append(self._spoken.get(function) or self._speak(function))
        columns.arguments.append(argument)
        columns.results.append(None)
        return slot

    def extend(self, rows: Rows, start: int, stop: int) -> int:
        """Take the records of `rows` from `start` to `stop`, as far as all is well, and say where that ends.

        `add` says what is wrong with the next, if anything is.
        """
        if self._uninvoked or (self.dated and rows.times is not None):
            return start
        stop = self._in_order(rows, start, stop)
        processes, functions, kinds = rows.processes[start:stop], rows.functions[start:stop], rows.kinds[start:stop]
        if not all(name and name.isprintable() for name in (*dict.fromkeys(processes), *dict.fromkeys(functions))):
            return start
        spoken = {function: self._spoken.get(function) or self._speak(function) for function in dict.fromkeys(functions)}
        columns, busy, names = self._columns, self._open, self._names
        invoked, callers, halt = columns.functions, columns.processes, self._halt
        slots: list[int] = []
        place = len(invoked)
        for process, kind, function in zip(processes, kinds, map(spoken.__getitem__, functions), strict=True):
            if kind == INVOKE:
                if process in busy or place == halt:
                    break
                callers.append(names[process] if process in names else self._enter(process))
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
        self._put(rows, start, slots)
        return stop

    def _in_order(self, rows: Rows, start: int, stop: int) -> int:
        """How far times are times, and indices as they must be."""
        if rows.times is not None:
            times = rows.times[start:stop]
            if min(times) < TIMELESS or max(times) >= LATEST:
                stop = start + next(place for place, time in enumerate(times) if not TIMELESS <= time < LATEST)
        if rows.indices is not None and stop > start:
            indices = rows.indices[start:stop]
            if self._last_index is None:
                self._first_index = indices[0]
            begin = indices[0] if self._last_index is None else self._last_index + 1
            if self._gaps and indices[0] >= max(begin, 0) and all(map(lt, indices, islice(indices, 1, None))):
                return stop
            if begin == MISSING or indices != [*range(begin, begin + len(indices))]:
                stop = start + next(place for place, index in enumerate(indices) if index == MISSING or index != begin + place)
        return stop

    def _put(self, rows: Rows, start: int, slots: list[int]) -> None:
        """What these records say of arguments, results and errors goes into their slots."""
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
                if tells_more(value, arguments[slot]) or (kind == INFO and is_missing(columns.functions[slot], arguments[slot])):
                    results[slot] = result
        if rows.errors is not None:
            for slot, kind, error in zip(slots, kinds, rows.errors[start:stop], strict=True):
                if error is not None and kind != INVOKE:
                    columns.errors[slot] = error if isinstance(error, str) else render(error)

    def disturb(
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
        """Take what the nemesis did next."""
        if index is not None:
            self._check_index(index)
        if time is not None and not TIMELESS <= time < LATEST:
            raise ValueError(f"the time of an operation is a number of nanoseconds since the beginning, and not {render(time)}")
        if not isinstance(function, str):
            raise ValueError("an operation of the nemesis needs an :f, what it did")  # noqa: TRY004  # callers catch ValueError
        if detail is None:
            said = {"value": value, "error": error, "type": None if kind == "info" else kind}
            details: Mapping[str, Value] = {name: one for name, one in said.items() if one is not None}
        else:
            details = _mapping(detail)
        columns = self._columns
        columns.kinds.append(OTHER)
        columns.slots.append(len(columns.others))
        columns.times.append(TIMELESS if time is None else time)
        columns.others.append(Incident(0, 0.0, self._speak(function), None if host is None else str(host), details))

    def history(self, path: str) -> History:
        """All records as a history, which errors say is in `path`.

        Raises:
            OrderError: their order and their times cannot both be right.
            ReadError: what somebody wrote stands nowhere.
        """
        columns = self._columns
        try:
            fill_in(columns, self._spoken, self._told)
        except ValueError as wrong:
            raise ReadError(str(wrong), path) from None
        self._settle_times()
        if self._uninvoked:
            begin_early(columns)
        if self.closed and not self._numbered and len(set(columns.times)) > 1:  # a clock that always says the same is none
            close_intervals(columns)
        now = 0
        times = columns.times
        if times[:1] == array("q", [TIMELESS]) or any(map(gt, times, islice(times, 1, None))):
            if max(times) > TIMELESS:
                compare_with_order(columns, path)
            for place, time in enumerate(times):
                if time > now:
                    now = int(time)
                elif time != now:
                    times[place] = now
        for place in _places_of_others(columns.kinds):
            slot = columns.slots[place]
            columns.others[slot] = msgspec.structs.replace(columns.others[slot], index=place, time=times[place] / NANOSECONDS)
        return Recorded(columns)

    def _settle_times(self) -> None:
        """Find out what whole numbers without a unit are, and make them nanoseconds."""
        times = self._columns.times
        if self.dated or not times or TIMELESS < times[0] < FIRST_YEAR:
            return
        known = [time for time in times if time > TIMELESS]
        unit = unit_of(int(min(known)), int(max(known)), len(known)) if known else 1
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
            raise ValueError(f"index {index} stands here a second time{after}: {advice}")
        if index < last:
            raise ValueError(f"index {index} comes after {last}: the history is out of order, so put it into the order of its indices")
        if not self._gaps:
            missing = f"index {last + 1} is" if index == last + 2 else f"indices {last + 1} to {index - 1} are"
            raise ValueError(
                f"{missing} missing: the history is incomplete; if operations were left out on purpose, say so with --gaps (gaps=True)"
            )

    def _set_aside(self, process: str) -> int:
        """Let a drain go on as a process of its own, whose dequeues are told one by one; so are those of Jepsen's test of Disque."""
        slot = self._open.pop(process)
        self._columns.processes[slot] = self._enter(f"{process}/{DRAIN}")
        return slot

    def _enter(self, process: str) -> str:
        """The name for a process that is new, or goes on after an `info`."""
        name, life = _printable(process, "the name of a process"), self._lives.get(process, 1)
        while name in self._taken:
            life += 1
            name = f"{process}/{life}"
        self._taken[name] = process
        self._lives[process] = life
        self._names[process] = name
        return name

    def _speak(self, function: str) -> str:
        """The name of a function that was not heard yet; one string for all its operations."""
        return self._spoken.setdefault(function, _printable(function, "the name of a function"))

    def _implied(self, value: Value) -> str:
        """The function of a record that names none.  Elle's histories leave `txn` out."""
        if isinstance(value, tuple) and all(isinstance(one, tuple) for one in value):
            return TRANSACTION
        raise ValueError("an operation needs an :f, the function that was called")


def _printable(name: str, what: str) -> str:
    """Names are printed as they are, so they must be fit for it."""
    if not name.isprintable() or not name:
        raise ValueError(f"{what} cannot be {render(name)}: it is empty, or holds characters that cannot be printed")
    return name


def _mapping(detail: Value) -> Mapping[str, Value]:
    """The detail of an incident, of which a reader makes pairs where it stands in a map."""
    if isinstance(detail, dict):
        return detail
    if isinstance(detail, tuple) and all(isinstance(pair, tuple) and len(pair) == 2 and isinstance(pair[0], str) for pair in detail):
        return dict(detail)
    raise ValueError(f"{DETAIL} is a map, and not {render(detail)}")


def _places_of_others(kinds: bytearray) -> list[int]:
    places, place = [], kinds.find(OTHER)
    while place >= 0:
        places.append(place)
        place = kinds.find(OTHER, place + 1)
    return places
