"""The first passes when runs are costly.  They assume that a failure needs one fault and a few calls, as most do.

Delta debugging deletes adjacent actions, so it needs dozens of runs to separate the faults from the calls between them.
"""

from collections.abc import Container

from ....sim.schedule import Action, Call, Inject, Schedule
from ....sim.session import LINGER
from ..denoise import without_noise
from ..resample import named_calls
from ..runner import CandidateRunner
from ..unroll import find_recovery_time
from .long_runs import is_long_run, keep_only

_SINGLE_FAULTS = 6
"""The most faults that are tried alone."""


def keep_last_faults(runner: CandidateRunner) -> None:
    """Bisect for the fewest last faults that still fail.  Cost: logarithmic.

    A later fault can repair the harm of an earlier one, so the first faults would not show a failure as steadily.
    """
    schedule = runner.schedule
    faults = [schedule.actions[strike.action] for strike in runner.record.strikes if strike.struck]
    too_few, enough = -1, len(faults)
    while enough - too_few > 1:
        count = (too_few + enough) // 2
        if runner.attempt(_select(schedule, Inject, faults[len(faults) - count :])):
            enough = count
        else:
            too_few = count


def keep_one_fault(runner: CandidateRunner) -> None:
    """Try the calls with one fault of each kind and host.  `keep_last_faults` could not delete the earliest, so it comes first."""
    schedule = runner.schedule
    faults: dict[tuple[str, ...], Action] = {}
    for strike in runner.record.strikes:
        if strike.struck:
            faults.setdefault((strike.fault, *strike.hosts), schedule.actions[strike.action])
    candidates = [_select(schedule, Inject, [fault]) for fault in faults.values()]
    if runner.attempt_each(candidates[:_SINGLE_FAULTS]):
        runner.attempt(without_noise(runner.schedule))


def keep_few_calls(runner: CandidateRunner) -> None:
    """Try only the calls in the evidence, and then add those around the first fault.  Cost: at most four runs."""
    schedule = runner.schedule
    named = named_calls(runner.record)
    calls = [action for action in schedule.actions if isinstance(action, Call)]
    struck_at = min((strike.time for strike in runner.record.strikes if strike.struck), default=runner.record.ended)
    before = {call.operation: call for call in calls if call.at <= struck_at}
    after = {call.operation: call for call in reversed(calls) if call.at > struck_at}
    last = {call.operation: call for call in calls if call.at <= runner.record.ended}
    choices = [named[-1:], named, (*named, *before.values()), (*named, *before.values(), *after.values(), *last.values())]
    runner.attempt_each(_select(schedule, Call, kept) for kept in choices)


def _select(schedule: Schedule, kind: type[Action], kept: Container[Action]) -> Schedule:
    """Return the schedule without the actions of one kind, except those in `kept`."""
    actions = tuple(action for action in schedule.actions if not isinstance(action, kind) or action in kept)
    fewer = schedule.replace(actions=actions)
    whole_faults = keep_only(schedule, actions)
    if is_long_run(schedule) or whole_faults.calm_at > find_recovery_time(fewer) + LINGER:  # the recovery phase would end a fault early
        return whole_faults
    return fewer
