"""Record when each injected fault ends, and whether it changed anything.

A fault ends through callbacks that it registers with the world, and one callback may register more (a rolling restart does).  The fault is
over when the last of them has run.

A fault that may change nothing watches a counter, such as the number of messages that its links have dropped.  It is effective if the
counter grows while it is active.  A fault that watches nothing is effective whenever it is injected.

This is bookkeeping only: it adds no event and nothing to the digest.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Protocol

import msgspec

from ..base.user_errors import AuthorError, FaultError, describe_user_error
from ..recording.outcomes import Strike

__all__ = ["Described", "FaultEnds", "bind_end", "end_fault"]


class Described(Protocol):
    """A fault, as far as a world knows it."""

    def kind(self) -> str:
        """Return the name of the fault's kind."""

    def describe(self) -> str:
        """Return the kind and its parameters on one line."""


class _World(Protocol):
    strike_action: int

    @property
    def striking(self) -> Described | None: ...
    @property
    def now(self) -> float: ...


class _Watch:
    """A counter that is watched from now until `stop` is called."""

    def __init__(self, count: Callable[[], int]) -> None:
        self._count: Callable[[], int] | None = count
        self._before = count()
        self._grew = False

    def stop(self) -> None:
        """Ignore later changes of the counter."""
        self._grew = self.has_grown()
        self._count = None

    def has_grown(self) -> bool:
        """Return True if the counter grew while it was watched."""
        if self._count is None:
            return self._grew
        return self._count() > self._before


class FaultEnds:
    """The end times and effects of one run's faults, by the position of their action in the schedule."""

    def __init__(self) -> None:
        self._pending: dict[int, int] = {}
        self._times: dict[int, float] = {}
        self._watches: dict[int, list[_Watch]] = {}
        self._ineffective: set[int] = set()
        self._held_back: set[int] = set()
        self._ending: tuple[int | None, Described | None] = None, None
        """The action whose callback is running, and the fault that was being injected when the callback began."""

    def track(self, world: _World, end: Callable[[], None]) -> Callable[[], None]:
        """Wrap a callback that the fault now being injected, or now ending, has registered."""
        # A fault can end while another is being injected (a heal), and can be injected while another ends (at an injection point).
        ending, injecting = self._ending
        action = ending if world.striking is injecting else world.strike_action
        if action is None:
            return end
        self._pending[action] = self._pending.get(action, 0) + 1
        return partial(self._run, world, action, end)

    def _run(self, world: _World, action: int, end: Callable[[], None]) -> None:
        self._pending[action] -= 1
        self._times[action] = world.now
        outer, self._ending = self._ending, (action, world.striking)
        try:
            end()
        finally:
            self._ending = outer

    def watch(self, action: int, count: Callable[[], int]) -> Callable[[], None]:
        """Watch a counter for the fault of action number `action`.  Return a function that stops watching."""
        watch = _Watch(count)
        self._watches.setdefault(action, []).append(watch)
        return watch.stop

    def mark_ineffective(self, action: int) -> None:
        """Record that the fault of action number `action` has changed nothing so far."""
        self._ineffective.add(action)

    def mark_effective(self, action: int) -> None:
        """Undo `mark_ineffective`."""
        self._ineffective.discard(action)

    def mark_held_back(self, action: int) -> None:
        """Record that the budget forbids the restarts of action number `action`."""
        self._held_back.add(action)

    def annotate(self, strikes: Iterable[Strike]) -> tuple[Strike, ...]:
        """Return the strikes with `effective` set for each injected fault, and `ended` for each that is over."""
        return tuple(map(self._annotate, strikes))

    def _annotate(self, strike: Strike) -> Strike:
        if not strike.struck:
            return strike
        watches = self._watches.get(strike.action)
        unchanged = watches and not any(watch.has_grown() for watch in watches)
        if unchanged or strike.action in self._ineffective:
            strike = msgspec.structs.replace(strike, effective=False)
        if strike.action in self._held_back:
            strike = msgspec.structs.replace(strike, held_back=True)
        if self._pending.get(strike.action):
            return strike
        return msgspec.structs.replace(strike, ended=self._times.get(strike.action, strike.time))


def bind_end(how: Callable[[], None], world: _World) -> Callable[[], None]:
    """Return a function that ends the fault being injected by calling `how`.

    Raises:
        TypeError: `how` is not callable.
    """
    if not callable(how):
        raise TypeError(f"end_later takes a function, such as `lambda: world.restart(machine)`, and not {how!r}")
    return partial(end_fault, world.striking, how, world)


def end_fault(fault: Described | None, how: Callable[[], None], world: _World) -> None:
    """End a fault by calling `how`.  `fault` is None if it did not come from an action of the schedule.

    Raises:
        FaultError: `how` raised an exception.
    """
    try:
        how()
    except AuthorError:  # raised by a property that saw the fault end
        raise
    except Exception as error:
        which = f"the fault {fault.describe()}" if fault is not None else "a fault"
        raise FaultError(f"{which} failed to end at {world.now:.6f} s: {describe_user_error(error)}") from error
