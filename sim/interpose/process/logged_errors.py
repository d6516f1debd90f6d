"""Notice the exceptions that a host catches and logs.

Frameworks catch the exceptions of handlers, so a failed assertion in a handler would only produce a log line.  Here a logged
`AssertionError` is a crash, and any other logged exception is counted.  An exception counts as logged if the host:

- passes it to a logger, as `exc_info`, as the message or as an argument;
- logs a warning or an error while it handles the exception, even if the logger's level hides the line;
- formats its traceback, as `socketserver` does.
"""

import logging
import sys
import traceback
from collections.abc import Callable
from functools import wraps
from typing import TYPE_CHECKING, Any

from ...base.frames import is_installed, is_program, locate_own_line, walk_host_frames
from ...engines.host_errors import find_assertion, is_among, locate, unwrap_group
from ...engines.patches import Patch
from ...engines.stacks import list_running_frames
from ...engines.watchdog import watchdog
from ...recording.outcomes import Handling
from .. import current as running

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "mark_seen", "note_record"]

_SEEN = "_killpoint_seen"
"""The attribute that marks an exception as counted.  One log line reaches several of the hooks below."""


def mark_seen(error: BaseException) -> bool:
    """Mark an exception as counted.  Return False if it was marked before."""
    if _SEEN in vars(error):
        return False
    vars(error)[_SEEN] = True
    return True


def _note_logged(machine: Machine, error: BaseException) -> None:
    if not machine.alive or machine.world.stopped or error.__traceback__ is None or watchdog.has_interrupted(machine.world):
        return
    errors = machine.world.errors
    assertion = find_assertion(error)
    if assertion is not None and not is_among(assertion, errors.tolerated):
        errors.report(machine, assertion, "caught and logged")
    elif mark_seen(error):
        error = unwrap_group(error)
        errors.count(Handling.LOGGED, error, _locate(machine, error))


def _locate(machine: Machine, error: BaseException) -> str:
    """Return the innermost line of the application that led to an exception.

    A framework may have wrapped the application's exception, or a library may have caught its own.  So the causes and the callers are
    searched too.  The application is the user's own code, or else the installed package of an app's entry point.
    """
    places = [place for each in _list_related(error) for place in reversed(list(traceback.walk_tb(each.__traceback__)))]
    callers = [(frame, frame.f_lineno) for frame in reversed(list_running_frames())]
    package = getattr(machine.program, "package", None)
    for place in (*places, *callers):
        file, module = place[0].f_code.co_filename, str(place[0].f_globals.get("__name__"))
        if is_program(file) and (not is_installed(file) or module.partition(".")[0] == package):
            return locate_own_line([place]) if place in places else f"{locate(error)}, called from {locate_own_line([place])}"
    return locate(error)


def _list_related(error: BaseException) -> list[BaseException]:
    """Return an exception, followed by its causes and the members of groups."""
    related = [error]
    for each in related:
        members = each.exceptions if isinstance(each, BaseExceptionGroup) else ()
        related += [
            other
            for other in (each.__cause__ or each.__context__, *members)
            if other is not None and not any(other is seen for seen in related)
        ]
    return related


def note_record(machine: Machine, record: logging.LogRecord) -> None:
    """Note the exceptions that a host has passed to a logger."""
    candidates = [record.msg]
    if isinstance(record.args, tuple):
        candidates += record.args
    if isinstance(record.exc_info, tuple):
        candidates += record.exc_info
    for candidate in candidates:
        if isinstance(candidate, BaseException):
            _note_logged(machine, candidate)


def _is_handled_by_host(error: BaseException) -> bool:
    """Return True if a frame of the running host has caught the exception, and not the code that drives the world."""
    return error.__traceback__ is not None and error.__traceback__.tb_frame in walk_host_frames(sys._getframe(1))


def _wrap_is_enabled(real: Callable[[logging.Logger, int], bool]) -> Callable[[logging.Logger, int], bool]:
    @wraps(real)
    def is_enabled(logger: logging.Logger, level: int) -> bool:
        if level >= logging.WARNING and (error := sys.exception()) is not None:
            machine = running.machine()
            if machine is not None and _is_handled_by_host(error):
                _note_logged(machine, error)
        return real(logger, level)

    return is_enabled


def _wrap_format(real: Callable[..., None]) -> Callable[..., None]:
    @wraps(real)
    def begin(self: object, exc_type: Any, exc_value: Any, exc_traceback: Any, **options: Any) -> None:
        machine = running.machine()
        is_cause = options.get("_seen") is not None
        if machine is not None and exc_traceback is not None and isinstance(exc_value, BaseException) and not is_cause:
            _note_logged(machine, exc_value)
        real(self, exc_type, exc_value, exc_traceback, **options)

    return begin


PATCHES = (
    Patch(logging.Logger, "isEnabledFor", _wrap_is_enabled(logging.Logger.isEnabledFor)),
    Patch(traceback.TracebackException, "__init__", _wrap_format(traceback.TracebackException.__init__)),
)
