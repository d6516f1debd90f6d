"""Decide whether an error of a marked test only reports a timeout that Killpoint has made expire.

The class of the error does not matter.  An error reports a timeout in these cases:

- It is `TimeoutError` or trio's `TooSlowError`.  It then belongs to the latest timeout that a frame of its traceback has set.
- It is a handler's only answer to such an error.  `from` proves nothing, because a check of the state may use it too.
- It replaces the very cancellation that the program's own timer has caused, or that timer's callback has delivered it.
- It is raised directly after a timeout that does not raise, and depends only on that timeout's result.

Any other error is a finding, such as a failed assertion or a bug in the code that cleans up after a timeout.  So is an error
whose source is missing or has an unknown form.  If the form fits but code elsewhere may have decided, as in a helper
that the handler calls, the answer is `PROBABLY`.
"""

import asyncio
import traceback
from builtins import id  # noqa: A004  # the replacement for hosts returns other numbers
from collections.abc import Iterator, Sequence
from enum import IntEnum
from types import TracebackType

import trio

from ...sim.base.frames import is_installed, is_program
from ...sim.engines import Deadline, ExpiryLog, identify_origin, name_definition
from .raise_sites import RaiseSite, is_delivered_by_timer

__all__ = ["Answer", "reports_forced_timeout"]

_TIMEOUTS = (TimeoutError, trio.TooSlowError)
_FAILING_HELPERS = ("_pytest.outcomes", "unittest.case")
"""The modules of `pytest.fail` and `TestCase.fail`, whose calls stand for a `raise`."""


class Answer(IntEnum):
    """Whether an error only reports a forced timeout.  A run that ends with `PROBABLY` must be reported as not judged."""

    NO = 0
    PROBABLY = 1
    YES = 2


def reports_forced_timeout(error: BaseException, log: ExpiryLog, time: float) -> Answer:
    """Return whether an error, or every error of a group, reports a forced timeout.  `time` is the world's."""
    if isinstance(error, BaseExceptionGroup):
        return min(reports_forced_timeout(member, log, time) for member in error.exceptions)
    if not log.has_delays:
        return Answer.NO
    chain = list(_list_translations(error))
    answer = _judge_chain(chain, log, time)
    if answer is Answer.NO and (handled := _find_handled(chain[-1])) is not None:
        return min(reports_forced_timeout(handled, log, time), Answer.PROBABLY)
    if any(_may_hide_a_check(each) for each in chain):
        return min(answer, Answer.PROBABLY)
    return answer


def _find_handled(error: BaseException) -> BaseException | None:
    """Return the timeout that an error replaces by a `raise`, if a helper or a test of the timeout's own error has chosen that."""
    handled, site = error.__context__, _find_site(error)
    if not isinstance(handled, _TIMEOUTS) or site is None:
        return None
    if isinstance(error, (AssertionError, *_TIMEOUTS)):  # a check, or another timeout that the handler has set
        return None
    if not site.is_raise or (_has_passed(handled, site) and not site.tests_only_the_error):
        return None
    return handled


def _judge_chain(chain: list[BaseException], log: ExpiryLog, time: float) -> Answer:
    """Judge the first error of a chain of translations, which is the last of the list."""
    if timeouts := [each for each in chain if isinstance(each, _TIMEOUTS)]:
        if len(timeouts) < len(chain) and not _is_named_like_timeout(chain[0]) and all(map(_is_raised_by_own_code, timeouts)):
            return min(_answer(_was_forced(timeouts, log, time)), Answer.PROBABLY)  # only the time links it to the delay
        return _answer(_was_forced(timeouts, log, time))
    first, site = chain[-1], _find_site(chain[-1])
    frames = {id(entry.tb_frame) for each in chain for entry in _list_entries(each)}
    if isinstance(first, asyncio.CancelledError):
        return _judge_cancellation(chain, frames, log, time)
    if site is None:
        return Answer.NO
    if site.is_await:
        is_forced = log.is_latest_forced(lambda timeout: timeout.set_in(frames) and _delivers(timeout, first))
        return _answer(is_forced and log.follows_delay(time))
    if not _is_explicit(first, site):
        return Answer.NO
    own_frame = {id(site.frame)}
    return _answer(log.is_latest_forced(lambda timeout: timeout.set_in(own_frame) and site.follows_only_from(timeout.line)))


def _judge_cancellation(chain: list[BaseException], frames: set[int], log: ExpiryLog, time: float) -> Answer:
    """Judge a chain that begins with a cancellation.  Other code than a timer can cause one, such as an `await` of a cancelled task."""
    if len(chain) == 1:
        for entry in _list_entries(chain[0]):
            if _has_forced_timer(entry, frames, log) and not RaiseSite(entry).can_catch and log.follows_delay(time):
                return Answer.PROBABLY
        return Answer.NO
    site = _find_site(chain[-2])
    if site is None:
        return Answer.NO
    definition = name_definition(site.frame)

    def is_own(timeout: Deadline) -> bool:
        return log.has_fired_for(timeout, frames) and timeout.setter == definition

    if not log.is_latest_forced(is_own):
        return Answer.NO
    unreported = [delivery for delivery in log.list_forced_deliveries(is_own) if not delivery.has_ended_before(chain[-1])]
    if not unreported:
        return Answer.NO
    if any(delivery.has_caused(chain[-1]) for delivery in unreported if not delivery.is_overtaken):
        return Answer.YES
    return Answer.PROBABLY


def _has_forced_timer(entry: TracebackType, frames: set[int], log: ExpiryLog) -> bool:
    return log.is_latest_forced(lambda timeout: log.has_fired_for(timeout, frames) and timeout.set_in({id(entry.tb_frame)}))


def _delivers(timeout: Deadline, error: BaseException) -> bool:
    return timeout.cancelled is not None and is_delivered_by_timer(type(error), timeout.setter.rpartition(":")[0])


def _answer(is_forced: bool) -> Answer:
    return Answer.YES if is_forced else Answer.NO


def _may_hide_a_check(error: BaseException) -> bool:
    if _is_named_like_timeout(error):
        return False
    site = _find_site(error)
    return site is not None and _is_explicit(error, site) and site.follows_a_call


def _is_named_like_timeout(error: BaseException) -> bool:
    """Return True for a timeout's own error, or for one such as `redis.TimeoutError` that a package raises."""
    if isinstance(error, _TIMEOUTS):
        return True
    return "Timeout" in type(error).__name__ and not _is_raised_by_own_code(error)


def _is_explicit(error: BaseException, site: RaiseSite) -> bool:
    return site.raises_class(type(error)) or _is_raised_by_helper(error)


def _was_forced(errors: Sequence[BaseException], log: ExpiryLog, time: float) -> bool:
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
    if isinstance(earlier, _TIMEOUTS) and _is_named_like_timeout(error):
        return True  # a package may translate it in a helper, or may have no source
    site = _find_site(error)
    if site is None or not _is_explicit(error, site):
        return False
    if error.__context__ is not earlier:  # the program has stored the cause, and still fails because of it
        return False
    if isinstance(earlier, asyncio.CancelledError) and site.tests_only_the_timer:
        return True
    return site.is_whole_answer_of_handler and _has_passed(earlier, site)


def _has_passed(error: BaseException, site: RaiseSite) -> bool:
    return any(entry.tb_frame is site.frame for entry in _list_entries(error))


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
