"""Read Jepsen operations in JSON, either one per line or in one array as elle-cli expects::

    {"process":0,"type":"invoke","f":"txn","value":[["append","x",1],["r","y",null]],"time":12000,"index":0}

The fields mean the same as in EDN, and `events` translates other names.  `time` is in nanoseconds, `f` defaults to `txn`, and the process
`nemesis` is not a client.  Objects inside values become (key, value) pairs, except for tagged values such as `{"$bytes": ...}`.  msgspec
decodes one-line records, and `json_stream` decodes arrays and multi-line records.

An unknown field may first appear anywhere in a file.  The msgspec decoder rejects it at no extra cost, and is then rebuilt to include that
field.
"""

import io
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain
from typing import Any, BinaryIO

import msgspec

from ..history import History, Value
from .columns import FAIL, INFO, INVOKE, OK, OTHER
from .errors import ReadError
from .events import EventTranslator, is_usual
from .field_names import UnknownFields, refuse_other_keys, refuse_other_names
from .intervals import RecordSource, are_spans, read_spans
from .jepsen import add_operation_map
from .json_stream import LONGEST_LINE, Elements, first_elements
from .jsonl import DEEPEST
from .records import NEMESIS, NO_OPERATION, OWN, Recording
from .rows import MISSING, NO_ROWS, PlainValue, Rows

__all__ = ["BLOCK", "JSON_BEGINS", "KINDS", "RecordSource", "ends_in_first_record", "read_json", "read_records"]

JSON_BEGINS = re.compile(rb'\s*(?:\[\s*)?\{\s*"')

BLOCK = 1 << 18


MOST_OTHERS = 64
"""The most extra fields that the fast decoder is extended with."""

ROLES = "key, value or type"


def ends_in_first_record(head: bytes) -> bool:
    """Return True if the first bytes of a file begin a JSON object, and do not hold a whole one."""
    return JSON_BEGINS.match(head) is not None and next(_read_until_error(first_elements(head, "")), None) is None


def read_json(
    file: io.BufferedReader, head: bytes, path: str, *, gaps: bool = False, ignored: Collection[str] = (), halt: int | None = None
) -> History:
    """Read a history from JSON objects, which begin with `head`.  See `read_history` for `gaps` and `ignored`, and `Recording` for `halt`.

    Raises:
        ReadError: The text is not JSON, an element is not an operation, or an operation is inconsistent with earlier ones.
    """
    first = [*_read_until_error(first_elements(head, path))]
    if are_spans(first):
        return read_spans(Elements(file.read(BLOCK), file, path), path, ignored=ignored, halt=halt)
    # Read instead of peeking, because the first line may be longer than the buffer.
    line = file.readline(LONGEST_LINE)
    try:
        decoded = msgspec.json.decode(line)
        whole = isinstance(decoded, dict) and not _find_wrapper_field(decoded)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        whole = False
    if not whole:
        return read_records(Elements(line, file, path), first, path, gaps=gaps, ignored=ignored, halt=halt)
    recording, strangers = Recording(gaps=gaps, halt=halt), UnknownFields(ignored)
    refuse_other_keys(_with_standard_names(first, ignored), path)
    Lines(recording, strangers, path).read(line, file)
    return _finish_history(recording, strangers, first, path)


def read_records(
    records: RecordSource,
    first: Sequence[dict[str, object]],
    path: str,
    *,
    gaps: bool,
    ignored: Collection[str],
    halt: int | None,
    add_following: Callable[[Recording], None] | None = None,
) -> History:
    """Read a history from event records.  `first` holds the first few, which are searched for misnamed fields.

    `add_following` is called after each record, and may add the next ones in bulk.

    Raises:
        ReadError: A record is not an operation, or is inconsistent with earlier ones.
    """
    recording, strangers = Recording(gaps=gaps, halt=halt), UnknownFields(ignored)
    refuse_other_keys(_with_standard_names(first, ignored), path)
    events = EventTranslator(recording, strangers)
    for element in records:
        try:
            add_operation_map(events.translate_record(element), recording)
        except ValueError as wrong:
            inner = _find_wrapper_field(element)
            what = f"this is not an operation; if the field {inner} lists them, save only that list" if inner else str(wrong)
            raise records.error(what) from None
        if add_following is not None:
            add_following(recording)
    return _finish_history(recording, strangers, first, path)


def _finish_history(recording: Recording, strangers: UnknownFields, first: Sequence[dict[str, object]], path: str) -> History:
    """Return the history, after checking that it is not empty and that no significant field was skipped."""
    if not recording.operation_count:
        raise ReadError(NO_OPERATION, path)
    refuse_other_names(recording.silent, _with_standard_names(first, strangers.ignored), path)
    strangers.report_fields(path, ROLES)
    return recording.build_history(path)


def _read_until_error(elements: Iterable[dict[str, object]]) -> Iterator[dict[str, object]]:
    """Yield elements until one cannot be parsed."""
    with suppress(ReadError):
        yield from elements


def _with_standard_names(elements: Iterable[dict[str, object]], ignored: Collection[str]) -> Iterator[dict[Any, object]]:
    """Yield the records without ignored fields, and with both their original and their standard field names."""
    events = EventTranslator(Recording(), UnknownFields(ignored))
    for element in elements:
        yield {name: one for name, one in element.items() if name not in ignored} | events.translate_record(element)


class Plain(msgspec.Struct, gc=False, forbid_unknown_fields=True):
    """An event record with only standard fields and shallow values."""

    process: int | str
    type: str
    f: str
    value: PlainValue = None
    key: PlainValue = None
    error: PlainValue = None
    time: int | None = None
    index: int | None = None
    exception: None = None


class Lines:
    """A reader of one-line JSON records that decodes plain blocks in bulk."""

    def __init__(self, recording: Recording, strangers: UnknownFields, path: str) -> None:
        self._recording = recording
        self._unknown_fields = strangers
        self._events = EventTranslator(recording, strangers)
        self._path = path
        self._others: dict[str, bool] = {}
        """The extra fields seen so far, each mapped to whether its values need inspecting."""
        self._decode: Callable[[bytes], Any] = msgspec.json.Decoder(Plain).decode

    def read(self, first: bytes, file: BinaryIO) -> None:
        """Add all operations, starting with the `first` line, which the caller has already read.

        Raises:
            ReadError: A line is not an operation, or is inconsistent with earlier ones.
        """
        block, number = first, 0
        while block:
            lines = io.BytesIO(block).readlines()
            rows, at = self.parse_block(block, lines), 0
            while at < len(lines):
                plain = rows.end_of_plain_rows(at)
                if plain <= at:
                    at += 1
                    self._take_line(lines[at - 1], number + at)
                    continue
                at = self._recording.extend(rows, at, plain)
                if at < plain:
                    rows = NO_ROWS  # the bulk path stopped early, so continue line by line
            number += len(lines)
            block = file.read(BLOCK)
            if block[-1:] != b"\n":
                block += file.readline(LONGEST_LINE)

    def parse_block(self, block: bytes, lines: Sequence[bytes]) -> Rows:
        """Decode a block into columns, marking lines that need individual parsing as `OTHER`.  Return `NO_ROWS` if all lines need it."""
        if ESCAPED_OR_OURS.search(block) or not self._unknown_fields.ignored.isdisjoint(PLAIN):
            return NO_ROWS
        try:
            plain = self._decode_lines(lines)
            times, indices = _numbers_or_none([one.time for one in plain]), _numbers_or_none([one.index for one in plain])
        except ValueError, RecursionError:  # includes msgspec's errors
            return NO_ROWS
        names = {process: str(process) for process in dict.fromkeys(one.process for one in plain)}
        kinds = bytearray(OTHER if one.process == NEMESIS else KINDS.get(one.type, OTHER) for one in plain)
        for place, name in enumerate(self._others):
            if self._others[name]:
                for at, one in enumerate(plain):
                    if getattr(one, f"other_{place}") is not None:
                        kinds[at] = OTHER
        return Rows(
            [names[one.process] for one in plain],
            bytes(kinds),
            [one.f for one in plain],
            [one.value for one in plain],
            _column_or_none([one.key for one in plain]),
            _column_or_none([one.error for one in plain]),
            times,
            indices,
        )

    def _decode_lines(self, lines: Sequence[bytes]) -> list[Any]:
        """Decode plain lines, extending the decoder when it meets new fields.

        Raises:
            ValueError: A line is not plain.
        """
        while True:
            try:
                return [*map(self._decode, lines)]
            except msgspec.ValidationError as error:
                if "unknown field" not in str(error) or not self._extend_decoder(lines):
                    raise

    def _extend_decoder(self, lines: Sequence[bytes]) -> bool:
        """Extend the decoder with the new fields in these lines.  Return False if there are none or too many."""
        shapes = {(*msgspec.json.decode(line),): None for line in lines if line.strip()}
        names = dict.fromkeys(chain.from_iterable(shapes))
        others = [name for name in names if name not in PLAIN and name not in self._others]
        if not others or len(self._others) + len(others) > MOST_OTHERS:
            return False
        for name in others:
            self._others[name] = not (self._unknown_fields.is_harmless(name) and all(is_usual(one) for one in shapes if name in one))
        fields = [
            (f"other_{place}", object if looked_at else msgspec.Raw, msgspec.field(default=None, name=name))
            for place, (name, looked_at) in enumerate(self._others.items())
        ]
        made = msgspec.defstruct("Plain", fields, bases=(Plain,), gc=False, forbid_unknown_fields=True)
        self._decode = msgspec.json.Decoder(made).decode
        return True

    def _take_line(self, line: bytes, number: int) -> None:
        """Parse and add one line.

        Raises:
            ReadError: The line is not an operation, or is inconsistent with earlier ones.
        """
        if len(line) >= LONGEST_LINE:
            raise ReadError(f"the line is longer than {LONGEST_LINE} bytes", self._path, number)
        try:
            add_operation_map(self._events.translate_record(_require_object(msgspec.json.decode(line))), self._recording)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            if line.strip():
                raise ReadError(_describe_error(line, error), self._path, number) from None
        except RecursionError:
            raise ReadError(f"more than {DEEPEST} brackets are nested", self._path, number) from None
        except ValueError as error:
            raise ReadError(str(error), self._path, number) from None


def _require_object(element: object) -> dict[str, object]:
    if not isinstance(element, dict):
        raise ValueError("an operation is a map with process, type, f and value, but this is not a map")  # noqa: TRY004  # callers catch ValueError
    return element


PLAIN = frozenset(field.encode_name for field in msgspec.structs.fields(Plain))


def _column_or_none(column: list[Value]) -> list[Value] | None:
    """Return the column, or None if all its entries are None."""
    return None if column.count(None) == len(column) else column


def _numbers_or_none(column: list[int | None]) -> list[int] | None:
    """Return the column, or None if all its entries are None.

    Raises:
        ValueError: Only some entries are None, or one is negative.
    """
    if column.count(None) == len(column):
        return None
    known = [MISSING if number is None else number for number in column]
    if min(known) <= MISSING:
        raise ValueError("a number is missing or negative")
    return known


ESCAPED_OR_OURS = re.compile(OWN.encode() + rb"|\\/|\\u00[2-7]")
"""Matches Killpoint's own field prefix, and any escape sequence that could hide it."""

KINDS = {"invoke": INVOKE, "ok": OK, "fail": FAIL, "info": INFO}


def _describe_error(line: bytes, error: Exception) -> str:
    try:
        line.decode()
    except UnicodeDecodeError:
        return "this is not UTF-8 text"
    return f"{error}" if line[-1:] == b"\n" else "the file ends here: it seems to be truncated"


def _find_wrapper_field(element: Mapping[str, object]) -> str | None:
    """Return the field that holds a list of objects, if this object is a wrapper and not an operation."""
    if "process" in element or "type" in element:
        return None
    return next((name for name, one in element.items() if isinstance(one, list) and one and isinstance(one[0], dict)), None)
