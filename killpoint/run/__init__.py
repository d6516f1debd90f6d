"""A finished run, with its tables and views.  `Run` is the entry point, and `killpoint.load` returns one."""

from importlib import import_module
from typing import TYPE_CHECKING

from ..explore.references import read as read
from ..explore.references import reference_from as reference_from
from ..explore.references import scenario_of as scenario_of
from .run import Run, load
lazy from ..debugging.moment import FileState, HostState, Moment, UnknownHostError
lazy from .times import end_of, parse_time

if TYPE_CHECKING:
    from .search_results import SearchResults
    from .views import Explanation, Timeline

__all__ = [
    "Explanation",
    "FileState",
    "HostState",
    "Moment",
    "Run",
    "SearchResults",
    "Timeline",
    "UnknownHostError",
    "end_of",
    "load",
    "parse_time",
]

_HOMES = {"Explanation": ".views", "SearchResults": ".search_results", "Timeline": ".views"}

if not TYPE_CHECKING:  # with this function, type checkers would accept any misspelt name

    def __getattr__(name: str) -> object:
        """Import a name on first use, so that a replay does not load the explanations and the search."""
        if name not in _HOMES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(_HOMES[name], __name__), name)
