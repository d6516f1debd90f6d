"""Plot the values for which a failure remains."""

from collections import defaultdict
from typing import Any

from matplotlib.axes import Axes

from ..properties._secrets.masking import mask
from ..run.variants import RESULTS
from ..tables import Table
from .style import BLUE, GREY, ORANGE, RED, axes, finish, label

__all__ = ["sweep"]

_MISSED = "passes, but the fault missed"
_MARKS = {
    "same failure": (RED, "X"),
    "fails": (RED, "X"),
    "different failure": (ORANGE, "D"),
    "passes now": (BLUE, "o"),
    "passes": (BLUE, "o"),
    _MISSED: (GREY, "."),
    "unknown": (GREY, "$?$"),
}
_TITLES = {"at": "time of the fault (s)", "duration": "duration of the fault (s)"}


def sweep(table: Table, *, ax: Axes | None = None) -> Axes:
    """Plot the result of `Run.sweep`, with one mark for each run.

    Args:
        table: A sweep over one or two values.  The first is on the horizontal axis.
        ax: The axes to draw on.  The default is a new figure.

    Raises:
        TypeError: `table` is not the result of a sweep.
        ValueError: The sweep varies more than two values.
    """
    if not isinstance(table, Table) or table.columns[-len(RESULTS) :] != RESULTS:
        raise TypeError(f"plots.sweep needs the table that run.sweep(...) returns, and not {table!r:.80}")
    names = table.columns[: -len(RESULTS)]
    if len(names) > 2:
        raise ValueError(f"a plot has two axes, but this sweep varies {', '.join(names)}; vary at most two, or read the table")
    columns = [_list_coordinates(table, name) for name in names]
    if len(names) == 1:
        columns.append([0] * len(table))
    groups: defaultdict[str, list[int]] = defaultdict(list)
    for position, row in enumerate(table):
        result = str(row["comparison"])
        if result in ("passes", "passes now") and row["effect"] not in ("struck", None):
            result = _MISSED
        groups[result].append(position)

    ax = axes(ax, height=3.4 if len(names) == 2 else 1.6)
    for name, column, axis in zip(names, columns, (ax.xaxis, ax.yaxis), strict=False):
        axis.update_units(column)  # type: ignore[no-untyped-call]  # keeps categories in the order of the sweep
        axis.set_label_text(label(_TITLES.get(name, name)))
    legend = []
    for result, (colour, marker) in _MARKS.items():
        if result in groups:
            x, y = ([column[position] for position in groups[result]] for column in columns)
            legend.append(ax.scatter(x, y, color=colour, marker=marker, label=result))
    if len(names) == 1:
        ax.set_yticks([])
    return finish(ax, "The result of each variant of the run", ax.get_xlabel(), ax.get_ylabel(), legend)


def _list_coordinates(table: Table, name: str) -> list[Any]:
    """Return a column as numbers if it has only numbers, and otherwise as the names of categories."""
    values = [row[name] for row in table]
    if all(type(value) in (int, float) for value in values):
        return values
    return [label(mask(str(value), name)) for value in values]
