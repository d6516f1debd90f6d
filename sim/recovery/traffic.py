"""Check that a recovery did not depend on the silence between two rounds.

A circuit breaker whose timer restarts at each refused call closes in that silence, but never in production.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from itertools import pairwise
from random import Random
from statistics import median_low

from ...properties.history import OK, Operation
from .caller import Caller, Probe, Result
from .rounds import Round, Subject

__all__ = ["Traffic"]

_LEAST_GAP, _MOST_CALLS = 1.0, 1_000
"""The virtual seconds between two calls, and the calls until the deadline.  Both limit the cost."""

_SILENCE = 3
"""The gaps from which a pause is longer than the run's own traffic would leave."""

_FOCUS = 0.8
"""The share of the traffic that goes to one late call.  The rest is for the calls that it may depend on."""


class Traffic:
    """Repeats the probes of `rounds` at the pace of the run's `calls`.  The `expected` calls must succeed, and others be answered.

    Attributes:
        gap: The virtual seconds between two calls.
        late: A probe for each call and operation that began to work only after a silence.
        is_cut_short: Whether `find_starved` has ended before the deadline, without a result.
    """

    def __init__(self, calls: Sequence[Operation], rounds: Sequence[Round], expected: Container[Subject], deadline: float) -> None:
        gaps = [later.invoked_at - call.invoked_at for call, later in pairwise(calls)]
        self.gap = max(median_low(gaps or [0.0]), _LEAST_GAP, deadline / _MOST_CALLS)
        self.is_cut_short = False
        self._last = rounds[-1]
        self._expected = expected
        self._deadline = deadline
        early = [result for each in rounds if each.start <= _SILENCE * self.gap for result in each.results]
        prompt = {subject for result in early for subject in self._list_working(result)}
        self.late: dict[Subject, Probe] = {}
        for result in self._last.results:
            self.late.update({subject: result.probe for subject in self._list_working(result) if subject not in prompt})

    def find_starved(self, caller: Caller) -> Result | None:
        """Return the result of a call that fails under traffic until the deadline, and works after a silence.  Use a replay of the run."""
        waiting, random = dict(self.late), Random(0)
        until = caller.world.now + self._deadline
        while waiting:
            subject, probe = next(iter(waiting.items()))
            is_over = caller.world.now >= until
            if not is_over and random.random() > _FOCUS:
                probe = random.choice(self._last.results).probe
            [result] = caller.call(probe)
            for each in self._list_working(result):
                waiting.pop(each, None)
            if is_over and subject in waiting:
                # Only a success after a silence shows that the traffic was the cause.
                caller.wait(self._last.start)
                retries = caller.call(probe) + caller.call(probe)  # the silence may have closed a connection
                return result if any(subject in self._list_working(retry) for retry in retries) else None
            if not caller.wait(self.gap):
                self.is_cut_short = bool(waiting)
                break
        return None

    def _list_working(self, result: Result) -> list[Subject]:
        probe = result.probe
        if result.outcome is OK:
            return [probe.operation, probe.identity]
        if result.is_answered and probe.identity not in self._expected:
            return [probe.identity]
        return []
