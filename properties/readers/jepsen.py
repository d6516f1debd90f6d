"""Read the EDN histories that Jepsen and Maelstrom write (`history.edn`).

An operation is a map with `:process`, `:type`, `:f` and `:value`, optionally tagged `#jepsen.history.Op`.  `:key`, `:time` (nanoseconds),
`:index`, `:error` and `:exception` are optional.  `field_names` decides which other fields can be ignored.  `edn_fast` parses plain
one-line operations, and `EdnReader` parses the rest.

Knossos's vector form is also accepted: `[0 :invoke :write 3]` is the process, type, function and optional value.
"""

import io
import re
from collections.abc import Collection, Iterator, Mapping
from itertools import accumulate, pairwise
from typing import BinaryIO

from ..history import History, Value, render
from .edn import EdnReader, Form
from .edn_fast import Shapes
from .errors import ReadError
from .events import EventTranslator
from .field_names import SNIFF_BYTES, UnknownEdnFields, refuse_other_keys, refuse_other_names
from .field_roles import invalid_time_message
from .records import ARGUMENT, DETAIL, FINAL, HOST, NEMESIS, NO_OPERATION, PROCESS, RESULT, TIME_UNIT, Recording
from .rows import NO_ROWS, Rows
from .values import merge_error, read_whole_number

__all__ = ["VECTOR", "add_operation_map", "read_edn"]

VECTOR = re.compile(
    rb"""(?:[\s,]|;[^\n]*\n)*(\[(?:[\s,]|;[^\n]*\n)*)?\[[\s,]*(?:\d+|:?[\w.-]+|"[^"\n]*")[\s,]+:(?:invoke|ok|fail|info)[\s,]+:?\w"""
)
"""The start of a file whose operations are vectors.  Group 1 is the bracket of an enclosing vector."""

FIELDS = ("process", "type", "f", "value")

LONGEST_PLAIN_LINE = 1 << 16
BLOCK = 1 << 18
LONG, BESIDE = 1000, b"} "
"""If lines average more than `LONG` bytes, they are split into elements at each `BESIDE`."""

MAX_MISSES = 32
"""The fast path is abandoned after this many consecutive elements, or lines of one element, that it cannot parse."""


class Feed:
    """The input that the fast path and `EdnReader` share.  It is served by lines while the fast path is in use, and in blocks afterwards.

    `lines` is the read-ahead buffer, and each consumer advances `at` past the lines that it takes.  Very long lines are split into one
    pseudo-line per map.
    """

    def __init__(self, file: BinaryIO) -> None:
        self._file = file
        self._rest = b""
        self._beside = False
        self.by_line = True
        self._handed = 0
        self.block = b""
        self.lines: list[bytes] = []
        self.at = 0
        self.rows: Rows | None = None

    def has_more_lines(self) -> bool:
        """Refill the buffer if it is used up, and return True if a line is available."""
        if self.at == len(self.lines):
            block = self._rest + self._file.read(BLOCK)
            if block[-1:] != b"\n":
                block += self._file.readline(LONGEST_PLAIN_LINE)
            self._rest = b""
            self._beside = len(block) > LONG * (block.count(b"\n") + 1) and BESIDE in block
            if self._beside:
                end = block.rfind(BESIDE) + len(BESIDE)
                block, self._rest = block[:end], block[end:]
            self.block = block.replace(BESIDE, BESIDE[:-1] + b"\n") if self._beside else block
            self.lines, self.at, self.rows = io.BytesIO(self.block).readlines(), 0, None
            if self._beside:
                ends = [*accumulate(map(len, self.lines), initial=0)]
                self.lines = [block[start:end] for start, end in pairwise(ends)]
        return bool(self.lines)

    def defer_line_to_reader(self) -> None:
        """Leave the next line to `EdnReader`, and restart the count of lines that it has read."""
        self._handed = -1

    def count_line_ends(self, since: int) -> int:
        """Count the real line ends among the pseudo-lines taken since index `since`."""
        return sum(line[-1:] == b"\n" for line in self.lines[since : self.at]) if self._beside else self.at - since

    def read(self, size: int, /) -> bytes:
        """Return the next line, or a larger block once the fast path has been abandoned."""
        self._handed += 1
        self.by_line = self.by_line and self._handed <= MAX_MISSES
        if self.by_line:
            if not self.has_more_lines():
                return b""
            self.at += 1
            return self.lines[self.at - 1]
        ahead = b"".join(self.lines[self.at :]) + self._rest
        self.at, self._rest = len(self.lines), b""
        return ahead or self._file.read(size)


def read_edn(file: io.BufferedReader, path: str, *, gaps: bool = False, ignored: Collection[str] = (), halt: int | None = None) -> History:
    """Read a history from EDN operations, which may be wrapped in one vector.  See `read_history` for `gaps` and `ignored`.

    Raises:
        ReadError: The text is not EDN, an element is not an operation, or an operation is inconsistent with earlier ones.
    """
    recording = Recording(gaps=gaps, halt=halt)
    head = file.peek(SNIFF_BYTES)[:SNIFF_BYTES]
    strangers = UnknownEdnFields(ignored)
    events = EventTranslator(recording, strangers, lenient=True)
    refuse_other_keys(_read_first_records(head, path), path)
    feed = Feed(file)
    vector = VECTOR.match(head)
    reader = EdnReader(feed, path, spread=vector is None or vector[1] is not None)
    elements = iter(reader)
    shapes = Shapes(ignored)
    misses = 0
    while True:
        if feed.by_line and reader.is_between_elements:
            misses = 0 if _take_plain_lines(feed, reader, shapes, recording) else misses + 1
            feed.by_line = feed.by_line and misses < MAX_MISSES
        form = next(elements, None)
        if form is None:
            break
        _take_form(form, reader, events, recording)
    if not recording.operation_count:
        raise ReadError(NO_OPERATION, path)
    refuse_other_names(recording.silent, _read_first_records(head, path), path)
    strangers.report_fields(path, "key")
    return recording.build_history(path)


def _read_first_records(head: bytes, path: str) -> Iterator[dict[Value, Value]]:
    """Yield the maps at the start of a file, with both their original and their standard field names."""
    events = EventTranslator(Recording(), UnknownEdnFields(), lenient=True)
    for form in EdnReader(io.BytesIO(head), path):
        if isinstance(form, dict):
            yield form | events.translate_record(form)


def _take_plain_lines(feed: Feed, reader: EdnReader, shapes: Shapes, recording: Recording) -> int:
    """Parse lines on the fast path until one is not plain.  Return the number of lines consumed."""
    passed = ended = 0
    try:
        while feed.has_more_lines():
            since = feed.at
            if feed.rows is None:
                feed.rows = shapes.parse_block(feed.block)
            if feed.rows is not None and (plain := feed.rows.end_of_plain_rows(since)) > since:
                feed.at = recording.extend(feed.rows, since, plain)
                if feed.at < plain:
                    # The bulk path stopped early, so parse the rest of this block line by line.
                    feed.rows = NO_ROWS
            else:
                operation = shapes.parse_line(feed.lines[since])
                if operation is None or recording.dated:
                    feed.defer_line_to_reader()
                    break
                recording.add(*operation)
                feed.at += 1
            passed += feed.at - since
            ended += feed.count_line_ends(since)
    except ReadError:
        raise
    except ValueError as wrong:
        reader.advance_line_count(ended)
        raise reader.error(str(wrong)) from None
    if passed:
        reader.advance_line_count(ended)
    return passed


def _take_form(form: Form | None, reader: EdnReader, events: EventTranslator, recording: Recording) -> None:
    if isinstance(form, tuple) and 3 <= len(form) <= len(FIELDS) and form[1] in ("invoke", "ok", "fail", "info"):
        form = dict(zip(FIELDS, form, strict=False))
    if not isinstance(form, dict):
        raise reader.error("an operation is a map with :process, :type, :f and :value, but this is not a map")
    if "process" not in form and "type" not in form and _has_field(form, "valid?"):
        raise reader.error("these are the results of a check, not a history: use the history.edn in the same folder")
    try:
        add_operation_map(events.translate_record(form), recording)
    except ValueError as wrong:
        raise reader.error(str(wrong)) from None


def _has_field(form: dict[Value, Value], name: str) -> bool:
    """Return True if the map, or a map nested in it, has a field with this name."""
    return name in form or any(_has_field(inner, name) for inner in form.values() if isinstance(inner, dict))


def add_operation_map(form: Mapping[Value, Value], recording: Recording) -> None:
    """Validate an operation map that has standard field names, and add it to `recording`.

    Raises:
        ValueError: The map is not an operation, or is inconsistent with earlier ones.
    """
    own = form.get(PROCESS)
    process, kind, function = form.get("process") if own is None else own, form.get("type"), form.get("f")
    if process == NEMESIS and own is None and isinstance(function, tuple):  # Jepsen's roles write [:storage :kill]
        function = " ".join(map(str, function))
    process = read_whole_number(process)
    if type(process) is int:
        process = str(process)
    elif process is None and isinstance(kind, str) and isinstance(function, str | None):
        process = recording.assign_synthetic_process(kind, function, form.get("value"), form.get("key"))
    if not isinstance(process, str):
        raise ValueError("an operation needs a :process, a number or a name")  # noqa: TRY004  # callers catch ValueError
    if not isinstance(kind, str):
        raise ValueError("an operation needs a :type: invoke, ok, fail or info")  # noqa: TRY004  # as above
    if not isinstance(function, str | None):
        raise ValueError(f"the :f of an operation is the name of a function, and not {render(function)}")  # noqa: TRY004  # as above
    time, index, error = form.get("time"), read_whole_number(form.get("index")), form.get("error")
    if type(time) is not int and time is not None:
        raise ValueError(invalid_time_message("time", time))
    if type(index) is not int and index is not None:
        raise ValueError(f"the :index of an operation is a whole number, and not {render(index)}")
    if TIME_UNIT in form:
        if form[TIME_UNIT] != "ns":
            raise ValueError(f'the :{TIME_UNIT} of an operation is "ns", and not {render(form[TIME_UNIT])}')
        recording.in_nanoseconds = True
    exception = form.get("exception")
    if exception is not None:
        error = merge_error(error, exception)
    value = form.get("value")
    if own is None and process == NEMESIS:
        recording.add_incident(kind, function, value, error, time, index, form.get(HOST), form.get(DETAIL))
        return
    if (name := ARGUMENT if kind == "invoke" else RESULT) in form:
        recording.add(process, kind, function, value, form.get("key"), error, time, index, form[name])
    else:
        recording.add(process, kind, function, value, form.get("key"), error, time, index)
    if FINAL in form and function == "read":
        recording.mark_final_read()
