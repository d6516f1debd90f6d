"""Read histories from CSV tables, which have a header of field names and one row per record::

    process,type,f,value,time
    0,invoke,write,3,10

The field names are the same as in the JSON formats, in any case.  The separator is a comma, semicolon, tab or `|`.
Lines above the header are skipped.  Spaces around a cell are dropped, unless they are inside its quotes.  A quote that is not closed, and a
last row that is cut short, are errors.

Cells have no types, so they are parsed by these rules:

- An empty cell, `nil` and `null` are None.
- A JSON or EDN value (`3`, `true`, `[1,2]`, `[3 4]`, `"3"`) is that value.
- A number in a non-canonical form (`007`, `1.10`) stays a string, so that it differs from `7` or `1.1`.  `3` and `3.0` are equal, because
  data frames write both for one number.
- A time may have any number of decimals, or an exponent.
- Words such as `None` or `NaN` are rejected, because they could be strings or missing values.
- Anything else is a string.
"""

import csv
import io
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache, partial
from itertools import chain, compress, islice
from operator import call
from typing import BinaryIO, NamedTuple

import msgspec

from ..history import History
from .csv_blocks import are_plain_columns, parse_block
from .edn import parse_values
from .errors import ReadError
from .events import USUAL
from .field_roles import TIMES, role_of
from .intervals import are_spans, read_spans
from .json_records import BLOCK, read_records
from .records import Recording
from .rows import NO_ROWS, Rows

__all__ = ["CsvHeader", "find_header", "read_table"]

SEPARATORS = ",;\t|"
LONGEST_LINE = 1 << 24
LONGEST_HEADER = 1 << 16
CACHED = 1 << 12
MOST_ABOVE = 20
"""The number of lines in which to look for the header."""

WORDS = frozenset({"process", "f", "type"})
"""Roles whose cells are always strings."""

NOTHING = frozenset({"", "nil", "null"})

MISSING_WORDS = frozenset({"<nil>", "<na>", "n/a", "na", "nan", "none", "null", "undefined"})
"""Words that may mean a missing value.  Exactly `nil` and `null` are accepted before this set is consulted."""

LONGEST_NUMBER = 1000
NUMBER = re.compile(r"-?(?:0|[1-9]\d*)(?:\.\d+)?", re.ASCII)
WHOLE_FLOAT = re.compile(r"-?\d+\.0", re.ASCII)
PLAIN_TIME = re.compile(r"(?:0|[1-9]\d{0,29})(\.\d{1,30})?", re.ASCII)
UNDECODED = re.compile("[\udc80-\udcff]")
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
    for number, encoded in enumerate(head.splitlines()[:MOST_ABOVE]):
        line = encoded[:LONGEST_HEADER].decode(errors="replace")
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
        self._file = io.TextIOWrapper(file, "utf-8", "surrogateescape", newline="")
        self._source: list[str] = []
        """The lines of the current row."""
        self._header = header
        self._path = path
        self._line = 1
        self._parsers = {name: _make_parser(name) for name in header.names if name}
        self._block: list[str] = []
        self._position = 0
        """The index of the next line in `_block`."""
        self._taken = 0
        """The number of lines that have been taken from all blocks."""
        self._plain: Rows | None = None
        """The columns of `_block`, or None until it is parsed."""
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

    def add_plain_rows(self, recording: Recording) -> None:
        """Add the plain rows that follow the last row read, up to the end of their block.  The iterator then skips them."""
        if self._plain is None:
            self._block, self._position = self._block[self._position :], 0
            self._plain = NO_ROWS
            if all(_find_line_problem(line) is None for line in self._block):
                self._plain = parse_block(self._block, self._header.separator, self._header.names, self._parsers)
        start = self._position
        stop = self._plain.end_of_plain_rows(start)
        if stop <= start:
            return
        self._position = recording.extend(self._plain, start, stop)
        self._taken += self._position - start
        if self._position < stop:
            self._plain = NO_ROWS  # the bulk path stopped early, so continue row by row

    def _read_row(self) -> Iterator[dict[str, object]]:
        above, separator, names = self._header
        named = [name for name in names if name]
        parsers = [self._parsers[name] for name in named]
        rows = csv.reader(self._read_lines(), delimiter=separator, skipinitialspace=True, strict=True)
        while True:
            begun = self._taken + 1
            self._source.clear()
            try:
                cells = next(rows, None)
            except csv.Error as error:
                raise ReadError(_describe_csv_error(error), self._path, begun) from None
            if cells is None:
                return
            texts = [*map(str.strip, cells)]
            if begun <= above + 1 or not any(texts):
                continue
            self._line = begun
            if len(cells) != len(names):
                self._check_width(texts)
            if texts != cells:
                source = "".join(self._source)
                texts = [cell if _is_quoted(cell, source) else text for cell, text in zip(cells, texts, strict=True)]
            try:
                row = dict(zip(named, map(call, parsers, compress(texts, names), strict=False), strict=False))
            except ValueError as wrong:
                raise self.error(str(wrong)) from None
            yield row

    def _check_width(self, cells: Sequence[str]) -> None:
        """Raise `ReadError` for a row with further cells that are not empty, or for a short one in which the file ends."""
        columns = len(self._header.names)
        if any(cells[columns:]):
            raise self.error(f"this row has {len(cells)} cells, but the header has {columns} columns: quote cells with separators")
        if any(self._header.names[len(cells) :]) and not self._source[-1].endswith(("\n", "\r")):
            problem = f"the file ends after {len(cells)} of the {columns} cells of this row, so it seems to be truncated"
            raise self.error(f"{problem}: if the row is whole, end it with a line break")

    def _read_lines(self) -> Iterator[str]:
        while self._position < len(self._block) or self._read_block():
            line = self._block[self._position]
            self._position += 1
            self._taken += 1
            if problem := _find_line_problem(line):
                raise ReadError(problem, self._path, self._taken)
            self._source.append(line)
            # Blank out the lines above the header, because they may have unbalanced quotes.
            yield line if self._taken > self._header.line else "\n"

    def _read_block(self) -> bool:
        """Read the next lines.  Return False at the end of the file."""
        text = self._file.read(BLOCK) + self._file.readline(LONGEST_LINE)
        self._block, self._position, self._plain = io.StringIO(text, newline="").readlines(), 0, None
        return bool(text)


def _find_line_problem(line: str) -> str | None:
    if len(line) >= LONGEST_LINE:
        return f"the line is longer than {LONGEST_LINE} characters"
    if not line.isascii() and UNDECODED.search(line):
        return "this is not UTF-8 text"
    return None


def _is_quoted(cell: str, source: str) -> bool:
    """Return True if the text of a row has the cell in quotes, which `csv` does not report.  Spaces inside them belong to the value."""
    return '"' + cell.replace('"', '""') + '"' in source


def _describe_csv_error(error: csv.Error) -> str:
    advice = "close each quote just before a separator or the end of the row, and double the quotes inside it"
    return f"a quote in this row is not closed where its cell ends, or the file is truncated ({error}): {advice}"


@contextmanager
def _allow_long_cells() -> Iterator[None]:
    """Raise the limit of the `csv` module, which the whole process shares, inside the block."""
    before = csv.field_size_limit(LONGEST_LINE)
    try:
        yield
    finally:
        csv.field_size_limit(before)


@_allow_long_cells()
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
    is_plain = are_plain_columns(header.names) and set(ignored).isdisjoint(header.names)
    add_following = table.add_plain_rows if is_plain else None
    return read_records(table, table.first, path, gaps=gaps, ignored=ignored, halt=halt, add_following=add_following)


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


def _make_parser(name: str) -> Callable[[str], object]:
    """Return the function that parses the cells of a column.  Times rarely repeat, so a cache would only slow them down."""
    role = role_of(name)[0]
    if role in TIMES:
        return partial(_parse_time, name)
    return lru_cache(CACHED)(partial(_parse_word, role) if role in WORDS else partial(_parse_cell, name))


def _parse_word(role: str, cell: str) -> str | None:
    cell = cell.strip()
    if cell in NOTHING:
        return None
    if role == "process" and WHOLE_FLOAT.fullmatch(cell):  # a data frame writes process 0 as 0.0
        return cell.removesuffix(".0")
    return cell.removeprefix(":")


def _parse_time(name: str, cell: str) -> object:
    if plain := PLAIN_TIME.fullmatch(cell):
        return float(cell) if plain[1] else int(cell)
    time = _parse_decimal_time(name, cell.strip())
    return _parse_cell(name, cell.strip()) if time is None else time


def _parse_cell(name: str, cell: str) -> object:
    """Parse a cell of the named column.

    Raises:
        ValueError: The cell could be either a string or a missing value.
    """
    if cell in NOTHING:
        return None
    if NUMBER.fullmatch(cell) and len(cell) < LONGEST_NUMBER:
        number = float(cell) if "." in cell else int(cell)
        return number if str(number) == cell else cell
    if cell.lower() in MISSING_WORDS:
        what = f"{name} is {cell}, which could be a string or a missing value"
        raise ValueError(f'{what}: leave the cell empty, or write the text with quotes in it, """{cell}"""')
    if cell.lower() in ("true", "false"):
        return cell.lower() == "true"
    if cell[0] not in '["{(':
        return cell
    with suppress(msgspec.DecodeError, RecursionError):
        return msgspec.json.decode(cell)
    with suppress(ValueError):
        values = parse_values(cell)
        if len(values) == 1:
            return values[0]
    return cell
