"""The errors of process hosts."""

from __future__ import annotations

from ..base.user_errors import AuthorError

__all__ = ["HostKilledError", "ServerError", "StuckError"]


class ServerError(AuthorError):
    """A server is missing, cannot start, or rejects its schema.  The message says what to do."""


class StuckError(Exception):
    """A process computes for too long, or waits in a call that the preloaded library does not replace."""


class HostKilledError(Exception):
    """A fault has killed the host during its own slice, which must end at once."""
