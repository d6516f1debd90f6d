"""Detect a history file's format from its first bytes, and call the matching reader."""

import io
import re
from collections.abc import Collection
from pathlib import Path
from typing import BinaryIO

from .._support.gc_control import gc_disabled
from ..history import History
from .csv_records import find_header, read_table
from .errors import ReadError
from .jepsen import VECTOR, read_edn
from .jepsen_log import is_log, read_log
from .json_records import JSON_BEGINS, ends_in_first_record, read_json
from .json_stream import LONGEST_LINE
from .jsonl import decode_history, has_native_header, lacks_header
from .pasted import find_artefacts
from .records import NO_OPERATION
from .streams import Told, buffer_ahead, open_stream, wrap_decompressed
from .timestamps import OrderError

__all__ = ["decode", "line_of", "read_history"]

SNIFFED = 1 << 16

EMPTY = re.compile(rb"\s*(?:\[\s*\]|\(\s*\))\s*")
"""An empty list."""

EDN_BEGINS = re.compile(rb"(?:[\s,]|;[^\n]*(?:\n|\Z))*(?:[\[({#^]|\Z)")

EDN_OPERATION = re.compile(rb"(?:[\s,]|;[^\n]*\n)*[\[(]?(?:[\s,]|;[^\n]*\n)*(?:#[^\s{]*\s*)?\{\s*:")
"""The start of a map with a keyword key.  This is tested before the log format, which a one-line map can resemble."""

LOGGED = re.compile(rb"^[^\n]{0,80}\b(?:DEBUG|INFO|WARN)\b[^\n]{0,80}\bjepsen\b", re.MULTILINE)
"""Any line of a Jepsen log.  The first operation may come much later."""

JSON_OPERATION = re.compile(
    rb'(?:process|clientid|client_id)"|"type"\s*:\s*"(?:invoke|ok|fail|info)"|'
    rb'"\w*(?:begin|call|invoke|start)\w*"\s*:\s*(?:-?\d|"\d{4}-\d\d-\d\d)',
    re.IGNORECASE,
)
"""Fields that mark JSON as a history.  The process is not required here, so that the reader can report that it is missing."""

JSON_FIELD = re.compile(rb'\s*(?:\[\s*)?[{,]\s*"([\w.$ -]{1,40})"\s*:')
"""The first field name of any JSON document."""

SCHEDULE = re.compile(rb'\s*\{\s*"format"\s*:\s*"killpoint\.schedule/')

HEADER = '{"format":"killpoint-history","version":1}'

NO_HISTORY = (
    "this is not a history: expected a Jepsen log, EDN or JSON (maps with :process, :type, :f and :value), "
    f"a table with those columns, or JSON Lines that begin with {HEADER}"
)


def read_history(path: str | Path, told: Told | None = None, *, gaps: bool = False, ignored: Collection[str] = ()) -> History:
    """Read a history from a file in any supported format, compressed or not.  Cost: linear, streaming.

    Args:
        path: The file to read.
        told: A progress callback that receives the bytes read and the file's size.
        gaps: Whether to allow missing indices, for a history from which operations were removed on purpose.
        ignored: The names of fields to ignore.  Other unknown fields are errors if they could affect the verdict.

    Returns:
        The history.

    Raises:
        ReadError: The file is missing, in an unknown format, or malformed.
    """
    try:
        with open_stream(path, told) as stream:
            return _decode_file(stream, str(path), gaps=gaps, ignored=ignored)
    except OrderError as wrong:
        raise ReadError(wrong.format_message(line_of(path, wrong.earlier)), str(path), line_of(path, wrong.later)) from None


def line_of(path: str | Path, number: int) -> int | None:
    """Return the line on which the operation at zero-based position `number` begins, or None if unknown.  Reads the file again."""
    try:
        with open_stream(path) as stream:
            _decode_file(stream, str(path), gaps=True, halt=number)
    except ReadError as error:
        return error.line
    return None


def decode(file: BinaryIO, name: str, *, gaps: bool = False) -> History:
    """Read a history from a seekable binary file.  Error messages call it `name`.

    Raises:
        ReadError: See `read_history`.
    """
    return _decode_file(wrap_decompressed(file, name), name, gaps=gaps)


@gc_disabled()
def _decode_file(file: io.BufferedReader, name: str, *, gaps: bool, ignored: Collection[str] = (), halt: int | None = None) -> History:
    head = file.peek(SNIFFED)[:SNIFFED]
    size = SNIFFED
    while len(head) == size < LONGEST_LINE and ends_in_first_record(head):
        size *= 4
        file = buffer_ahead(file, size)
        head = file.peek(size)[:size]
    try:
        return _call_reader(file, head, name, gaps=gaps, ignored=ignored, halt=halt)
    except OrderError:
        raise
    except ReadError as error:
        raise _name_artefact(error, head) from None


def _name_artefact(error: ReadError, head: bytes) -> ReadError:
    """Add the likely cause to an error, if a trace of pasting comes no later than the error, or the format was not recognized."""
    artefact = next(find_artefacts(head), None)
    if artefact is None or artefact.character == "\0" or artefact.describe() in error.what:
        return error
    line = head.count(b"\n", 0, artefact.place) + 1
    if error.line is not None and line > error.line and not error.what.startswith(NO_HISTORY):
        return error
    return ReadError(f"{error.what}; line {line} has {artefact.describe()}", error.path, error.line)


def _call_reader(file: io.BufferedReader, head: bytes, name: str, *, gaps: bool, ignored: Collection[str], halt: int | None) -> History:
    if not head.strip():
        raise ReadError("the file begins with 64 kB of whitespace: not a history" if len(head) == SNIFFED else "the file is empty", name)
    if has_native_header(head):
        return decode_history(file, name, halt=halt)
    if b"\0" in head and any(artefact.character == "\0" for artefact in find_artefacts(head)):
        raise ReadError("this is a binary file, not a history", name)
    if EDN_OPERATION.match(head) or VECTOR.match(head):
        return read_edn(file, name, gaps=gaps, ignored=ignored, halt=halt)
    if header := find_header(head):
        history = read_table(file, header, name, gaps=gaps, ignored=ignored, halt=halt)
        history.is_csv = True
        return history
    if is_log(head) or LOGGED.search(head):
        return read_log(file, name, halt=halt)
    if SCHEDULE.match(head):
        raise ReadError("this is a schedule, not a history: `killpoint replay` runs it", name, 1)
    if lacks_header(head):
        raise ReadError(f"this is an event in Killpoint's format, but the header is missing: begin the file with {HEADER}", name, 1)
    if JSON_BEGINS.match(head) and JSON_OPERATION.search(head):
        return read_json(file, head, name, gaps=gaps, ignored=ignored, halt=halt)
    if other := JSON_FIELD.match(head):
        fields = other[1].decode()
        expected = "process, f and value, with either type or the times start and end"
        what = f"this is JSON, but not a history: operations have the fields {expected}, and this begins with {fields}"
        raise ReadError(f"{what}; see docs/reference/history-formats.md for the format, or record them with killpoint.Recorder", name, 1)
    if EMPTY.fullmatch(head):
        raise ReadError(NO_OPERATION, name)
    if not EDN_BEGINS.match(head):
        raise ReadError(NO_HISTORY, name, 1)
    try:
        return read_edn(file, name, gaps=gaps, ignored=ignored, halt=halt)
    except OrderError:
        raise
    except ReadError as error:
        # Markdown, Python and TOML files can start like EDN, so the file may not be EDN at all.
        raise ReadError(f"{NO_HISTORY} (as EDN: {error.what})", name, error.line) from None
