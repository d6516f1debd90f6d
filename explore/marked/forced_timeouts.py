"""Decide whether an error of a marked test only reports a timeout that Killpoint has made expire.

The class of the error does not matter.  An error reports a timeout in these cases:

- It is `TimeoutError` or trio's `TooSlowError`.  It then belongs to the latest timeout that a frame of its traceback has set.
- It is raised `from` such an error, or it is a handler's only answer to one.
- It replaces the cancellation of a task by the program's own timer, or that timer's callback has delivered it.
- It is raised directly after a timeout that does not raise, and depends only on that timeout's result.

Any other error is a finding, such as a failed assertion or a bug in the code that cleans up after a timeout.
"""

from __future__ import annotations

import asyncio
import traceback
from builtins import id  # noqa: A004  # the replacement for hosts returns other numbers
from collections.abc import Iterator
from types import TracebackType

import trio

from ...sim.base.frames import is_installed, is_program
from ...sim.engines import Deadline, ExpiryLog, identify_origin, name_definition
from .raise_sites import RaiseSite

__all__ = ["reports_forced_timeout"]

_TIMEOUTS = (TimeoutError, trio.TooSlowError)
_FAILING_HELPERS = ("_pytest.outcomes", "unittest.case")
"""The modules of `pytest.fail` and `TestCase.fail`, whose calls stand for a `raise`."""


def reports_forced_timeout(error: BaseException, log: ExpiryLog, time: float) -> bool:
    """Return True if an error, or every error of a group, reports a forced timeout.  `time` is the world's."""
    if isinstance(error, BaseExceptionGroup):
        return all(reports_forced_timeout(member, log, time) for member in error.exceptions)
    if not log.has_delays:
        return False
    chain = list(_list_translations(error))
    if any(isinstance(each, _TIMEOUTS) for each in chain):
        return _was_forced([each for each in chain if isinstance(each, _TIMEOUTS)], log, time)
    frames = {id(entry.tb_frame) for each in chain for entry in _list_entries(each)}
    first, site = chain[-1], _find_site(chain[-1])
    if len(chain) > 1 and isinstance(first, asyncio.CancelledError):
        answer = _find_site(chain[-2])
        return log.is_latest_forced(lambda timeout: timeout.cancelled in frames and _answers_cancellation(answer, timeout))
    if site is None:
        return False
    if site.is_await:
        return log.is_latest_forced(lambda timeout: timeout.cancelled is not None and timeout.set_in(frames))
    if not (site.is_raise or _is_raised_by_helper(first)):
        return False
    own_frame = {id(site.frame)}
    return log.is_latest_forced(lambda timeout: timeout.set_in(own_frame) and site.follows_only_from(timeout.line))


def _was_forced(errors: list[BaseException], log: ExpiryLog, time: float) -> bool:
    """Return True if the timeout behind a chain of `_TIMEOUTS` was forced."""
    raised = [each for each in errors if not _is_raised_by_own_code(each)]
    if not raised:  # the program has looked at a timeout that does not raise, or at the clock
        return log.follows_delay(time)
    origins = {identify_origin(frame, line) for each in raised for frame, line in traceback.walk_tb(each.__traceback__)} - {None}
    if log.has_expired(origins):
        return log.is_latest_forced(lambda timeout: timeout.origin in origins)
    return log.is_latest_forced(lambda _timeout: True)


def _list_translations(error: BaseException) -> Iterator[BaseException]:
    """Yield an error, the error that it only translates, and so on."""
    seen = [error]
    while True:
        yield error
        earlier = error.__cause__ or error.__context__
        if earlier is None or any(earlier is each for each in seen) or not _translates(error, earlier):
            return
        seen.append(earlier)
        error = earlier


def _translates(error: BaseException, earlier: BaseException) -> bool:
    if isinstance(earlier, _TIMEOUTS) and isinstance(error, _TIMEOUTS):
        return True
    if isinstance(earlier, _TIMEOUTS) and "Timeout" in type(error).__name__ and not _is_raised_by_own_code(error):
        return True  # a package may translate it in a helper, or may have no source
    site = _find_site(error)
    if site is None or not (site.is_raise or _is_raised_by_helper(error)):
        return False
    if error.__cause__ is earlier:  # unless the program has stored the cause, and still fails because of it in a later call
        return error.__context__ is earlier or _has_passed(earlier, site)
    if not _has_received(site, earlier):
        return False
    if site.is_whole_answer_of_handler:
        return True
    if isinstance(error, AssertionError) or _is_raised_by_helper(error):
        return False
    # Code that gets a cancellation must first test whether its own timer has caused it.
    return error.__suppress_context__ or isinstance(earlier, asyncio.CancelledError)


def _has_received(site: RaiseSite, earlier: BaseException) -> bool:
    """Return True if the function of a site has caught an error, or is the exit of a context manager."""
    if site.frame.f_code.co_name in ("__exit__", "__aexit__"):
        return True
    return _has_passed(earlier, site) and site.is_in_handler


def _has_passed(error: BaseException, site: RaiseSite) -> bool:
    return any(entry.tb_frame is site.frame for entry in _list_entries(error))


def _answers_cancellation(site: RaiseSite | None, timeout: Deadline) -> bool:
    """Return True if a site always replaces a cancellation, or belongs to the timer.  Other code may be reporting a broken state."""
    if site is None:
        return False
    return site.is_whole_answer_of_handler or name_definition(site.frame) == timeout.setter


def _list_entries(error: BaseException) -> list[TracebackType]:
    entries = []
    entry = error.__traceback__
    while entry is not None:
        entries.append(entry)
        entry = entry.tb_next
    return entries


def _is_helper(entry: TracebackType) -> bool:
    return entry.tb_frame.f_globals.get("__name__") in _FAILING_HELPERS and entry.tb_frame.f_code.co_name in ("fail", "__call__")


def _is_raised_by_helper(error: BaseException) -> bool:
    """Return True if the program has called `pytest.fail` or `TestCase.fail` itself.  Assertion methods call the latter too."""
    entries = [entry for entry in _list_entries(error)[-3:] if not _is_helper(entry)]
    if not entries or entries[-1].tb_next is None:
        return False
    return entries[-1].tb_frame.f_globals.get("__name__") not in _FAILING_HELPERS


def _find_site(error: BaseException) -> RaiseSite | None:
    """Return the place where an error was raised, or None if it has no traceback."""
    entries = [entry for entry in _list_entries(error) if not _is_helper(entry)]
    return RaiseSite(entries[-1]) if entries else None


def _is_raised_by_own_code(error: BaseException) -> bool:
    filenames = [entry.tb_frame.f_code.co_filename for entry in _list_entries(error)]
    return bool(filenames) and is_program(filenames[-1]) and not is_installed(filenames[-1])
