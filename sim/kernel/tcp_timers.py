"""The timers that a program can set on a TCP connection: keep-alive and `TCP_USER_TIMEOUT`.

Keep-alive watches only a connection that has nothing to deliver, and the user timeout watches one that has.  So a program needs both to
notice a dead peer soon.  `tests/sim/conformance/test_timer_conformance.py` compares them with Linux.
"""

from errno import ECONNRESET, ETIMEDOUT
from functools import partial
from math import inf
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from .tcp import TcpConnection

__all__ = ["KeepAlive", "TcpTimers"]

_TICK = 0.001
"""The resolution of the timers, in seconds.  It also absorbs rounding errors, which would cost a whole interval."""


class KeepAlive(NamedTuple):
    """The seconds before the first probe, the seconds between probes, and their number."""

    idle: float
    interval: float
    probes: int


class TcpTimers:
    """The optional timers of one end of a connection.  `user_timeout` is in seconds."""

    def __init__(self, connection: TcpConnection) -> None:
        self.keep_alive: KeepAlive | None = None
        self.user_timeout = inf
        self._connection = connection
        self._stack = connection.stack
        self._unanswered = 0
        self._probed_at = -inf
        # A scheduled call cannot be cancelled.  It does nothing unless it has the current ticket or deadline.
        self._ticket = 0
        self._deadline = inf

    def restart_keep_alive(self, since: float) -> None:
        """Schedule the first probe for a connection that has been idle from the time `since`."""
        if self.keep_alive is not None and self._connection.opened:
            self._probe_later(since + self.keep_alive.idle - self._stack.world.now)

    def _probe_later(self, seconds: float) -> None:
        self._ticket += 1
        self._stack.later(max(seconds, _TICK), partial(self._on_keep_alive, self._ticket))

    def _on_keep_alive(self, ticket: int) -> None:
        connection, settings = self._connection, self.keep_alive
        if settings is None or ticket != self._ticket:
            return
        if connection.closed or connection.over:
            return
        if connection.heard > self._probed_at:
            self._unanswered = 0
        silence = self._stack.world.now - connection.heard + _TICK
        if connection.stalls_at < inf:
            self._probe_later(settings.idle)
        elif silence < settings.idle:
            self.restart_keep_alive(connection.heard)
        elif self._has_probed_enough(settings, silence):
            connection.send_reset()
            connection.give_up(ETIMEDOUT)
        else:
            self._probe(settings)

    def _has_probed_enough(self, settings: KeepAlive, silence: float) -> bool:
        if self.user_timeout == inf:
            return self._unanswered >= settings.probes
        return self._unanswered > 0 and silence >= self.user_timeout

    def _probe(self, settings: KeepAlive) -> None:
        connection, other = self._connection, self._connection.other
        if other is None or not connection.reaches(other):
            self._unanswered += 1
            self._probed_at = self._stack.world.now
            self._probe_later(settings.interval)
        elif other.reset or not other.stack.powered:
            connection.give_up(ECONNRESET)
        else:
            connection.heard = self._stack.world.now
            self._probe_later(max(settings.idle, settings.interval))  # Linux looks at the answer only after the interval

    def watch_progress(self) -> None:
        """Schedule the user timeout, unless an earlier check is pending."""
        deadline = self._connection.stalls_at + self.user_timeout
        if deadline < self._deadline:
            self._deadline = deadline
            self._stack.later(max(deadline - self._stack.world.now, 0.0), partial(self._on_deadline, deadline))

    def _on_deadline(self, deadline: float) -> None:
        if deadline != self._deadline:
            return
        self._deadline = inf
        if self._connection.stalls_at + self.user_timeout <= deadline:
            self._connection.give_up(ETIMEDOUT)
        else:
            self.watch_progress()
