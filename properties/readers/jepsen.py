"""Histories as Jepsen and Maelstrom write them in EDN (`history.edn`).

An operation is a map with `:process`, `:type`, `:f` and `:value`, with or without `#jepsen.history.Op` before it; `:key`, `:time`
(nanoseconds), `:index` and `:error` (or `:exception`) are understood, other fields are left out.  Where each has a line of its own,
`shapes` takes it apart; all else goes through the full reader.

Knossos also has operations as vectors, `[0 :invoke :write 3]`: process, type, function, and a value if there is one.
"""

from __future__ import annotations

import io
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import accumulate, pairwise
from typing import BinaryIO

from ..history import History, Value, render
from .edn import EdnReader, Form
from .edn_fast import Shapes
from .errors import ReadError
from .events import Events
from .field_names import LOOKED_AT, Bystanders, refuse_other_keys, refuse_other_names
from .field_roles import no_time
from .records import ARGUMENT, DETAIL, HOST, NEMESIS, NO_OPERATION, PROCESS, RESULT, Recording
from .rows import NO_ROWS, Rows
from .values import error_told

__all__ = ["VECTOR", "read_edn", "take"]

VECTOR = re.compile(
    rb"""(?:[\s,]|;[^\n]*\n)*(\[(?:[\s,]|;[^\n]*\n)*)?\[[\s,]*(?:\d+|:?[\w.-]+|"[^"\n]*")[\s,]+:(?:invoke|ok|fail|info)[\s,]+:?\w"""
)
"""The beginning of a file of operations that are vectors; its group is the bracket of one around them."""

FIELDS = ("process", "type", "f", "value")

LONGEST_LINE = 1 << 24
LONGEST_PLAIN_LINE = 1 << 16
BLOCK = 1 << 18
LONG, BESIDE = 1000, b"} "
"""Bytes from which on lines are long, on average, and where another element begins in them."""

STRANGE = 32
"""After so many elements in a row that are not plain lines, or lines in a row without one, nobody looks for plain ones any more."""


class Feed:
    """A file for the full reader, given line by line as long as lines are plain, else in blocks.

    Lines are read ahead, and `at` is the next of them: whoever takes lines moves it on.  Where elements stand side by side in lines that
    are very long, each is taken for a line: as if the blank behind a brace were the end of one.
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

    def more(self) -> bool:
        """True if there is a line; reads ahead."""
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

    def hand_back(self) -> None:
        """Have the full reader read the next line, which is not plain."""
        self._handed = -1

    def ends(self, since: int) -> int:
        """How many lines really ended among those that were taken from `since` on."""
        return sum(line[-1:] == b"\n" for line in self.lines[since : self.at]) if self._beside else self.at - since

    def read(self, size: int, /) -> bytes:
        """The next line."""
        self._handed += 1
        self.by_line = self.by_line and self._handed <= STRANGE
        if self.by_line:
            if not self.more():
                return b""
            self.at += 1
            return self.lines[self.at - 1]
        ahead = b"".join(self.lines[self.at :]) + self._rest
        self.at, self._rest = len(self.lines), b""
        return ahead or self._file.read(size)


def read_edn(file: io.BufferedReader, path: str, *, gaps: bool = False, ignored: Collection[str] = (), halt: int | None = None) -> History:
    """The history in an EDN file: operation maps one after another, or in one vector.  Fields that are `ignored` mean nothing.

    Raises:
        ReadError: it is not EDN, an element is no operation, or one cannot follow those before it.
    """
    recording = Recording(gaps=gaps, halt=halt)
    head = file.peek(LOOKED_AT)[:LOOKED_AT]
    strangers = Bystanders(ignored)
    events = Events(recording, strangers, lenient=True)
    refuse_other_keys(_first(head, path), path)
    feed = Feed(file)
    vector = VECTOR.match(head)
    reader = EdnReader(feed, path, spread=vector is None or vector[1] is not None)
    elements = iter(reader)
    shapes = Shapes(ignored)
    strange = 0
    while True:
        if feed.by_line and reader.idle:
            strange = 0 if _take_plain_lines(feed, reader, shapes, recording) else strange + 1
            feed.by_line = feed.by_line and strange < STRANGE
        form = next(elements, None)
        if form is None:
            break
        _take_form(form, reader, events, recording)
    if not recording.operations:
        raise ReadError(NO_OPERATION, path)
    refuse_other_names(recording.silent, _first(head, path), path)
    strangers.refuse(path, "key")
    return recording.history(path)


def _first(head: bytes, path: str) -> Iterator[dict[Value, Value]]:
    """The maps in the beginning of a file, whose fields also have their usual names."""
    events = Events(Recording(), Bystanders(), lenient=True)
    for form in EdnReader(io.BytesIO(head), path):
        if isinstance(form, dict):
            yield form | events.named(form)


def _take_plain_lines(feed: Feed, reader: EdnReader, shapes: Shapes, recording: Recording) -> int:
    """Take lines as long as they are plain; how many there were."""
    passed = ended = 0
    try:
        while feed.more():
            since = feed.at
            if feed.rows is None:
                feed.rows = shapes.rows(feed.block)
            if feed.rows is not None and (plain := feed.rows.plain(since)) > since:
                feed.at = recording.extend(feed.rows, since, plain)
                if feed.at < plain:
                    # Something is unusual, and may be so again: the rest of the block is looked at line by line.
                    feed.rows = NO_ROWS
            else:
                operation = shapes.take(feed.lines[since])
                if operation is None or recording.dated:
                    feed.hand_back()
                    break
                recording.add(*operation)
                feed.at += 1
            passed += feed.at - since
            ended += feed.ends(since)
    except ReadError:
        raise
    except ValueError as wrong:
        reader.pass_over(ended)
        raise reader.error(str(wrong)) from None
    if passed:
        reader.pass_over(ended)
    return passed


def _take_form(form: Form | None, reader: EdnReader, events: Events, recording: Recording) -> None:
    if isinstance(form, tuple) and 3 <= len(form) <= len(FIELDS) and form[1] in ("invoke", "ok", "fail", "info"):
        form = dict(zip(FIELDS, form, strict=False))
    if not isinstance(form, dict):
        raise reader.error("an operation is a map with :process, :type, :f and :value, and this is none")
    if "process" not in form and "type" not in form and _holds(form.items(), "valid?"):
        raise reader.error("these are the results of a check, and no history: Jepsen puts that beside them, as history.edn")
    try:
        take(events.named(form), recording)
    except ValueError as wrong:
        raise reader.error(str(wrong)) from None


def _holds(pairs: Iterable[object], name: str) -> bool:
    """True if a map has a field of this name, or a map in it."""
    inner = [pair for pair in pairs if isinstance(pair, tuple) and len(pair) == 2]
    return any(pair[0] == name or (isinstance(pair[1], tuple) and _holds(pair[1], name)) for pair in inner)


def take(form: Mapping[Value, Value], recording: Recording) -> None:
    """Put the operation in a map down.

    Raises:
        ValueError: it is no operation, or cannot follow those before it; says why.
    """
    own = form.get(PROCESS)
    process, kind, function = form.get("process") if own is None else own, form.get("type"), form.get("f")
    if type(process) is int:
        process = str(process)
    elif process is None and isinstance(kind, str) and isinstance(function, str | None):
        process = recording.name_one(kind, function, form.get("value"), form.get("key"))
    if not isinstance(process, str):
        raise ValueError("an operation needs a :process, a number or a name")  # noqa: TRY004  # callers catch ValueError
    if not isinstance(kind, str):
        raise ValueError("an operation needs a :type: invoke, ok, fail or info")  # noqa: TRY004  # as above
    if not isinstance(function, str | None):
        raise ValueError(f"the :f of an operation is the name of a function, and not {render(function)}")  # noqa: TRY004  # as above
    time, index, error = form.get("time"), form.get("index"), form.get("error")
    if type(time) is not int and time is not None:
        raise ValueError(no_time("time", time))
    if type(index) is not int and index is not None:
        raise ValueError(f"the :index of an operation is a whole number, and not {render(index)}")
    exception = form.get("exception")
    if exception is not None:
        error = error_told(error, exception)
    value = form.get("value")
    if own is None and process == NEMESIS:
        recording.disturb(kind, function, value, error, time, index, form.get(HOST), form.get(DETAIL))
    elif (name := ARGUMENT if kind == "invoke" else RESULT) in form:
        recording.add(process, kind, function, value, form.get("key"), error, time, index, form[name])
    else:
        recording.add(process, kind, function, value, form.get("key"), error, time, index)
