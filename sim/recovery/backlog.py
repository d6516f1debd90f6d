"""Check whether further calls end a stall that time alone does not end.

Some systems recover by steps that only calls take.  A Paxos proposer that lags by twenty slots raises its ballot once in each call, and
fails until it has caught up.  The rounds make too few calls for that, although ordinary traffic would make them within seconds.

A burst of calls can also mask a stall for some time or for some calls.  So the recovery must hold at the ordinary pace until the deadline,
and then throughout a second burst.  `relapse.py` follows it beyond the deadline.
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
    """A burst that has ended a stall after `calls`.  With its confirmation, it took `rounds`.  It `is_steady` if a second one ends well."""

    rounds: int
    calls: int
    is_steady: bool


def is_intermittent(stalled: Sequence[Result], rounds: Sequence[Round]) -> bool:
    """Return True if each of the stalled calls has succeeded in some round, and so has its operation on its client."""
    succeeded = {subject for each in rounds for subject in each.succeeded}
    return all(succeeded.issuperset(result.probe.subjects) for result in stalled)


def call_burst(caller: Caller, rounds: Rounds, shows_recovery: Callable[[Round], bool], starts: Sequence[float]) -> Burst | None:
    """Call rounds without a pause in a replay.  Return None unless they bring a recovery that holds until the deadline.

    `starts` has the virtual seconds after which the ordinary rounds begin.  The last is the deadline.
    """
    began, last_work = caller.world.now, caller.work + _MOST_WORK
    deadline = began + starts[-1]
    count = calls = failed_calls = streak = 0
    while streak < _WHOLE_ROUNDS:
        if caller.world.now >= deadline or caller.work >= last_work or caller.world.stopped:
            return None
        latest = rounds.call_long(caller, Round(0.0), deadline)
        count += 1
        calls += len(latest.results)
        if shows_recovery(latest):
            streak += 1
        else:
            failed_calls, streak = calls, 0
    later = [start for start in starts[:-1] if began + start > caller.world.now]
    for start in (*later, starts[-1]):
        if not caller.wait(max(began + start - caller.world.now, 0.0)):
            return None
        count += 1
        if not shows_recovery(rounds.call_long(caller, Round(start))):
            return None
    # A proposer may meet a further slot with a high ballot, so a failure here only restarts the count.
    last_work, failed_work = caller.work + _MOST_WORK, caller.work
    while failed_work < last_work and caller.work < failed_work + _MOST_WORK and not caller.world.stopped:
        count += 1
        if not shows_recovery(rounds.call_long(caller, Round(0.0))):
            failed_work = caller.work
    return Burst(count, failed_calls, is_steady=failed_work < last_work)
