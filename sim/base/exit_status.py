"""Decide whether a process that was asked to shut down has ended cleanly."""

from __future__ import annotations

from signal import SIGTERM

__all__ = ["CLEAN_STATUSES", "is_clean_exit"]

CLEAN_STATUSES = (0, 128 + SIGTERM, -SIGTERM)
"""Success, the status that a shell reports for SIGTERM, and the one that `subprocess` reports."""


def is_clean_exit(error: BaseException) -> bool:
    """Return True for a `SystemExit` with a clean status, or a group of them."""
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_clean_exit, error.exceptions))
    return isinstance(error, SystemExit) and error.code in (None, *CLEAN_STATUSES)
