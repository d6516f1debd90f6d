"""End the check of recovery early if a host reconnects without a pause while calls go unanswered.

Simulating such a storm takes minutes, and then ends at the limit on work without a verdict.  The limit here counts connections, so it
replays.  It applies only after the record is made, and so changes neither a digest nor the verdict of a property.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple

from ..base.doubts import Doubt, Severity
from ..world import World

__all__ = ["StormError", "StormWatch", "limit_storms"]

MOST_CONNECTIONS = 5_000
"""The connection attempts of one host that make a storm.  One loop makes them in 10 to 20 virtual seconds, which outlasts most elections."""

_LEAST_RATE = 50
"""The attempts per virtual second below which a host is taken to pause between them."""

_PER_CALL = 10
"""The attempts that each call may cause without counting for a storm."""

_affordable_rate: ContextVar[Callable[[], float] | None] = ContextVar("affordable_rate", default=None)


class StormError(Exception):
    """A storm has ended the check of recovery."""

    def __init__(self, doubt: Doubt) -> None:
        super().__init__(doubt.message)
        self.doubt = doubt


@contextmanager
def limit_storms(find_affordable_rate: Callable[[], float]) -> Iterator[None]:
    """Let a storm raise `StormError` in each run inside the block.

    The function returns the events per virtual second at which the deadline is still within reach.  A cheaper storm gets its verdict.
    """
    token = _affordable_rate.set(find_affordable_rate)
    try:
        yield
    finally:
        _affordable_rate.reset(token)


class _Counts(NamedTuple):
    time: float
    work: int
    calls: int
    attempts: Counter[str]


class StormWatch:
    """Compares the connection attempts of one run with its calls."""

    def __init__(self) -> None:
        self._calls = 0
        self._unanswered: dict[str, _Counts] = {}
        """The operations whose latest call got no answer, with the counts at the first such call in a row."""

    def note_call(self, world: World, operation: str, *, is_answered: bool) -> None:
        """Record the end of a call in or after the recovery phase."""
        self._calls += 1
        if is_answered:
            self._unanswered.pop(operation, None)
        elif operation not in self._unanswered and not world.troubled:  # an outage explains any storm
            self._unanswered[operation] = self._count(world)

    def check(self, world: World) -> None:
        """Raise `StormError` if a storm has reached the limit.  Call this between events."""
        find_affordable_rate = _affordable_rate.get()
        if find_affordable_rate is None or not self._unanswered:
            return
        operation, then = next(iter(self._unanswered.items()))
        now = self._count(world)
        seconds = now.time - then.time
        least = max(MOST_CONNECTIONS, _LEAST_RATE * seconds, _PER_CALL * (now.calls - then.calls))
        for host, attempts in (now.attempts - then.attempts).most_common(1):
            if attempts >= least and now.work - then.work > find_affordable_rate() * seconds:
                raise StormError(_doubt_storm(world, host, attempts, seconds, operation))

    def _count(self, world: World) -> _Counts:
        attempts = Counter({name: machine.stack.attempted for name, machine in world.machines.items() if machine.stack is not None})
        return _Counts(world.now, world.event_log.digest.length, self._calls, attempts)


def _doubt_storm(world: World, host: str, attempts: int, seconds: float, operation: str) -> Doubt:
    stack = world.machines[host].stack
    assert stack is not None
    peer, port = stack.last_attempt
    storm = f"{host} made {attempts:,} connection attempts in {seconds:.3g} virtual seconds, the last to {peer}:{port}"
    message = f"With no fault active, {storm}, while `{operation}` went unanswered.  The check of recovery was ended there."
    remedy = "Pause before each reconnect.  A short `recovery_time` fails such a run, and a longer `calm` waits for a slow recovery."
    return Doubt("reconnect-storm", Severity.UNKNOWN, message, remedy)
