"""Format the first new exceptions after a fault.  A retry loop or a catch-all handler often hides the cause of a failure."""

from ..formatting import clean, format_count, seconds
from .story import RaisedError, Story

__all__ = ["assertion_lines", "exception_lines"]

_HEADING = "First new exceptions"


def assertion_lines(story: Story | None) -> list[str]:
    """Return a line with the values of a failed `assert`, or no line."""
    return [f"The assertion failed with {clean(story.asserted, 600)}"] if story is not None and story.asserted else []


def exception_lines(story: Story | None) -> list[str]:
    """Return a heading and two lines for each exception."""
    if story is None or not story.exceptions:
        return []
    return [f"{_HEADING}:", *(line for error in story.exceptions for line in _describe(error))]


def _describe(error: RaisedError) -> list[str]:
    when = (
        seconds(error.time)
        if error.times == 1
        else f"{format_count(error.times, 'time')}{' in all' * bool(error.others)} from {seconds(error.time)}"
    )
    what = f"{error.kind}: {error.message}" if error.message else error.kind
    where = f"{error.stack[0]}; {error.ending}"
    ending = ", whose loop ended" if error.ends_loop else ""
    return [f"    {clean(', '.join((error.host, *error.others)), 60)}, {when}: {clean(what, 600)}", f"      at {clean(where, 600)}{ending}"]
