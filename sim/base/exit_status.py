"""Decide whether a process has ended cleanly."""

from signal import SIGABRT, SIGTERM

__all__ = ["ABORT_STATUSES", "CLEAN_STATUSES", "is_clean_exit", "is_success"]

ABORT_STATUSES = (128 + SIGABRT, -SIGABRT)
"""The statuses after a failed assertion in C."""

CLEAN_STATUSES = (0, 128 + SIGTERM, -SIGTERM)
"""Success, the status that a shell reports for SIGTERM, and the one that `subprocess` reports."""


def is_success(error: BaseException) -> bool:
    """Return True for a `SystemExit` with the status 0."""
    return isinstance(error, SystemExit) and error.code in (None, 0)


def is_clean_exit(error: BaseException) -> bool:
    """Return True for a `SystemExit` with a clean status, or a group of them."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_clean_exit, error.exceptions))
    return isinstance(error, SystemExit) and error.code in (None, *CLEAN_STATUSES)
