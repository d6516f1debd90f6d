"""The errors that `civictrust` prints without a traceback."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

lazy from ....real.service.client import RefusedError
lazy from ....real.service.lifecycle import ServiceError
lazy from ...wal import WalCorruptionError
lazy from ..store import StoreCorruptionError

__all__ = ["BadInputError", "UnhealthyError", "UnknownOutcomeError", "describe_expected_error", "name_folder_in_errors", "unknown"]


class BadInputError(ValueError):
    """The user's input is invalid.  The exit code is 3."""


class UnknownOutcomeError(Exception):
    """No answer came in time, so the state or the outcome is unknown.  The exit code is 2."""


class UnhealthyError(Exception):
    """A process or a key did not reach the requested state.  The exit code is 1."""


def unknown(error: BaseException) -> bool:
    """Return True if the error means that the outcome is unknown."""
    return isinstance(_unwrap_exception_group(error), UnknownOutcomeError)


def describe_expected_error(error: BaseException) -> str | None:
    """Return the message for an expected error, or None for a bug that should show its traceback."""
    leaf = _unwrap_exception_group(error)
    expected = (BadInputError, UnknownOutcomeError, RefusedError, ServiceError, StoreCorruptionError, UnhealthyError, WalCorruptionError)
    if isinstance(leaf, expected):
        return str(leaf)
    if isinstance(leaf, OSError):
        return _describe_os_error(leaf)
    return None


def _describe_os_error(error: OSError) -> str:
    cause = f"{error.filename}: {error.strerror}" if error.filename else str(error.strerror or error)
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return f"{cause}; free space on that disk and repeat the command"
    return cause


@contextmanager
def name_folder_in_errors(folder: Path) -> Iterator[None]:
    """Make each `OSError` of the block name `folder`.  A failed write names no file, and the names of temporary files help no operator."""
    try:
        yield
    except OSError as error:
        error.filename = str(folder)
        raise


def _unwrap_exception_group(error: BaseException) -> BaseException:
    """Unwrap exception groups that hold a single error."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error
