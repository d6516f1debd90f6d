"""Read histories from CSV tables, which have a header of field names and one row per record::

    process,type,f,value,time
    0,invoke,write,3,10

The field names are the same as in the JSON formats, in any case.  The separator is a comma, semicolon, tab or `|`.
Lines above the header are skipped.

Cells have no types, so they are parsed by these rules:

- An empty cell, `nil` and `null` are None.
- A JSON or EDN value (`3`, `true`, `[1,2]`, `[3 4]`, `"3"`) is that value.
- A number in a non-canonical form (`007`, `1.10`) stays a string, so that it differs from `7` or `1.1`.  `3` and `3.0` are equal, because
  data frames write both for one number.
- A time may have any number of decimals, or an exponent.
- Words such as `None` or `NaN` are rejected, because they could be strings or missing values.
- Anything else is a string.
"""

from __future__ import annotations

import csv
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import chain, islice
from typing import BinaryIO, NamedTuple

import msgspec

from ..history import History
from .edn import parse_values
from .errors import ReadError
from .events import USUAL
from .field_roles import TIMES, role_of
from .intervals import are_spans, read_spans
from .json_records import read_records

__all__ = ["CsvHeader", "find_header", "read_table"]

SEPARATORS = ",;\t|"
LONGEST_LINE = 1 << 24
MOST_ABOVE = 20
"""The number of lines in which to look for the header."""

WORDS = frozenset({"process", "f", "type"})
"""Roles whose cells are always strings."""

MISSING_WORDS = frozenset({"<nil>", "<na>", "n/a", "na", "nan", "none", "null", "undefined"})
"""Words that may mean a missing value.  Exactly `nil` and `null` are accepted before this set is consulted."""

LONGEST_NUMBER = 1000
NUMBER = re.compile(r"-?(?:0|[1-9]\d*)(?:\.\d+)?", re.ASCII)
DECIMAL = re.compile(r"-?\d{0,30}\.\d{1,30}", re.ASCII)
SCIENTIFIC = re.compile(r"\d(?:\.(?P<decimals>\d{1,30}))?[eE](?P<exponent>[-+]?\d{1,2})", re.ASCII)
WITH_COMMA = re.compile(r"[\d.]+,[\d,.]+", re.ASCII)


class CsvHeader(NamedTuple):
    """A table's header: its zero-based line number, the separator, and the column names."""

    line: int
    separator: str
    names: tuple[str, ...]


def find_header(head: bytes) -> CsvHeader | None:
    """Return the header in the first lines of a file, or None if the file is not a table of operations."""
    lines = head.decode(errors="replace").splitlines()
    for number, line in enumerate(lines[:MOST_ABOVE]):
        for separator in SEPARATORS:
            cells = next(csv.reader([line], delimiter=separator, skipinitialspace=True), [])
            names = _lower_standard_names([cell.strip() for cell in cells])
            if _are_operation_columns(names):
                return CsvHeader(number, separator, names)
    return None


def _lower_standard_names(names: list[str]) -> tuple[str, ...]:
    """Turn `Type` or `INDEX` into the standard name, unless two columns would then have the same name."""
    lowered = [name.lower() for name in names]
    standard = {name for name in USUAL if lowered.count(name) == 1}
    return tuple(name.lower() if name.lower() in standard else name for name in names)


def _are_operation_columns(names: tuple[str, ...]) -> bool:
    """Return True if these are the columns of a table of operations, or of their invocations and completions."""
    roles = {role_of(name)[0] for name in names if name}
    if len(names) <= 2 or "f" not in roles:
        return False
    if {"call", "return"} <= roles:
        return True
    return "type" in names and "process" in roles


class CsvTable:
    """An iterator over the rows of a table, as dictionaries.  `first` holds the first row, which is read ahead."""

    def __init__(self, file: BinaryIO, header: CsvHeader, path: str) -> None:
        self._file = file
        self._header = header
        self._path = path
        self._line = 1
        self._rows = self._read_row()
        self.first = [*islice(self._rows, 1)]

    def __iter__(self) -> Iterator[dict[str, object]]:
        return chain(self.first, self._rows)

    @property
    def line(self) -> int:
        """The line on which the last row read begins."""
        return self._line

    def error(self, what: str) -> ReadError:
        """Return a `ReadError` located at the last row read."""
        return ReadError(what, self._path, self._line)

    def _read_row(self) -> Iterator[dict[str, object]]:
        above, separator, names = self._header
        rows = csv.reader(self._read_lines(), delimiter=separator, skipinitialspace=True)
        while True:
            begun = rows.line_num + 1
            try:
                cells = next(rows, None)
            except csv.Error as error:
                raise ReadError(f"this is not a valid table row: {error}", self._path, begun) from None
            if cells is None:
                return
            if begun <= above + 1 or not any(cell.strip() for cell in cells):
                continue
            self._line = begun
            if any(cell.strip() for cell in cells[len(names) :]):
                raise self.error(f"this row has {len(cells)} cells, but the header has {len(names)} columns: quote cells with separators")
            try:
                row = {name: _parse_cell(name, cell.strip()) for name, cell in zip(names, cells, strict=False) if name}
            except ValueError as wrong:
                raise self.error(str(wrong)) from None
            yield row

    def _read_lines(self) -> Iterator[str]:
        number = 0
        while line := self._file.readline(LONGEST_LINE):
            number += 1
            if len(line) == LONGEST_LINE:
                raise ReadError(f"the line is longer than {LONGEST_LINE} bytes", self._path, number)
            try:
                text = line.decode()
            except UnicodeDecodeError:
                raise ReadError("this is not UTF-8 text", self._path, number) from None
            # Blank out the lines above the header, because they may have unbalanced quotes.
            yield text if number > self._header.line else "\n"


def read_table(
    file: BinaryIO, header: CsvHeader, path: str, *, gaps: bool = False, ignored: Collection[str] = (), halt: int | None = None
) -> History:
    """Read a history from a table.  See `read_history` for `gaps` and `ignored`, and `Recording` for `halt`.

    Raises:
        ReadError: A row is not an operation, or is inconsistent with earlier rows.
    """
    table = CsvTable(file, header, path)
    ignored = [name.lower() if name not in header.names and name.lower() in USUAL else name for name in ignored]
    if are_spans(table.first):
        return read_spans(table, path, ignored=ignored, halt=halt)
    return read_records(table, table.first, path, gaps=gaps, ignored=ignored, halt=halt)


def _parse_decimal_time(name: str, cell: str) -> float | None:
    """Return a time that has decimals or an exponent, or else None.

    Raises:
        ValueError: The time has a comma, or has lost digits.
    """
    if WITH_COMMA.fullmatch(cell):
        raise ValueError(f"{name} is {cell}, whose comma could mark decimals or thousands: save times with a decimal point and no grouping")
    scientific = SCIENTIFIC.fullmatch(cell)
    if scientific and int(scientific["exponent"]) > len(scientific["decimals"] or ""):
        raise ValueError(f"{name} is {cell}, so a spreadsheet may have dropped digits: save the column as plain numbers")
    return float(cell) if scientific or DECIMAL.fullmatch(cell) else None


@lru_cache(1 << 14)
def _parse_cell(name: str, cell: str) -> object:
    """Parse a cell of the named column.

    Raises:
        ValueError: The cell could be either a string or a missing value.
    """
    if cell in ("", "nil", "null"):
        return None
    if role_of(name)[0] in WORDS:
        return cell.removeprefix(":")
    if cell.lower() in MISSING_WORDS:
        what = f"{name} is {cell}, which could be a string or a missing value"
        raise ValueError(f'{what}: leave the cell empty, or write the text with quotes in it, """{cell}"""')
    if cell.lower() in ("true", "false"):
        return cell.lower() == "true"
    if role_of(name)[0] in TIMES and (time := _parse_decimal_time(name, cell)) is not None:
        return time
    if NUMBER.fullmatch(cell) and len(cell) < LONGEST_NUMBER:
        number = float(cell) if "." in cell else int(cell)
        return number if str(number) == cell else cell
    if cell[0] not in '["{(':
        return cell
    with suppress(msgspec.DecodeError, RecursionError):
        return msgspec.json.decode(cell)
    with suppress(ValueError):
        values = parse_values(cell)
        if len(values) == 1:
            return values[0]
    return cell
