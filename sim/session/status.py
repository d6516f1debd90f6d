"""Ask a session whether its run has stopped and which clients are idle.

The world knows both, but a subclass of `Session` may override the answers.
"""

from __future__ import annotations

import weakref
from typing import Protocol

from ..workload.clients import Clients

__all__ = ["SessionStatus"]


class _Session(Protocol):
    @property
    def stopped(self) -> bool: ...

    def is_idle(self, client: str) -> bool: ...


class SessionStatus:
    """A weak view of a session, so that the session's parts form no reference cycle with it."""

    def __init__(self, session: _Session, clients: Clients) -> None:
        self._session = weakref.ref(session)
        self._clients = clients

    @property
    def stopped(self) -> bool:
        """See `Session.stopped`."""
        session = self._session()
        return session is None or session.stopped

    def list_idle(self) -> list[str]:
        """Return the clients that can start an operation."""
        session = self._session()
        if session is None:  # a caller may keep only the world, and advance that
            return self._clients.list_idle()
        return [name for name in self._clients.states if session.is_idle(name)]
