"""Tables of plain values.  A notebook displays them, `print` aligns them, and `to_pandas` converts them where pandas is installed."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from html import escape
from typing import TYPE_CHECKING, Any, ClassVar, overload

from .properties._secrets.masking import mask
from .properties.history import Value, render
lazy from .report.formatting import clean

if TYPE_CHECKING:
    from pandas import DataFrame  # type: ignore[import-untyped, import-not-found, unused-ignore]  # optional

__all__ = ["Table", "TupleTable"]

MOST_ROWS = 200
"""The most rows that a notebook displays in full.  Of a longer table it shows the first and last rows."""

END_ROWS = 15


def _none(_row: Mapping[str, Value]) -> Collection[str]:
    return ()


class Table(Sequence[Mapping[str, Value]]):
    """A sequence of rows that all have the same columns.

    Args:
        rows: One mapping from column name to value per row.
        answers: A function that returns the columns of a row in which None is displayed.  Elsewhere None is an empty cell.
        columns: The header to use if there are no rows.
    """

    def __init__(
        self,
        rows: Iterable[Mapping[str, Value]],
        answers: Callable[[Mapping[str, Value]], Collection[str]] = _none,
        *,
        columns: Iterable[str] = (),
    ) -> None:
        self._rows = tuple(rows)
        self._answers = answers
        self._columns = tuple(self._rows[0] if self._rows else columns)

    @property
    def columns(self) -> tuple[str, ...]:
        """The column names, in order."""
        return self._columns

    def __len__(self) -> int:
        return len(self._rows)

    @overload
    def __getitem__(self, index: int) -> Mapping[str, Value]: ...
    @overload
    def __getitem__(self, index: slice) -> Table: ...
    def __getitem__(self, index: int | slice) -> Mapping[str, Value] | Table:
        return Table(self._rows[index], self._answers, columns=self._columns) if isinstance(index, slice) else self._rows[index]

    def to_pandas(self) -> "DataFrame":
        """Return the table as a data frame.

        Raises:
            ImportError: pandas is not installed.
        """
        try:
            import pandas  # type: ignore[import-untyped, import-not-found, unused-ignore]  # noqa: ICN001, PLC0415
        except ModuleNotFoundError as error:
            if error.name != "pandas":
                raise
            raise ModuleNotFoundError("to_pandas needs pandas: pip install pandas", name="pandas") from None
        return pandas.DataFrame(list(self._rows), columns=list(self.columns))

    def _cells(self) -> list[list[str]]:
        return [
            ["" if value is None and name not in self._answers(row) else mask(_cell(value), name) for name, value in row.items()]
            for row in self._rows
        ]

    def _repr_html_(self) -> str:
        head = "".join(f"<th>{escape(name)}</th>" for name in self.columns)
        if not self._rows:
            body = self._html_note("no rows")
        elif len(self) > MOST_ROWS:
            note = self._html_note(f"{len(self) - 2 * END_ROWS:,} more rows: take a slice, or call to_pandas()")
            body = self[:END_ROWS]._html_rows() + note + self[-END_ROWS:]._html_rows()
        else:
            body = self._html_rows()
        return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"

    def _html_rows(self) -> str:
        return "".join("<tr>" + "".join(f"<td>{escape(cell)}</td>" for cell in row) + "</tr>" for row in self._cells())

    def _html_note(self, text: str) -> str:
        return f'<tr><td colspan="{max(len(self.columns), 1)}" style="text-align: center"><em>{text}</em></td></tr>'

    def __str__(self) -> str:
        return self._align([[clean(cell) for cell in row] for row in self._cells()])

    def _align(self, cells: list[list[str]]) -> str:
        rows = [list(self.columns), *cells]
        widths = [max(len(cell) for cell in column) for column in zip(*rows, strict=True)]
        lines = ["  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() for row in rows]
        return "\n".join(lines if self._rows else [*filter(None, lines), "(no rows)"])

    def __repr__(self) -> str:
        return f"<Table of {len(self)} rows: {', '.join(self.columns)}>"


class TupleTable[Item](tuple[Item, ...]):
    """A tuple of objects that is displayed as a table, one row for each.  A subclass defines `columns` and `row`."""

    __slots__ = ()

    columns: ClassVar[tuple[str, ...]] = ()

    @staticmethod
    def row(item: Item) -> tuple[Value, ...]:
        """Return the values of an item, in the order of `columns`."""
        raise NotImplementedError

    def to_pandas(self) -> "DataFrame":
        """Return the table as a data frame.

        Raises:
            ImportError: pandas is not installed.
        """
        return self.table().to_pandas()

    def table(self) -> Table:
        """Return the rows as a `Table`."""
        return Table((dict(zip(self.columns, self.row(item), strict=True)) for item in self), columns=self.columns)

    def __getitem__(self, index):  # type: ignore[no-untyped-def]  # as for a tuple, but a slice is a table again
        found = super().__getitem__(index)
        return type(self)(found) if isinstance(index, slice) else found

    def __str__(self) -> str:
        return str(self.table())

    def _repr_html_(self) -> str:
        return self.table()._repr_html_()

    def _repr_pretty_(self, printer: Any, _cycle: bool) -> None:
        # IPython stores this text beside the HTML.  Its default would list every item.
        printer.text(repr(self.table()) if len(self) > MOST_ROWS else str(self))


def _cell(value: Value) -> str:
    """Format a cell: strings unchanged, floats to six digits, and other values with `render`."""
    if isinstance(value, str):
        return value
    return f"{value:.6g}" if isinstance(value, float) else render(value)
