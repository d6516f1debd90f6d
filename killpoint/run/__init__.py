"""A finished run, with its tables and views.  `Run` is the entry point, and `killpoint.load` returns one."""

from ..debugging.moment import FileState, HostState, Moment, UnknownHostError
from ..explore.references import read as read
from ..explore.references import reference_from as reference_from
from ..explore.references import scenario_of as scenario_of
from .loading import SearchResults
from .run import Run, load
from .times import end_of, parse_time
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
