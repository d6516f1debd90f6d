"""Build pandas data frames from table rows, with the same column types whether or not a table is empty."""

from collections.abc import Iterable, Mapping, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Any

from ..properties.history import Value

if TYPE_CHECKING:
    from pandas import DataFrame  # type: ignore[import-untyped, import-not-found, unused-ignore]  # optional

__all__ = ["frame", "require"]

TYPES = {
    **dict.fromkeys(("run", "id", "action", "faults", "operations", "ok", "skipped", "events"), "int64"),
    **dict.fromkeys(("invoked_at", "completed_at", "start", "end", "seconds", "time", "duration"), "float64"),
    # pandas would turn integers into floats where some values are None.
    **dict.fromkeys(("argument", "result"), "object"),
    "failed": "bool",
}


def require(module: str, user: str) -> Any:
    """Import a package of the `notebook` extra.

    Raises:
        ModuleNotFoundError: it is not installed.  The message says what to install.
    """
    package = module.partition(".")[0]
    try:
        return import_module(module)
    except ModuleNotFoundError as error:
        if (error.name or "").partition(".")[0] != package:
            raise
        raise ModuleNotFoundError(f"{user} needs {package}: pip install {package}", name=package) from None


def frame(rows: Sequence[Mapping[str, Value]], columns: Iterable[str]) -> DataFrame:
    """Return the rows as a data frame with these columns, followed by any others that the rows have."""
    pandas = require("pandas", "this table")
    names = dict.fromkeys([*columns, *(name for row in rows for name in row)])
    return pandas.DataFrame({name: pandas.Series([row.get(name) for row in rows], dtype=TYPES.get(name)) for name in names})
