"""Parse a block of a table into columns, if its rows are plain events.

This is only a fast path, as in `rows`.  A block with a short row, a blank line, a line break in a cell or spaces around a cell is left to
`csv_records`, and so is any error.
"""

import csv
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .columns import OTHER
from .json_records import KINDS
from .json_stream import value_of
from .records import NEMESIS
from .rows import NO_ROWS, Rows

__all__ = ["are_plain_columns", "parse_block"]

REQUIRED = frozenset({"process", "type", "f"})
OPTIONAL = frozenset({"value", "key", "error", "time", "index"})

WHOLE_NUMBERS = re.compile(r"(?:(?:0|[1-9]\d{0,29})\n)*+", re.ASCII)


def are_plain_columns(names: Sequence[str]) -> bool:
    """Return True if a table has only standard fields, each once, and columns without a name."""
    named = [name for name in names if name]
    return len(set(named)) == len(named) and REQUIRED <= set(named) <= REQUIRED | OPTIONAL


def parse_block(lines: Sequence[str], separator: str, names: Sequence[str], parsers: Mapping[str, Callable[[str], object]]) -> Rows:
    """Return one row for each line, of kind `OTHER` if it needs the full reader.  Return `NO_ROWS` if the block is not plain."""
    try:
        rows = [*csv.reader(lines, strict=True, delimiter=separator, skipinitialspace=True)]
        if len(rows) != len(lines):
            return NO_ROWS
        cells = dict(zip(names, zip(*rows, strict=True), strict=True))
        numbers = {name: _parse_numbers(cells[name]) for name in ("time", "index") if name in cells}
        columns = {name: _parse_column(cells[name], parse) for name, parse in parsers.items() if name not in numbers}
    except csv.Error, ValueError, RecursionError:
        return NO_ROWS
    processes, functions = columns["process"], columns["f"]
    kinds = bytes(
        OTHER if process in (None, NEMESIS) or function is None else KINDS.get(kind, OTHER)
        for process, kind, function in zip(processes, columns["type"], functions, strict=True)
    )
    values = columns.get("value", [None] * len(lines))
    return Rows(processes, kinds, functions, values, columns.get("key"), columns.get("error"), numbers.get("time"), numbers.get("index"))


def _parse_numbers(cells: Sequence[str]) -> list[int] | None:
    """Return a column of whole numbers, or None if it is empty.  Raise ValueError for any other column."""
    if not any(cells):
        return None
    if not WHOLE_NUMBERS.fullmatch("\n".join(cells) + "\n"):
        raise ValueError("a cell is not a whole number")
    return [*map(int, cells)]


def _parse_column(cells: Sequence[str], parse: Callable[[str], object]) -> list[Any]:
    """Parse each distinct cell once.  Raise ValueError if one is invalid, or has spaces around it."""
    texts = [*dict.fromkeys(cells)]
    if texts != [*map(str.strip, texts)]:
        raise ValueError("only the text of a row shows whether its spaces are in quotes")
    known = {text: value_of(parse(text)) for text in texts}
    return [*map(known.__getitem__, cells)]
