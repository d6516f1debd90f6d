"""Choose and format the exceptions that a program raised and survived.  A retry loop or a catch-all handler hides the cause of a stall."""

from __future__ import annotations

import traceback
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import groupby
from types import TracebackType

from msgspec.structs import replace

from ...sim.base.frames import is_program
from ...sim.engines.error_log import read_message
from ...sim.scenario import Failed, Unknown
from ..formatting import clean, format_count, seconds
from .fitting import abridge_line, fit_lines
from .story import RaisedError, SourceLine, Story

__all__ = ["Sighting", "exception_lines", "fit_exceptions", "select_exceptions", "sight_exception"]

_MOST = 3
"""The most distinct exceptions in a report."""
_FRAMES = 8
"""The most frames of an exception."""
_SIGNALS = ("StopIteration", "StopAsyncIteration", "BlockingIOError", "SSLWantReadError", "SSLWantWriteError", "WouldBlock", "Empty")
"""The exceptions that are ordinary results of iterators, non-blocking calls and queues."""
_HEADING = "Last exceptions that the program survived"

_Identity = tuple[str, str, tuple[SourceLine, ...]]
"""The host, the type and the innermost frame of an exception."""


@dataclass(slots=True)
class Sighting:
    """An exception that has reached a frame after the event `index`.  It has only text, because the exception would delay finalizers.

    Attributes:
        context: The exception that was being handled, or None.
        ends_loop: Whether the frame was the loop of a task or thread, and then ended.
    """

    index: int
    error: RaisedError
    context: _Identity | None
    ends_loop: bool = False


def sight_exception(error: BaseException, link: TracebackType | None, host: str, index: int, time: float) -> Sighting | None:
    """Describe an exception with the traceback `link`.  Return None if it is control flow, or the outcome of a call."""
    kind = type(error)
    if not issubclass(kind, Exception) or issubclass(kind, Failed | Unknown) or kind.__name__ in _SIGNALS:
        return None
    stack = _list_frames(link)
    if not stack or (len(stack) == 1 and issubclass(kind, LookupError | AttributeError | ImportError)):  # a look-up in a `try`
        return None
    handled = error.__context__
    context = None if handled is None else (host, type(handled).__name__, _list_frames(handled.__traceback__)[:1])
    return Sighting(index, RaisedError(time, host, kind.__name__, read_message(error), stack), context)


def _list_frames(link: TracebackType | None) -> tuple[SourceLine, ...]:
    """Return the program's frames, the innermost first.  Those in the middle of a deep traceback are left out."""
    codes = [(frame.f_code, line) for frame, line in traceback.walk_tb(link) if is_program(frame.f_code.co_filename)]
    del codes[_FRAMES // 2 : -_FRAMES // 2]
    return tuple(SourceLine(code.co_filename, line, code.co_name) for code, line in reversed(codes))


def select_exceptions(sightings: Iterable[Sighting], since: int, until: int) -> tuple[RaisedError, ...]:
    """Return the last distinct exceptions up to the event `until`.  Those that ended a loop are kept first.

    An exception that also occurred before the event `since` is routine.  One that a handler turned into another is shown as that other.
    """
    latest: dict[_Identity, RaisedError] = {}
    counts: Counter[object] = Counter()
    routine = set()
    for sighting in sightings:
        error = sighting.error
        key = error.host, error.kind, error.stack[:1]
        if sighting.index < since:
            routine.add(key)
        elif sighting.index <= until and not (key in latest and latest[key].ends_loop and latest[key].time == error.time):
            if sighting.context is not None:
                latest.pop(sighting.context, None)
            counts[key, error.stack[-1]] += 1
            latest[key] = replace(error, times=counts[key, error.stack[-1]], ends_loop=sighting.ends_loop)
    in_order = sorted(latest.items(), key=lambda entry: entry[1].time)
    distinct = {key[1:]: error for key, error in in_order if key not in routine}  # hosts with the same code have the same exceptions
    chosen = sorted(distinct.values(), key=lambda error: (error.ends_loop, error.time))[-_MOST:]
    return tuple(sorted(chosen, key=lambda error: error.time))


def exception_lines(story: Story | None) -> list[str]:
    """Return the values of a failed `assert`, or a heading and two lines for each exception."""
    if story is None:
        return []
    if story.asserted:
        return [f"The assertion failed with {clean(story.asserted, 600)}"]
    return [f"{_HEADING}:", *(line for error in story.exceptions for line in _describe(error))] if story.exceptions else []


def fit_exceptions(story: Story | None, room: int) -> list[str]:
    """Return as many exceptions as fit `room` lines.  The oldest that did not end a loop is left out first."""
    if story is None or not story.exceptions:
        return fit_lines(exception_lines(story), room)
    shown = list(story.exceptions)
    while len(shown) > 1 and 1 + 2 * len(shown) > room:
        shown.remove(min(shown, key=lambda error: error.ends_loop))
    omitted = len(story.exceptions) - len(shown)
    heading = f"{_HEADING} (-v shows {omitted} more):" if omitted else f"{_HEADING}:"
    lines = [line for error in shown for line in _describe(error)]
    rows = [row for line in lines for row in abridge_line(line, 2)]
    return [heading, *(rows if len(rows) < room else (row for line in lines for row in abridge_line(line, 1)))]


def _describe(error: RaisedError) -> list[str]:
    when = seconds(error.time) if error.times == 1 else f"{format_count(error.times, 'time')} until {seconds(error.time)}"
    what = f"{error.kind}: {error.message}" if error.message else error.kind
    first, *callers = error.stack
    where = " < ".join([str(first), *(name for name, _ in groupby(line.function for line in callers[:-1])), *map(str, callers[-1:])])
    ending = ", whose loop ended" if error.ends_loop else ""
    return [f"    {clean(error.host, 40)}, {when}: {clean(what, 600)}", f"      at {clean(where, 600)}{ending}"]
