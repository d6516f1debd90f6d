"""Add actions to a run in progress, in such a way that its schedule repeats it exactly."""

from collections import deque
from collections.abc import Callable, Iterable
from math import inf

from msgspec.structs import replace

from ....sim.fault import Fault
from ....sim.faults import CompromiseKey, Hold, Kill, Partition, Pause, PowerLoss
from ....sim.faults.contract import Contract
from ....sim.schedule import Action, Boundary, Inject
from ....sim.session import Session
from ...support.shortening import Cutoff
from ..starts import is_aimed_at_start

__all__ = ["LiveRun"]

_DIGITS = 5
"""Times are rounded to keep schedules readable.  A tick is still far shorter than the latency of a message."""
_TICK = 10.0**-_DIGITS
"""The least seconds between an event and the action that reacts to it.  A replay applies an action before the events of its instant."""
_ROUNDING_MARGIN = _TICK / 4
"""Passes a fault's end despite floating-point error, and still rounds to the same tick."""

_OPEN_ENDED = (CompromiseKey, Hold, Kill, Partition, Pause, PowerLoss)
"""The kinds that use their duration only to schedule their end, so that it can be decided later."""
_UNDECIDED = 1e8
"""The duration of a fault whose end is not decided yet."""


class LiveRun:
    """A session that takes at most `most_actions` further actions, none of them after the virtual time `until`.

    `planned` holds actions that were drawn beforehand, in order of time.  They are applied while the run waits.  Every fault is fitted
    to the `contract` first.

    It also takes no action later than `most_work` events and wake-ups after the first fault that was not planned.  So a slow start cannot
    leave a run without faults.  The `cutoff` ends its actions at any point.  Such a run recovers and is checked like any other.
    """

    def __init__(
        self,
        session: Session,
        contract: Contract,
        most_actions: int,
        until: float = inf,
        planned: Iterable[Action] = (),
        *,
        most_work: float = inf,
        cutoff: Cutoff | None = None,
    ) -> None:
        self.session = session
        self.world = session.world
        self._most_actions = session.applied + most_actions
        self._contract = contract
        self._until = until
        self._planned: deque[Action] = deque()
        self._open: list[int] = []
        self._most_work = most_work
        self._last_work = inf
        self._cutoff = cutoff
        if cutoff is not None:
            cutoff.world = self.world
        for action in planned:
            self._plan(action)

    def _plan(self, action: Action) -> None:
        if not isinstance(action, Inject) or not is_aimed_at_start(action):
            self._planned.append(action)
        elif (fitted := self._fit(action)) is not None:  # at the next tick, the hosts would have started
            self.session.apply(fitted)

    def lift_limits(self, contract: Contract, most_actions: int) -> None:
        """Replace the contract and the number of further actions."""
        self._contract = contract
        self._most_actions = self.session.applied + most_actions

    @property
    def is_over(self) -> bool:
        """True if the run takes no more actions."""
        if self.world.stopped or self._has_spent_work() or self.is_shortened:
            return True
        return self.session.applied >= self._most_actions or self.world.now + 2 * _TICK > self._until

    @property
    def is_shortened(self) -> bool:
        """True if the run has used its part of the search's time."""
        return self._cutoff is not None and self._cutoff.is_reached

    def _has_spent_work(self) -> bool:
        return self.world.event_log.digest.length >= self._last_work

    def _note_fault(self) -> None:
        self._last_work = min(self._last_work, self.world.event_log.digest.length + self._most_work)

    def wait(self, seconds: float, until: Callable[[], bool] = bool) -> None:
        """Process events for `seconds`, or until a condition holds."""
        world, cutoff = self.world, self._cutoff

        def is_done_or_spent() -> bool:
            if until() or self._has_spent_work():
                return True
            return cutoff is not None and cutoff.check(world.event_log.digest.length)

        has_limit = self._most_work < inf or cutoff is not None
        is_done = is_done_or_spent if has_limit else until  # it is called for each event
        deadline = min(world.now + seconds, self._until)
        while self._planned and self._planned[0].at <= deadline + _TICK and not self.is_over:
            if world.run_until(is_done, within=self._planned[0].at - _TICK - world.now):
                return
            self.apply(self._planned.popleft())
        if not self.is_over:
            world.run_until(is_done, within=deadline - world.now)

    def apply_remaining(self) -> None:
        """Wait for the planned actions that have not been applied yet."""
        if self._planned:
            self.wait(self._planned[-1].at - self.world.now)

    def inject(self, fault: Fault) -> None:
        """Inject a fault now.  It ends after its duration."""
        if self.apply(Inject(self.world.now, fault)) is not None:
            self._note_fault()

    def inject_here(self, fault: Fault, boundary: Boundary) -> int | None:
        """Inject a fault at the boundary that a host is reaching, and return its position.  The ordinal counts the hits of this instant."""
        strikes = self.session.strikes
        if self.world.machines[boundary.host].paused and strikes and strikes[-1].time == self.world.now:
            return None  # a replay would arm the fault before the pause, and the host would then stop at an earlier kill point
        action = self._fit(Inject(self.world.now, fault, boundary))
        if action is None or action.boundary != boundary or self.is_over:
            return None
        number = self.session.applied
        self.session.apply_at_hit(action)
        self._note_fault()
        return number

    def begin(self, fault: Fault, longest: float = _UNDECIDED, boundary: Boundary | None = None) -> int | None:
        """Inject a fault that lasts until `end` is called with the result.  Return None if it ends after its own duration instead.

        `boundary` is as for `inject_here`.
        """
        if type(fault) not in _OPEN_ENDED:
            self.inject(fault)
            return None
        fault = replace(fault, duration=longest)
        number = self.apply(Inject(self.world.now, fault)) if boundary is None else self.inject_here(fault, boundary)
        if number is not None:
            self._open.append(number)
            self._note_fault()
        return number

    def end(self, numbers: Iterable[int | None], after: float = 0.0) -> None:
        """End faults of `begin` after some seconds.  With 0, they have ended when this method returns."""
        time = self._next_time()
        for number in numbers:
            if number is not None and number in self._open:
                self._open.remove(number)
                action = self.session.schedule.actions[number]
                assert isinstance(action, Inject)
                duration = round(time + after - action.at, _DIGITS if action.boundary is None else 2 * _DIGITS)
                if duration < action.fault.duration:  # otherwise the limit of its mix ends it first
                    self.session.set_duration(number, duration)
        self.world.run_to(time + _ROUNDING_MARGIN)

    def close(self, after: float) -> None:
        """Let all faults of `begin` end after some seconds."""
        self.end(list(self._open), after)

    def _fit(self, action: Inject) -> Inject | None:
        return self._contract.fit(action, self.session.schedule.actions)

    def _next_time(self) -> float:
        return round(self.world.now + _TICK, _DIGITS)

    def apply(self, action: Action) -> int | None:
        """Apply an action at the next tick.  Return its position, or None if the run is over or the limits forbid it."""
        if self.is_over:
            return None
        time = self._next_time()
        self.world.run_to(time)  # a fault at a boundary before that time must get the earlier position
        number = self.session.applied
        action = replace(action, at=time)
        fitted = self._fit(action) if isinstance(action, Inject) else action
        if fitted is None or self.is_over:
            return None
        self.session.apply(fitted)
        return number
