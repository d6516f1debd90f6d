"""Read histories that have one record per operation, with its call and return times, as Porcupine and many test harnesses do::

    {"process":1,"f":"write","value":3,"call":10,"return":20}
    {"process":2,"f":"read","result":3,"call":15,"return":25}

All times must come from one clock, and the order of the records is irrelevant.  An operation that never returned, or returned an error, has
an unknown outcome.  `field_roles` lists the accepted field names.

A call and a return at the same instant overlap, unless they belong to the same process.  A total order of events can express this for only
one such process per instant.  The others continue under new names (`1/2`).  That only removes constraints, so any violation found is real.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple, Protocol

from ..history import History, Value, render
from .errors import ReadError
from .field_names import QUERY_FUNCTIONS, UnknownFields
from .field_roles import Times, argument_in, layout_of, parse_outcome, role_of
from .json_stream import value_of
from .records import NEMESIS, NO_OPERATION, TRANSACTION, Recording
from .values import read_whole_number

__all__ = ["RecordSource", "are_spans", "read_spans"]

ROLES = "key, value, result or type"


class IntervalRecord(NamedTuple):
    """One parsed operation.  `line` is its line in the file, and `answers` is True if the record has a result field."""

    called: float
    returned: float | None
    line: int
    process: str
    function: str
    key: Value
    argument: Value
    result: Value
    answers: bool
    ending: str
    error: Value


def are_spans(records: Iterable[Mapping[str, object]]) -> bool:
    """Return True if the records are whole operations with call times, and False if they are separate events."""
    looked_at: list[Mapping[str, object]] = []
    with suppress(ReadError):
        looked_at.extend(records)
    if not looked_at or any(_get_record_type(record) == "invoke" for record in looked_at):
        return False
    called, returned = ({role_of(name)[0] for record in looked_at for name in record} & {one} for one in ("call", "return"))
    return bool(called) and (bool(returned) or "type" not in looked_at[0])


class RecordSource(Protocol):
    """An iterable of records, such as array elements or table rows, that tracks its position in the file."""

    @property
    def line(self) -> int:
        """The one-based line on which the last record begins."""

    def __iter__(self) -> Iterator[dict[str, object]]: ...

    def error(self, what: str) -> ReadError:
        """Return a `ReadError` located at the last record."""


def _get_record_type(record: Mapping[str, object]) -> object:
    """Return a record's type under any accepted field name, or None."""
    with suppress(ValueError):
        name = layout_of(record)["type"]
        return None if name is None else record[name]
    return None


def read_spans(elements: RecordSource, path: str, *, ignored: Collection[str] = (), halt: int | None = None) -> History:
    """Read a history from one-record operations.  See `read_history` for `ignored`, and `Recording` for `halt`.

    Raises:
        ReadError: A record is invalid, two operations of one process overlap, or no operation has a return time.
    """
    times, strangers = Times(), UnknownFields(ignored)
    spans: list[IntervalRecord] = []
    for element in elements:
        for name in ignored:
            element.pop(name, None)
        try:
            record = _flatten_record(element)
            for name in _fields_without_role((*record,)):
                strangers.inspect_field(name, record[name], _get_record_type(record))
            span = _parse_interval_record(record, elements.line, len(spans), times)
        except ValueError as wrong:
            raise elements.error(str(wrong)) from None
        if span is not None:
            spans.append(span)
    if not spans:
        raise ReadError(NO_OPERATION, path)
    if halt is None:
        strangers.report_fields(path, ROLES)
    if all(span.returned is None for span in spans):
        raise ReadError("no operation has a return time: put it into a field named return", path)
    told = [span.result is not None or span.argument is not None for span in spans if span.function == "generate"]
    if told and not any(told):
        raise ReadError("no generate operation has a result: put each generated id into a field named result", path)
    # If a query function never has a result field, its value is the result.
    answering = {span.function for span in spans if span.answers}
    asking = {span.function for span in spans if span.function.lower() in QUERY_FUNCTIONS} - answering
    spans = [span._replace(argument=None, result=span.argument) if span.function in asking else span for span in spans]
    spans.sort(key=lambda span: (span.called, span.called if span.returned is None else span.returned))
    if halt is not None and halt < len(spans):
        raise ReadError("here begins the operation that was looked for", path, spans[halt].line)
    recording, start = Recording(), spans[0].called
    end = max(span.called if span.returned is None else span.returned for span in spans)
    has_guessed_unit = times.infer_unit(start, end, 2 * len(spans))
    for time, ends, place, process in _intervals_to_events(spans, path):
        span = spans[place]
        kind, value = (span.ending, span.result) if ends else ("invoke", span.argument)
        try:
            recording.add(process, kind, span.function, value, span.key, span.error if ends else None, times.to_nanoseconds(time - start))
        except ValueError as wrong:
            raise ReadError(str(wrong), path, span.line) from None
    history = recording.build_history(path, origin=max(times.to_nanoseconds(start), 0))
    history.has_guessed_unit = has_guessed_unit
    return history


@lru_cache(1024)
def _fields_without_role(fields: tuple[str, ...]) -> tuple[str, ...]:
    """Return the fields that have no role."""
    return tuple(name for name in fields if role_of(name)[0] is None)


def _flatten_record(record: dict[str, object]) -> dict[str, object]:
    """Flatten nested input and output objects into the record, if the input names the function.

    Porcupine's Go structs look like this: `{"Input": {"Op": "put", "Key": "x", "Value": 1}, "Output": {"Value": ""}}`.
    """
    layout = layout_of(record)
    given = record.get(layout["value"]) if layout["f"] is None and layout["value"] is not None else None
    if not isinstance(given, dict) or layout_of(given)["f"] is None:
        return record
    inner = {name: one for name, one in record.items() if name not in (layout["value"], layout["result"])} | given
    told = None if layout["result"] is None else record[layout["result"]]
    if isinstance(told, dict):
        answer = layout_of(told)
        name = answer["result"] or answer["value"]
        inner |= {one: other for one, other in told.items() if one != name}
        told = None if name is None else told[name]
    return inner | {"result": told}


def _intervals_to_events(spans: Sequence[IntervalRecord], path: str) -> Iterator[tuple[float, bool, int, str]]:
    """Yield (time, is a return, index into `spans`, process name) for each event, in order.

    Within an instant calls precede returns, except for one process that returns and calls again in that instant.
    """
    begun = {(span.called, span.process) for span in spans}
    going: dict[float, str] = {}
    for span in spans:
        if span.returned is not None and span.called < span.returned and (span.returned, span.process) in begun:
            going.setdefault(span.returned, span.process)
    events = [(span.called, 2 if going.get(span.called) == span.process else 0, place) for place, span in enumerate(spans)]
    for place, span in enumerate(spans):
        if span.returned is not None:
            at_once = going.get(span.returned) == span.process and span.called < span.returned
            events.append((span.returned, 1 if at_once else 3, place))
    busy: dict[str, int] = {}
    names: dict[int, str] = {}
    incarnations: dict[str, int] = {}
    for time, order, place in sorted(events):
        process, ends = spans[place].process, order % 2 == 1
        if ends:
            if busy.get(names[place]) == place:
                del busy[names[place]]
        else:
            name = process
            while name in busy:
                before = spans[busy[name]]
                if before.returned is not None and before.returned > time:
                    what = f"process {process} calls {spans[place].function} while its {before.function} (line {before.line}) is still open"
                    raise ReadError(f"{what}: a process has one operation at a time", path, spans[place].line)
                incarnations[process] = incarnations.get(process, 1) + 1
                name = f"{process}/{incarnations[process]}"
            busy[name] = place
            names[place] = name
        yield time, ends, place, names[place]


def _parse_interval_record(record: Mapping[Any, object], line: int, number: int, times: Times) -> IntervalRecord | None:
    """Parse one record.  Return None for a record of the nemesis.

    Raises:
        ValueError: The record is not a valid operation.
    """
    layout = layout_of(record)
    process = read_whole_number(record.get(layout["process"]))
    if process == NEMESIS:
        return None
    called, returned = times.read_time(record, layout, "call"), times.read_time(record, layout, "return")
    function, value, result = record.get(layout["f"]), record.get(layout["value"]), record.get(layout["result"])
    ending, error = parse_outcome(record, layout)
    if called is None:
        raise ValueError("an operation needs the time of its call")
    if returned is not None and returned < called:
        raise ValueError("this operation returned before it was called")
    if function is None and isinstance(value, list) and all(isinstance(one, list) for one in value):
        function = TRANSACTION
    if not isinstance(function, str):
        named = "" if function is None else f", and not {render(value_of(function))}"
        raise ValueError(f"an operation needs an f, the name of the function that was called{named}")  # noqa: TRY004  # callers catch ValueError
    if not isinstance(process, int | str | None):
        raise ValueError(f"a process is a number or a name, and not {render(value_of(process))}")  # noqa: TRY004  # as above
    if function.lower() in QUERY_FUNCTIONS and isinstance(result, dict):
        raise ValueError(f"the result of {function} is a JSON object: record only the returned value, without fields around it")
    value = argument_in(record, layout, function)
    answers = layout["result"] is not None
    if function == TRANSACTION and not answers:
        result = value
    if returned is None and ending == "fail":
        returned = called  # a failed operation has no effect, so any return time will do
    kind = ending or ("ok" if returned is not None else "info")
    name = f"unnamed {number + 1}" if process is None else str(process)
    key = value_of(record.get(layout["key"]))
    return IntervalRecord(called, returned, line, name, function, key, value_of(value), value_of(result), answers, kind, value_of(error))
