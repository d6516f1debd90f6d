"""Read histories from a Jepsen text log or `history.txt`.

A line has the process, type, function and value, separated by tabs or spaces.  In a log they follow the logger's prefix::

    INFO  jepsen.util - 2	:invoke	:cas	[3 0]

Other lines are skipped, unless they look like malformed operations.  A process may be a name instead of a number.  For a failed or unknown
operation, the reason either replaces the value as a keyword (`:timed-out`) or follows it.

One regular expression finds all operations of numbered processes in a block, and those with plain values are added in bulk (see `rows`).
If a block seems to contain other operations too, the rest of the file is parsed line by line.
"""

import re
from collections.abc import Sequence
from itertools import islice
from typing import BinaryIO

from ..history import History, Value, render
from .columns import FAIL, INFO, OTHER
from .edn import parse_values
from .edn_fast import KINDS, VALUE, plain_value
from .errors import ReadError
from .pasted import find_artefacts
from .records import NO_OPERATION, Recording
from .rows import NO_ROWS, Rows, names, values

__all__ = ["is_log", "read_log"]

_REST = rb"[^\S\n]+:(invoke|ok|fail|info)[^\S\n]+:?([^\s\"]+)"
_VALUE = rb"(?:(" + VALUE.pattern + rb")|(\S[^\r\n]*?))"

CALL = re.compile(rb"\s(\d{1,18}|:nemesis)" + _REST + rb"[ \t]+" + _VALUE + rb"[ \t]*\r?$", re.MULTILINE | re.ASCII)
"""An operation at the end of a line.  The groups are process, type, function, and either a plain value or other text."""

TYPES = (b":invoke", b":ok", b":fail", b":info")

LINE = re.compile(
    rb"([^\n]*?\S)[^\S\n]+:?(invoke|ok|fail|info)[^\S\n]+(?::(?!(?:invoke|ok|fail|info)\s))?([^\s\"\[\](){}:]+)(?:[ \t]+"
    + _VALUE
    + rb")?[ \t]*\r?\n?",
    re.ASCII,
)
"""A whole line with any process name and an optional value.  Group 1 is everything before the type, and the rest are as in `CALL`."""

LOGGER = re.compile(rb".*(?:\s-\s+|\bjepsen[\w.]*:?\s+)", re.DOTALL)
"""A logger's prefix, which ends with a dash or with the logger's name."""

FIRST_LOGGER = re.compile(rb"[^\n]*? - ")
ANY_TYPE = re.compile(rb"(?:(?<![a-zA-Z])|(?<=[\d\[][a-zA-Z]))(?:invoke|ok|fail|info)(?![a-zA-Z])")
"""A record's type as a word, which may follow the final letter of a control sequence."""

BEGINNING = re.compile(rb"^(?:\d{1,18}|:nemesis)[^\S\n]+:", re.MULTILINE)
LIKE = re.compile(rb"\t:(?:invoke|ok|fail|info)(?:\s|\Z)")

PROSE = re.compile(rb"[^\S\n]|[\[\](){}\",]")
"""Characters that a process name may contain only in tab-separated lines."""

CUT = "the file ends inside an operation: it seems to be truncated"
CUT_LINE = re.compile(rb"jepsen\.util\s+-\s|\s:(?:invoke|ok|fail|info)\b")
LONGEST_LINE = 1 << 24
BLOCK = 1 << 18
NEMESIS, UNNAMED = b":nemesis", b"nil"

type Call = tuple[bytes, bytes, bytes, bytes, bytes]
"""The groups of one `CALL` match."""


def is_log(head: bytes) -> bool:
    """Return True if the start of a file contains a log line with an operation."""
    if CALL.search(b"\n" + head):
        return True
    logged = _is_logged(head)
    return any(kind in head for kind in TYPES) and any(_parse_line(line, logged=logged) for line in head.splitlines(keepends=True))


def _is_logged(text: bytes) -> bool:
    """Return True if the text comes from a Jepsen logger, in which case unrelated lines are expected."""
    return b"jepsen" in text


def _parse_line(line: bytes, *, logged: bool) -> Call | None:
    """Parse a line with any process name.  Return None if it is not an operation.

    Without a logger's prefix, the colon of `:invoke` is optional.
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
        return None  # prose such as `nothing ok here`
    return name if name == NEMESIS else name.removeprefix(b":"), kind, function, value, rest


def read_log(file: BinaryIO, path: str, *, halt: int | None = None) -> History:
    """Read a history from a Jepsen log.  See `Recording` for `halt`.

    Raises:
        ReadError: A line is malformed, or its operation is inconsistent with earlier ones.
    """
    recording = Recording(halt=halt)
    lines, odd = 1, False
    while block := file.read(BLOCK):
        if block[-1:] != b"\n":
            block += file.readline(LONGEST_LINE)
        _refuse_artefacts(block, path, lines)
        last = block[block.rfind(b"\n") + 1 :]
        if len(last) >= LONGEST_LINE:
            raise ReadError(f"the line is longer than {LONGEST_LINE} bytes: this is not a log", path, lines + block.count(b"\n"))
        text = b"\n" + block
        calls: Sequence[Call] = CALL.findall(text)
        if odd := odd or _needs_line_parser(text, calls):
            _take_lines(recording, block, path, lines)
        elif wrong := _add_operations(recording, calls):
            place, what = wrong
            found = next(islice(CALL.finditer(text), place, None))
            raise ReadError(what, path, lines + text.count(b"\n", 1, found.end()))
        lines += block.count(b"\n")
        if last and CUT_LINE.search(last) and not CALL.search(b"\n" + last) and not _parse_line(last, logged=_is_logged(block)):
            raise ReadError(CUT, path, lines)
    if not recording.operation_count:
        raise ReadError(NO_OPERATION, path)
    return recording.build_history(path)


def _refuse_artefacts(block: bytes, path: str, before: int) -> None:
    """Raise `ReadError` for a NUL byte, or a trace of pasting that could hide an operation.  `before` is the block's first line."""
    start = end = content = 0
    is_operation = False
    for artefact in find_artefacts(block):
        if artefact.place >= end:
            start, end = block.rfind(b"\n", 0, artefact.place) + 1, block.find(b"\n", artefact.place) + 1 or len(block)
            logger = FIRST_LOGGER.match(block, start, end)
            content = logger.end() if logger else start  # a logger may colour its own prefix
            is_operation = ANY_TYPE.search(block, start, end) is not None
        if artefact.character == "\0" or (is_operation and (artefact.place >= content or artefact.character == "\r")):
            raise ReadError(f"this line has {artefact.describe()}", path, before + block.count(b"\n", 0, start))


def _needs_line_parser(text: bytes, calls: Sequence[Call]) -> bool:
    """Return True if `CALL` may have missed an operation, or matched only the end of a name such as `client 1`."""
    return sum(map(text.count, TYPES)) > len(calls) or (not _is_logged(text) and len(BEGINNING.findall(text)) < len(calls))


def _take_lines(recording: Recording, block: bytes, path: str, before: int) -> None:
    """Add a block's operations line by line.  `before` is the number of the block's first line.

    Raises:
        ReadError: A line is malformed, or its operation is inconsistent with earlier ones.
    """
    logged = _is_logged(block)
    places, calls = [], []
    for place, line in enumerate(block.split(b"\n")):
        call = _parse_line(line, logged=logged)
        if call is None and (match := CALL.search(b"\n" + line)):
            process, kind, function, value, rest = match.groups(default=b"")
            call = process, kind, function, value, rest
        if call is not None:
            places.append(before + place)
            calls.append(call)
        elif LIKE.search(line):
            what = CUT if place == block.count(b"\n") else "this looks like an operation, but its process, function or value is missing"
            raise ReadError(what, path, before + place)
    if wrong := _add_operations(recording, calls):
        place, what = wrong
        cut = places[place] == before + block.count(b"\n") and not any(calls[place][3:])
        raise ReadError(CUT if cut else what, path, places[place])


def _add_operations(recording: Recording, calls: Sequence[Call]) -> tuple[int, str] | None:
    """Add these operations.  Return the index and error message of the first invalid one, or None."""
    rows = _matches_to_rows(calls)
    at = 0
    while at < len(calls):
        plain = rows.end_of_plain_rows(at)
        if plain > at:
            at = recording.extend(rows, at, plain)
            if at == len(calls):
                break
        try:
            _add_one_operation(recording, *calls[at])
        except UnicodeDecodeError:
            return at, "this is not UTF-8 text"
        except ValueError as wrong:
            return at, str(wrong)
        at += 1
    return None


def _matches_to_rows(calls: Sequence[Call]) -> Rows:
    """Convert matches to columns.  Those that need `_add_one_operation` get the kind `OTHER`."""
    if not calls:
        return NO_ROWS
    processes, kinds, functions, said, rest = zip(*calls, strict=True)
    codes = bytearray(map(KINDS.__getitem__, kinds))
    if any(rest) or FAIL in codes or INFO in codes or NEMESIS in processes or UNNAMED in functions:
        for place, (process, _kind, function, value, other) in enumerate(calls):
            # In a failed or unknown operation, a keyword is the reason and not the value.
            has_reason = codes[place] in (FAIL, INFO) and value[:1] == b":"
            is_unparsed = other and not value
            is_special = process == NEMESIS or function == UNNAMED
            if has_reason or is_unparsed or is_special:
                codes[place] = OTHER
    try:
        return Rows(names(processes), bytes(codes), names(functions), values([text or None for text in said], plain_value))
    except ValueError:
        return NO_ROWS


def _add_one_operation(recording: Recording, process: bytes, kind: bytes, function: bytes, plain: bytes, rest: bytes) -> None:
    """Add one operation of any form.

    Raises:
        ValueError: It is malformed or inconsistent with earlier ones.
    """
    said = (plain or rest).decode() or "nil"
    if process == NEMESIS:
        recording.add_incident(kind.decode(), function.decode(), _parse_nemesis_value(said))
        return
    value, reason = _split_value_and_reason(said)
    name = None if function == UNNAMED else function.decode()
    if kind in (b"fail", b"info"):
        recording.add(process.decode(), kind.decode(), name, None if said[0] == ":" else value, error=reason)
    else:
        recording.add(process.decode(), kind.decode(), name, value)


def _split_value_and_reason(text: str) -> tuple[Value, str | None]:
    """Split the end of a line into the value and an optional reason.  A leading keyword is the default reason.

    Raises:
        ValueError: The text does not start with an EDN value.
    """
    values = parse_values(text.partition("\t")[0])
    reason = text.partition("\t")[2].strip() or (render(values[1]) if len(values) > 1 else "")
    if text[0] == ":":
        reason = reason or str(values[0])
    return values[0], reason.removeprefix(":") or None


def _parse_nemesis_value(text: str) -> Value:
    """Parse the value of a nemesis operation.  Return the raw text if it is not a single EDN value."""
    said = text.partition("\t")[0]
    try:
        values = parse_values(said)
    except ValueError:
        return said
    return values[0] if len(values) == 1 else said
