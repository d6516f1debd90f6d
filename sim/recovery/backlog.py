"""Check whether further calls end a stall that time alone does not end.

Some systems recover by steps that only calls take.  A Paxos proposer that lags by twenty slots raises its ballot once in each call, and
fails until it has caught up.  The rounds make too few calls for that, although ordinary traffic would make them within seconds.

A burst of calls can also mask a stall for some calls or some time.  So the burst goes on after the recovery, and `relapse.py` follows it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from .caller import Caller, Result
from .rounds import Round, Rounds

__all__ = ["Burst", "call_burst", "is_intermittent"]

_MOST_WORK = 50_000
"""The events and wake-ups of the calls before the recovery, and of those after it.  Each allows a small protocol about 2,000 calls."""

_WHOLE_ROUNDS = 5
"""The whole rounds in a row that show a recovery.  One could be whole by chance, if the clients choose among hosts at random."""


class Burst(NamedTuple):
    """A burst of `rounds` that has ended a stall after `calls`.  It `is_steady` unless the stall has returned in the end."""

    rounds: int
    calls: int
    is_steady: bool


def is_intermittent(stalled: Sequence[Result], rounds: Sequence[Round]) -> bool:
    """Return True if each of the stalled calls has succeeded in some round, and so has its operation on its client."""
    succeeded = {subject for each in rounds for subject in each.succeeded}
    return all(succeeded.issuperset(result.probe.subjects) for result in stalled)


def call_burst(caller: Caller, rounds: Rounds, shows_recovery: Callable[[Round], bool], deadline: float) -> Burst | None:
    """Call rounds without a pause in a replay.  Return None if they bring no recovery within `deadline` virtual seconds."""
    until, last_work = caller.world.now + deadline, caller.work + _MOST_WORK
    count = calls = streak = 0
    failed_calls, failed_work = 0, caller.work
    has_recovered = False
    while streak < _WHOLE_ROUNDS or caller.work < failed_work + _MOST_WORK:
        is_late = caller.world.now >= until or caller.work >= last_work
        if is_late and streak < _WHOLE_ROUNDS:
            return Burst(count, failed_calls, is_steady=False) if has_recovered else None
        latest = rounds.call_long(caller, Round(0.0))
        if not latest.is_complete:  # the run has stopped
            return None
        count += 1
        calls += len(latest.results)
        if shows_recovery(latest):
            streak += 1
        else:
            streak, failed_calls, failed_work = 0, calls, caller.work
        has_recovered = has_recovered or streak >= _WHOLE_ROUNDS
    return Burst(count, failed_calls, is_steady=True)
