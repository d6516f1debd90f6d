"""Judging that takes long is told of while it goes on, and can be ended.

Nothing here reads a clock, since properties are asked in the middle of a run.  Whoever wants to tell somebody, or to set a limit, sets
`watching.listener`, looks at the time himself, and ends a judgement by raising `Interrupted` in it (see
`explore/campaign/check_timeout.py`).
"""

from __future__ import annotations

from collections.abc import Callable
from types import TracebackType
from typing import Protocol, Self

__all__ = ["Interrupted", "Judgement", "Listener", "watching"]


class Interrupted(BaseException):
    """Whoever set a limit to an analysis ends it: raised by its `expired`, or by a signal anywhere in it; the text says why.

    No `Exception`, so that a specification that catches those does not go on.  Who ends the analysis says so by `heard`: then nobody
    needs to be interrupted again, and what was found is not lost while the search is cleared away, which may take seconds.
    """

    heard = False


class Listener(Protocol):
    """Hears of judgements, which may be parts of each other.

    Raises:
        Interrupted: from `goes_on`, to end the innermost one.
    """

    def begun(self, told: Callable[[], str]) -> None:
        """One begins; `told` says at any time what is being judged and how far it has come."""

    def goes_on(self) -> None:
        """It is not decided yet.  Called several times a second by long searches."""

    def ended(self) -> None:
        """The innermost one is over."""


class _Watching:
    def __init__(self) -> None:
        self.listener: Listener | None = None
        self.stop: Callable[[], bool] = lambda: False
        """Whether somebody has asked to stop, so that what is being judged is to be left undecided."""
        self.stopped = False
        """Whether something was left undecided because of that."""


watching = _Watching()


class Judgement:
    """While entered, something is judged, and the listener hears of it."""

    __slots__ = ("_listener", "_told")

    def __init__(self, told: Callable[[], str]) -> None:
        self._told = told
        self._listener = watching.listener

    def __enter__(self) -> Self:
        if self._listener is not None:
            self._listener.begun(self._told)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        if self._listener is not None:
            self._listener.ended()

    def asking(self, expired: Callable[[], bool] | None) -> Callable[[], bool] | None:
        """What a search asks every few thousand steps in place of `expired`, so that the listener hears that it goes on."""
        listener = self._listener
        if listener is None:
            return expired

        def asked() -> bool:
            listener.goes_on()
            return expired is not None and expired()

        return asked
