"""Check whether further calls end a stall that time alone does not end.

Some systems recover by steps that only calls take.  A Paxos proposer that lags by twenty slots raises its ballot once in each call, and
fails until it has caught up.  The rounds make too few calls for that, although ordinary traffic would make them within seconds.

A burst of calls can also hide a stall for a while, as when a balancer ejects a broken host or a circuit breaker returns a default.  So the
recovery must last until the deadline at the ordinary pace, and hosts must report the successes.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from .caller import Caller, Result
from .rounds import Round, Rounds, Subject

__all__ = ["count_catch_up_calls", "is_intermittent"]

_MOST_WORK = 50_000
"""The events and wake-ups of the further calls.  That allows a small protocol about 2,000 calls."""

_WHOLE_ROUNDS = 5
"""The whole rounds in a row that show a recovery.  One could be whole by chance, if the clients choose among hosts at random."""


def is_intermittent(stalled: Sequence[Result], rounds: Sequence[Round]) -> bool:
    """Return True if each of the stalled calls has succeeded in some round, and so has its operation on its client."""
    succeeded = {subject for each in rounds for subject in each.succeeded}
    return all(succeeded.issuperset(result.probe.subjects) for result in stalled)


def count_catch_up_calls(
    caller: Caller, rounds: Rounds, stalled: Sequence[Result], is_whole: Callable[[Round], bool], starts: Sequence[float]
) -> int | None:
    """Call rounds without a pause in a replay.  Return the calls before a lasting recovery, or None if there is none.

    `starts` has the virtual seconds after which the ordinary rounds begin.  The last is the deadline.
    """
    began, last_work = caller.world.now, caller.work + _MOST_WORK
    deadline = began + starts[-1]
    subjects: set[Subject] = {result.probe.identity for result in stalled}

    def shows_recovery(latest: Round) -> bool:
        # A refusal counts as an answer, but it is not a recovery.
        return is_whole(latest) and all(result.is_success for result in latest.select(subjects))

    calls = before = streak = 0
    while streak < _WHOLE_ROUNDS:
        if caller.world.now >= deadline or caller.work >= last_work or caller.world.stopped:
            return None
        latest = rounds.call_long(caller, Round(0.0), deadline)
        calls += len(latest.results)
        if shows_recovery(latest):
            streak += 1
        else:
            before, streak = calls, 0
    later = [start for start in starts[:-1] if began + start > caller.world.now]
    for start in (*later, starts[-1]):
        if not caller.wait(max(began + start - caller.world.now, 0.0)):
            return None
        if not shows_recovery(rounds.call_long(caller, Round(start))):
            return None
    return before
