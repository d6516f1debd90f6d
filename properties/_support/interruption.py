"""Progress reporting and interruption for long checks.

This module reads no clock, because properties are checked in the middle of a deterministic run.  Code that wants to show progress or
enforce a time limit sets `check_watcher.listener` and reads the clock itself.  It ends a check by raising `Interrupted` (see
`explore/campaign/check_timeout.py`).
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from types import TracebackType
from typing import Protocol, Self

__all__ = ["CheckListener", "CheckScope", "Interrupted", "check_watcher", "keep_violation"]


class Interrupted(BaseException):
    """Raised by an `expired` callback or a signal handler to end a check.  The message gives the reason.

    It is not an `Exception`, so a specification's `except Exception` cannot swallow it.  The code that catches it sets `heard` to
    prevent further interrupts.  Freeing the search's memory can take seconds, and a second interrupt in that time would discard the result.
    """

    heard = False


@contextmanager
def keep_violation(is_proved: Callable[[], bool] = lambda: True) -> Iterator[None]:
    """Let a time or memory limit end only the block, if a violation is proved by then."""
    try:
        yield
    except (Interrupted, MemoryError) as stop:
        if not is_proved():
            raise
        if isinstance(stop, Interrupted):
            stop.heard = True


class CheckListener(Protocol):
    """A receiver of progress notifications from checks, which may be nested."""

    def on_check_started(self, told: Callable[[], str], name: str = "") -> None:
        """Note that a check has started.  `told()` describes the check and its current progress.  `name` is the property's."""

    def on_check_running(self) -> None:
        """Note that the check is still running.  Long searches call this several times per second.

        Raises:
            Interrupted: to end the innermost check.
        """

    def on_check_ended(self) -> None:
        """Note that the innermost check has ended."""


class _ListenerState:
    def __init__(self) -> None:
        self.listener: CheckListener | None = None
        self.outside_hosts: Callable[[], AbstractContextManager[None]] = nullcontext
        """Gives a block the real operating system, even if a simulated host has started the check."""


check_watcher = _ListenerState()


class CheckScope:
    """A context manager that reports the start and end of a check to the listener."""

    __slots__ = ("_describe", "_listener", "_name")

    def __init__(self, told: Callable[[], str], name: str = "") -> None:
        self._describe = told
        self._name = name
        self._listener = check_watcher.listener

    def __enter__(self) -> Self:
        if self._listener is not None:
            self._listener.on_check_started(self._describe, self._name)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        if self._listener is not None:
            self._listener.on_check_ended()

    def notify_listener_on_poll(self, expired: Callable[[], bool] | None) -> Callable[[], bool] | None:
        """Wrap a search's `expired` callback so that each call also notifies the listener."""
        listener = self._listener
        if listener is None:
            return expired

        def notify_and_poll() -> bool:
            listener.on_check_running()
            return expired is not None and expired()

        return notify_and_poll
