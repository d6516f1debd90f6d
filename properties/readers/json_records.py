"""Histories in JSON as people have them: Jepsen's operations, one map per line, or all in one array, as elle-cli reads them.

    {"process":0,"type":"invoke","f":"txn","value":[["append","x",1],["r","y",null]],"time":12000,"index":0}

The fields are those of Jepsen's EDN with the same meaning: `time` is in nanoseconds, `f` may be missing where it is `txn`, the process
`nemesis` is no client; they may have other names (see `events`).  Objects in values become pairs of key and value, as EDN's maps do,
except our own `{"$bytes": ...}` and its like.  Lines are decoded by msgspec; an array, or maps over several lines, by the standard
library, which can begin in the middle of a text, so that neither needs more memory than its largest element.

Fields that nobody knows may matter, wherever in a file they first stand.  msgspec refuses them, at no cost; so each is noticed once, and
from then on decoded with the others, as far as somebody has to look at it.
"""

from __future__ import annotations

import io
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain
from typing import Any, BinaryIO, Protocol

import msgspec

from ..history import History, Value
from .columns import FAIL, INFO, INVOKE, OK, OTHER
from .errors import ReadError
from .events import Events, is_usual
from .field_names import LOOKED_AT, Strangers, refuse_other_keys, refuse_other_names
from .intervals import are_spans, read_spans
from .jepsen import take
from .json_stream import LONGEST_LINE, Elements, first_elements
from .jsonl import DEEPEST
from .records import NEMESIS, NO_OPERATION, OWN, Recording
from .rows import MISSING, NO_ROWS, PlainValue, Rows

__all__ = ["JSON_BEGINS", "Records", "read_json", "read_records"]

JSON_BEGINS = re.compile(rb'\s*(?:\[\s*)?\{\s*"')

BLOCK = 1 << 18


MOST_OTHERS = 64
"""So many fields of other names are decoded together with the usual ones."""

ROLES = "key, value or type"


class Records(Protocol):
    """Maps one by one: the elements of an array, or the rows of a table.  `line` is where the last one begins."""

    @property
    def line(self) -> int:
        """From 1."""

    def __iter__(self) -> Iterator[dict[str, object]]: ...

    def error(self, what: str) -> ReadError:
        """The error for something wrong with the last one."""


def read_json(file: io.BufferedReader, path: str, *, gaps: bool = False, ignored: Collection[str] = (), halt: int | None = None) -> History:
    """The history in a file of JSON maps, whose `ignored` fields mean nothing.

    Raises:
        ReadError: it is not JSON, an element is no operation, or one cannot follow those before it.
    """
    head = file.peek(LOOKED_AT)[:LOOKED_AT]
    first = [*_readable(first_elements(head, path))]
    if are_spans(first):
        return read_spans(Elements(file.read(BLOCK), file, path), path, ignored=ignored, halt=halt)
    # Not peeked at: the first line may be longer than a buffer.
    line = file.readline(LONGEST_LINE)
    try:
        decoded = msgspec.json.decode(line)
        whole = isinstance(decoded, dict) and not _wrapped(decoded)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        whole = False
    if not whole:
        return read_records(Elements(line, file, path), first, path, gaps=gaps, ignored=ignored, halt=halt)
    recording, strangers = Recording(gaps=gaps, halt=halt), Strangers(ignored)
    refuse_other_keys(_named(first, ignored), path)
    Lines(recording, strangers, path).read(line, file)
    return _finished(recording, strangers, first, path)


def read_records(
    records: Records, first: Sequence[dict[str, object]], path: str, *, gaps: bool, ignored: Collection[str], halt: int | None
) -> History:
    """The history in some records of events, of which these are the `first`.

    Raises:
        ReadError: one is no operation, or cannot follow those before it.
    """
    recording, strangers = Recording(gaps=gaps, halt=halt), Strangers(ignored)
    refuse_other_keys(_named(first, ignored), path)
    events = Events(recording, strangers)
    for element in records:
        try:
            take(events.named(element), recording)
        except ValueError as wrong:
            inner = _wrapped(element)
            what = f"this is no operation; if those are in its field {inner}, put that list alone into a file" if inner else str(wrong)
            raise records.error(what) from None
    return _finished(recording, strangers, first, path)


def _finished(recording: Recording, strangers: Strangers, first: Sequence[dict[str, object]], path: str) -> History:
    """The history, if nothing that matters was passed over."""
    if not recording.operations:
        raise ReadError(NO_OPERATION, path)
    refuse_other_names(recording.silent, _named(first, strangers.ignored), path)
    strangers.refuse(path, ROLES)
    return recording.history(path)


def _readable(elements: Iterable[dict[str, object]]) -> Iterator[dict[str, object]]:
    """The maps before the first that cannot be read."""
    with suppress(ReadError):
        yield from elements


def _named(elements: Iterable[dict[str, object]], ignored: Collection[str]) -> Iterator[dict[Any, object]]:
    """These maps without what is ignored; their fields also have their usual names."""
    events = Events(Recording(), Strangers(ignored))
    for element in elements:
        yield {name: one for name, one in element.items() if name not in ignored} | events.named(element)


class Plain(msgspec.Struct, gc=False, forbid_unknown_fields=True):
    """An operation as it mostly is."""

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
    """Reads maps in lines of their own: blocks of them together, as far as they are plain."""

    def __init__(self, recording: Recording, strangers: Strangers, path: str) -> None:
        self._recording = recording
        self._strangers = strangers
        self._events = Events(recording, strangers)
        self._path = path
        self._others: dict[str, bool] = {}
        """Fields of other names that were met, and whether somebody has to look at what they say."""
        self._decode: Callable[[bytes], Any] = msgspec.json.Decoder(Plain).decode

    def read(self, first: bytes, file: BinaryIO) -> None:
        """Take all operations, of which the `first` line was read already.

        Raises:
            ReadError: there is none in a line, or it cannot follow those before it.
        """
        block, number = first, 0
        while block:
            lines = io.BytesIO(block).readlines()
            rows, at = self.rows(block, lines), 0
            while at < len(lines):
                plain = rows.plain(at)
                if plain <= at:
                    at += 1
                    self._take_line(lines[at - 1], number + at)
                    continue
                at = self._recording.extend(rows, at, plain)
                if at < plain:
                    rows = NO_ROWS  # something is unusual, and may be so again
            number += len(lines)
            block = file.read(BLOCK)
            if block[-1:] != b"\n":
                block += file.readline(LONGEST_LINE)

    def rows(self, block: bytes, lines: Sequence[bytes]) -> Rows:
        """The operations in the lines of a block; `OTHER` where one, and none where any, has to be looked at by itself."""
        if ESCAPED_OR_OURS.search(block) or not self._strangers.ignored.isdisjoint(PLAIN):
            return NO_ROWS
        try:
            plain = self._decoded(lines)
            times, indices = _numbers([one.time for one in plain]), _numbers([one.index for one in plain])
        except (ValueError, RecursionError):  # of msgspec, too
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
            _column([one.key for one in plain]),
            _column([one.error for one in plain]),
            times,
            indices,
        )

    def _decoded(self, lines: Sequence[bytes]) -> list[Any]:
        """The operations in these lines, if all are plain but for fields of other names.

        Raises:
            ValueError: they are not.
        """
        while True:
            try:
                return [*map(self._decode, lines)]
            except msgspec.ValidationError as error:
                if "unknown field" not in str(error) or not self._learn(lines):
                    raise

    def _learn(self, lines: Sequence[bytes]) -> bool:
        """Have the other fields of these lines decoded from now on; False if there are none, or too many."""
        shapes = {(*msgspec.json.decode(line),): None for line in lines if line.strip()}
        names = dict.fromkeys(chain.from_iterable(shapes))
        others = [name for name in names if name not in PLAIN and name not in self._others]
        if not others or len(self._others) + len(others) > MOST_OTHERS:
            return False
        for name in others:
            self._others[name] = not (self._strangers.is_harmless(name) and all(is_usual(one) for one in shapes if name in one))
        fields = [
            (f"other_{place}", object if looked_at else msgspec.Raw, msgspec.field(default=None, name=name))
            for place, (name, looked_at) in enumerate(self._others.items())
        ]
        made = msgspec.defstruct("Plain", fields, bases=(Plain,), gc=False, forbid_unknown_fields=True)
        self._decode = msgspec.json.Decoder(made).decode
        return True

    def _take_line(self, line: bytes, number: int) -> None:
        """Take the operation in a line.

        Raises:
            ReadError: there is none, or it cannot follow those before it.
        """
        if len(line) >= LONGEST_LINE:
            raise ReadError(f"the line is longer than {LONGEST_LINE} bytes", self._path, number)
        try:
            take(self._events.named(_map_of(msgspec.json.decode(line))), self._recording)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            if line.strip():
                raise ReadError(_fault(line, error), self._path, number) from None
        except RecursionError:
            raise ReadError(f"more than {DEEPEST} brackets are nested", self._path, number) from None
        except ValueError as error:
            raise ReadError(str(error), self._path, number) from None


def _map_of(element: object) -> dict[str, object]:
    if not isinstance(element, dict):
        raise ValueError("an operation is a map with process, type, f and value, and this is none")  # noqa: TRY004  # callers catch ValueError
    return element


PLAIN = frozenset(field.encode_name for field in msgspec.structs.fields(Plain))


def _column(column: list[Value]) -> list[Value] | None:
    """None if there is nothing in it."""
    return None if column.count(None) == len(column) else column


def _numbers(column: list[int | None]) -> list[int] | None:
    """None if there is nothing in it.

    Raises:
        ValueError: there is not one everywhere, or one is negative.
    """
    if column.count(None) == len(column):
        return None
    known = [MISSING if number is None else number for number in column]
    if min(known) <= MISSING:
        raise ValueError("a number is missing or negative")
    return known


ESCAPED_OR_OURS = re.compile(OWN.encode() + rb"|\\/|\\u00[2-7]")
"""Fields of our own, and any that may be one when its letters are no longer escaped."""

KINDS = {"invoke": INVOKE, "ok": OK, "fail": FAIL, "info": INFO}


def _fault(line: bytes, error: Exception) -> str:
    try:
        line.decode()
    except UnicodeDecodeError:
        return "this is not UTF-8 text"
    return f"{error}" if line[-1:] == b"\n" else "the file ends here: it seems to be truncated"


def _wrapped(element: Mapping[str, object]) -> str | None:
    """The name of the field of this map that has a list of maps, if it is no operation itself."""
    if "process" in element or "type" in element:
        return None
    return next((name for name, one in element.items() if isinstance(one, list) and one and isinstance(one[0], dict)), None)
