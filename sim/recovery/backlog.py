"""Check whether further calls end a stall that time alone does not end.

Some systems recover by steps that only calls take.  A Paxos proposer that lags by twenty slots raises its ballot once in each call, and
fails until it has caught up.  The rounds make too few calls for that, although ordinary traffic would make them within seconds.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from ...properties.history import OK
from .caller import Caller, Result
from .rounds import Round, Rounds, Subject

__all__ = ["count_catch_up_calls", "is_intermittent"]

_MOST_WORK = 50_000
"""The events and wake-ups of the further calls.  That allows a small protocol about 2,000 calls."""

_WHOLE_ROUNDS = 5
"""The whole rounds in a row that show a recovery.  One could be whole by chance, if the clients choose among hosts at random."""


def is_intermittent(stalled: Sequence[Result], rounds: Sequence[Round]) -> bool:
    """Return True if each of the stalled calls has succeeded in some round."""
    succeeded = {subject for each in rounds for subject in each.succeeded}
    return all(result.probe.identity in succeeded for result in stalled)


def count_catch_up_calls(
    caller: Caller, rounds: Rounds, stalled: Sequence[Result], is_whole: Callable[[Round], bool], deadline: float
) -> int | None:
    """Call rounds without a pause in a replay.  Return the calls before the lasting recovery, or None if none comes by the deadline."""
    until, last_work = caller.world.now + deadline, caller.work + _MOST_WORK
    subjects: set[Subject] = {result.probe.identity for result in stalled}
    calls = before = streak = 0
    while caller.world.now < until and caller.work < last_work and not caller.world.stopped:
        latest = rounds.call_long(caller, Round(0.0), until)
        calls += len(latest.results)
        # A refusal counts as an answer, but it is not a recovery.
        if is_whole(latest) and all(result.outcome is OK for result in latest.select(subjects)):
            streak += 1
        else:
            before, streak = calls, 0
        if streak == _WHOLE_ROUNDS:
            return before
    return None
