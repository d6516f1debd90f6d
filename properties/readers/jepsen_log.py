"""Histories in the lines of a Jepsen text log, or of `history.txt`.

A log line holds process, type, function and value, separated by tabs or blanks, behind whatever the logger puts first; newer
loggers put `jepsen.util:` before it, and `history.txt` nothing:

    INFO  jepsen.util - 2	:invoke	:cas	[3 0]

Other lines are left out, unless they look like operations.  A client may have a name; in a log it stands behind what the logger puts
there, in `history.txt` it is all that stands before the type.  Of an operation that did not end `ok` the value may be a keyword that says
why (`:timed-out`), or the reason follows the value.

One regular expression finds the operations of a whole block; those with a plain value are taken together (see `rows`), others
one by one.  It looks for numbers, as Jepsen's processes are.  Only where there are more types of operations in a block than it found
operations, lines are looked at one by one.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import islice
from typing import BinaryIO, TypeAlias

from ..history import History, Value, render
from .columns import FAIL, INFO, OTHER
from .edn import parse_values
from .edn_fast import KINDS, VALUE, plain_value
from .errors import ReadError
from .records import NO_OPERATION, Recording
from .rows import NO_ROWS, Rows, names, values

__all__ = ["is_log", "read_log"]

_REST = rb"[^\S\n]+:(invoke|ok|fail|info)[^\S\n]+:?([^\s\"]+)"
_VALUE = rb"(?:(" + VALUE.pattern + rb")|(\S[^\r\n]*?))"

CALL = re.compile(rb"\s(\d{1,18}|:nemesis)" + _REST + rb"[ \t]+" + _VALUE + rb"[ \t]*\r?$", re.MULTILINE | re.ASCII)
"""An operation, which is the rest of its line, behind white space: process, type, function, and a plain value or whatever else is said."""

TYPES = (b":invoke", b":ok", b":fail", b":info")

LINE = re.compile(
    rb"([^\n]*?\S)[^\S\n]+:?(invoke|ok|fail|info)[^\S\n]+(?::(?!(?:invoke|ok|fail|info)\s))?([^\s\"\[\](){}:]+)(?:[ \t]+"
    + _VALUE
    + rb")?[ \t]*\r?\n?",
    re.ASCII,
)
"""A line with an operation of any process, which may have no value: all that stands before the type, and the rest as there."""

LOGGER = re.compile(rb".*(?:\s-\s+|\bjepsen[\w.]*:?\s+)", re.DOTALL)
"""What a logger puts before the process: ends with a dash, or with its own name."""

BEGINNING = re.compile(rb"^(?:\d{1,18}|:nemesis)[^\S\n]+:", re.MULTILINE)
LIKE = re.compile(rb"\t:(?:invoke|ok|fail|info)(?:\s|\Z)")

PROSE = re.compile(rb"[^\S\n]|[\[\](){}\",]")
"""What the name of a client has not, unless there are tabs around it."""

CUT = "the file ends inside an operation: it seems to be truncated"
CUT_LINE = re.compile(rb"jepsen\.util\s+-\s|\s:(?:invoke|ok|fail|info)\b")
LONGEST_LINE = 1 << 24
BLOCK = 1 << 18
NEMESIS, UNNAMED = b":nemesis", b"nil"

Call: TypeAlias = tuple[bytes, bytes, bytes, bytes, bytes]
"""What `CALL` finds."""


def is_log(head: bytes) -> bool:
    """True if one of the first lines has an operation."""
    if CALL.search(b"\n" + head):
        return True
    logged = _is_logged(head)
    return any(kind in head for kind in TYPES) and any(_operation(line, logged=logged) for line in head.splitlines(keepends=True))


def _is_logged(text: bytes) -> bool:
    """True if a logger wrote these lines, so that others may stand between operations."""
    return b"jepsen" in text


def _operation(line: bytes, *, logged: bool) -> Call | None:
    """The operation that is all of a line, whoever did it; None if there is none.

    Without a logger it may as well say `invoke` for `:invoke`.
    """
    match = LINE.fullmatch(line)
    if match is None:
        return None
    before, kind, function, value, rest = match.groups(default=b"")
    logger = LOGGER.match(before)
    name = before[logger.end() :] if logger else before
    colon = line[match.start(2) - 1 : match.start(2)] == b":"
    tabs = line[match.end(1) : match.start(2)].strip(b":") == b"\t"
    if not name or (PROSE.search(name) and (logger or not tabs)) or (logged and not logger and not tabs):
        return None
    if not colon and (logger or not (tabs or name.isdigit())):
        return None  # prose: `nothing ok here`
    return name if name == NEMESIS else name.removeprefix(b":"), kind, function, value, rest


def read_log(file: BinaryIO, path: str, *, halt: int | None = None) -> History:
    """The history in a Jepsen log.

    Raises:
        ReadError: a line is wrong, or its operation cannot follow those before it.
    """
    recording = Recording(halt=halt)
    lines, odd = 1, False
    while block := file.read(BLOCK):
        if block[-1:] != b"\n":
            block += file.readline(LONGEST_LINE)
        if b"\0" in block:
            raise ReadError("there is a NUL byte in the text", path, lines + block.count(b"\n", 0, block.index(b"\0")))
        last = block[block.rfind(b"\n") + 1 :]
        if len(last) >= LONGEST_LINE:
            raise ReadError(f"the line is longer than {LONGEST_LINE} bytes: this is no log", path, lines + block.count(b"\n"))
        text = b"\n" + block
        calls: Sequence[Call] = CALL.findall(text)
        if odd := odd or _are_others(text, calls):
            _take_lines(recording, block, path, lines)
        elif wrong := _take(recording, calls):
            place, what = wrong
            found = next(islice(CALL.finditer(text), place, None))
            raise ReadError(what, path, lines + text.count(b"\n", 1, found.end()))
        lines += block.count(b"\n")
        if last and CUT_LINE.search(last) and not CALL.search(b"\n" + last) and not _operation(last, logged=_is_logged(block)):
            raise ReadError(CUT, path, lines)
    if not recording.operations:
        raise ReadError(NO_OPERATION, path)
    return recording.history(path)


def _are_others(text: bytes, calls: Sequence[Call]) -> bool:
    """True if there may be other operations in a block than these, or others than they seem: `client 1` is more than a number."""
    return sum(map(text.count, TYPES)) > len(calls) or (not _is_logged(text) and len(BEGINNING.findall(text)) < len(calls))


def _take_lines(recording: Recording, block: bytes, path: str, before: int) -> None:
    """Take the operations in the lines of a block, of which so many are `before` it, one by one.

    Raises:
        ReadError: one is wrong, or cannot be understood.
    """
    logged = _is_logged(block)
    places, calls = [], []
    for place, line in enumerate(block.split(b"\n")):
        call = _operation(line, logged=logged)
        if call is None and (match := CALL.search(b"\n" + line)):
            process, kind, function, value, rest = match.groups(default=b"")
            call = process, kind, function, value, rest
        if call is not None:
            places.append(before + place)
            calls.append(call)
        elif LIKE.search(line):
            what = CUT if place == block.count(b"\n") else "this looks like an operation, and has no process, type, function and value"
            raise ReadError(what, path, before + place)
    if wrong := _take(recording, calls):
        place, what = wrong
        cut = places[place] == before + block.count(b"\n") and not any(calls[place][3:])
        raise ReadError(CUT if cut else what, path, places[place])


def _take(recording: Recording, calls: Sequence[Call]) -> tuple[int, str] | None:
    """Take these operations; which is wrong, and what about it, if one is."""
    rows = _rows(calls)
    at = 0
    while at < len(calls):
        plain = rows.plain(at)
        if plain > at:
            at = recording.extend(rows, at, plain)
            if at == len(calls):
                break
        try:
            _take_one(recording, *calls[at])
        except UnicodeDecodeError:
            return at, "this is not UTF-8 text"
        except ValueError as wrong:
            return at, str(wrong)
        at += 1
    return None


def _rows(calls: Sequence[Call]) -> Rows:
    """All that is plain: operations of clients with a function, and a value that is one."""
    if not calls:
        return NO_ROWS
    processes, kinds, functions, said, rest = zip(*calls, strict=True)
    codes = bytearray(map(KINDS.__getitem__, kinds))
    if any(rest) or FAIL in codes or INFO in codes or NEMESIS in processes or UNNAMED in functions:
        for place, (process, _kind, function, value, _other) in enumerate(calls):
            # A keyword is no value where an operation did not end well, but says why.
            reason = codes[place] in (FAIL, INFO) and value[:1] == b":"
            if (not value and _other) or reason or process == NEMESIS or function == UNNAMED:
                codes[place] = OTHER
    try:
        return Rows(names(processes), bytes(codes), names(functions), values([text or None for text in said], plain_value))
    except ValueError:
        return NO_ROWS


def _take_one(recording: Recording, process: bytes, kind: bytes, function: bytes, plain: bytes, rest: bytes) -> None:
    """Take any operation.

    Raises:
        ValueError: it cannot be; says why.
    """
    said = (plain or rest).decode() or "nil"
    if process == NEMESIS:
        recording.disturb(kind.decode(), function.decode(), _told(said))
        return
    value, reason = _value_and_reason(said)
    name = None if function == UNNAMED else function.decode()
    if kind in (b"fail", b"info"):
        recording.add(process.decode(), kind.decode(), name, None if said[0] == ":" else value, error=reason)
    else:
        recording.add(process.decode(), kind.decode(), name, value)


def _value_and_reason(text: str) -> tuple[Value, str | None]:
    """The last fields of a line: a value, or a keyword that says why there is none; then perhaps the reason.

    Raises:
        ValueError: there is no value; says why.
    """
    values = parse_values(text.partition("\t")[0])
    reason = text.partition("\t")[2].strip() or (render(values[1]) if len(values) > 1 else "")
    if text[0] == ":":
        reason = reason or str(values[0])
    return values[0], reason.removeprefix(":") or None


def _told(text: str) -> Value:
    """What the nemesis says it did; prose, if it is no single value."""
    said = text.partition("\t")[0]
    try:
        values = parse_values(said)
    except ValueError:
        return said
    return values[0] if len(values) == 1 else said
