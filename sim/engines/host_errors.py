"""Classify the exceptions of a host: the effects of faults, failed assertions, and refused calls.  `error_log.py` records them."""

import errno
import re
import sys
import traceback
from collections.abc import Collection
from typing import NamedTuple

from ..base.frames import CrashFrame, locate_own_line

__all__ = [
    "NETWORK_ERRORS",
    "NO_REFUSAL",
    "REFUSAL_MARK",
    "UNREACHABLE",
    "Crash",
    "HostInterrupt",
    "find_assertion",
    "is_among",
    "is_restartable",
    "list_attempts",
    "locate",
    "unwrap_group",
]

NETWORK_ERRORS: tuple[type[BaseException] | str, ...] = (
    "ConnectionError",
    "TimeoutError",
    "CancelledError",
    "IncompleteReadError",
    "SSLEOFError",
    "Unknown",
    "ClientConnectionError",  # aiohttp
    "ClientPayloadError",  # aiohttp
    "TransportError",  # httpx
    "ConnectionClosed",  # websockets
    "ClientDisconnect",  # Starlette
    "BrokenResourceError",  # anyio
    "EndOfStream",  # anyio
)
"""The exceptions that faults normally cause.  They are given by name, because many libraries have a `ConnectionError` of their own."""

NO_REFUSAL = "NoRefusal"
"""The name of the unknown verdict that replaces a failure after a refusal."""

REFUSAL_MARK = "_killpoint_refusal"
"""The attribute that marks the exception of a refusal.  It holds the handling, the call and its line."""

UNREACHABLE = (errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EHOSTDOWN, errno.ENETDOWN, errno.ENOTCONN)
"""Connection errors for which Python has no subclass of `OSError`."""


class HostInterrupt(KeyboardInterrupt):
    """A SIGINT that a host sent to itself, as opposed to the user's Ctrl-C."""


class Crash(NamedTuple):
    """An exception as text.  Keeping the exception itself would keep the program's frames alive."""

    error: str
    message: str
    where: str
    lines: tuple[str, ...]
    frames: tuple[CrashFrame, ...] = ()


def unwrap_group(error: BaseException) -> BaseException:
    """Unwrap exception groups that contain a single exception."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


def is_among(error: BaseException, kinds: Collection[type[BaseException] | str]) -> bool:
    """Return True if an exception, or every exception in a group, has one of the types.  A name matches any base class of that name."""
    if isinstance(error, BaseExceptionGroup):
        return all(is_among(member, kinds) for member in error.exceptions)
    if type(error) is OSError and error.errno is None:  # it may stand for the attempts at all addresses of a name
        attempts = error.__cause__.exceptions if isinstance(error.__cause__, ExceptionGroup) else list_attempts(str(error))
        if attempts and all(is_among(attempt, kinds) for attempt in attempts):
            return True
    bases = list(type(error).__mro__)
    if isinstance(error, OSError) and error.errno in UNREACHABLE:
        bases.append(ConnectionError)
    return any(base in kinds or base.__name__ in kinds for base in bases)


def is_caused_by(error: BaseException, kinds: Collection[type[BaseException] | str]) -> bool:
    """Return True if an exception has one of the types, or wraps one that has, as urllib's `URLError` wraps a refused connection."""
    wrapped = (error.__cause__, *vars(BaseException)["args"].__get__(error))
    return any(is_among(each, kinds) for each in (error, *wrapped) if isinstance(each, BaseException))


def list_attempts(message: str) -> list[OSError]:
    """Return the failed connection attempts that asyncio has merged into one `OSError`.  Only its message has their errno values."""
    if not message.startswith("Multiple exceptions: "):
        return []
    return [OSError(int(number), "") for number in re.findall(r"\[Errno (\d+)\]", message)]


def find_assertion(error: BaseException) -> BaseException | None:
    """Return the failed assertion that an exception is or contains, or None.  `pytest.fail` and `pytest.raises` count as assertions."""
    if isinstance(error, AssertionError) or type(error) is getattr(sys.modules.get("_pytest.outcomes"), "Failed", None):
        return error
    for member in error.exceptions if isinstance(error, BaseExceptionGroup) else ():
        if (found := find_assertion(member)) is not None:
            return found
    return None


def is_restartable(error: BaseException) -> bool:
    """Return False if an exception is, contains or follows a failed assertion or a refusal.  A restart must not hide those."""
    chain = [error]
    for link in chain:
        if find_assertion(link) is not None or REFUSAL_MARK in vars(link):
            return False
        members = link.exceptions if isinstance(link, BaseExceptionGroup) else ()
        for related in (link.__cause__, link.__context__, *members):
            if related is not None and not any(related is seen for seen in chain):
                chain.append(related)
    return True


def locate(error: BaseException) -> str:
    """Return `file:line in function` for the innermost line of the user's own code in an exception's traceback."""
    return locate_own_line(reversed(list(traceback.walk_tb(error.__traceback__))))
