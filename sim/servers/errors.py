"""The errors of real servers."""

from __future__ import annotations

from ..base.user_errors import AuthorError

__all__ = ["ServerError", "ServerStuckError"]


class ServerError(AuthorError):
    """A server is missing, cannot start, or rejects its schema.  The message says what to do."""


class ServerStuckError(Exception):
    """A server computes for too long, or waits in a call that the preloaded library does not know."""
